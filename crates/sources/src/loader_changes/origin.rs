//! Which server a loader asks, and as whom. Another server or login may have other values.

use groupcache_member::configuration::{LoaderKind, LoaderSettings};
use groupcache_settings::credentials::{Credentials, SecretKey};
use groupcache_settings::database::Database;

use crate::secrets::Secrets;

/// The settings that select a loader's source. Secrets count by their names, so that a rotation changes nothing.
#[derive(Debug)]
pub(super) struct Origin {
    server: Server,
    credentials: Credentials,
    /// The user of a database, if its `url` has one.
    user_in_url: Option<String>,
    /// That user, or else the one in the Secret at this time.
    user: Option<String>,
}

#[derive(Debug, PartialEq)]
enum Server {
    Service {
        target: String,
        authority: Option<String>,
    },
    Database {
        address: Option<String>,
        name: Option<String>,
        url_from: Option<SecretKey>,
        login: Option<String>,
    },
    Caller,
}

impl Origin {
    pub(super) fn of(loader: &LoaderSettings, secrets: &Secrets) -> Self {
        let server = match &loader.kind {
            LoaderKind::Http(url) => Server::Service { target: url.target(), authority: None },
            LoaderKind::Grpc { target, authority } => {
                Server::Service { target: target.clone(), authority: authority.clone() }
            }
            LoaderKind::Sql { database, .. } => return Origin::of_database(database, secrets),
            LoaderKind::Caller => Server::Caller,
        };
        let mut credentials = loader.credentials.clone();
        for header in &mut credentials.headers {
            header.name.make_ascii_lowercase();
        }
        credentials.headers.sort_by(|one, other| one.name.cmp(&other.name));
        Origin { server, credentials, user_in_url: None, user: None }
    }

    fn of_database(database: &Database, secrets: &Secrets) -> Self {
        let url = database.inline_url();
        let name_in_url = url.as_ref().and_then(|url| url.database.clone());
        // A URL in a Secret may name any database.
        let default_name = database.url_from.is_none().then(|| database.name.clone());
        let user_in_url = url.as_ref().and_then(|url| url.user.clone());
        let server = Server::Database {
            address: database.address.clone().or(url.map(|url| url.address)),
            name: database.database.clone().or(name_in_url).or(default_name),
            url_from: database.url_from.clone(),
            login: database.secret_name.clone(),
        };
        let user = user_in_url.clone().or_else(|| user_in_secret(database, secrets));
        Origin { server, credentials: Credentials::default(), user_in_url, user }
    }

    /// True if both lead to the same values. A user may move between the Secret and the URL.
    pub(super) fn is_same(&self, other: &Origin) -> bool {
        let has_same_user = self.user_in_url == other.user_in_url || self.user == other.user;
        self.server == other.server && self.credentials == other.credentials && has_same_user
    }
}

fn user_in_secret(database: &Database, secrets: &Secrets) -> Option<String> {
    let name = secrets.get(database.secret_name.as_ref()?, "username").ok()?;
    String::from_utf8(name.into()).ok()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use groupcache_settings::intended::Intended;
    use groupcache_settings::url::UrlTemplate;
    use serde_json::{Value, json};

    use super::*;
    use crate::loaders::guard::tests::settings;

    fn of_service(kind: LoaderKind, credentials: Value) -> Origin {
        let credentials = serde_json::from_value(credentials).unwrap();
        Origin::of(&LoaderSettings { kind, credentials, ..settings(1, 1, 1) }, &Secrets::new(PathBuf::new()))
    }

    fn http(origin: &str) -> LoaderKind {
        LoaderKind::Http(UrlTemplate::parse(&format!("{origin}/{{key}}")).unwrap())
    }

    /// The origin of the database `shop`, while the Secrets `login` and `other` have this user.
    fn of_database(mut database: Value, user: &str) -> Origin {
        let folder = tempfile::tempdir().unwrap();
        for file in ["login_username", "other_username"] {
            fs::write(folder.path().join(file), user).unwrap();
        }
        database["name"] = json!("shop");
        let kind = LoaderKind::Sql {
            database: serde_json::from_value(database).unwrap(),
            query: "".into(),
            tag_column: None,
            intended: Intended::default(),
        };
        Origin::of(&LoaderSettings { kind, ..settings(1, 1, 1) }, &Secrets::new(folder.path().to_owned()))
    }

    #[test]
    fn a_service_is_known_by_its_host_and_port() {
        let grpc = |target: &str, authority: Option<&str>| LoaderKind::Grpc {
            target: target.to_owned(),
            authority: authority.map(str::to_owned),
        };
        for (before, after, is_same) in [
            (http("http://api"), http("http://api:80"), true),
            (http("http://api:8000"), http("https://api:8000"), true),
            (http("http://api"), http("http://api:81"), false),
            (http("http://api"), http("http://staging"), false),
            (grpc("api:1", None), grpc("api:1", None), true),
            (grpc("api:1", None), grpc("staging:1", None), false),
            (grpc("api:1", None), grpc("api:1", Some("staging")), false),
        ] {
            let [before, after] = [before, after].map(|kind| of_service(kind, json!({})));
            assert_eq!(before.is_same(&after), is_same, "{before:?} {after:?}");
        }
    }

    #[test]
    fn other_credentials_are_another_origin() {
        let header = |name: &str, value: &str| json!({"name": name, "value": value});
        let secret = |name: &str, key: &str| json!({"secretName": name, "key": key});
        let from = |name| json!({"headers": [{"name": "a", "valueFrom": secret(name, "k")}]});
        let token = |key| json!({"bearerToken": secret("s", key)});
        let certificate = |name: &str| json!({"clientCertificate": {"secretName": name}});
        let two = json!({"headers": [header("a", "1"), header("b", "2")]});
        for (before, after, is_same) in [
            (two.clone(), json!({"headers": [header("B", "2"), header("a", "1")]}), true),
            (two.clone(), json!({"headers": [header("a", "1"), header("b", "3")]}), false),
            (two, json!({}), false),
            (from("acme"), from("acme"), true),
            (from("acme"), from("globex"), false),
            (token("acme"), token("globex"), false),
            (certificate("acme"), certificate("globex"), false),
        ] {
            let [before, after] =
                [before, after].map(|credentials| of_service(http("http://api"), credentials));
            assert_eq!(before.is_same(&after), is_same, "{before:?} {after:?}");
        }
    }

    #[test]
    fn a_database_is_known_by_its_server_name_and_user() {
        let by_address = json!({"address": "db:5432", "secretName": "login"});
        let with = |field: &str, value: Value| {
            let mut database = by_address.clone();
            database[field] = value;
            database
        };
        let url = |rest: &str| json!({"url": format!("postgresql://{rest}"), "secretName": "login"});
        let url_from = |name: &str| json!({"urlFrom": {"secretName": name, "key": "uri"}});
        let mut named = url_from("app");
        named["database"] = json!("shop");
        for (before, after, is_same) in [
            (by_address.clone(), url("db?sslmode=disable"), true),
            (by_address.clone(), url("cache@db:5432/shop"), true),
            (by_address.clone(), with("database", json!("shop")), true),
            (by_address.clone(), with("tls", json!({})), true),
            (by_address.clone(), with("feedAddress", json!("primary:5432")), true),
            (by_address.clone(), with("address", json!("db:6432")), false),
            (by_address.clone(), with("database", json!("staging")), false),
            (by_address.clone(), with("secretName", json!("other")), false),
            (by_address.clone(), url("staging"), false),
            (by_address.clone(), url("db/staging"), false),
            (by_address.clone(), url("admin@db"), false),
            (url("cache@db"), url("admin@db"), false),
            (url_from("app"), url_from("app"), true),
            (url_from("app"), url_from("staging"), false),
            (url_from("app"), named, false),
        ] {
            let [before, after] = [before, after].map(|database| of_database(database, "cache"));
            assert_eq!(
                [before.is_same(&after), after.is_same(&before)],
                [is_same; 2],
                "{before:?} {after:?}"
            );
        }
        let rotated = of_database(by_address.clone(), "second");
        assert!(of_database(by_address, "first").is_same(&rotated));
    }
}
