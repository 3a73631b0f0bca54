//! The steps of a command at its key's primary: admission, evaluation, and the wait for its commit.

use bytes::Bytes;
use groupcache_cluster::operation::Update;
use groupcache_cluster::simulation::random_state;
use groupcache_store::metadata::Item;
use tokio::time::{Instant, timeout_at};

use crate::fill_locks::{Contention, LockState};
use crate::node::Node;
use crate::replica::admission::{self, Admission, Attempt, Latest, QueuePlace};
use crate::replication::log::Commit;
use crate::wire::command::{Command, Reply, Value};
use crate::wire::message::{Request, Response};
use crate::write::evaluation::{Decision, Evaluated, Forwarder, Job};
use crate::write::key_queues::Arrival;

/// The result of a command.
pub(crate) struct Executed {
    pub(crate) reply: Reply,
    /// True if a write of the key has committed.
    pub(crate) has_written: bool,
}

/// A queued command was given up before its evaluation, so it has changed nothing.
struct NotApplied;

/// The waits are boxed, so that the future of a command that needs none has no room for timers.
pub(crate) async fn execute(node: &Node, job: Job<'_>) -> Executed {
    let deadline = job.deadlines.call;
    let evaluated = match admission::admit(&node.replica, &job) {
        Admission::Evaluated(evaluated) => evaluated,
        Admission::Queued(place, arrival) => {
            match Box::pin(timeout_at(deadline, evaluate_queued(node, &job, place, arrival))).await {
                Ok(Ok(evaluated)) => evaluated,
                Ok(Err(NotApplied)) | Err(_) => Evaluated::not_applied(),
            }
        }
        Admission::Rejected => Evaluated::not_applied(),
    };
    match evaluated {
        Evaluated { reply, has_written, commit: Commit::Done, contention: None } => {
            Executed { reply, has_written }
        }
        evaluated => Box::pin(complete(node, evaluated, deadline)).await,
    }
}

/// Evaluates a command after those that have arrived before it.
async fn evaluate_queued(
    node: &Node,
    job: &Job<'_>,
    place: QueuePlace<'_>,
    arrival: Arrival,
) -> Result<Evaluated, NotApplied> {
    // Before the wait, so that confirmations run concurrently while the queue keeps the order.
    if arrival == Arrival::Overtaken {
        confirm_caller(node, job).await?;
    }
    place.reach_front().await;
    let mut decision = None;
    let mut output = None;
    if let Command::Update(_) = job.command {
        // The command stays at the front meanwhile, so no write comes between the read and the decision.
        let latest = when_unblocked(node, || place.try_read()).await?;
        let present = versioned(&latest, node.now());
        let update = match run_program(node, job, present.as_ref()) {
            Some((update, bytes)) => {
                output = Some(bytes);
                update
            }
            None => ask_for_decision(node, job, present).await?,
        };
        decision = Some(Decision { update, shown: latest.draft });
    }
    let mut evaluated = when_unblocked(node, || place.try_evaluate(decision.as_ref())).await?;
    if let Some(output) = output.filter(|_| evaluated.reply == Reply::Done) {
        evaluated.reply = Reply::Output(output);
    }
    Ok(evaluated)
}

/// O4: the write that has overtaken this one may be from the same caller, who has timed out and written a newer value
/// through another node. So this one is applied only if its caller still waits.
async fn confirm_caller(node: &Node, job: &Job<'_>) -> Result<(), NotApplied> {
    let id = job.id.ok_or(NotApplied)?;
    let forwarder = job.forwarder.ok_or(NotApplied)?;
    match ask_origin(node, forwarder, Request::Confirm(id)).await? {
        Response::Yes => Ok(()),
        _ => Err(NotApplied),
    }
}

/// The entry that an update is shown. Its version tells it from an equal one that was stored later.
fn versioned(latest: &Latest, now: Instant) -> Option<Item> {
    let mut item = latest.draft.clone()?.into_item(now);
    // Stamps are local to the primary, and a write that has not committed has none.
    item.source_version = Some(match item.source_version {
        Some(stamp) => stamp ^ latest.primary,
        None => random_state().hash_one(0u8),
    });
    Some(item)
}

/// Decides another node's update here, if this process can. Returns the decision and the program's output.
fn run_program(node: &Node, job: &Job<'_>, present: Option<&Item>) -> Option<(Update, Bytes)> {
    let program = job.forwarder.and(job.program)?;
    let interpreter = node.interpreter.get()?.upgrade()?;
    interpreter.run(&program.code, &node.address, job.key, present.map(|item| &item.entry))
}

/// Shows the key's value to the caller of an update.
async fn ask_for_decision(node: &Node, job: &Job<'_>, present: Option<Item>) -> Result<Update, NotApplied> {
    let id = job.id.ok_or(NotApplied)?;
    let Some(forwarder) = job.forwarder else {
        return node.callers.decide(id, present).await.ok_or(NotApplied);
    };
    let version = present.as_ref().and_then(|item| item.source_version).unwrap_or_default();
    let request = Request::Decide(id, present.map(|item| Value::of(&item, node.now())), version);
    match ask_origin(node, forwarder, request).await? {
        Response::Decision(update) => Ok(update),
        _ => Err(NotApplied),
    }
}

/// Other commands of the key wait for this answer, so a node that has failed to give one is not asked again.
async fn ask_origin(node: &Node, forwarder: Forwarder<'_>, request: Request) -> Result<Response, NotApplied> {
    let routes = node.router.routes();
    let listed = routes.view.as_ref().and_then(|view| view.member(forwarder.name));
    let origin = listed.or_else(|| routes.participant(forwarder.name)).ok_or(NotApplied)?;
    if routes.unreachable.contains(forwarder.name) {
        return Err(NotApplied);
    }
    node.ask(origin, &request, node.timeout()).await.map_err(|_| {
        node.suspect(forwarder.name);
        NotApplied
    })
}

async fn when_unblocked<T>(node: &Node, mut attempt: impl FnMut() -> Attempt<T>) -> Result<T, NotApplied> {
    loop {
        let changed = node.replica.changed();
        match attempt() {
            Attempt::Ready(result) => return Ok(result),
            Attempt::Rejected => return Err(NotApplied),
            Attempt::Blocked => {}
        }
        node.pause(changed).await;
    }
}

/// Waits for the commit, and for the fill lock that another caller holds.
async fn complete(node: &Node, evaluated: Evaluated, deadline: Instant) -> Executed {
    let Evaluated { reply, has_written, commit, contention } = evaluated;
    if let Commit::Pending(committed) = commit {
        let has_committed = matches!(timeout_at(deadline, committed).await, Ok(Ok(())));
        if !has_committed {
            // A backup may have the write, and may become the primary.
            return Executed { reply: Reply::Unknown, has_written: false };
        }
    }
    // The lock is not granted after this wait, because the caller may have gone meanwhile. It asks again.
    if let Some(Contention { mut state, until }) = contention {
        let until = until.min(deadline).min(Instant::now() + node.timeout() / 2);
        let is_missing = async {
            let ended = state.wait_for(|state| *state != LockState::Held).await;
            ended.is_ok_and(|state| state.eq(&LockState::KeyMissing))
        };
        if Box::pin(timeout_at(until, is_missing)).await == Ok(true) {
            return Executed { reply: Reply::Found(None), has_written: false };
        }
    }
    Executed { reply, has_written }
}
