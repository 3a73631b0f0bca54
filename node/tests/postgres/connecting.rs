//! The ways to reach a database: URLs, certificates from Secrets, and PgBouncer.

use futures::future::join_all;
use groupcache_launcher::ports::free_port;
use groupcache_postgres_server::client::Client;
use groupcache_postgres_server::pooler::Pooler;
use groupcache_postgres_server::server::{Options, Server};
use groupcache_proto::cache::GetRequest;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::{Value, json};

use crate::fed_cluster::{FedCluster, settings, sql};
use crate::postgres_server::{LoadResult, NAME, PASSWORD, Postgres, SqlLoader, value};
use crate::support::{client, get, text};

/// Returns the role, and whether the connection is encrypted.
const SESSION: &str = "select 1 as key, current_user || ' ' || ssl from pg_stat_ssl
    where 1 = any($1) and pid = pg_backend_pid()";

/// A certificate as the command in PostgreSQL's manual makes it: marked as a CA, and with only a common name.
fn self_signed() -> (CertificateParams, KeyPair, String) {
    let mut params = CertificateParams::default();
    let key = KeyPair::generate().unwrap();
    params.distinguished_name.push(DnType::CommonName, NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let pem = params.self_signed(&key).unwrap().pem();
    (params, key, pem)
}

fn start(certificate: &str, key: &KeyPair) -> Server {
    let key = key.serialize_pem();
    let files = [("server.crt", certificate), ("server.key", key.as_str())];
    let options = Options { settings: "ssl = on", files: &files, ..Options::default() };
    Server::start(Client::new(free_port(), PASSWORD), &options).unwrap()
}

/// Loads with a URL from a Secret that has these parameters, and with `ca` in the same Secret.
async fn session(server: &Server, parameters: &str, ca: &str, mut database: Value) -> LoadResult {
    database["name"] = json!("shop");
    database["urlFrom"] = json!({"secretName": "app", "key": "uri"});
    let loader = SqlLoader::new(serde_json::from_value(database).unwrap(), SESSION);
    let password = PASSWORD.replace(' ', "%20");
    let address = server.client.address;
    loader.set_secret("app_uri", &format!("postgresql://postgres:{password}@{address}/postgres{parameters}"));
    loader.set_secret("app_ca.crt", ca);
    loader.get("1").await
}

fn trusting(name: &str) -> Value {
    json!({"tls": {"caFrom": {"secretName": "app", "key": "ca.crt"}, "serverName": name}})
}

fn assert_untrusted(result: &LoadResult) {
    assert!(matches!(result, Err((_, why)) if why.contains("invalid peer certificate")), "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_url_and_a_ca_come_from_a_secret() {
    let (params, authority_key, ca) = self_signed();
    let key = KeyPair::generate().unwrap();
    let leaf = CertificateParams::new([NAME.to_owned()]).unwrap();
    let mut server = start(&leaf.signed_by(&key, &Issuer::new(params, authority_key)).unwrap().pem(), &key);
    let encrypted = value("postgres true");
    let plain = value("postgres false");
    assert_eq!(session(&server, "", "", json!({})).await, encrypted);
    assert_eq!(session(&server, "?sslmode=require", "", json!({})).await, encrypted);
    assert_eq!(session(&server, "?sslmode=disable", "", json!({})).await, plain);
    assert_untrusted(&session(&server, "?sslmode=verify-full", "", json!({})).await);
    assert_eq!(session(&server, "", &ca, trusting(NAME)).await, encrypted);
    assert_untrusted(&session(&server, "?sslmode=require", &self_signed().2, trusting(NAME)).await);
    assert_untrusted(&session(&server, "", &ca, trusting("another.example")).await);
    assert_eq!(session(&server, "?sslmode=verify-ca", &ca, trusting("another.example")).await, encrypted);

    server.client.run("alter system set ssl = off").unwrap();
    server.restart().unwrap();
    assert_eq!(session(&server, "", "", json!({})).await, plain);
    let required = session(&server, "?sslmode=require", "", json!({})).await;
    assert!(matches!(&required, Err((_, why)) if why.contains("does not speak TLS")), "{required:?}");

    let url = format!("postgres://postgres@{}/postgres", server.client.address);
    let inline = serde_json::from_value(json!({"name": "shop", "url": url, "secretName": "login"})).unwrap();
    assert_eq!(SqlLoader::new(inline, SESSION).get("1").await, plain);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_self_signed_certificate_is_accepted_once_it_is_named() {
    let (_, key, certificate) = self_signed();
    let server = start(&certificate, &key);
    assert_eq!(session(&server, "", &certificate, trusting(NAME)).await, value("postgres true"));
    assert_untrusted(&session(&server, "", &certificate, trusting("another.example")).await);
    assert_untrusted(&session(&server, "", &self_signed().2, trusting(NAME)).await);
    assert_untrusted(&session(&server, "", "", json!({"tls": {"serverName": NAME}})).await);
}

/// Two groups load each of their rows through PgBouncer, while the feed connects to the server itself.
async fn get_through_a_pooler(gets: usize) {
    const CALLERS: usize = 16;
    const GROUPS: [&str; 2] = ["users", "orders"];
    let table = |name: &str| {
        format!(
            "create table {name} (id int primary key, v text);
             insert into {name} select n, '{name} ' || n from generate_series(0, {gets}) n;"
        )
    };
    let server = Postgres::start(&format!(
        "{} create publication cache for table users, orders; alter role postgres set log_statement = 'none'",
        GROUPS.map(table).concat()
    ));
    let pooler = Pooler::start(&server.process.client, free_port(), 3).unwrap();
    let tables = GROUPS.map(|name| json!({"name": name, "groups": [name], "key": "{id}"}));
    let mut settings = settings(&server, &Value::Null, &json!(tables));
    settings["groups"] =
        json!(GROUPS.map(|name| json!({"name": name, "maxBytes": "16Mi", "loaderName": name})));
    settings["loaders"] = json!(GROUPS.map(|name| {
        let mut loader = sql(&format!("select id as key, v from {name} where id = any($1)"));
        loader["name"] = json!(name);
        loader
    }));
    settings["databases"][0]["feedAddress"] = json!(server.process.client.address.to_string());
    settings["databases"][0]["address"] = json!(pooler.client.address.to_string());
    let fed = FedCluster::start(3, &settings).await;
    let callers = (0..CALLERS).map(async |caller| {
        let mut client = client(&fed.cluster.nodes[caller % 3]).await;
        for key in (caller..gets).step_by(CALLERS) {
            let group = GROUPS[(caller + key / CALLERS) % 2];
            let answer = client.get(GetRequest { group: group.into(), ..get(key.to_string()) }).await;
            assert_eq!(text(answer.unwrap().get_ref()), format!("{group} {key}"));
        }
    });
    join_all(callers).await;
    assert_eq!(fed.value(0, "0").await, "users 0");
    server.run("update users set v = 'changed' where id = 0");
    fed.wait_for("0", "changed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_groups_get_their_own_rows_through_a_pooler() {
    get_through_a_pooler(500).await;
}

mod long {
    #[tokio::test(flavor = "multi_thread")]
    async fn a_hundred_thousand_gets_pass_through_a_pooler() {
        super::get_through_a_pooler(100_000).await;
    }
}
