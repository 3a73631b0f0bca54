//! Carries a command out at its key's primary: admits it, evaluates it, and waits for its commit.

use std::time::Duration;

use groupcache_cluster::failure::SetError;
use groupcache_cluster::operation::{Expiry, Update};
use groupcache_cluster::simulation::{Rule, is_off, random_state};
use groupcache_ring::hash::xxh64;
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::{Instant, timeout_at};

use crate::fill_locks::{FillLocks, Grant};
use crate::layout::{Epoch, Instance};
use crate::node::Node;
use crate::replica::Replica;
use crate::replication::log::{Change, Commit};
use crate::replication::stream::{Draft, Ttl};
use crate::table::Contents;
use crate::wire::command::{CallId, Command, Reply, Value};
use crate::wire::message::{Request, Response};
use crate::write::key_queues::Ticket;

/// A command at its primary.
pub(crate) struct Job<'a> {
    pub(crate) epoch: Epoch,
    pub(crate) key: &'a Key,
    pub(crate) command: &'a Command,
    /// `None` for a caller on this node that is asked nothing.
    pub(crate) id: Option<CallId>,
    /// The node that has forwarded the command, and when; `None` for this node.
    pub(crate) from: Option<(&'a str, u64)>,
}

/// A command that has its place in the order of its key.
struct Evaluated {
    reply: Reply,
    has_written: bool,
    commit: Option<Commit>,
    /// The fill lock that another caller holds.
    contended: Option<Grant>,
}

/// The caller's decision about an update, and the value that it was shown.
type Decision = (Update, Option<Draft>);

/// Leaves the queue of a key when it is dropped.
struct Place<'a> {
    node: &'a Node,
    hash: u64,
    ticket: Ticket,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.node.replica.lock().gates.leave(self.hash, &self.ticket);
    }
}

/// Returns the reply, and whether the key was written.
pub(crate) async fn execute(node: &Node, job: Job<'_>, deadline: Instant) -> (Reply, bool) {
    let evaluated = match admit(node, &job) {
        Ok(evaluated) => evaluated,
        Err((place, is_late)) => {
            Box::pin(timeout_at(deadline, queue(node, &job, place, is_late))).await.ok().flatten()
        }
    };
    match evaluated {
        None => (Reply::NotApplied, false),
        Some(Evaluated { reply, has_written, commit: None, contended: None }) => (reply, has_written),
        // Boxed, so that the future of every command need not have room for timers.
        Some(evaluated) => Box::pin(complete(node, evaluated, deadline)).await,
    }
}

/// Waits for the commit, and for the fill lock that another caller holds.
async fn complete(node: &Node, evaluated: Evaluated, deadline: Instant) -> (Reply, bool) {
    let Evaluated { reply, has_written, commit, contended } = evaluated;
    if let Some(commit) = commit
        && !matches!(timeout_at(deadline, commit).await, Ok(Ok(())))
    {
        return (Reply::Unknown, false);
    }
    // The lock is not granted after this wait, because the caller may have gone meanwhile.
    if let Some(Grant::Held(mut end, until)) = contended {
        let until = until.min(deadline).min(Instant::now() + node.timeout() / 2);
        let is_missing = async { end.wait_for(Option::is_some).await.is_ok_and(|end| end.eq(&Some(true))) };
        if Box::pin(timeout_at(until, is_missing)).await == Ok(true) {
            return (Reply::Found(None), false);
        }
    }
    (reply, has_written)
}

/// Evaluates the command at once if possible. Otherwise returns its place in the queue, and whether it is late.
fn admit<'a>(node: &'a Node, job: &Job<'_>) -> Result<Option<Evaluated>, (Place<'a>, bool)> {
    let hash = xxh64(job.key.as_bytes());
    let mut replica = node.lock_in(job.epoch);
    let now = node.now();
    let Some(is_ready) = readiness(node, &mut replica, job, hash, now) else { return Ok(None) };
    let is_update = matches!(job.command, Command::Update(_));
    let arrived = node.micros(now);
    let sent = job.from.map(|(_, sent)| sent);
    let is_overtaken = replica.gates.arrive(hash, job.command.hazard(), sent.unwrap_or(arrived), arrived);
    // The decision about an update shows that its caller still waits.
    let is_late = is_overtaken && sent.is_some() && !is_update && !is_off(Rule::ConfirmLateWrites);
    if is_ready && !is_late && !is_update && replica.gates.is_open(hash) {
        return Ok(evaluate(node, &mut replica, job, None, now));
    }
    Err((Place { node, hash, ticket: replica.gates.enter(hash) }, is_late))
}

/// Whether the command can be evaluated now; `None` if it never can under its layout.
fn readiness(node: &Node, replica: &mut Replica, job: &Job<'_>, hash: u64, now: Instant) -> Option<bool> {
    let is_read = matches!(job.command, Command::Get | Command::Exists);
    let agreement = &replica.agreement;
    let is_open = if is_read { agreement.may_read() } else { agreement.may_write() };
    let is_confirmed = agreement.is_confirmed();
    let log = replica.log_in(job.epoch).filter(|log| is_confirmed && log.placement.is_primary(hash))?;
    Some(is_open && node.leases.serves(now) && (is_read || !log.is_blocked(hash)))
}

/// Evaluates a command after those that have arrived before it.
async fn queue(node: &Node, job: &Job<'_>, place: Place<'_>, is_late: bool) -> Option<Evaluated> {
    // Confirmations run side by side, while the queue keeps the order.
    if is_late && ask_origin(node, job, Request::Confirm(job.id?)).await? != Response::Yes {
        return None;
    }
    place.ticket.notified().await;
    let mut decision = None;
    if let Command::Update(_) = job.command {
        let latest = |replica: &mut Replica, now| Some(replica.log.as_ref()?.latest(job.key, now));
        let present = when_ready(node, job, place.hash, latest).await?;
        let now = node.now();
        let mut item = present.clone().map(|draft| Draft::into_item(draft, now));
        let version = version(item.as_ref(), node.replica.lock().agreement.instance);
        item.iter_mut().for_each(|item| item.source_version = Some(version));
        let update = match job.from {
            None => node.callers.decide(job.id?, item).await?,
            Some(_) => {
                let request = Request::Decide(job.id?, item.map(|item| Value::of(&item, now)), version);
                let Response::Decision(update) = ask_origin(node, job, request).await? else { return None };
                update
            }
        };
        decision = Some((update, present));
    }
    when_ready(node, job, place.hash, |replica, now| evaluate(node, replica, job, decision.take(), now)).await
}

/// Tells an entry from an equal one that was stored later. Stamps are local to the primary, and a write that has not
/// committed has none.
fn version(item: Option<&Item>, primary: Instance) -> u64 {
    item.and_then(|item| item.source_version)
        .map_or_else(|| random_state().hash_one(0u8), |stamp| stamp ^ primary)
}

async fn when_ready<T>(
    node: &Node,
    job: &Job<'_>,
    hash: u64,
    mut run: impl FnMut(&mut Replica, Instant) -> Option<T>,
) -> Option<T> {
    let attempt = || {
        let mut replica = node.replica.lock();
        let now = node.now();
        match readiness(node, &mut replica, job, hash, now) {
            Some(true) => Some(run(&mut replica, now)),
            Some(false) => None,
            None => Some(None),
        }
    };
    node.wait_for(attempt).await
}

/// Other commands of the key wait for this answer, so a node that has failed to give one is not asked again.
async fn ask_origin(node: &Node, job: &Job<'_>, request: Request) -> Option<Response> {
    let routes = node.router.routes();
    let (name, _) = job.from?;
    let listed = routes.view.as_ref().and_then(|view| view.member(name));
    let origin = listed.or_else(|| routes.members.iter().find(|member| member.name == name))?;
    if routes.unreachable.contains(name) {
        return None;
    }
    node.ask(origin, &request, node.timeout()).await.inspect_err(|_| node.suspect(name)).ok()
}

fn evaluate(
    node: &Node,
    replica: &mut Replica,
    job: &Job<'_>,
    decision: Option<Decision>,
    now: Instant,
) -> Option<Evaluated> {
    let log = replica.log.as_mut()?;
    let locks = &mut replica.fill_locks;
    let contents = node.table.contents();
    let (decided, shown) = decision.unzip();
    let present = match job.command {
        Command::Set(_) => None,
        // A value that has expired since it was shown still passes its expiry on.
        _ => log.latest(job.key, now).or(shown.flatten()),
    };
    let item = present.clone().map(|draft| draft.into_item(now));
    let mut contended = None;
    let (update, metadata, mut reply) = match job.command {
        Command::Get | Command::Lock(_) if item.is_some() => {
            (Update::Keep, None, Reply::Found(item.map(|item| Value::of(&item, now))))
        }
        Command::Get => (Update::Keep, None, Reply::Found(None)),
        Command::Exists => (Update::Keep, None, Reply::Existed(item.is_some())),
        Command::Set(value) => (store(value), Some(&value.metadata), Reply::Done),
        Command::Remove => (Update::Remove, None, Reply::Existed(item.is_some())),
        Command::Apply(operation, metadata) => {
            let (update, result) = operation.decide(item.as_deref());
            (update, metadata.as_ref(), result.map_or_else(Reply::AddFailed, Reply::Effect))
        }
        Command::Update(metadata) => (decided?, metadata.as_ref(), Reply::Done),
        Command::Rewrite => (item.as_ref().map_or(Update::Remove, unchanged), None, Reply::Done),
        command => {
            let (update, reply) =
                lock(locks, job.key, command, contents.settings.load_timeout, &mut contended);
            (update, Some(&Metadata::NONE), reply)
        }
    };
    let change = change_for(&contents, job.key, update, metadata, present, now).unwrap_or_else(|error| {
        if let SetError::TooLarge { bytes, limit } = error {
            reply = Reply::TooLarge { bytes, limit };
        }
        Change::Keep
    });
    let has_written = matches!(change, Change::Write(_));
    if has_written && *job.command != Command::Rewrite {
        locks.note_write(job.key);
    }
    let commit = log.append(job.key, change, job.from.and(job.id), now);
    Some(Evaluated { reply, has_written, commit, contended })
}

fn store(value: &Value) -> Update {
    Update::Store(value.bytes.clone(), Expiry::After(value.ttl))
}

fn unchanged(item: &Item) -> Update {
    Update::Store(Value::of(item, item.loaded).bytes, Expiry::Keep)
}

/// Evaluates a command about a fill lock.
fn lock(
    locks: &mut FillLocks,
    key: &Key,
    command: &Command,
    duration: Duration,
    contended: &mut Option<Grant>,
) -> (Update, Reply) {
    let now = Instant::now();
    let done_if = |is_done| if is_done { Reply::Done } else { Reply::Lapsed };
    let reply = match command {
        Command::Lock(id) => match contended.insert(locks.acquire(key, *id, duration, now)) {
            Grant::Granted => Reply::Locked(duration),
            Grant::Held(..) => Reply::Busy,
            Grant::TooMany => Reply::NotApplied,
        },
        Command::Extend(id) => done_if(locks.extend(key, *id, duration, now)),
        Command::Unlock(id) => done_if(locks.release(key, *id, now)),
        Command::Fill(id, value) => match (locks.fill(key, *id, value.is_none()), value) {
            (Some(true), Some(value)) => return (store(value), Reply::Done),
            (is_current, _) => done_if(is_current.is_some()),
        },
        _ => Reply::NotApplied,
    };
    (Update::Keep, reply)
}

/// The TTL has no jitter: without a loader, simultaneous expiry causes no stampede.
fn change_for(
    contents: &Contents,
    key: &Key,
    update: Update,
    metadata: Option<&Metadata>,
    present: Option<Draft>,
    now: Instant,
) -> Result<Change, SetError> {
    let (bytes, expiry) = match update {
        Update::Keep => return Ok(Change::Keep),
        Update::Remove => return Ok(Change::Write(None)),
        Update::Store(bytes, expiry) => (bytes, expiry),
    };
    contents.check_size(key, bytes.len())?;
    let same = present.as_ref().filter(|present| present.item.value() == Some(&bytes[..]));
    let metadata = metadata.or(same.map(|same| &same.item.metadata)).cloned().unwrap_or_default();
    let own_ttl = |ttl: Option<Duration>| {
        let ttl = ttl.into_iter().chain(contents.settings.ttl).min();
        (None, ttl.filter(|ttl| now.checked_add(*ttl).is_some()).map_or(Ttl::Running, Ttl::Own))
    };
    let (expires, ttl) = match (expiry, present) {
        (Expiry::Keep, Some(Draft { ttl: Ttl::Own(ttl) | Ttl::Inherited(ttl), .. })) => {
            (None, Ttl::Inherited(ttl))
        }
        (Expiry::Keep, Some(present)) => (present.item.expires, Ttl::Running),
        (Expiry::Keep, None) => own_ttl(None),
        (Expiry::After(ttl), _) => own_ttl(ttl),
    };
    let entry = Entry { outcome: Outcome::Value(bytes), loaded: now, expires, source_version: None };
    Ok(Change::Write(Some(Draft { item: Item { entry, metadata }, ttl })))
}
