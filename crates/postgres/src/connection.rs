//! A connection that runs statements within time limits, and cancels those that its caller abandons.
//!
//! Its transactions leave no state in the session, because a pooler in transaction mode gives each of them to another
//! backend. A transaction is sent at once, so it takes one round trip.

use std::fmt;
use std::future::pending;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join, join_all, maybe_done};
use parking_lot::Mutex;
use tokio::io::{AsyncWriteExt, copy, empty, sink};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_postgres::config::SslMode;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{CancelToken, Client, Config, NoTls, Row};

use crate::error::{Error, Failure};
use crate::server::{Dialed, Server, Tls, dial, encrypt, permit};
use crate::socket::Permit;

/// A cancel request has no effect if it overtakes its statement, so it is repeated.
const CANCEL_ATTEMPTS: usize = 3;
const CANCEL_INTERVAL: Duration = Duration::from_secs(1);

/// The time limits that the server applies to each statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// For the whole statement.
    pub statement: Duration,
    /// For each wait for a lock. Exceeding it is [`Error::Locked`].
    pub lock: Duration,
}

impl Limits {
    /// For queries of the system catalogs.
    pub const CATALOG: Limits =
        Limits { statement: Duration::from_secs(4), lock: Duration::from_millis(100) };

    /// The commands that apply the limits to a `session`, or `local` to a transaction.
    pub(crate) fn set(self, scope: &str) -> String {
        // To the server, 0 means no limit.
        let [statement, lock] = [self.statement, self.lock].map(|limit| limit.as_millis().max(1));
        format!("set {scope} statement_timeout = {statement}; set {scope} lock_timeout = {lock}")
    }

    fn begin(self) -> String {
        // The last limit releases the locks if the end of the transaction is lost in the network.
        format!("begin; {}; set local idle_in_transaction_session_timeout = 5000", self.set("local"))
    }
}

/// The values of `$1`, `$2` and so on, with their types. The server infers a type that is [`Type::UNKNOWN`].
pub type Parameters<'a> = &'a [(&'a (dyn ToSql + Sync), Type)];

/// An authenticated connection.
pub struct Connection {
    client: Client,
    /// Held while a transaction is sent, so that those of concurrent callers do not interleave.
    sending: Mutex<()>,
    /// The number of transactions that were sent and whose end nobody has seen.
    unfinished: AtomicUsize,
    /// Makes the connection's task cancel the running statement.
    cancel: Option<oneshot::Sender<CancelToken>>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

impl Connection {
    /// Connects and logs in.
    ///
    /// # Errors
    /// Fails if the server is unreachable or rejects the login, or if its connection limit is reached.
    pub async fn open(server: &dyn Server) -> Result<Self, Error> {
        Self::open_with(server, permit(server).await?).await
    }

    pub(crate) async fn open_with(server: &dyn Server, permit: Permit) -> Result<Self, Error> {
        let login = server.login().map_err(Error::Unavailable)?;
        let Dialed { stream, address, tls } = dial(server, permit).await?;
        let mut config = Config::new();
        config
            .user(login.user)
            .password(login.password)
            .dbname(login.database)
            .application_name("groupcache-node")
            // Disable the driver's TLS, because the stream has it already.
            .ssl_mode(SslMode::Disable);
        let (client, driver) = config.connect_raw(stream, NoTls).await?;
        let (cancel, abandoned) = oneshot::channel();
        tokio::spawn(async move {
            tokio::select! {
                // An error closes the connection, which also fails any pending query.
                _ = driver => {}
                () = cancel_abandoned(abandoned, address, tls) => {}
            }
        });
        Ok(Connection {
            client,
            sending: Mutex::new(()),
            unfinished: AtomicUsize::new(0),
            cancel: Some(cancel),
        })
    }

    /// False if the connection has ended, or runs a statement.
    pub(crate) fn is_reusable(&self) -> bool {
        !self.client.is_closed() && self.unfinished.load(Ordering::Relaxed) == 0
    }

    /// The process ID of the backend that runs this connection's next transaction.
    pub(crate) async fn backend(&self) -> Result<i32, Error> {
        let rows = self.query(Limits::CATALOG, "select pg_backend_pid()", &[]).await?;
        Ok(rows.first().map_or(Ok(0), |row| row.try_get(0))?)
    }

    /// False behind a pooler in any mode, which has to make up the process ID for cancel requests.
    pub(crate) async fn has_own_session(&self) -> Result<bool, Error> {
        let backend = self.backend().await?;
        // The driver reveals the ID only in this message, after its length and code.
        let request = cancel_request(&self.client.cancel_token()).await?;
        Ok(request.get(8..12) == Some(&backend.to_be_bytes()))
    }

    /// Runs a statement in a transaction of its own. All columns must have built-in types, because the driver looks up
    /// other types with prepared statements.
    ///
    /// # Errors
    /// Fails if the statement does, or the connection ends.
    pub async fn query(
        &self,
        limits: Limits,
        statement: &str,
        parameters: Parameters<'_>,
    ) -> Result<Vec<Row>, Error> {
        Ok(self.last_result(limits, &[(statement, parameters)]).await?)
    }

    /// Runs statements in one transaction, and returns the rows of the last one or the first failure.
    pub(crate) async fn last_result(
        &self,
        limits: Limits,
        statements: &[(&str, Parameters<'_>)],
    ) -> Result<Vec<Row>, Failure> {
        self.transaction(limits, statements).await?.into_iter().try_fold(Vec::new(), |_, result| result)
    }

    /// Runs statements in one transaction, and returns the result of each.
    pub(crate) async fn transaction(
        &self,
        limits: Limits,
        statements: &[(&str, Parameters<'_>)],
    ) -> Result<Vec<Result<Vec<Row>, Failure>>, Failure> {
        let begin = limits.begin();
        let mut requests = vec![self.command(&begin)];
        for (statement, parameters) in statements {
            requests.push(self.client.query_typed(statement, parameters).boxed());
        }
        requests.push(self.command("commit"));
        let mut requests: Vec<_> = requests.into_iter().map(maybe_done).collect();
        self.unfinished.fetch_add(1, Ordering::Relaxed);
        {
            let _sending = self.sending.lock();
            for request in &mut requests {
                // The driver sends a request when it is first polled.
                request.now_or_never();
            }
        }
        join_all(&mut requests).await;
        self.unfinished.fetch_sub(1, Ordering::Relaxed);
        let mut results = requests.iter_mut().filter_map(|request| Pin::new(request).take_output());
        results.next().transpose()?;
        let end = results.next_back();
        let results: Vec<_> = results.map(|result| result.map_err(Failure::from)).collect();
        if results.iter().all(Result::is_ok) {
            end.transpose()?;
        }
        Ok(results)
    }

    /// Lends the driver to the connection's only user. If the work is abandoned, it is canceled like a transaction.
    pub(crate) async fn with_client<'a, F: Future>(
        &'a self,
        work: impl FnOnce(&'a Client) -> F,
    ) -> F::Output {
        self.unfinished.fetch_add(1, Ordering::Relaxed);
        let result = work(&self.client).await;
        self.unfinished.fetch_sub(1, Ordering::Relaxed);
        result
    }

    fn command<'a>(&'a self, text: &'a str) -> BoxFuture<'a, Result<Vec<Row>, tokio_postgres::Error>> {
        self.client.batch_execute(text).map(|result| result.map(|()| Vec::new())).boxed()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(cancel) = self.cancel.take().filter(|_| *self.unfinished.get_mut() > 0) {
            // It fails if the connection has ended already.
            drop(cancel.send(self.client.cancel_token()));
        }
    }
}

/// Waits until a connection is dropped during a statement, and cancels that. Returns when it gives up.
async fn cancel_abandoned(abandoned: oneshot::Receiver<CancelToken>, address: SocketAddr, tls: Option<Tls>) {
    let Ok(token) = abandoned.await else { return pending().await };
    for _ in 0..CANCEL_ATTEMPTS {
        // If this fails, the statement still ends at its time limit. It has a task of its own, because the statement
        // may end first, and PgBouncer 1.18 exits if the sender of a cancel request leaves before it is answered.
        let token = token.clone();
        let tls = tls.clone();
        let request = async move { timeout(CANCEL_INTERVAL, cancel(&token, address, tls)).await.is_ok() };
        drop(join(tokio::spawn(request), sleep(CANCEL_INTERVAL)).await);
    }
}

/// Sends a cancel request. It goes to the connection's own address, because a name may have several.
async fn cancel(
    token: &CancelToken,
    address: SocketAddr,
    tls: Option<Tls>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    // The driver would close the connection at once, and PgBouncer drops the request of a client that has left.
    let request = cancel_request(token).await?;
    let mut stream = encrypt(TcpStream::connect(address).await?, tls).await?;
    stream.write_all(&request).await?;
    stream.flush().await?;
    copy(&mut stream, &mut sink()).await?;
    Ok(())
}

async fn cancel_request(token: &CancelToken) -> Result<Vec<u8>, tokio_postgres::Error> {
    let mut request = Vec::new();
    token.cancel_query_raw(tokio::io::join(empty(), &mut request), NoTls).await?;
    Ok(request)
}
