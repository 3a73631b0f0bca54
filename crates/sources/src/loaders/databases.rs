//! The databases in use. All loaders of a database share its connections.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_member::configuration::Database as Settings;
use groupcache_postgres::database::Database;
use groupcache_postgres::server::{Login, Server, Tls};
use groupcache_postgres::socket::ConnectionLimit;
use parking_lot::Mutex;
use tokio::net::TcpStream;

use crate::loaders::dialer::{Dialer, client_config};
use crate::loaders::resolver::Resolver;
use crate::secrets::Secrets;

/// Selects the longest TCP user timeout of [`Dialer`], because loaders with different timeouts share a connection.
const MAX_LOAD_TIMEOUT: Duration = Duration::from_secs(20);

/// The connections of a change feed: one that reads, one that observes, and one that the server is still closing.
const FEED_CONNECTIONS: usize = 3;

/// The databases by their names in the settings. Clones share them.
#[derive(Clone, Debug)]
pub struct Databases {
    secrets: Secrets,
    by_name: Arc<Mutex<HashMap<String, (Settings, Database)>>>,
}

impl Databases {
    /// Creates an empty set. `secrets` provides the credentials.
    pub(crate) fn new(secrets: Secrets) -> Self {
        Databases { secrets, by_name: Arc::default() }
    }

    /// The database with these settings. It keeps its connections as long as they do not change.
    pub(crate) fn get(&self, settings: &Settings) -> Database {
        let mut by_name = self.by_name.lock();
        if let Some((former, database)) = by_name.get(&settings.name)
            && former == settings
        {
            return database.clone();
        }
        let database = Database::new(Box::new(PostgresServer::new(
            settings,
            settings.max_connections,
            self.secrets.clone(),
        )));
        by_name.insert(settings.name.clone(), (settings.clone(), database.clone()));
        database
    }

    /// The server of a database, for its change feed.
    pub(crate) fn server(&self, settings: &Settings) -> Box<dyn Server> {
        Box::new(PostgresServer::new(settings, FEED_CONNECTIONS, self.secrets.clone()))
    }

    /// Drops the databases that are no longer used.
    pub(crate) fn retain(&self, is_used: impl Fn(&Settings) -> bool) {
        self.by_name.lock().retain(|_, (settings, _)| is_used(settings));
    }
}

#[derive(Debug)]
struct PostgresServer {
    resolver: Resolver,
    dialer: Dialer,
    tls: Option<Tls>,
    limit: ConnectionLimit,
    database: String,
    /// The Secret with the login.
    secret: String,
    secrets: Secrets,
}

impl PostgresServer {
    fn new(settings: &Settings, max_connections: usize, secrets: Secrets) -> Self {
        let tls = |expected| Tls {
            config: Arc::new(client_config(expected, None)),
            name: expected.name().clone(),
            is_optional: false,
        };
        PostgresServer {
            resolver: Resolver::system(&settings.address),
            dialer: Dialer::http(None, MAX_LOAD_TIMEOUT),
            tls: settings.tls.as_ref().map(tls),
            limit: ConnectionLimit::new(max_connections),
            database: settings.name_at_server.clone(),
            secret: settings.secret_name.clone(),
            secrets,
        }
    }
}

impl Server for PostgresServer {
    fn dial(&self) -> BoxFuture<'_, Result<TcpStream, String>> {
        Box::pin(async {
            let addresses = self.resolver.addresses().await.map_err(|error| error.to_string())?;
            let mut failure = String::new();
            for address in addresses.iter() {
                match self.dialer.dial_tcp(*address).await {
                    Ok(stream) => return Ok(stream),
                    Err(reason) => failure = format!("{address}: {reason}"),
                }
            }
            self.resolver.suspect_change();
            Err(failure)
        })
    }

    fn login(&self) -> Result<Login, String> {
        // Reload the Secret: connections are opened rarely, and the server may already reject the old password.
        let values = self.secrets.latest();
        let [user, password] = ["username", "password"].map(|key| values.get(&self.secret, key));
        let user = String::from_utf8(user?.into())
            .map_err(|_| format!("the username of the Secret {} is not UTF-8", self.secret))?;
        Ok(Login { user, password: password?.into(), database: self.database.clone() })
    }

    fn tls(&self) -> Result<Option<Tls>, String> {
        Ok(self.tls.clone())
    }

    fn limit(&self) -> &ConnectionLimit {
        &self.limit
    }
}
