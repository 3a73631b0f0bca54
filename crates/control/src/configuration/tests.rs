//! Conversions of settings in both forms, and the checks of certificates and memory.

use std::time::{Duration, SystemTime};

use groupcache_tls::authority::Authority;

use super::*;

fn parse(yaml: &str) -> Settings {
    serde_yaml::from_str(yaml).expect("a spec")
}

const VALID: &str = "
resources: { limits: { memory: 256Mi } }
loaders: [{ name: people, http: { url: 'http://people/{key}' } }]
groups: [{ name: users, maxBytes: 64Mi, ttlSeconds: 60 }]
";

/// A spec in which no field has its default value.
const FULL: &str = "
resources: { limits: { memory: 256Mi } }
invalidation: { stalenessBoundSeconds: 2, purgeTimeoutMilliseconds: 2000 }
loaders:
- name: people
  http: { url: 'https://people/{key}' }
  tls: { serverName: users }
  timeoutMilliseconds: 700
  retry: { maxAttempts: 3 }
  concurrency: { maxInFlightPerNode: 1, maxQueued: 2, queueTimeoutMilliseconds: 3 }
  circuitBreaker: { failurePercent: 4, windowSeconds: 5, openSeconds: 6 }
- { name: orders, grpc: { target: 'proxy:1', authority: 'orders.example:443' } }
groups:
- name: users
  aliases: [people]
  loaderName: people
  maxBytes: 67108864
  hotCachePercent: 0
  ttlSeconds: 60
  negativeTtlSeconds: 5
  staleWhileRevalidateSeconds: 10
  staleIfErrorSeconds: 3600
  earlyRefreshPercent: 20
  sourceLagSeconds: 2
  abandonedLoads: Cancel
  maxKeyBytes: 100
  maxValueBytes: 1000
  onQuorumLoss: ServeStale
access: { secretName: '', tokens: [{ name: a, groups: [users], verbs: [Get, Remove] }, { name: b, verbs: [Set] }] }
";

/// [`FULL`] as the first release stored it.
fn of_the_first_release() -> cluster::Configuration {
    let users = cluster::Group {
        name: "users".into(),
        aliases: vec!["people".into()],
        loader: "people".into(),
        max_bytes: 64 << 20,
        hot_percent: 0,
        ttl_ms: 60_000,
        negative_ttl_ms: 5_000,
        max_key_bytes: 100,
        max_value_bytes: 1000,
        mode: cluster::GroupMode::Owned.into(),
        on_quorum_loss: cluster::QuorumLoss::ServeStale.into(),
        stale_while_revalidate_ms: 10_000,
        stale_if_error_ms: 3_600_000,
        early_refresh_percent: 20,
        source_lag_ms: 2_000,
        abandoned_loads: cluster::AbandonedLoads::Cancel.into(),
    };
    let people = cluster::Loader {
        name: "people".into(),
        kind: Some(cluster::loader::Kind::Http(cluster::HttpLoader { url: "https://people/{key}".into() })),
        timeout_ms: 700,
        max_in_flight: 1,
        max_queued: 2,
        queue_timeout_ms: 3,
        max_attempts: 3,
        circuit_breaker: Some(cluster::CircuitBreaker {
            failure_percent: 4,
            window_seconds: 5,
            open_seconds: 6,
        }),
        tls: Some(cluster::LoaderTls { ca_bundle: None, server_name: Some("users".into()) }),
    };
    let grpc = cluster::GrpcLoader { target: "proxy:1".into(), authority: "orders.example:443".into() };
    let orders = cluster::Loader {
        name: "orders".into(),
        kind: Some(cluster::loader::Kind::Grpc(grpc)),
        ..cluster::Loader::default()
    };
    cluster::Configuration {
        groups: vec![users],
        loaders: vec![people, orders],
        settings: String::new(),
        ..configuration(&parse(FULL)).unwrap()
    }
}

#[test]
fn both_forms_convert_back_to_the_same_settings() {
    let spec = parse(FULL);
    let wire = configuration(&spec).unwrap();
    let expected = Settings { resources: None, ..spec };
    assert_eq!(settings(&wire), Ok(expected.clone()));
    assert_eq!(settings(&of_the_first_release()), Ok(expected));
}

#[test]
fn a_configuration_of_the_first_release_is_equal_to_a_current_one() {
    let wire = configuration(&parse(FULL)).unwrap();
    assert!(is_equivalent(&of_the_first_release(), &wire));
    assert!(is_equivalent(&wire, &configuration(&parse(&FULL.replace("67108864", "65536Ki"))).unwrap()));
    let other = configuration(&parse(&FULL.replace("ttlSeconds: 60", "ttlSeconds: 61"))).unwrap();
    assert!(!is_equivalent(&of_the_first_release(), &other) && !is_equivalent(&wire, &other));
}

/// Otherwise leaders of the two releases would keep replacing each other's configuration.
#[test]
fn a_configuration_with_both_forms_as_in_release_0_2_is_equal_to_a_current_one() {
    let wire = configuration(&parse(FULL)).unwrap();
    let with_both = cluster::Configuration { settings: wire.settings.clone(), ..of_the_first_release() };
    assert!(is_equivalent(&with_both, &wire));
}

#[test]
fn timeouts_and_access_are_written_even_if_they_are_the_defaults() {
    let wire = configuration(&parse(VALID)).unwrap();
    assert_eq!((wire.staleness_bound_ms, wire.purge_timeout_ms), (5_000, 1_000));
    assert_eq!(wire.access, Some(cluster::Access { open: true, tokens: vec![] }));
}

#[test]
fn zeros_of_the_first_release_mean_defaults() {
    let group = cluster::Group { name: "users".into(), max_bytes: 1 << 10, ..cluster::Group::default() };
    let loader = cluster::Loader { name: "people".into(), ..cluster::Loader::default() };
    let wire = cluster::Configuration { groups: vec![group], loaders: vec![loader], ..Default::default() };
    let read = settings(&wire).unwrap();
    assert_eq!((read.groups[0].max_key_bytes, read.groups[0].max_value_bytes.whole()), (1024, Some(1 << 10)));
    assert_eq!((read.loaders[0].timeout_milliseconds, read.loaders[0].retry.max_attempts), (1000, 1));
    assert_eq!(read.invalidation, groupcache_settings::invalidation::Invalidation::default());
}

#[test]
fn unsupported_features_are_rejected_by_name() {
    let group = cluster::Group {
        name: "all".into(),
        mode: cluster::GroupMode::Replicated.into(),
        on_quorum_loss: 99,
        abandoned_loads: 99,
        ..cluster::Group::default()
    };
    let kind = cluster::loader::Kind::Sql(cluster::SqlLoader::default());
    let loader = cluster::Loader { name: "db".into(), kind: Some(kind), ..cluster::Loader::default() };
    let wire = cluster::Configuration { groups: vec![group], loaders: vec![loader], ..Default::default() };
    let faults = settings(&wire).unwrap_err().join("; ");
    for feature in ["mode", "onQuorumLoss", "abandonedLoads", "sql", "this release does not support"] {
        assert!(faults.contains(feature), "{feature} is missing in {faults}");
    }
    let later = r#"{"groups": [{"name": "a", "maxBytes": 1, "onQuorumLoss": "Wait"}]}"#;
    let later = cluster::Configuration { settings: later.to_owned(), ..Default::default() };
    let faults = settings(&later).unwrap_err().join("; ");
    assert!(faults.contains("`Wait`") && faults.contains("upgrade the node"), "{faults}");
    let verb = cluster::TokenRule { name: "a".into(), groups: vec![], verbs: vec![9] };
    let access = Some(cluster::Access { open: false, tokens: vec![verb] });
    let faults = settings(&cluster::Configuration { access, ..Default::default() }).unwrap_err();
    assert_eq!(faults, ["access.tokens[a] has the unknown verb 9"]);
}

#[test]
fn groups_need_a_memory_limit_that_fits_their_budgets() {
    let limits =
        |limits: &str| configuration(&parse(&VALID.replace("{ memory: 256Mi }", limits))).unwrap_err();
    assert_eq!(limits("{}"), ["resources.limits.memory must be set when there are groups"]);
    assert!(limits("{ memory: 1Ei }")[0].starts_with("resources.limits.memory is 1Ei; it must be"));
    let faults = limits("{ memory: 64Mi }");
    assert!(
        faults[0].contains("memory.cachePercent (70) of resources.limits.memory is 46976204"),
        "{faults:?}"
    );
    assert!(settings(&configuration(&parse("replicas: 1")).unwrap()).unwrap().groups.is_empty());
}

#[test]
fn errors_of_settings_and_of_certificates_are_reported_together() {
    let invalid = VALID
        .replace("http://people", "https://people")
        .replace("{key}' }", "{key}' }, tls: { caBundle: people }")
        .replace("maxBytes: 64Mi", "maxBytes: 0");
    let faults = configuration(&parse(&invalid)).unwrap_err();
    for part in ["groups[users].maxBytes is 0", "loaders[people].tls.caBundle holds no certificate"] {
        assert!(faults.iter().any(|error| error.starts_with(part)), "{part}: {faults:#?}");
    }
}

#[test]
fn a_certificate_must_have_the_name_of_the_called_host_unless_another_is_set() {
    let authority = Authority::generate("ours", SystemTime::now(), Duration::from_secs(60)).unwrap();
    let pem = serde_json::to_string(authority.certificate_pem()).unwrap();
    let with = |address: &str, tls: &str| {
        let loader = serde_yaml::from_str(&format!("{{ name: people, {address}, tls: {tls} }}")).unwrap();
        certificate(&loader).map(|expected| expected.unwrap().name().to_str().into_owned())
    };
    let grpc = "grpc: { target: 'dns:///people:1' }";
    let https = "http: { url: 'https://people/{key}' }";
    let proxied = "grpc: { target: 'proxy:1', authority: 'users.example:443' }";
    for (address, name) in [(grpc, "people"), (https, "people"), (proxied, "users.example")] {
        assert_eq!(with(address, "{}").as_deref(), Ok(name));
        assert_eq!(
            with(address, &format!("{{ caBundle: {pem}, serverName: 10.0.0.1 }}")).as_deref(),
            Ok("10.0.0.1")
        );
    }
    // Valid as an authority, but not as a name in a certificate.
    let invalid = "grpc: { target: 'people:1', authority: 'people-:443' }";
    assert!(with(invalid, "{ serverName: people }").is_ok());
    for (address, tls, expected) in [
        ("http: { url: 'http://people/{key}' }", "{}", "loaders[people].tls requires grpc"),
        (https, "{ caBundle: people }", "loaders[people].tls.caBundle holds no certificate"),
        (https, "{ caBundle: '' }", "loaders[people].tls.caBundle holds no certificate"),
        (grpc, "{ serverName: 'people:1' }", "loaders[people].tls.serverName is \"people:1\""),
        (invalid, "{}", "loaders[people].tls.serverName must be set: its default \"people-\""),
    ] {
        let faults = with(address, tls).unwrap_err();
        assert!(faults.len() == 1 && faults[0].starts_with(expected), "{expected}: {faults:?}");
    }
    assert_eq!(with(grpc, "{ caBundle: x, serverName: '' }").unwrap_err().len(), 2);
}

#[test]
fn go_peers_are_in_the_configuration_only_if_the_spec_has_them() {
    let with = parse(&format!("{VALID}goPeers: {{ library: Mailgun, processes: ['http://go:1'] }}"));
    let wire = configuration(&with).unwrap();
    assert_eq!(settings(&wire).unwrap().go_peers, with.go_peers);
    let fleet = fleet(&with).unwrap();
    assert_eq!((fleet.library, fleet.node_url.as_str()), (Library::Mailgun, "http://{host}:8080"));
    let without = configuration(&parse(VALID)).unwrap();
    assert!(!without.settings.contains("goPeers") && !is_equivalent(&wire, &without));
}

#[test]
fn a_replicated_group_gets_no_loader() {
    let spec = VALID.replace("groups: [", "groups: [{ name: sessions, mode: Replicated, maxBytes: 1Mi }, ");
    let wire = configuration(&parse(&spec)).unwrap();
    let groups = settings(&wire).unwrap().groups;
    assert!(groups[0].is_key_value() && !groups[1].is_key_value(), "{groups:?}");
}

#[test]
fn a_database_with_only_a_url_converts_back() {
    let spec =
        parse(&format!("{VALID}databases: [{{ name: shop, urlFrom: {{ secretName: app, key: uri }} }}]"));
    let wire = configuration(&spec).unwrap();
    assert_eq!(settings(&wire).unwrap().databases, spec.databases);
}

#[test]
fn every_group_can_have_a_loader_unless_they_overflow_the_ledger() {
    let with = |query: &str| {
        let mut spec =
            parse(&format!("{VALID}databases: [{{ name: shop, address: 'a:1', secretName: login }}]"));
        let loader =
            |number| json!({"name": format!("q{number}"), "sql": {"database": "shop", "query": query}});
        spec.loaders = (0..64).map(|number| serde_json::from_value(loader(number)).unwrap()).collect();
        spec.groups.clear();
        configuration(&spec).map(drop)
    };
    assert_eq!(with(&"x".repeat(2000)), Ok(()));
    assert!(with(&"x".repeat(8000)).unwrap_err()[0].contains("more than 16 loaders may have 262144"));
}

#[test]
fn a_loader_with_a_query_converts_back() {
    let spec = parse(&format!(
        "{VALID}databases: [{{ name: shop, address: 'postgres:5432', secretName: login, tls: {{}} }}]"
    ));
    let query = "select id as key, name from users where id = any($1)";
    let sql: Loader =
        serde_json::from_value(json!({"name": "people", "sql": {"database": "shop", "query": query}}))
            .unwrap();
    let spec = Settings { loaders: vec![sql], ..spec };
    let wire = configuration(&spec).unwrap();
    let read = settings(&wire).unwrap();
    assert_eq!((read.loaders, read.databases), (spec.loaders, spec.databases));
}

#[test]
fn change_feeds_reach_nodes_and_change_no_other_settings() {
    let feed =
        "{ database: shop, publication: cache, tables: [{ name: users, groups: [users], key: '{id}' }] }";
    let database = "{ name: shop, address: 'postgres:5432', secretName: login }";
    let spec = parse(&format!("{VALID}databases: [{database}]\nchangeFeeds: [{feed}]"));
    let with = configuration(&spec).unwrap();
    let without = configuration(&parse(VALID)).unwrap();
    assert_eq!(settings(&with).unwrap().change_feeds, spec.change_feeds);
    assert_eq!(settings(&with).unwrap().groups, settings(&without).unwrap().groups);
    assert_eq!(settings(&with).unwrap().loaders, settings(&without).unwrap().loaders);
    assert!(!without.settings.contains("changeFeeds"), "stored ledgers without feeds keep their text");
}

#[test]
fn the_tls_settings_of_a_database_are_checked() {
    let with = |address: &str, tls: &str| {
        let database = format!("{{ name: shop, address: '{address}', secretName: login, tls: {tls} }}");
        database_faults(&serde_yaml::from_str(&database).unwrap()).concat()
    };
    assert_eq!(with("postgres:5432", "{}"), "");
    assert!(with("-postgres:5432", "{}").starts_with("databases[shop].tls.serverName must be set"));
    assert_eq!(with("-postgres:5432", "{ serverName: db.example }"), "");
    assert!(with("postgres:5432", "{ caBundle: x }").starts_with("databases[shop].tls.caBundle holds no"));
}

#[test]
fn a_url_with_reserved_characters_in_its_key_converts_back() {
    for scheme in ["http", "https"] {
        let spec = parse(&VALID.replace("http://people/{key}", &format!("{scheme}://people/{{+key}}")));
        let wire = configuration(&spec).unwrap();
        assert_eq!(settings(&wire).unwrap().loaders, spec.loaders);
    }
}

#[test]
fn pooled_groups_convert_back() {
    let spec = parse(&VALID.replace("groups: [", "groups: [{ name: a }, { name: b, maxValueBytes: 3Mi }, "));
    let wire = configuration(&spec).unwrap();
    let pooled: Vec<bool> = settings(&wire).unwrap().groups.iter().map(Group::is_pooled).collect();
    assert_eq!(pooled, [true, true, false]);
}

#[test]
fn a_pooled_group_needs_a_loader_and_memory_for_its_largest_value() {
    let with =
        |groups: &str| configuration(&parse(&VALID.replace("groups: [", groups))).unwrap_err().join("; ");
    assert!(with("groups: [{ name: a, loader: None }, ").contains("groups[a].maxBytes must be set"));
    assert!(with("groups: [{ name: a }, { name: b, maxBytes: 115Mi }, ").contains("with its maxValueBytes"));
}

#[test]
fn writing_down_what_absent_copies_and_eviction_mean_changes_nothing() {
    let with = |fields: &str| {
        let groups = format!("groups: [{{ name: pages, loader: None, maxBytes: 8Mi{fields} }}, ");
        configuration(&parse(&VALID.replace("groups: [", &groups))).unwrap()
    };
    let stored = with("");
    for fields in [", copies: 1", ", eviction: Allowed", ", copies: 1, eviction: Allowed"] {
        let stated = with(fields);
        assert!(is_equivalent(&stored, &stated), "{fields}");
        assert_eq!(immutable_change(&stored, &stated), None, "{fields}");
        assert_eq!(immutable_change(&stated, &stored), None, "{fields}");
    }
    for fields in [", copies: 2", ", eviction: Forbidden"] {
        assert!(!is_equivalent(&stored, &with(fields)), "{fields}");
    }
}

#[test]
fn a_group_that_callers_load_converts_back() {
    for mode in ["Owned", "Replicated"] {
        let spec = parse(
            &VALID.replace("groups: [", &format!("groups: [{{ name: own, mode: {mode}, loader: Caller }}, ")),
        );
        let wire = configuration(&spec).unwrap();
        let read = settings(&wire).unwrap();
        assert_eq!((read.faults(), &read.loaders), (vec![], &spec.loaders));
        assert!(read.groups[0].is_loaded_by_callers() && read.groups[0].is_pooled());
        assert_eq!(read.groups[1].loader_name.as_deref(), Some("people"));
    }
}
