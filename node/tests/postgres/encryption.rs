//! When connections to a database are encrypted, and which servers get the password in cleartext.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use groupcache_launcher::ports::free_port;
use groupcache_postgres::connection::{Connection, Limits};
use groupcache_postgres::feed::NewSlot;
use groupcache_postgres::server::Tls;
use groupcache_postgres_server::pooler::Pooler;
use groupcache_settings::database_url::SslMode;
use groupcache_tls::database::{Trusted, unverified_config};
use serde_json::{Value, json};

use crate::fed_cluster::{FedCluster, settings, sql};
use crate::postgres_server::{LoadResult, Local, NAME, PASSWORD, Postgres, SqlLoader, value};

/// Returns whether the connection is encrypted.
const ENCRYPTED: &str =
    "select 1 as key, ssl::text from pg_stat_ssl where 1 = any($1) and pid = pg_backend_pid()";

const REFUSAL: &str = "the unverified server asks for a cleartext password: set `tls` to verify it, \
    use scram-sha-256, or turn TLS off with sslmode=disable in `url`";

/// A server with a role for each way to log in. `postgres` uses SCRAM.
fn start() -> Postgres {
    let logins = "host all cleartext all password
        host all md5 all md5
        hostssl all without_tls all reject
        host all all all scram-sha-256";
    let roles = ["cleartext", "md5", "without_tls"]
        .map(|role| format!("create role {role} login superuser password '{PASSWORD}';"));
    let [cleartext, md5, without_tls] = roles;
    let server = Postgres::start_with_logins(
        logins,
        &format!("{cleartext} {without_tls} set password_encryption = md5; {md5}"),
    );
    assert_eq!(server.run("select left(passwd, 3) from pg_shadow where usename = 'md5'"), "md5");
    server
}

/// An address that is not a loopback address, and yet reaches a server on 127.0.0.1.
fn remote(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), address.port())
}

fn reconfigure(server: &mut Postgres, settings: &[&str]) {
    for setting in settings {
        server.run(&format!("alter system set {setting}"));
    }
    server.process.restart().unwrap();
}

fn loader(user: &str, mut database: Value, query: &str) -> SqlLoader {
    database["name"] = json!("postgres");
    database["secretName"] = json!("login");
    let loader = SqlLoader::new(serde_json::from_value(database).unwrap(), query);
    loader.set_secret("login_username", user);
    loader
}

async fn load(user: &str, database: Value) -> LoadResult {
    loader(user, database, ENCRYPTED).get("1").await
}

fn url(address: SocketAddr, mode: &str) -> Value {
    json!({"url": format!("postgresql://{address}?sslmode={mode}")})
}

/// The results with `address`, `url` and `urlFrom`, none of which says anything about TLS.
async fn load_by_default(user: &str, address: SocketAddr) -> [LoadResult; 3] {
    let url = format!("postgresql://{address}");
    let from_secret = loader(user, json!({"urlFrom": {"secretName": "app", "key": "uri"}}), ENCRYPTED);
    from_secret.set_secret("app_uri", &url);
    [
        load(user, json!({"address": address})).await,
        load(user, json!({"url": url})).await,
        from_secret.get("1").await,
    ]
}

#[track_caller]
fn assert_fails(result: &LoadResult, expected: &str) {
    assert!(matches!(result, Err((_, why)) if why.contains(expected)), "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_form_of_address_uses_tls_if_the_server_offers_it() {
    let mut server = start();
    let address = remote(server.process.client.address);
    for user in ["postgres", "md5"] {
        assert_eq!(load_by_default(user, address).await.to_vec(), vec![value("true"); 3], "{user}");
    }
    assert_eq!(load("postgres", url(address, "disable")).await, value("false"));
    // It resolves to 127.0.0.1, but no certificate can have such a name.
    assert_eq!(load("md5", json!({"address": format!("127.1:{}", address.port())})).await, value("true"));

    reconfigure(&mut server, &["ssl = off"]);
    for user in ["postgres", "md5"] {
        assert_eq!(load_by_default(user, address).await.to_vec(), vec![value("false"); 3], "{user}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cleartext_password_needs_a_verified_server_or_loopback_or_tls_turned_off() {
    let mut server = start();
    let loopback = server.process.client.address;
    let address = remote(loopback);
    let has_logged_in = |server: &Postgres| {
        fs::read_to_string(&server.process.log).unwrap().contains("identity=\"cleartext\"")
    };
    for ssl in ["ssl = off", "ssl = on"] {
        reconfigure(&mut server, &[ssl, "log_connections = on"]);
        for result in load_by_default("cleartext", address).await {
            assert_fails(&result, &format!("the database: {REFUSAL}"));
        }
    }
    assert_fails(&load("cleartext", url(address, "require")).await, REFUSAL);
    // The restart waits for all backends, so the log is complete.
    reconfigure(&mut server, &[]);
    assert!(!has_logged_in(&server));

    for mut database in [json!({"address": address}), url(address, "verify-ca")] {
        database["tls"] = json!({"caBundle": server.certificate, "serverName": NAME});
        assert_eq!(load("cleartext", database).await, value("true"));
    }
    assert_eq!(load("cleartext", json!({"address": loopback})).await, value("true"));
    assert_eq!(load("cleartext", url(address, "disable")).await, value("false"));
    assert!(has_logged_in(&server));
}

/// It logs in without the driver.
#[tokio::test(flavor = "multi_thread")]
async fn the_replication_connection_sends_a_cleartext_password_only_to_a_verified_server() {
    let server = start();
    let create_slot = async |user, config, mode| {
        let tls = Tls { config: Arc::new(config), name: NAME.try_into().unwrap(), mode };
        let remote = Local::at(remote(server.process.client.address), user).with_tls(tls);
        NewSlot::create(&remote, user).await.map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(create_slot("cleartext", unverified_config(), SslMode::Prefer).await, Err(REFUSAL.to_owned()));
    assert_eq!(create_slot("md5", unverified_config(), SslMode::Prefer).await, Ok(()));
    let verifying = Trusted::from_pem(server.certificate.as_bytes()).unwrap().client_config(true);
    assert_eq!(create_slot("cleartext", verifying, SslMode::VerifyFull).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_reports_a_refusal_and_is_encrypted_by_default() {
    let server = start();
    server.run("create table users (id int primary key, v text); create publication cache for table users");
    let address = remote(server.process.client.address);
    let tables = json!([{"name": "users", "groups": ["users"], "key": "{id}"}]);
    let mut working = settings(&server, &sql("select id as key, v from users where id = any($1)"), &tables);
    working["databases"][0]["address"] = json!(address);
    let mut refused = working.clone();
    refused["databases"][0]["url"] = json!(format!("postgresql://cleartext@{address}"));
    let fed = FedCluster::start_unfed(1, &refused).await;
    fed.wait_for_finding(REFUSAL).await;

    fed.apply(&working, 2).await;
    fed.wait_until_caught_up().await;
    server.wait_for("select bool_and(ssl) from pg_stat_ssl join pg_stat_replication using (pid)", "t").await;
    let all = "select bool_and(ssl) from pg_stat_ssl join pg_stat_activity using (pid)
        where application_name = 'groupcache-node' and usename = 'postgres'";
    assert_eq!(server.run(all), "t");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_offers_tls_but_works_only_without_it_fails_with_the_remedy() {
    let mut server = start();
    let address = server.process.client.address;
    let rejected = load("without_tls", json!({"address": address})).await;
    assert_fails(&rejected, "allow the login in pg_hba.conf, or turn TLS off with sslmode=disable in `url`");
    assert_eq!(load("without_tls", url(address, "disable")).await, value("false"));

    // rustls has no CBC ciphers.
    reconfigure(
        &mut server,
        &["ssl_max_protocol_version = 'TLSv1.2'", "ssl_ciphers = 'ECDHE-ECDSA-AES128-SHA'"],
    );
    let failed = load("postgres", json!({"address": address})).await;
    assert_fails(&failed, "the TLS handshake failed (to turn TLS off, set sslmode=disable in `url`)");
    assert_eq!(load("postgres", url(address, "disable")).await, value("false"));
}

/// A PgBouncer that requires TLS, and its certificate.
fn pooler(server: &Postgres, login: &str) -> (Pooler, String) {
    let certified = rcgen::generate_simple_self_signed([NAME.to_owned()]).unwrap();
    let certificate = certified.cert.pem();
    let key = certified.signing_key.serialize_pem();
    let settings = format!(
        "pool_mode = transaction\nauth_type = {login}\nclient_tls_sslmode = require\n\
         client_tls_cert_file = certificate\nclient_tls_key_file = key"
    );
    let files = [("certificate", certificate.as_str()), ("key", key.as_str())];
    (Pooler::start_with(&server.process.client, free_port(), 2, &settings, &files).unwrap(), certificate)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pooler_is_treated_like_a_server_and_takes_cancel_requests_over_tls() {
    const QUERY: &str = "select key, 'slept' || pg_sleep(key) from unnest($1::int[]) key";
    let server = Postgres::start("select");
    let (plain, certificate) = pooler(&server, "plain");
    let mut database = json!({"address": remote(plain.client.address)});
    assert_fails(&loader("postgres", database.clone(), QUERY).get("0").await, REFUSAL);
    database["tls"] = json!({"caBundle": certificate, "serverName": NAME});
    assert_eq!(loader("postgres", database, QUERY).get("0").await, value("slept"));

    let (scram, _) = pooler(&server, "scram-sha-256");
    let local = Local::at(remote(scram.client.address), "postgres").with_tls(Tls {
        config: Arc::new(unverified_config()),
        name: NAME.try_into().unwrap(),
        mode: SslMode::Prefer,
    });
    let connection = Connection::open(&local).await.unwrap();
    let hour = Duration::from_secs(3600);
    let sleeping = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'";
    tokio::select! {
        result = connection.query(Limits { statement: hour, lock: hour }, "select pg_sleep(3000)::text", &[]) => {
            panic!("{result:?}")
        }
        () = server.wait_for(sleeping, "1") => {}
    }
    drop(connection);
    server.wait_for(sleeping, "0").await;
    let database = json!({"address": remote(scram.client.address)});
    assert_eq!(loader("postgres", database, QUERY).get("0").await, value("slept"));
}
