//! The Redis protocol (RESP) on a separate port, for Redis clients in any language.
//!
//! A key is `group:key`, unless its database has only one group, or the settings name a default group. A GET
//! of a missing key loads it: nil means that the source has no such key, never that the source has failed.
//!
//! * `session`: one connection. `input`: read-ahead. `queue`: concurrent commands and the order of their replies.
//! * `kept_input`: input that waits for the client, and so may cost it its connection.
//! * `work`: drives the input and the queue while the session waits. `abandoned`: commands whose client has left.
//! * `request`: parses commands, and rejects invalid ones with Redis's messages. `reply`: encodes replies.
//! * `output`: the encoded replies until they are written. `transaction_reply`: collects the reply to EXEC.
//! * `commands`: the command table and its handlers. `keys`: which arguments are keys.
//! * `call`: a running command with keys. `client`: per-client state.
//! * `database`: maps Redis databases to groups.
//! * `transaction`: the commands between MULTI and EXEC. `watch`: the key on which they depend.
//! * `atomic`: runs a transaction or a script as one write. `draft`: the working copy of its key.
//! * `program`: the form in which commands travel to their key's primary.
//! * `script_cache`: the scripts that clients name by their hash. `statistics`: the counters of INFO.
//! * `pattern`: glob patterns for keys. `key_list`: the result of KEYS. `quoted`: quoted arguments of inline commands.
//! * `tracking`: invalidation messages for client-side caching.

mod abandoned;
mod atomic;
mod call;
mod client;
mod commands;
pub mod database;
mod draft;
mod input;
mod kept_input;
mod key_list;
mod keys;
mod output;
mod pattern;
mod program;
mod queue;
mod quoted;
mod read_ahead;
mod reply;
pub mod request;
mod script_cache;
mod session;
mod statistics;
mod tracking;
mod transaction;
mod transaction_reply;
mod watch;
mod work;

use std::io;
use std::pin::pin;
use std::sync::Arc;

use futures::future::BoxFuture;
use groupcache_key_value::program::Interpreter;
use groupcache_member::metrics::ConnectionMetrics;
use groupcache_memory::working_memory::{Charge, Purpose};
use groupcache_ports::accepting::{Acceptor, Opening};
use groupcache_ports::client_queue::CURRENT_CONNECTION;
use groupcache_ports::io::BoxedIo;
use groupcache_ports::listener::admission::Admission;
use groupcache_ports::listener::{self, FIRST_BYTES_TIMEOUT, Limits, PortShutdown};
use groupcache_ports::outgoing::{Outgoing, UnsentResponses};
use groupcache_ports::poll_on_wake::poll_on_wake;
use groupcache_ports::refusal;
use tokio::time::timeout;

use crate::calls::Calls;
use crate::protected_mode::ProtectedMode;
use crate::redis::atomic::SlowRuns;
use crate::redis::commands::interpreter::CommandInterpreter;
use crate::redis::database::{Database, DatabaseGroups};
use crate::redis::request::MAX_COMMAND_BYTES;
use crate::redis::script_cache::ScriptCache;
use crate::redis::session::Session;
use crate::redis::statistics::Statistics;
use crate::redis::tracking::Tracker;

/// Tracked keys may use 1/16 of the node's memory limit: about 90,000 keys with 256 MiB.
const TRACKING_DIVISOR: u64 = 16;

/// One transaction may use 1/16 of the memory limit: about 100,000 GETs with 256 MiB. The largest value always fits.
const TRANSACTION_DIVISOR: u64 = 16;

/// Cached scripts may use 1/128 of the memory limit: about 3,000 usual ones with 256 MiB.
const SCRIPTS_DIVISOR: u64 = 128;

/// Serves Redis clients. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RedisServer {
    pub(super) calls: Calls,
    pub(super) outgoing: Outgoing,
    database: Database,
    tracker: Arc<Tracker>,
    /// The limit for the commands of a transaction, and for the values of one reply.
    max_transaction_bytes: usize,
    scripts: Arc<ScriptCache>,
    slow_runs: SlowRuns,
    statistics: Arc<Statistics>,
}

impl RedisServer {
    /// Serves clients with `calls`. `chosen` maps databases to groups. The budgets for tracked keys,
    /// transactions and scripts are fractions of `memory_limit`.
    #[must_use]
    pub fn new(calls: Calls, chosen: DatabaseGroups, outgoing: Outgoing, memory_limit: u64) -> Self {
        let part = |divisor: u64| usize::try_from(memory_limit / divisor).unwrap_or(usize::MAX);
        let database = Database::new(Arc::clone(calls.groups()), chosen);
        let budget = outgoing.working_memory().clone();
        let tracker =
            Arc::new(Tracker::new(calls.clone(), database.clone(), part(TRACKING_DIVISOR), budget.clone()));
        let max_transaction_bytes = part(TRANSACTION_DIVISOR).max(MAX_COMMAND_BYTES);
        RedisServer {
            calls,
            outgoing,
            database,
            tracker,
            max_transaction_bytes,
            scripts: Arc::new(ScriptCache::new(part(SCRIPTS_DIVISOR), &budget)),
            slow_runs: SlowRuns::new(memory_limit, budget),
            statistics: Arc::new(Statistics::new()),
        }
    }

    /// Serves a port until it is closed, and returns when its last connection has ended.
    pub async fn serve(
        self,
        acceptor: Box<dyn Acceptor>,
        protected_mode: Option<Arc<ProtectedMode>>,
        limits: Limits,
        end: PortShutdown,
        metrics: ConnectionMetrics,
    ) {
        let interpreter: Arc<dyn Interpreter> = Arc::new(CommandInterpreter::new(&self));
        self.calls.groups().roles().set_interpreter(&interpreter);
        let purges = self.calls.groups().purges();
        let tracker = Arc::clone(&self.tracker);
        let closing = end.close.clone();
        let admission = Admission {
            port: limits.port,
            max_connections: limits.max_connections,
            budget: self.outgoing.working_memory().clone(),
            purpose: Purpose::Client,
            refuse,
            metrics: metrics.clone(),
        };
        let server = Arc::new(self);
        let connection = move |opening: Opening, charge: Charge| {
            let server = Arc::clone(&server);
            let protected_mode = protected_mode.clone();
            let closing = closing.clone();
            let metrics = metrics.clone();
            async move {
                let _charge = charge;
                let mut accepted = match timeout(FIRST_BYTES_TIMEOUT, opening).await {
                    Ok(Ok(accepted)) => accepted,
                    // It was counted as abandoned.
                    Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionAborted => return,
                    _ => return metrics.count_refused(limits.port),
                };
                if let Some(mode) = protected_mode
                    && let Err(refused) = mode.check_connection(accepted.address)
                {
                    // As in Redis, the client gets this in place of its first reply.
                    refusal::send(&mut accepted.io, format!("-DENIED {refused}\r\n").as_bytes()).await.ok();
                    return;
                }
                let unsent = UnsentResponses::new(&server.outgoing);
                let _connected = server.statistics.connect();
                let mut session =
                    Session::new(RedisServer::clone(&server), unsent.clone(), accepted.io, accepted.address);
                let served = pin!(async {
                    if let Err(error) = session.serve(closing).await {
                        tracing::debug!(port = limits.port, %error, "a connection ended early");
                    }
                });
                let served = pin!(CURRENT_CONNECTION.scope(accepted.queued, served));
                listener::run_unless_stalled(served, unsent.stalled(accepted.address), &limits, &metrics)
                    .await;
            }
        };
        // Every purge wakes this task for the tracker.
        tokio::select! {
            () = poll_on_wake(admission.accept_all(acceptor, end, connection)) => {}
            () = tracker.run(purges) => {}
            () = poll_on_wake(tracker.follow_configuration()) => {}
        }
    }
}

/// Refuses a connection with the words of Redis, by which clients know that they may retry.
fn refuse(mut io: BoxedIo) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(async move { refusal::send(&mut io, b"-ERR max number of clients reached\r\n").await })
}
