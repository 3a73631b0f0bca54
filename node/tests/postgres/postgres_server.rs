//! A real PostgreSQL in a temporary directory, and loaders that query it.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use groupcache_cluster::loader::{LoadError, LoadRequest, Loader};
use groupcache_launcher::ports::free_port;
use groupcache_launcher::wait::Wait;
use groupcache_member::configuration::{Database, LoaderKind, LoaderSettings};
use groupcache_postgres::server::{self, Login, Tls};
use groupcache_postgres::socket::ConnectionLimit;
use groupcache_postgres_server::client::Client;
use groupcache_postgres_server::server::{Options, Server};
use groupcache_sources::loaders::Loaders;
use groupcache_sources::loaders::budget::LoadMemory;
use groupcache_sources::loaders::metrics::LoadMetrics;
use groupcache_sources::secrets::Secrets;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Key, Outcome};
use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use crate::fixtures::{load_many, loaded, make_loader, settings};

/// The password of the first login.
pub(crate) const PASSWORD: &str = "the first password";

/// A name in the server's certificate that is not in DNS.
pub(crate) const NAME: &str = "database.example";

/// With so little memory, the server sends transactions of some hundred rows while they run.
const SETTINGS: &str =
    "logical_decoding_work_mem = 64kB\nssl = on\nlog_statement = all\nhba_file = 'data/logins'";

/// Repeats a check until it succeeds. Its errors describe the current state.
pub(crate) async fn until<T>(check: impl AsyncFnMut() -> Result<T, String>) -> T {
    let wait = Wait { limit: Duration::from_secs(90), pause: Duration::from_millis(100) };
    wait.until_async(sleep, "a check to succeed", check).await.unwrap()
}

/// A database server with a certificate, which ends when this is dropped.
pub(crate) struct Postgres {
    pub(crate) process: Server,
    /// The server's certificate, which is also its own CA.
    pub(crate) certificate: String,
}

impl Postgres {
    /// Creates and starts a server, and runs these statements.
    pub(crate) fn start(statements: &str) -> Self {
        Self::start_with_logins(
            "host all all all scram-sha-256\nhost replication all all scram-sha-256",
            statements,
        )
    }

    /// The same with these lines as `pg_hba.conf`.
    pub(crate) fn start_with_logins(logins: &str, statements: &str) -> Self {
        let certified = rcgen::generate_simple_self_signed([NAME.to_owned()]).unwrap();
        let certificate = certified.cert.pem();
        let key = certified.signing_key.serialize_pem();
        let files = [("server.crt", certificate.as_str()), ("server.key", key.as_str()), ("logins", logins)];
        let options = Options { settings: SETTINGS, files: &files, ..Options::default() };
        let process = Server::start(Client::new(free_port(), PASSWORD), &options).unwrap();
        let server = Postgres { process, certificate };
        server.run(statements);
        server
    }

    /// Runs SQL statements, and returns the rows as text.
    pub(crate) fn run(&self, statements: &str) -> String {
        self.process.client.run(statements).unwrap()
    }

    /// Waits until a query has this result.
    pub(crate) async fn wait_for(&self, query: &str, expected: &str) {
        until(async || {
            let rows = self.run(query);
            if rows == expected { Ok(()) } else { Err(format!("{query}: {rows}, not {expected}")) }
        })
        .await;
    }

    /// Starts a standby of this server.
    pub(crate) fn standby(&self) -> Self {
        let process = self.process.start_standby(free_port(), &Options::default()).unwrap();
        Postgres { process, certificate: self.certificate.clone() }
    }

    /// How many queries of loaders the server has executed.
    pub(crate) fn queries(&self) -> usize {
        let log = fs::read_to_string(&self.process.log).unwrap();
        log.lines().filter(|line| line.contains("execute") && line.contains(": select r.key::text")).count()
    }

    /// The settings of the database.
    pub(crate) fn database(&self) -> Database {
        let address = self.process.client.address.to_string();
        let database = json!({"name": "shop", "address": address, "database": "postgres", "secretName": "login", "maxConnections": 4});
        serde_json::from_value(database).unwrap()
    }

    /// The same with TLS.
    pub(crate) fn secured(&self, authority: &str, name: &str) -> Database {
        let tls = serde_json::from_value(json!({"caBundle": authority, "serverName": name})).unwrap();
        Database { tls, ..self.database() }
    }
}

/// A local server, with a login.
#[derive(Debug)]
pub(crate) struct Local {
    address: SocketAddr,
    user: String,
    tls: Option<Tls>,
    limit: ConnectionLimit,
}

impl Local {
    pub(crate) fn new(server: &Postgres, user: &str) -> Self {
        Local::at(server.process.client.address, user)
    }

    pub(crate) fn at(address: SocketAddr, user: &str) -> Self {
        Local { address, user: user.to_owned(), tls: None, limit: ConnectionLimit::new(8) }
    }

    pub(crate) fn with_tls(self, tls: Tls) -> Self {
        Local { tls: Some(tls), ..self }
    }
}

impl server::Server for Local {
    fn dial(&self) -> BoxFuture<'_, Result<(TcpStream, SocketAddr), String>> {
        Box::pin(async {
            let stream = TcpStream::connect(self.address).await.map_err(|error| error.to_string())?;
            Ok((stream, self.address))
        })
    }

    fn login(&self) -> Result<Login, String> {
        Ok(Login { user: self.user.clone(), password: PASSWORD.into(), database: "postgres".to_owned() })
    }

    fn tls(&self) -> Result<Option<Tls>, String> {
        Ok(self.tls.clone())
    }

    fn limit(&self) -> &ConnectionLimit {
        &self.limit
    }
}

/// A loader that is a query.
pub(crate) fn sql_kind(database: Database, query: &str) -> LoaderKind {
    LoaderKind::Sql {
        database: Box::new(database),
        query: query.into(),
        tag_column: None,
        intended: Default::default(),
    }
}

/// A directory with the Secret `login`.
pub(crate) fn logins() -> TempDir {
    let logins = tempfile::tempdir().unwrap();
    fs::write(logins.path().join("login_username"), "postgres\n").unwrap();
    fs::write(logins.path().join("login_password"), PASSWORD).unwrap();
    logins
}

/// The directory with the login of the database, and a loader that uses it.
pub(crate) struct SqlLoader {
    logins: TempDir,
    loader: Arc<dyn Loader>,
}

impl SqlLoader {
    /// A loader with this query.
    pub(crate) fn new(database: Database, query: &str) -> Self {
        let settings = settings(sql_kind(database, query));
        SqlLoader::with_settings(LoaderSettings { timeout: Duration::from_secs(60), ..settings })
    }

    /// A loader with these settings.
    pub(crate) fn with_settings(settings: LoaderSettings) -> Self {
        let logins = logins();
        let secrets = Secrets::new(logins.path().to_owned());
        let loaders = Loaders::new(LoadMemory::new(64 << 20), LoadMetrics::default(), secrets);
        let loader = make_loader(&loaders, settings);
        SqlLoader { logins, loader }
    }

    pub(crate) fn set_password(&self, password: &str) {
        self.set_secret("login_password", password);
    }

    pub(crate) fn set_secret(&self, file: &str, content: &str) {
        fs::write(self.logins.path().join(file), content).unwrap();
    }

    /// Loads one key.
    pub(crate) async fn get(&self, key: impl AsRef<[u8]>) -> LoadResult {
        let key = Key::new(Bytes::copy_from_slice(key.as_ref()), 100).unwrap();
        answer(crate::fixtures::load(&self.loader, "users", key).await)
    }

    /// The content type of a key's value.
    pub(crate) async fn content_type(&self, key: &'static str) -> Option<String> {
        let deadline = Instant::now() + Duration::from_secs(60);
        let request = LoadRequest { group: "users".into(), key: Key::new(key, 100).unwrap(), deadline };
        let answer = self.loader.load(request, Metadata::NONE).await.unwrap();
        answer.metadata.content_type().map(str::to_owned)
    }

    /// Loads several keys in one call.
    pub(crate) async fn get_many<K: AsRef<[u8]>>(&self, keys: &[K]) -> Vec<LoadResult> {
        let keys = keys.iter().map(|key| Key::new(Bytes::copy_from_slice(key.as_ref()), 100).unwrap());
        load_many(&self.loader, "users", keys.collect()).await.into_iter().map(loaded).map(answer).collect()
    }

    /// Waits until a key has this answer.
    pub(crate) async fn wait_for(&self, key: &str, expected: &LoadResult) {
        until(async || {
            let found = self.get(key).await;
            if found == *expected { Ok(()) } else { Err(format!("{key}: {found:?}, not {expected:?}")) }
        })
        .await;
    }
}

/// The value of a key, `None` if there is no such key, or the code and the message of a failure.
pub(crate) type LoadResult = Result<Option<String>, (i32, String)>;

/// The answer for a key that has this value.
pub(crate) fn value(text: &str) -> LoadResult {
    Ok(Some(text.to_owned()))
}

fn answer(loaded: Result<groupcache_cluster::loader::Loaded, LoadError>) -> LoadResult {
    match loaded {
        Ok(loaded) => Ok(match loaded.outcome {
            Outcome::Value(bytes) => Some(bytes.escape_ascii().to_string()),
            Outcome::NotFound => None,
        }),
        Err(LoadError::Failed { code, message }) => Err((code, message.to_string())),
        Err(LoadError::Overloaded { message, .. }) => Err((0, message.to_string())),
    }
}
