//! Decides under the replica's lock whether a command is evaluated now, waits in its key's queue, or is rejected.

use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_ring::hash::xxh64;
use tokio::time::Instant;

use crate::layout::Instance;
use crate::memory::context::Context;
use crate::memory::manager::MemoryManager;
use crate::memory::reservations::RequestCount;
use crate::replica::Replica;
use crate::replica::state::ReplicaState;
use crate::replication::stream::Draft;
use crate::wire::command::Command;
use crate::write::evaluation::{AwaitsMemory, Decision, Evaluated, Evaluator, Job};
use crate::write::key_queues::{Arrival, Ticket};

/// What has become of a command on its arrival at the primary.
pub(crate) enum Admission<'a> {
    Evaluated(Evaluated),
    /// It waits for earlier commands of its key, for its caller, for a round, for a stream or for memory.
    Queued(QueuePlace<'a>, Arrival),
    /// This node is not the key's primary under the command's layout (O2), or the attempt has expired (A1).
    Rejected,
}

/// The result of a step that needs the primary to accept commands.
pub(crate) enum Attempt<T> {
    Ready(T),
    /// A round is open, the lease is suspended, a stream that the key needs is full or failing, or memory is not
    /// reserved yet.
    Blocked,
    /// As [`Admission::Rejected`].
    Rejected,
}

impl<T> Attempt<T> {
    fn map<U>(self, step: impl FnOnce(T) -> U) -> Attempt<U> {
        match self {
            Attempt::Ready(value) => Attempt::Ready(step(value)),
            Attempt::Blocked => Attempt::Blocked,
            Attempt::Rejected => Attempt::Rejected,
        }
    }
}

/// Evaluates a command at once if nothing is in its way.
pub(crate) fn admit<'a>(replica: &'a Replica, job: &'a Job<'a>) -> Admission<'a> {
    let hash = xxh64(job.key.as_bytes());
    let hazard = job.command.hazard(job.program);
    let mut state = replica.lock_in(job.epoch);
    // Read under the lock, so that arrival times follow the order of arrival.
    let now = replica.now();
    let readiness = readiness(replica, &mut state, job, hash, now);
    if matches!(readiness, Attempt::Rejected) || job.deadlines.has_attempt_expired(now) {
        return Admission::Rejected;
    }

    let arrived = replica.callers.micros(now);
    let sent = job.forwarder.map_or(arrived, |forwarder| forwarder.sent);
    let mut arrival = state.key_queues.arrive(hash, hazard, sent, arrived);
    let is_update = matches!(job.command, Command::Update(_));
    // A local caller that gives up drops its command, and one that is asked for a decision shows that it waits.
    if job.forwarder.is_none() || (is_update && job.program.is_none()) || is_off(Rule::ConfirmLateWrites) {
        arrival = Arrival::InOrder;
    }

    let needs_caller = is_update || arrival == Arrival::Overtaken;
    let requests = state.requests();
    let must_wait = matches!(readiness, Attempt::Blocked) || needs_caller || !state.key_queues.is_empty(hash);
    if !must_wait && let Ok(evaluated) = evaluate(replica, &mut state, job, None, requests, now) {
        return Admission::Evaluated(evaluated);
    }
    let ticket = state.key_queues.enter(hash);
    Admission::Queued(QueuePlace { replica, job, hash, ticket, requests }, arrival)
}

fn readiness(
    replica: &Replica,
    state: &mut ReplicaState,
    job: &Job<'_>,
    hash: u64,
    now: Instant,
) -> Attempt<()> {
    if !state.agreement.is_confirmed() {
        return Attempt::Rejected;
    }
    let may_read = state.agreement.may_read();
    let may_write = state.agreement.may_write();
    let Ok(log) = state.log_in(job.epoch) else { return Attempt::Rejected };
    if !log.placement().is_primary(hash) {
        return Attempt::Rejected;
    }
    let is_open = match job.command {
        // O11: a read of an expired entry has to delete it.
        Command::Get | Command::Exists if !log.awaits_delete(job.key, now) => may_read,
        _ => may_write && !log.is_blocked(hash),
    };
    if is_open && replica.leases.serves(now) { Attempt::Ready(()) } else { Attempt::Blocked }
}

fn evaluate(
    replica: &Replica,
    state: &mut ReplicaState,
    job: &Job<'_>,
    decision: Option<&Decision>,
    requests: RequestCount,
    now: Instant,
) -> Result<Evaluated, AwaitsMemory> {
    let Some(log) = &mut state.log else { return Ok(Evaluated::not_applied()) };
    let context = Context {
        log,
        table: &replica.table,
        contents: &replica.table.contents(),
        key_queues: &state.key_queues,
        current: Some(job.key),
        may_write: state.agreement.may_write(),
        now,
    };
    let evaluator =
        Evaluator { context, memory: state.memory.as_mut(), requests, fill_locks: &mut state.fill_locks };
    let result = evaluator.evaluate(job, decision);
    if state.memory.as_mut().is_some_and(MemoryManager::take_answers) {
        replica.wake_waiters();
    }
    result
}

/// A command's place in the queue of its key. Dropping it lets the next command continue.
pub(crate) struct QueuePlace<'a> {
    replica: &'a Replica,
    job: &'a Job<'a>,
    hash: u64,
    ticket: Ticket,
    /// The requests for memory before the command arrived.
    requests: RequestCount,
}

/// A key's value after all pending writes.
pub(crate) struct Latest {
    pub(crate) draft: Option<Draft>,
    pub(crate) primary: Instance,
}

impl QueuePlace<'_> {
    /// Waits until the commands that have arrived earlier are evaluated.
    pub(crate) async fn reach_front(&self) {
        self.ticket.notified().await;
    }

    pub(crate) fn try_read(&self) -> Attempt<Latest> {
        let mut state = self.replica.state.lock();
        let now = self.replica.now();
        readiness(self.replica, &mut state, self.job, self.hash, now).map(|()| {
            let draft = state.log.as_ref().and_then(|log| log.latest(self.job.key, now));
            if draft.is_some() {
                state.key_queues.pin(self.hash);
            }
            Latest { draft, primary: state.agreement.instance() }
        })
    }

    pub(crate) fn try_evaluate(&self, decision: Option<&Decision>) -> Attempt<Evaluated> {
        let mut state = self.replica.state.lock();
        let now = self.replica.now();
        match readiness(self.replica, &mut state, self.job, self.hash, now) {
            Attempt::Ready(()) => evaluate(self.replica, &mut state, self.job, decision, self.requests, now)
                .map_or(Attempt::Blocked, Attempt::Ready),
            Attempt::Blocked => Attempt::Blocked,
            Attempt::Rejected => Attempt::Rejected,
        }
    }
}

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        self.replica.state.lock().key_queues.leave(self.hash, &self.ticket);
    }
}
