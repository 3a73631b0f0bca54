//! Tests that valid settings pass validation, and that every error in invalid ones is reported.

use super::*;

const VALID: &str = "
loaders: [{ name: people, http: { url: 'http://people/{key}' } }]
groups: [{ name: users, maxBytes: 64Mi, ttlSeconds: 60 }]
";

fn errors(yaml: &str) -> Vec<String> {
    serde_yaml::from_str::<Settings>(yaml).expect("settings").faults()
}

/// Asserts that validation reports exactly these errors, matched by prefix.
fn assert_errors(yaml: &str, expected: &[&str]) {
    let found = errors(yaml);
    for part in expected {
        assert!(found.iter().any(|error| error.starts_with(part)), "{part} is missing in {found:#?}");
    }
    assert_eq!(found.len(), expected.len(), "{found:#?}");
}

#[test]
fn a_group_whose_loader_is_implied_gets_a_warning_if_that_is_likely_a_mistake() {
    let http = "{name: users, http: {url: 'http://a/{key}'}}";
    let by_group = "{name: users, http: {url: 'http://a/{group}/{key}'}}";
    let grpc = "{name: users, grpc: {target: 'a:1'}}";
    let shares =
        Some("groups[sessions] has no loaderName, so it serves the values of the only loader, users");
    let unused = Some("groups[sessions] is Replicated and has no loaderName");
    for (loader, groups, expected) in [
        (http, "{name: sessions}", None),
        (http, "{name: people, loaderName: users}, {name: sessions}", shares),
        (grpc, "{name: people, loaderName: users}, {name: sessions}", shares),
        (http, "{name: users}, {name: sessions}", shares),
        (by_group, "{name: users}, {name: sessions}", None),
        (grpc, "{name: users}, {name: sessions}", None),
        (http, "{name: users}, {name: sessions, loaderName: users}", None),
        (http, "{name: people}, {name: sessions, loader: None}, {name: pages, loader: Caller}", None),
        (http, "{name: people}, {name: sessions, mode: Replicated}", None),
        (http, "{name: sessions, mode: Replicated}", unused),
    ] {
        let yaml = format!("{{loaders: [{loader}], groups: [{groups}]}}");
        let warnings = serde_yaml::from_str::<Settings>(&yaml).expect("settings").warnings();
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{yaml}: {warnings:?}");
        if let Some(expected) = expected {
            assert!(warnings[0].starts_with(expected), "{warnings:?}");
        }
    }
}

#[test]
fn every_error_is_reported() {
    assert_errors(VALID, &[]);
    assert_errors(
        "
loaders: [{ name: a, http: { url: 'http://a/{key}' }, grpc: { target: 'a:1' } }, { name: Bad_Name }, { name: a, http: { url: 'ftp://x/{key}' } }]
groups:
- { name: users, maxBytes: 64Mi, loaderName: c, aliases: [names], hotCachePercent: 51, sourceLagSeconds: 301 }
- { name: names, maxBytes: 0, maxKeyBytes: 8193, earlyRefreshPercent: -1, auditPercent: 101 }
- { name: a b, loaderName: a, maxBytes: 64Mi, maxValueBytes: 9Mi, aliases: [''] }
",
        &[
            "loaders[a]: exactly one of grpc, http and sql",
            "loaders[Bad_Name].name must be 1 to 63 of [a-z0-9-]",
            "loaders[Bad_Name]: exactly one of grpc, http and sql",
            "loaders[a].http.url: the URL",
            "loaders: a is listed twice",
            "groups[users].loaderName is c, which is not in",
            "groups[users].hotCachePercent is 51; it must be 0 to 50",
            "groups[users].sourceLagSeconds is 301; it must be 0 to 300",
            "groups[names].maxBytes is 0; it must be",
            "groups[names].maxValueBytes must not be greater",
            "groups[names].maxKeyBytes is 8193; it must be 1 to 8192",
            "groups[names].earlyRefreshPercent is -1",
            "groups[names].auditPercent is 101; it must be 0 to 100",
            "groups[names].auditPercent must be set only in a read-through group with ttlSeconds",
            "groups[names].loaderName must be set: there are 3 loaders",
            "groups[\"a b\"].name must be 1 to 63",
            "groups[\"a b\"].maxValueBytes is 9Mi; it must be at most 8388608",
            "groups[\"a b\"].aliases must have no empty name",
            "groups: names is listed twice",
        ],
    );
}

#[test]
fn lists_are_limited_and_long_names_are_cut() {
    let many = |count: usize| {
        let group = |n| format!("{{ name: g{n}, maxBytes: 64Mi }}");
        let groups: Vec<String> = (0..count).map(group).collect();
        format!("loaders: [{{ name: a, grpc: {{ target: 'a:1' }} }}]\ngroups: [{}]", groups.join(", "))
    };
    assert_errors(&many(MAX_GROUPS), &[]);
    assert_errors(&many(MAX_GROUPS + 1), &["groups has 65 entries; at most 64 are allowed"]);
    let long = &errors(&VALID.replace("users", &"x".repeat(5_000)))[0];
    assert!(long.len() < 200 && long.contains("x…]"), "{long}");
}

#[test]
fn times_and_attempts_of_a_loader_are_limited() {
    let with = |more: &str| VALID.replace("{key}' }", &format!("{{key}}' }}, {more}"));
    assert_errors(
        &with("timeoutMilliseconds: 600000, retry: { maxAttempts: 5 }, circuitBreaker: { openSeconds: 600 }"),
        &[],
    );
    assert_errors(
        &with(
            "timeoutMilliseconds: 0, retry: { maxAttempts: 6 }, concurrency: { queueTimeoutMilliseconds: 600001 },
            circuitBreaker: { failurePercent: 101, windowSeconds: 601, openSeconds: 601 }",
        ),
        &[
            "loaders[people].timeoutMilliseconds is 0",
            "loaders[people].concurrency.queueTimeoutMilliseconds is 600001",
            "loaders[people].retry.maxAttempts is 6; it must be 1 to 5",
            "loaders[people].circuitBreaker.failurePercent is 101; it must be 1 to 100",
            "loaders[people].circuitBreaker.windowSeconds is 601",
            "loaders[people].circuitBreaker.openSeconds is 601",
        ],
    );
}

#[test]
fn a_loader_needs_an_address_that_nodes_can_call() {
    let at = |address: &str| {
        let loader = format!("loaders: [{{ name: people, {address} }}]");
        errors(&loader).join("; ")
    };
    for valid in [
        "grpc: { target: 'people:9000' }",
        "grpc: { target: 'dns:///people.shop.svc:65535' }",
        "grpc: { target: 'people:1', authority: 'users.example' }",
        "grpc: { target: 'people:1', authority: '[fd00::1]:443' }",
        "http: { url: 'https://people:8443/{group}/{key}?x={key}' }",
        "http: { url: 'http://[fd00::1]:80/{key}' }",
    ] {
        assert_eq!(at(valid), "", "{valid}");
    }
    for invalid in [
        "grpc: { target: 'people:99999' }",
        "grpc: { target: 'people:0' }",
        "grpc: { target: 'péople:1' }",
        "grpc: { target: 'people:1', authority: '' }",
        "grpc: { target: 'people:1', authority: 'users/x' }",
        "grpc: { target: 'people:1', authority: 'me@users' }",
        "grpc: { target: 'people:1', authority: 'users:' }",
        "grpc: { target: 'people:1', authority: 'users:0' }",
        "grpc: { target: 'people:1', authority: 'users:65536' }",
        "http: { url: 'http://[::1/{key}' }",
        "http: { url: 'http://people/{key}#{key}' }",
        "http: { url: 'http://me@people/{key}' }",
        "http: { url: 'http://{key}/{key}' }",
        "http: { url: 'http://people/{key}/{other}' }",
    ] {
        assert!(at(invalid).starts_with("loaders[people]."), "{invalid}: {}", at(invalid));
    }
}

#[test]
fn a_staleness_bound_below_the_purge_timeout_is_rejected() {
    let with = |invalidation: &str| format!("invalidation: {invalidation}{VALID}");
    assert_errors(&with("{ stalenessBoundSeconds: 2, purgeTimeoutMilliseconds: 2000 }"), &[]);
    for (invalid, error) in [
        (
            "{ stalenessBoundSeconds: 2, purgeTimeoutMilliseconds: 2001 }",
            "invalidation.stalenessBoundSeconds is 2 and",
        ),
        (
            "{ stalenessBoundSeconds: 601 }",
            "invalidation.stalenessBoundSeconds is 601; it must be greater than 0",
        ),
        (
            "{ stalenessBoundSeconds: 600, purgeTimeoutMilliseconds: 60001 }",
            "invalidation.purgeTimeoutMilliseconds is 60001",
        ),
    ] {
        assert_errors(&with(invalid), &[error]);
    }
    assert_errors(
        &with("{ stalenessBoundSeconds: 0 }"),
        &["invalidation.stalenessBoundSeconds is 0; it must", "invalidation.stalenessBoundSeconds is 0 and"],
    );
}

#[test]
fn tokens_need_existing_groups_and_verbs() {
    let with = |tokens: &str| format!("{VALID}\naccess: {{ secretName: s, tokens: [{tokens}] }}");
    assert_errors(
        &with("{ name: a, groups: [users], verbs: [Get, Remove] }, { name: b, verbs: [Set] }"),
        &[],
    );
    for (tokens, error) in [
        ("{ name: a, verbs: [Get] }, { name: a, verbs: [Set] }", "access.tokens[a] is listed twice"),
        ("{ name: a, verbs: [] }", "access.tokens[a].verbs must have at least one"),
        ("{ name: a, groups: [], verbs: [Get] }", "access.tokens[a].groups must not be empty"),
        (
            "{ name: a, groups: [orders], verbs: [Get] }",
            "access.tokens[a].groups has orders, which is not in",
        ),
        ("{ name: .a, verbs: [Get] }", "access.tokens[.a].name must be 1 to 253"),
        ("{ name: ../a, verbs: [Get] }", "access.tokens[\"../a\"].name must be 1 to 253"),
        ("{ name: '', verbs: [Get] }", "access.tokens[].name must be 1 to 253"),
    ] {
        assert_errors(&with(tokens), &[error]);
    }
    let many: Vec<String> =
        (0..=access::MAX_TOKENS).map(|n| format!("{{ name: t{n}, verbs: [Get] }}")).collect();
    assert_errors(&with(&many.join(", ")), &["access.tokens has 33 entries; at most 32"]);
}

#[test]
fn go_processes_are_listed_by_their_urls() {
    let with = |peers: &str| format!("{VALID}goPeers: {{ {peers} }}\n");
    for valid in [
        "library: Golang",
        "library: GroupcacheGo, processes: ['http://10.0.0.7:8080', 'http://go-1.shop:80', 'http://[fd00::1]:80']",
        "library: Mailgun, nodeUrl: 'https://{name}.caches:8080'",
    ] {
        assert_errors(&with(valid), &[]);
    }
    let invalid = "library: Galaxycache, nodeUrl: 'http://caches:8080',
        processes: ['10.0.0.7:8080', 'https://a:1', 'http://a:1/x', 'http://b:1', 'http://b:1',
            'http://169.254.169.254', 'http://[fe80::1]', 'http://[fe80::1]:80']";
    assert_errors(
        &with(invalid),
        &[
            "goPeers.processes must be omitted when library is Galaxycache",
            "goPeers.processes has \"10.0.0.7:8080\"; write it like http://",
            "goPeers.processes has \"https://a:1\"",
            "goPeers.processes has \"http://a:1/x\"",
            "goPeers.processes has \"http://169.254.169.254\"",
            "goPeers.processes has \"http://[fe80::1]\"",
            "goPeers.processes has \"http://[fe80::1]:80\"",
            "goPeers.processes: \"http://b:1\" is listed twice",
            "goPeers.nodeUrl is \"http://caches:8080\"; write it like http://{host}:8080",
        ],
    );
}

#[test]
fn go_processes_void_some_guarantees() {
    let broken = |peers: &str| {
        let settings: Settings = serde_yaml::from_str(&format!("goPeers: {{ {peers} }}")).expect("settings");
        settings.go_peers.and_then(|peers| peers.broken_promises()).unwrap_or_default()
    };
    assert_eq!(broken("library: Golang"), "");
    assert!(broken("library: Mailgun").starts_with("P1 (Remove) and P3 (Set)"));
    assert!(
        broken("library: Mailgun, processes: ['http://a:1']")
            .contains("mailgun/groupcache processes, at most 1, own keys")
    );
    assert!(broken("library: Golang, processes: ['http://a:1']").contains("do not support Remove"));
}

#[test]
fn a_replicated_group_has_the_loader_that_it_names_or_none() {
    let yaml = "
loaders: [{ name: people, http: { url: 'http://people/{key}' } }]
groups:
- { name: sessions, mode: Replicated, maxBytes: 64Mi, maxKeys: 10 }
- { name: users, mode: Replicated, maxBytes: 64Mi, loaderName: people }
";
    assert_errors(yaml, &[]);
    let settings: Settings = serde_yaml::from_str(yaml).unwrap();
    let loaders: Vec<bool> =
        settings.groups.iter().map(|group| settings.loader_of(group).is_some()).collect();
    assert_eq!(loaders, [false, true], "sessions has no loader, although there is only one");
    assert_errors(
        &yaml.replace("maxKeys: 10", "maxKeys: 0"),
        &["groups[sessions].maxKeys is 0; it must be 1 to"],
    );
    assert_errors(
        &yaml.replace(", mode: Replicated, maxBytes: 64Mi, maxKeys", ", maxBytes: 64Mi, maxKeys"),
        &[],
    );
}

#[test]
fn a_query_needs_its_database() {
    let with = |loader: &str, database: &str| {
        let group = "groups: [{ name: users, maxBytes: 64Mi }]";
        format!("loaders: [{{ name: people, {loader} }}]\ndatabases: [{database}]\n{group}")
    };
    let sql = "sql: { database: shop, query: 'select 1 as key, 2 as value where 1 = any($1)' }";
    let shop = "{ name: shop, address: 'postgres:5432', secretName: login }";
    assert_errors(&with(sql, shop), &[]);
    assert_errors(&with(sql, ""), &["loaders[people].sql.database is shop, which is not in databases"]);
    assert_errors(
        &with(&format!("{sql}, tls: {{}}"), shop),
        &["loaders[people].tls must not be used with sql"],
    );
    let invalid = "{ name: Shop, address: postgres, secretName: login, maxConnections: 0 }";
    assert_errors(
        &with("grpc: { target: 'a:1' }", &format!("{shop}, {shop}, {invalid}")),
        &[
            "databases[Shop].name must be 1 to 63 of [a-z0-9-]",
            "databases[Shop].address is \"postgres\"; it must be host:port",
            "databases[Shop].maxConnections is 0; it must be 1 to 100",
            "databases: shop is listed twice",
        ],
    );
}

#[test]
fn a_name_that_no_secret_can_have_is_rejected() {
    for name in ["../etc", "a/b", "a_b", "Login", ".a", "", &"a".repeat(190)] {
        let database =
            format!("databases: [{{ name: shop, address: 'postgres:5432', secretName: '{name}' }}]");
        assert_errors(&database, &["databases[shop].secretName must be the name of a Secret"]);
    }
}

#[test]
fn credentials_have_valid_headers_that_nodes_do_not_set_themselves() {
    let with = |address: &str, credentials: &str| {
        errors(&format!("loaders: [{{ name: a, {address}, credentials: {{ {credentials} }} }}]")).join("; ")
    };
    let http = "http: { url: 'http://a/{key}' }";
    let https = "http: { url: 'https://a/{key}' }";
    let grpc = "grpc: { target: 'a:1' }";
    let grpcs = "grpc: { target: 'a:1' }, tls: {}";
    let from = "valueFrom: { secretName: keys, key: api-key }";
    let certificate = "clientCertificate: { secretName: mine }";
    for (address, valid) in [
        (http, format!("headers: [{{ name: X-Api-Key, {from} }}, {{ name: team, value: our shop }}]")),
        (grpc, format!("headers: [{{ name: Authorization, {from} }}]")),
        (grpc, format!("headers: [{{ name: a, {from} }}], bearerToken: {{ secretName: keys, key: token }}")),
        (https, certificate.to_owned()),
        (grpcs, certificate.to_owned()),
    ] {
        assert_eq!(with(address, &valid), "", "{valid}");
    }
    let header = |fields: &str| format!("headers: [{{ {fields} }}]");
    for (address, invalid, message) in [
        (http, header("name: Host, value: b"), "headers[Host]: this header is reserved: nodes set it"),
        (http, header("name: If-None-Match, value: b"), "headers[If-None-Match]: this header is reserved"),
        (http, header("name: a b, value: b"), "headers[\"a b\"].name must be the name of a header"),
        (http, header("name: a, value: 'é'"), "headers[a].value must be printable ASCII"),
        (http, header("name: a, value: ' b'"), "headers[a].value must be printable ASCII"),
        (http, header("name: a"), "headers[a]: exactly one of value and valueFrom"),
        (http, header(&format!("name: a, value: b, {from}")), "headers[a]: exactly one of value and"),
        (http, header("name: Cookie, value: b"), "headers[Cookie].value must not be set"),
        (http, header("name: a, valueFrom: { secretName: a, key: b/c }"), "valueFrom.key must be the key"),
        (
            http,
            "headers: [{ name: a, value: b }, { name: A, value: c }]".into(),
            "headers[A] is listed twice",
        ),
        (
            http,
            format!("headers: [{{ name: Authorization, {from} }}], bearerToken: {{ secretName: a, key: b }}"),
            "must not be set together with bearerToken",
        ),
        (http, certificate.into(), "clientCertificate requires grpc with tls"),
        (grpc, certificate.into(), "clientCertificate requires grpc with tls"),
    ] {
        let found = with(address, &invalid);
        assert!(found.contains(message) && !found.contains("; "), "{invalid}: {found}");
    }
    assert!(with("sql: { database: a, query: '$1' }", "").contains("credentials must not be used with sql"));
}

#[test]
fn the_group_of_redis_clients_must_exist() {
    let groups = "loaders: [{ name: a, grpc: { target: 'a:1' } }]\ngroups: [{ name: users, maxBytes: 1Mi }]";
    assert_errors(&format!("{groups}\nredis: {{ group: users }}"), &[]);
    assert_errors(&format!("{groups}\nredis: {{}}"), &[]);
    assert_errors(
        &format!("{groups}\nredis: {{ group: carts }}"),
        &["redis.group is carts, which is not in groups"],
    );
    let database = "{ number: 1, group: users }";
    assert_errors(&format!("{groups}\nredis: {{ group: users, databases: [{database}] }}"), &[]);
    let first = "{ number: 0, group: users }";
    let either = "either redis.databases must list database 0, or redis.group must be set, but not both";
    assert_errors(&format!("{groups}\nredis: {{ databases: [{first}, {database}] }}"), &[]);
    assert_errors(&format!("{groups}\nredis: {{ group: users, databases: [{first}] }}"), &[either]);
    let invalid = "{ number: 256, group: carts }";
    assert_errors(
        &format!("{groups}\nredis: {{ databases: [{database}, {database}, {invalid}] }}"),
        &[
            either,
            "redis.databases: 1 is listed twice",
            "redis.databases[256].number is 256; it must be 0 to 255",
            "redis.databases[256].group is carts, which is not in groups",
        ],
    );
}

#[test]
fn a_change_feed_removes_tags_only_from_groups_that_can_have_them() {
    let with = |column: &str| {
        let query = "'select id as key, name, tags from users where id = any($1)'";
        let table = "{ name: countries, groups: [users], tag: 'country:{id}' }";
        format!(
            "loaders: [{{ name: people, sql: {{ database: shop, query: {query}{column} }} }}]\n\
             databases: [{{ name: shop, address: 'postgres:5432', secretName: login }}]\n\
             groups: [{{ name: users, maxBytes: 1Mi }}]\n\
             changeFeeds: [{{ database: shop, publication: cache, tables: [{table}] }}]"
        )
    };
    assert_errors(&with(", tagColumn: tags"), &[]);
    assert_errors(
        &with(""),
        &["changeFeeds[shop].tables[countries].tag would remove nothing from the group"],
    );
}

#[test]
fn a_change_feed_names_a_database_groups_and_the_columns_of_keys() {
    let with = |feeds: &str| {
        let database = "{ name: shop, address: 'postgres:5432', secretName: login }";
        let loader = "{ name: people, grpc: { target: 'a:1' } }";
        let groups = "[{ name: users, maxBytes: 1Mi }, { name: orders, maxBytes: 1Mi }]";
        format!("loaders: [{loader}]\ndatabases: [{database}]\ngroups: {groups}\nchangeFeeds: [{feeds}]")
    };
    let feed = |tables: &str| format!("{{ database: shop, publication: cache, tables: [{tables}] }}");
    let users = "{ name: users, groups: [users], key: '{tenant}/{id}' }";
    assert_errors(&with(&feed(&format!("{users}, {{ name: sales.orders, groups: [users, orders] }}"))), &[]);
    let other = feed(users).replace("shop", "other").replace("cache", "''");
    assert_errors(
        &with(&format!("{}, {}, {other}", feed(users), feed(""))),
        &[
            "changeFeeds[shop].tables has 0 entries; it must have 1 to 64",
            "changeFeeds[other].database is not in databases",
            "changeFeeds[other].publication must have 1 to 63 bytes",
            "changeFeeds: shop is listed twice",
        ],
    );
    for (table, error) in [
        ("name: a.b.c, groups: [users]", "tables[a.b.c].name must be the name of a table"),
        ("name: .a, groups: [users]", "tables[.a].name must be the name of a table"),
        ("name: a, groups: []", "tables[a].groups must name a group"),
        ("name: a, groups: [carts]", "tables[a].groups has carts, which is not in groups"),
        ("name: a, groups: [users], key: id", "tables[a].key must have the names of columns in braces"),
        ("name: a, groups: [users], key: '{id}}'", "tables[a].key must have"),
        ("name: a, groups: [users], key: '{{id}}'", "tables[a].key must have"),
        ("name: a, groups: [users], key: 'x{}'", "tables[a].key must have"),
        ("name: a, groups: [users], tag: id", "tables[a].tag must have the names of columns in braces"),
        ("name: a, groups: [users], key: '{id}', tag: '{id}'", "tables[a].tag must not be used with key"),
    ] {
        assert_errors(&with(&feed(&format!("{{ {table} }}"))), &[&format!("changeFeeds[shop].{error}")]);
    }
}
