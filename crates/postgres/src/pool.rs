//! A bounded pool of connections, all of which lead to the same server.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::connection::Connection;
use crate::error::Error;
use crate::identity::Identity;
use crate::pooling::Pooling;
use crate::prepared::PreparedStatements;
use crate::replay::{ReplayLog, Standby};
use crate::server::Server;
use crate::share::{Share, Slots};
use crate::socket::{ConnectionLimit, Permit};

/// Connections idle for longer are closed.
const MAX_IDLE: Duration = Duration::from_secs(60);

/// The maximum lifetime of a connection. After a failover, its server may have become a replica.
const MAX_AGE: Duration = Duration::from_secs(600);

/// The maximum lifetime behind a pooler in session mode. Its size is unknown, so the application may be waiting for the
/// connection's backend.
const MAX_SESSION_AGE: Duration = Duration::from_secs(1);

/// How often the mode of a pooler is tested.
const POOLER_TEST_INTERVAL: Duration = Duration::from_secs(60);

/// The timeout for connecting and authenticating.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How many servers are remembered for a feed. Any two show that one is not the feed's.
const MAX_REACHED: usize = 8;

/// The connections to a server.
#[derive(Debug)]
pub(crate) struct Pool {
    server: Box<dyn Server>,
    /// The queue for connections.
    pub(crate) turns: ConnectionLimit,
    state: Mutex<State>,
    /// Notified when a connection becomes idle.
    returned: Notify,
    pub(crate) replay: ReplayLog,
    /// For the second connection of the test of a pooler, because loads may hold all others.
    spare: ConnectionLimit,
}

#[derive(Debug, Default)]
struct State {
    /// The idle connections, and when each became idle.
    idle: Vec<(Arc<Pooled>, Instant)>,
    /// Connections of earlier generations are closed instead of reused.
    generation: u64,
    /// The server that this generation has reached.
    identity: Option<Identity>,
    /// The servers that connections have reached since a feed last asked.
    reached: Vec<Identity>,
    share: Share,
    /// False until the first login. The server's limits are unknown before it, so it is the only one.
    has_connected: bool,
    pooler_tested: Option<Instant>,
}

#[derive(Debug)]
struct Pooled {
    connection: Connection,
    standby: Option<Standby>,
    prepared: Option<PreparedStatements>,
    opened: Instant,
    generation: u64,
}

/// A connection in use. Dropping it returns it to the pool, or closes it if it still runs a statement.
pub(crate) struct Lease {
    pool: Arc<Pool>,
    pooled: Arc<Pooled>,
    /// False if the connection was idle before, in which case the server may have just closed it.
    pub(crate) is_new: bool,
}

impl Pool {
    pub(crate) fn new(server: Box<dyn Server>) -> Self {
        let turns = ConnectionLimit::new(server.limit().max());
        let pool = Pool {
            server,
            turns,
            state: Mutex::default(),
            returned: Notify::new(),
            replay: ReplayLog::default(),
            spare: ConnectionLimit::new(1),
        };
        pool.resize(&mut pool.state.lock());
        pool
    }

    pub(crate) fn share_with(&self, pools: usize) {
        let mut state = self.state.lock();
        state.share.pools = pools.max(1);
        self.resize(&mut state);
    }

    fn resize(&self, state: &mut State) {
        let size = state.share.pool_size(self.turns.max());
        self.turns.resize(size);
        if self.server.limit().resize(if state.has_connected { size } else { 1 }) {
            state.retire_all();
        }
    }

    /// See [`Share::excess`].
    pub(crate) fn excess(&self, has_feed: bool) -> Option<String> {
        self.state.lock().share.excess(self.turns.max(), has_feed)
    }

    /// See [`Share::restriction`].
    pub(crate) fn restriction(&self) -> Option<String> {
        self.state.lock().share.restriction(self.turns.max())
    }

    /// Adapts the pool to the current limits of the server and the mode of its pooler. After a failure, what is known
    /// stays in effect.
    pub(crate) async fn review_limits(&self, lease: &Lease) {
        let slots = Slots::of(lease.connection()).await;
        let pooling = self.test_pooler(lease).await;
        let mut state = self.state.lock();
        state.share.slots = slots.unwrap_or(state.share.slots);
        if let Some(pooling) = pooling {
            if pooling.may_reserve_backends() {
                // Connections that were opened in transaction mode have no timer.
                state.retire_all();
            }
            state.share.pooling = pooling;
            state.pooler_tested = Some(Instant::now());
        }
        self.resize(&mut state);
    }

    async fn test_pooler(&self, lease: &Lease) -> Option<Pooling> {
        if !self.state.lock().is_pooler_test_due() {
            return None;
        }
        let open = async { Connection::open_with(&*self.server, self.spare.permit().await).await };
        let second = timeout(CONNECT_TIMEOUT, open).await.ok()?.ok()?;
        Pooling::of(lease.connection(), &second).await.ok()
    }

    /// Returns the most recently used connection, or a new one as soon as the limit allows it.
    pub(crate) async fn lease(self: &Arc<Self>) -> Result<Lease, Error> {
        loop {
            let returned = self.returned.notified();
            if let Some(pooled) = self.take_idle() {
                return Ok(Lease { pool: Arc::clone(self), pooled, is_new: false });
            }
            let permit = tokio::select! {
                permit = self.server.limit().permit() => permit,
                () = returned => continue,
            };
            // In a task, so that a login that takes longer than a load may wait still benefits the next load.
            let opened = tokio::spawn(timeout(CONNECT_TIMEOUT, Arc::clone(self).open(permit))).await;
            let opened = opened.map_err(|_| Error::Unavailable("the node is stopping".to_owned()))?;
            let late = |_| Error::Unavailable(format!("no login within {} s", CONNECT_TIMEOUT.as_secs()));
            return opened.map_err(late)?;
        }
    }

    fn take_idle(&self) -> Option<Arc<Pooled>> {
        let mut state = self.state.lock();
        state.close_expired();
        state.idle.pop().map(|(pooled, _)| pooled)
    }

    async fn open(self: Arc<Self>, permit: Permit) -> Result<Lease, Error> {
        let before = self.state.lock().generation;
        let connection = Connection::open_with(&*self.server, permit).await?;
        // Loads also work at a server that does not tell.
        let identity = Identity::of(&connection).await.ok();
        let has_own_session = connection.has_own_session().await;
        let prepared = (has_own_session == Ok(true)).then(PreparedStatements::default);
        let slots = Slots::of(&connection).await;
        let opened = Instant::now();
        let mut state = self.state.lock();
        state.has_connected = true;
        state.share.slots = slots.unwrap_or(state.share.slots);
        state.share.pooling = match (has_own_session, state.share.pooling) {
            (Ok(true), _) => Pooling::None,
            (Ok(false), Pooling::None) => Pooling::Untested,
            (_, known) => known,
        };
        if state.share.pooling.may_reserve_backends() {
            tokio::spawn(end_session(Arc::downgrade(&self)));
        }
        self.resize(&mut state);
        let generation = match identity {
            Some(identity) => state.reached(identity),
            None => before,
        };
        drop(state);
        let standby = identity.filter(|server| server.in_recovery).map(|server| Standby::new(server.system));
        Ok(Lease {
            pool: self,
            pooled: Arc::new(Pooled { connection, standby, prepared, opened, generation }),
            is_new: true,
        })
    }

    pub(crate) fn take_reached(&self) -> Vec<Identity> {
        std::mem::take(&mut self.state.lock().reached)
    }

    /// Closes the idle connections now, and the others after their current statement.
    pub(crate) fn retire_all(&self) {
        self.state.lock().retire_all();
    }
}

/// Closes a connection that has just been opened, if it is idle when it expires.
async fn end_session(pool: Weak<Pool>) {
    sleep(MAX_SESSION_AGE).await;
    if let Some(pool) = pool.upgrade() {
        pool.state.lock().close_expired();
    }
}

impl State {
    fn close_expired(&mut self) {
        let max_age = if self.share.pooling.may_reserve_backends() { MAX_SESSION_AGE } else { MAX_AGE };
        self.idle.retain(|(pooled, since)| {
            pooled.connection.is_reusable() && since.elapsed() < MAX_IDLE && pooled.opened.elapsed() < max_age
        });
    }

    fn is_pooler_test_due(&self) -> bool {
        match self.share.pooling {
            Pooling::None => false,
            Pooling::Untested => true,
            Pooling::Session | Pooling::Transaction => {
                self.pooler_tested.is_none_or(|tested| tested.elapsed() >= POOLER_TEST_INTERVAL)
            }
        }
    }

    /// Notes which server a new connection has reached, and returns its generation.
    fn reached(&mut self, identity: Identity) -> u64 {
        if self.reached.len() < MAX_REACHED && !self.reached.contains(&identity) {
            self.reached.push(identity);
        }
        if self.identity.replace(identity).is_some_and(|former| former != identity) {
            self.retire_all();
        }
        self.generation
    }

    fn retire_all(&mut self) {
        self.generation += 1;
        self.idle.clear();
    }
}

impl Lease {
    pub(crate) fn connection(&self) -> &Connection {
        &self.pooled.connection
    }

    /// `None` behind a pooler.
    pub(crate) fn prepared(&self) -> Option<&PreparedStatements> {
        self.pooled.prepared.as_ref()
    }

    /// Records how far the server has replayed the WAL, if it is a standby.
    pub(crate) async fn note_replay(&self) -> Result<(), Error> {
        let Some(standby) = &self.pooled.standby else { return Ok(()) };
        standby.note_position(self.connection(), &self.pool.replay).await
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let Pooled { ref connection, generation, .. } = *self.pooled;
        let mut state = self.pool.state.lock();
        if connection.is_reusable() && generation == state.generation {
            state.idle.push((Arc::clone(&self.pooled), Instant::now()));
            state.close_expired();
            self.pool.returned.notify_waiters();
        }
    }
}
