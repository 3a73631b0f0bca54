//! The rules of loaders, and of the databases that they query.

use groupcache_settings::credentials::RESERVED;
use serde_json::{Value, json};

use crate::validation::{assert_accepted, assert_rejected, errors};

#[test]
fn an_impossible_port_is_rejected() {
    let loaders = |ports: &[&str]| {
        let loaders_at = |port: &&str| {
            let grpc = json!({"name": "g", "grpc": {"target": format!("people:{port}")}});
            // Numbers after the host's port are part of the path.
            let http = json!({"name": "h", "http": {"url": format!("https://people:{port}/{{key}}:0/:0/")}});
            [grpc, http]
        };
        let loaders: Vec<Value> = ports.iter().flat_map(loaders_at).collect();
        errors(&[("/spec/groups/0/loaderName", json!("g")), ("/spec/loaders", json!(loaders))])
    };
    let valid = ["1", "80", "09000", "9999", "59999", "64999", "65499", "65529", "65535"];
    assert_eq!(loaders(&valid), Vec::<String>::new());
    let invalid = ["0", "00000", "65536", "65540", "65600", "66000", "70000", "99999"];
    let errors_found = loaders(&invalid);
    for (kind, message) in [
        ("grpc.target", "target must end with a port of 1 to 65535"),
        ("http.url", "url must name a port of 1 to 65535"),
    ] {
        let of_kind = errors_found.iter().filter(|error| error.contains(kind) && error.contains(message));
        assert_eq!(of_kind.count(), invalid.len(), "{errors_found:#?}");
    }
    assert_eq!(errors_found.len(), 2 * invalid.len());
    let grpc = |address: Value| [("/spec/loaders/0", json!({"name": "people", "grpc": address}))];
    let url = |url: &str| [("/spec/loaders/0/http/url", json!(url))];
    assert_rejected(&[
        (&url("http://people:100000/{key}"), "url must name a port of 1 to 65535"),
        (&grpc(json!({"target": "proxy:1", "authority": "people:65536"})), "authority must name a port"),
        (&grpc(json!({"target": "people"})), "host:port, such as loader.default.svc:9000"),
        (&url("people/{key}"), "url must have http:// or https://, a host and a path"),
    ]);
    for host in ["[fd00::1]", "[fd00::99999]:80", "people"] {
        assert_eq!(errors(&url(&format!("http://{host}/{{key}}"))), Vec::<String>::new(), "{host}");
    }
}

#[test]
fn tls_settings_need_a_loader_with_tls_and_no_private_key() {
    let pem = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n";
    let key = format!("{pem}-----BEGIN EC PRIVATE KEY-----\nMIIB\n-----END EC PRIVATE KEY-----\n");
    let grpc = json!({"target": "people:9000"});
    let https = json!({"url": "https://people/{key}"});
    let loader = |kind: &str, address: &Value, tls: Value| {
        [("/spec/loaders/0", json!({"name": "people", kind: address, "tls": tls}))]
    };
    assert_accepted(&[
        &loader("grpc", &grpc, json!({})),
        &loader("http", &https, json!({"caBundle": pem, "serverName": "fd00::1"})),
        &loader("grpc", &grpc, json!({"caBundle": format!("# ours\n{pem}{pem}"), "serverName": "a.b"})),
    ]);
    assert_rejected(&[
        (
            &[("/spec/loaders/0/tls", json!({}))],
            "spec.loaders[0].tls: tls must be used with grpc, or with an http.url",
        ),
        (
            &loader("grpc", &grpc, json!({"caBundle": "/etc/ca.pem"})),
            "tls.caBundle: caBundle must be PEM text",
        ),
        (&loader("http", &https, json!({"caBundle": key})), "caBundle must not hold a private key"),
    ]);
}

#[test]
fn a_change_feed_needs_its_database() {
    let with = |database: &str| {
        let shop = json!({"name": "shop", "address": "postgres:5432", "secretName": "login"});
        let table = json!({"name": "users", "groups": ["users"], "key": "{id}"});
        let feed = json!({"database": database, "publication": "cache", "tables": [table]});
        [("/spec/databases", json!([shop])), ("/spec/changeFeeds", json!([feed]))]
    };
    assert_accepted(&[&with("shop")]);
    assert_rejected(&[(&with("other"), "changeFeeds[].database must name an entry of databases")]);
}

#[test]
fn a_table_of_a_change_feed_has_a_key_or_a_tag() {
    let with = |table: Value| {
        let shop = json!({"name": "shop", "address": "postgres:5432", "secretName": "login"});
        let feed = json!({"database": "shop", "publication": "cache", "tables": [table]});
        [("/spec/databases", json!([shop])), ("/spec/changeFeeds", json!([feed]))]
    };
    assert_accepted(&[&with(json!({"name": "users", "groups": ["users"], "tag": "user:{id}"}))]);
    let both = json!({"name": "users", "groups": ["users"], "key": "{id}", "tag": "user:{id}"});
    assert_rejected(&[(&with(both), "tag must not be used with key")]);
}

#[test]
fn a_query_needs_its_database_and_the_parameter_for_keys() {
    let with = |query: &str, database: &str, more: &[(&str, Value)]| {
        let mut loader = json!({"name": "people", "sql": {"database": database, "query": query}});
        more.iter().for_each(|(field, value)| loader[*field] = value.clone());
        let shop = json!({"name": "shop", "address": "postgres:5432", "secretName": "login"});
        [("/spec/loaders/0", loader), ("/spec/databases", json!([shop]))]
    };
    let query = "select id as key, name from users where id = any($1)";
    assert_accepted(&[&with(query, "shop", &[])]);
    assert_rejected(&[
        (&with(query, "other", &[]), "loaders[].sql.database must name an entry of databases"),
        (
            &with("select id as key, name from users", "shop", &[]),
            "query must compare its keys with = any($1)",
        ),
        (&with(query, "shop", &[("tls", json!({}))]), "tls must not be used with sql"),
        (&with(query, "shop", &[("grpc", json!({"target": "a:1"}))]), "exactly one of grpc, http and sql"),
        (
            &[("/spec/databases", json!([{"name": "shop", "address": "postgres", "secretName": "login"}]))],
            "address must end with a port",
        ),
    ]);
}

#[test]
fn a_database_has_an_address_or_a_url_and_no_password_in_the_object() {
    let with = |mut database: Value| {
        database["name"] = json!("shop");
        [("/spec/databases", json!([database]))]
    };
    let from = json!({"secretName": "shop-app", "key": "uri"});
    let url = "postgresql://cache@db:5432/shop";
    assert_accepted(&[
        &with(json!({"urlFrom": from, "tls": {"caFrom": from}, "feedAddress": "db:5432"})),
        &with(json!({"url": url, "secretName": "login"})),
    ]);
    assert_rejected(&[
        (&with(json!({"secretName": "login"})), "address, url or urlFrom must be set"),
        (&with(json!({"url": url, "urlFrom": from})), "not both url and urlFrom"),
        (&with(json!({"url": url})), "secretName must be set"),
        (
            &with(json!({"url": "postgres://a:b@db/shop", "secretName": "login"})),
            "url must not hold a password",
        ),
    ]);
}

/// Catches: a header that the definition accepts and the operator rejects later.
#[test]
fn credentials_do_not_replace_what_nodes_send_themselves() {
    let with = |more: Value| {
        let mut loader = json!({"name": "people", "http": {"url": "http://people/{key}"}});
        loader.as_object_mut().expect("fields").extend(more.as_object().expect("fields").clone());
        [("/spec/loaders/0", loader)]
    };
    let header = |fields: Value| with(json!({"credentials": {"headers": [fields]}}));
    let from = json!({"secretName": "keys", "key": "api-key"});
    let certificate = json!({"clientCertificate": {"secretName": "mine"}});
    assert_accepted(&[
        &header(json!({"name": "X-Api-Key", "valueFrom": from})),
        &header(json!({"name": "team", "value": "our shop"})),
        &with(json!({"credentials": {"bearerToken": from}})),
        &with(json!({"credentials": certificate, "http": {"url": "https://people/{key}"}})),
    ]);
    for name in RESERVED.iter().copied().chain(["Host", "grpc-timeout", "If-Match"]) {
        let rejected = "name must not be a header that nodes set themselves";
        assert_rejected(&[(&header(json!({"name": name, "value": "a"})), rejected)]);
    }
    let both = json!({"headers": [{"name": "AUTHORIZATION", "valueFrom": from}], "bearerToken": from});
    assert_rejected(&[
        (&header(json!({"name": "a"})), "exactly one of value and valueFrom"),
        (&header(json!({"name": "Cookie", "value": "a"})), "anyone who can read the object would see it"),
        (
            &with(json!({"credentials": both})),
            "headers must not include Authorization when bearerToken is set",
        ),
        (&with(json!({"credentials": certificate})), "clientCertificate must be used with tls"),
    ]);
}
