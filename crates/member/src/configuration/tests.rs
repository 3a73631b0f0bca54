//! Configurations in the form of this release and of the first one.

use groupcache_cluster::settings::AbandonedLoads;
use groupcache_control::configuration::to_wire;
use groupcache_proto::cluster::loader::Kind;
use groupcache_proto::cluster::{Access, Configuration, Group, GrpcLoader, HttpLoader, Loader, TokenRule};
use groupcache_settings::access::{Token, Verb};

use super::*;

fn loader(name: &str) -> Loader {
    Loader {
        name: name.to_owned(),
        kind: Some(Kind::Grpc(GrpcLoader { target: "dns:///users:9000".into(), authority: String::new() })),
        ..Default::default()
    }
}

fn group(name: &str) -> Group {
    Group { name: name.to_owned(), loader: "users".into(), max_bytes: 1 << 20, ..Default::default() }
}

fn served(group: Group, loader: Loader) -> (Settings, LoaderSettings) {
    let wire = Configuration { groups: vec![group], loaders: vec![loader], ..Default::default() };
    let (settings, loader) = check(&wire, 1 << 20).expect("it is valid").groups.remove(0);
    (settings, loader.expect("it has a loader"))
}

#[test]
fn zeros_of_the_first_release_become_the_documented_defaults() {
    let (group, loader) = served(group("users"), loader("users"));
    assert_eq!((group.max_key_bytes, group.max_value_bytes), (1024, 1 << 20));
    assert_eq!((group.ttl, group.negative_ttl), (None, None));
    assert_eq!((loader.max_in_flight, loader.max_queued, loader.max_attempts), (64, 4096, 1));
    let window = Duration::from_secs(10);
    let open = Duration::from_secs(5);
    assert_eq!(loader.breaker, BreakerSettings { failure_percent: 50, window, open });
    assert_eq!(group.load_timeout, Duration::from_secs(1));
    assert!(matches!(&loader.kind, LoaderKind::Grpc { target, .. } if target == "users:9000"));
    assert_eq!(loader.tls, None);
}

#[test]
fn the_settings_of_groups_and_loaders_are_applied() {
    let written = serde_yaml::from_str(
        "
invalidation: { stalenessBoundSeconds: 2, purgeTimeoutMilliseconds: 700 }
loaders: [{ name: users, grpc: { target: 'users:9000' }, retry: { maxAttempts: 5 }, circuitBreaker: { openSeconds: 600 } }]
groups:
- name: users
  maxBytes: 64Ki
  maxValueBytes: 1Ki
  ttlSeconds: 60
  staleWhileRevalidateSeconds: 1
  staleIfErrorSeconds: 3600
  earlyRefreshPercent: 10
  sourceLagSeconds: 2
  abandonedLoads: Cancel
",
    );
    let checked = check(&to_wire(&written.expect("settings")), 1 << 20).expect("it is valid");
    let (group, loader) = &checked.groups[0];
    let stale = (group.stale_while_revalidate, group.stale_if_error);
    assert_eq!(stale, (Duration::from_secs(1), Duration::from_secs(3_600)));
    assert_eq!((group.early_refresh_percent, group.source_lag), (10, Duration::from_secs(2)));
    assert_eq!(
        (group.max_bytes, group.max_value_bytes, group.ttl),
        (64 << 10, 1 << 10, Some(Duration::from_secs(60)))
    );
    assert_eq!(
        (group.abandoned_loads, group.purge_timeout),
        (AbandonedLoads::Cancel, Duration::from_millis(700))
    );
    let window = Duration::from_secs(10);
    let open = Duration::from_secs(600);
    let loader = loader.as_ref().expect("it has a loader");
    assert_eq!(
        (loader.max_attempts, loader.breaker),
        (5, BreakerSettings { failure_percent: 50, window, open })
    );
    assert_eq!((checked.staleness_bound, checked.access), (Duration::from_secs(2), AccessPolicy::Open));
}

#[test]
fn a_certificate_must_be_for_the_host_or_the_configured_name() {
    let https = Kind::Http(HttpLoader { url: "https://people:8443/{key}".into() });
    for (name, expected) in [(None, "people"), (Some("10.0.0.1"), "10.0.0.1")] {
        let tls = cluster::LoaderTls { ca_bundle: None, server_name: name.map(str::to_owned) };
        let https = Loader { kind: Some(https.clone()), tls: Some(tls), ..loader("users") };
        let tls = served(group("users"), https).1.tls.expect("a certificate");
        assert_eq!(tls.name().to_str(), expected);
    }
}

#[test]
fn errors_of_settings_budgets_and_certificates_are_reported_together() {
    let http = Kind::Http(HttpLoader { url: "http://users/{key}".into() });
    let loaders =
        vec![Loader { kind: Some(http), tls: Some(cluster::LoaderTls::default()), ..loader("users") }];
    let groups = vec![Group { hot_percent: 51, max_bytes: 64 << 20, ..group("huge") }];
    let faults = check(&Configuration { groups, loaders, ..Default::default() }, 8 << 20).unwrap_err();
    let expected = [
        "groups[huge].hotCachePercent is 51",
        "groups[].maxBytes are 67108864 bytes in total, but this node has only 8388608 bytes for groups",
        "loaders[users].tls requires grpc",
    ];
    assert!(
        faults.len() == 3 && faults.iter().zip(expected).all(|(fault, part)| fault.starts_with(part)),
        "{faults:#?}"
    );
}

#[test]
fn the_longest_bound_is_at_least_the_current_one() {
    let longest = |staleness_bound_ms, longest_staleness_bound_ms| {
        let wire = Configuration { staleness_bound_ms, longest_staleness_bound_ms, ..Default::default() };
        check(&wire, 0).map(|checked| checked.longest_bound.as_secs())
    };
    assert_eq!(longest(2_000, 0), Ok(2), "a snapshot without an earlier bound");
    assert_eq!((longest(2_000, 1_000), longest(2_000, 60_000)), (Ok(2), Ok(60)));
    assert_eq!(longest(2_000, u64::MAX), Ok(600), "an absurd bound does not make the configuration invalid");
}

#[test]
fn the_port_is_open_only_if_the_configuration_says_so() {
    let policy = |access| {
        let groups = vec![group("users")];
        let loaders = vec![loader("users")];
        check(&Configuration { groups, loaders, access, ..Default::default() }, 8 << 20)
            .map(|configuration| configuration.access)
    };
    assert_eq!(policy(None), Ok(AccessPolicy::Unspecified));
    assert_eq!(policy(Some(Access::default())), Ok(AccessPolicy::Rules(Vec::new())));
    assert_eq!(policy(Some(Access { open: true, tokens: Vec::new() })), Ok(AccessPolicy::Open));
    let tokens = vec![TokenRule { name: "app".into(), groups: vec!["users".into()], verbs: vec![1, 3] }];
    let rules = policy(Some(Access { open: false, tokens: tokens.clone() }));
    let groups = Some(vec!["users".to_owned()]);
    let verbs = vec![Verb::Get, Verb::Remove];
    assert_eq!(rules, Ok(AccessPolicy::Rules(vec![Token { name: "app".into(), groups, verbs }])));
    let both = policy(Some(Access { open: true, tokens })).unwrap_err();
    assert!(both[0].starts_with("access: it must not be open and have tokens"), "{both:?}");
}
