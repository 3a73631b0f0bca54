//! A real PostgreSQL in a temporary directory, and the ways to reach it.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_launcher::ports::free_port;
use groupcache_postgres::connection::{Connection, Limits};
use groupcache_postgres::database::Database;
use groupcache_postgres::error::Error;
use groupcache_postgres::query::Query;
use groupcache_postgres::row_result::RowResult;
use groupcache_postgres::server::{Login, Server, Tls};
use groupcache_postgres::socket::ConnectionLimit;
use groupcache_postgres_server::client::{Client, USER};
use groupcache_postgres_server::server::{self, Options};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// How long a test waits for a condition.
pub(crate) const LIMIT: Duration = Duration::from_secs(60);

/// A database server, which ends when this is dropped.
pub(crate) struct Postgres {
    pub(crate) process: server::Server,
}

impl Postgres {
    /// Creates and starts a server that asks for no passwords, and runs these statements.
    pub(crate) fn start(statements: &str) -> Self {
        let options = Options { trusts_loopback: true, ..Options::default() };
        let process = server::Server::start(Client::new(free_port(), "password"), &options).unwrap();
        let server = Postgres { process };
        server.run(statements);
        server
    }

    /// Runs SQL statements, and returns the rows as text.
    pub(crate) fn run(&self, statements: &str) -> String {
        self.process.client.run(statements).unwrap()
    }

    /// Waits until a query has this result.
    pub(crate) async fn wait_for(&self, query: &str, expected: &str) {
        let began = Instant::now();
        while self.run(query) != expected {
            assert!(began.elapsed() < LIMIT, "{query}: {}, not {expected}", self.run(query));
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// The server as the superuser reaches it.
    pub(crate) fn server(&self, max_connections: usize) -> Box<dyn Server> {
        server_at(self.process.client.address, USER, max_connections)
    }

    /// Locks tables as a migration does, until the result is dropped.
    pub(crate) async fn lock(&self, tables: &str) -> JoinSet<()> {
        let connection = Connection::open(&*self.server(1)).await.unwrap();
        let hold = format!(
            "do $$ begin set local application_name = 'migration'; lock {tables}; perform pg_sleep(3600); end $$"
        );
        let mut task = JoinSet::new();
        let hour = Duration::from_secs(3600);
        let limits = Limits { statement: hour, lock: hour };
        task.spawn(async move { drop(connection.query(limits, &hold, &[]).await) });
        let holds = "select count(*) from pg_stat_activity where application_name = 'migration' and wait_event = 'PgSleep'";
        self.wait_for(holds, "1").await;
        task
    }
}

/// The server at an address, as a role reaches it.
pub(crate) fn server_at(address: SocketAddr, user: &str, max_connections: usize) -> Box<dyn Server> {
    Box::new(Local { address, user: user.to_owned(), limit: ConnectionLimit::new(max_connections) })
}

#[derive(Debug)]
struct Local {
    address: SocketAddr,
    user: String,
    limit: ConnectionLimit,
}

impl Server for Local {
    fn dial(&self) -> BoxFuture<'_, Result<(TcpStream, SocketAddr), String>> {
        Box::pin(async {
            let stream = TcpStream::connect(self.address).await.map_err(|error| error.to_string())?;
            stream.set_nodelay(true).unwrap();
            Ok((stream, self.address))
        })
    }

    fn login(&self) -> Result<Login, String> {
        Ok(Login { user: self.user.clone(), password: Vec::new(), database: USER.to_owned() })
    }

    fn tls(&self) -> Result<Option<Tls>, String> {
        Ok(None)
    }

    fn limit(&self) -> &ConnectionLimit {
        &self.limit
    }
}

/// Loads keys.
pub(crate) async fn load(database: &Database, query: &Query, keys: &[&str]) -> Result<Vec<RowResult>, Error> {
    let keys: Vec<&[u8]> = keys.iter().map(|key| key.as_bytes()).collect();
    database.load(database.reserve().await, query, &keys, 1 << 20).await
}

/// The result of loading one key that has this value.
pub(crate) fn value(text: &str) -> Result<Vec<RowResult>, Error> {
    let kind = if text.starts_with(['{', '[']) { RowResult::Json } else { RowResult::Value };
    Ok(vec![kind(text.to_owned().into())])
}
