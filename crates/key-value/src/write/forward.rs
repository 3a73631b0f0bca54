//! Takes a command to its key's primary, and sends it again only while it is known not to have been applied.

use std::pin::pin;

use futures::future::join_all;
use groupcache_cluster::failure::{NodeFailure, RemoveError};
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_ring::hash::xxh64;
use groupcache_store::value::Key;
use tokio::sync::futures::Notified;
use tokio::time::{Instant, timeout_at};

use crate::node::{Node, SendError};
use crate::wire::command::{CallId, Command, Hint, Reply};
use crate::wire::message::{Forward, Forwarded, Request, Response};
use crate::write::callers::Decider;
use crate::write::evaluation::Job;
use crate::write::primary;
use crate::write::router::{Hop, Route};

/// What an atomic operation brings along with its command.
pub(crate) struct Extras {
    /// For [`Command::Update`].
    pub(crate) decider: Option<Decider>,
    pub(crate) hint: Option<Hint>,
}

/// Why a command has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// This node cannot serve the group now, and nothing was changed.
    NotReady,
    /// The deadline has passed, and nothing was changed.
    TimedOut,
    /// The write may have been applied.
    Unknown,
    /// The client's attempt has expired, and nothing was changed.
    Expired,
}

impl Failure {
    pub(crate) fn into_error(self, node: &Node, key: &Key) -> RemoveError {
        let reason = match self {
            Failure::NotReady | Failure::Expired => return RemoveError::NotReady,
            Failure::TimedOut => "timed out waiting for the key's replicas; nothing was changed",
            Failure::Unknown => "outcome unknown: the write may have been applied",
        };
        let placement = node.router.routes().placement.clone();
        let primary = placement.and_then(|placement| {
            Some(placement.layout.participants[placement.primary(xxh64(key.as_bytes()))?].name.clone())
        });
        let node = primary.unwrap_or_else(|| "the key's primary".to_owned());
        RemoveError::Partial(vec![NodeFailure { node, reason: reason.to_owned() }])
    }
}

/// Decides whether a call that could not be carried out tries again.
pub(crate) struct Retries<'a> {
    node: &'a Node,
    deadline: Instant,
    has_retried: bool,
}

impl<'a> Retries<'a> {
    pub(crate) fn new(node: &'a Node, deadline: Instant) -> Self {
        Retries { node, deadline, has_retried: false }
    }

    /// Waits until the next attempt. `changed` must date from before the last one.
    pub(crate) async fn wait(&mut self, changed: Notified<'_>) -> Result<(), Failure> {
        // A node without a confirmed layout learns of a new one only by asking.
        if !self.node.replica.is_confirmed() {
            self.node.local.request_poll();
        }
        if self.has_retried && !self.node.is_worth_waiting() {
            return Err(Failure::NotReady);
        }
        self.has_retried = true;
        let _ = timeout_at(self.deadline, self.node.pause(changed)).await;
        if Instant::now() < self.deadline { Ok(()) } else { Err(Failure::TimedOut) }
    }
}

/// Returns the primary's reply, which is neither [`Reply::NotApplied`] nor [`Reply::Unknown`].
pub(crate) async fn run(
    node: &Node,
    key: &Key,
    command: &Command,
    extras: Option<&Extras>,
    deadlines: WriteDeadlines,
) -> Result<Reply, Failure> {
    let deadline = deadlines.call;
    let hash = xxh64(key.as_bytes());
    let decider = extras.and_then(|extras| extras.decider.as_ref());
    let hint = extras.and_then(|extras| extras.hint.as_ref());
    let program = hint.and_then(Hint::program);
    let mut retries = Retries::new(node, deadline);
    loop {
        let changed = node.replica.changed();
        let reply = match node.router.route(hash) {
            Route::Local(epoch) => {
                let waiting = decider.map(|decider| node.callers.register(Some(decider), deadlines));
                let id = waiting.as_ref().map(|waiting| waiting.id);
                let job = Job { epoch, key, command, program, id, forwarder: None, deadlines };
                primary::execute(node, job).await.reply
            }
            Route::Remote(hop) => Box::pin(send(node, hop, key, command, decider, hint, deadlines)).await,
            Route::None => Reply::NotApplied,
        };
        match reply {
            Reply::Unknown if !command.is_repeatable(program) && !is_off(Rule::AtMostOnce) => {
                return Err(Failure::Unknown);
            }
            Reply::NotApplied if deadlines.has_attempt_expired(node.now()) => return Err(Failure::Expired),
            Reply::NotApplied | Reply::Unknown => {}
            reply => return Ok(reply),
        }
        Box::pin(retries.wait(changed)).await?;
    }
}

/// Makes one attempt at another node.
async fn send(
    node: &Node,
    hop: Hop,
    key: &Key,
    command: &Command,
    decider: Option<&Decider>,
    hint: Option<&Hint>,
    deadlines: WriteDeadlines,
) -> Reply {
    // A1: one reading serves both, so that any write that is called after the expiry arrives after `sent`. If it
    // overtakes this one, the primary asks for a confirmation (O4), and does not get it.
    let now = node.now();
    if deadlines.has_attempt_expired(now) {
        return Reply::NotApplied;
    }
    let deadline = deadlines.call;
    let waiting = node.callers.register(decider, deadlines);
    let primary = hop.participant().instance;
    let id = waiting.id;
    let epoch = hop.placement.layout.epoch;
    let sent = node.callers.clock_of(primary, now);
    let forward = Forward { epoch, id, sent, key: key.clone(), command: command.clone() };
    let request = match hint {
        Some(hint) => Request::ForwardWith(forward, hint.clone()),
        None => Request::Forward(forward),
    };
    let mut response = pin!(node.send(hop.member(), &request, deadline));
    let stalled = deadline.min(Instant::now() + node.timeout() * 3 / 4);
    let response = match timeout_at(stalled, &mut response).await {
        Ok(response) => response,
        Err(_) => Box::pin(wait_while_primary(node, &hop, response, deadline)).await,
    };
    match response {
        Ok(Response::Forwarded(Forwarded { reply, clock, has_written })) => {
            node.callers.note_clock(primary, clock, node.now());
            if has_written && hop.placement.is_listener() && node.callers.is_first_report(id) {
                node.table.announce(Some(key));
            }
            reply
        }
        Ok(_) | Err(SendError::Lost | SendError::TimedOut) => {
            if response == Err(SendError::Lost) {
                node.suspect(&hop.member().name);
            }
            // With a program, the primary may have decided without this node.
            let program = hint.and_then(Hint::program);
            if (waiting.cancel_undecided() && program.is_none()) || command.is_repeatable(program) {
                return Reply::NotApplied;
            }
            match Box::pin(timeout_at(deadline, resolve_lost_write(node, &hop, key, command, id))).await {
                Ok(LostWrite::SafeToResend) => Reply::NotApplied,
                Ok(LostWrite::MayBeApplied) | Err(_) => Reply::Unknown,
            }
        }
        // The command has not reached the primary.
        Err(
            SendError::NotConnected | SendError::NotRunning | SendError::Refused | SendError::UnknownGroup,
        ) => {
            node.suspect(&hop.member().name);
            Reply::NotApplied
        }
    }
}

/// Waits for a slow response, unless the primary is replaced or this node is cut off.
async fn wait_while_primary(
    node: &Node,
    hop: &Hop,
    response: impl Future<Output = Result<Response, SendError>>,
    deadline: Instant,
) -> Result<Response, SendError> {
    if Instant::now() < deadline {
        node.local.request_poll();
    }
    let is_hopeless = node.wait_until(|| has_failed(node, hop) || !node.is_worth_waiting());
    tokio::select! {
        biased;
        response = response => response,
        _ = timeout_at(deadline, is_hopeless) => Err(SendError::TimedOut),
    }
}

/// True if a later layout has replaced this primary.
fn has_failed(node: &Node, hop: &Hop) -> bool {
    let routes = node.router.routes();
    routes.placement.as_ref().is_some_and(|placement| placement.layout.has_lost(hop.participant().instance))
}

/// What has become of a write whose answer is lost.
enum LostWrite {
    SafeToResend,
    MayBeApplied,
}

/// O7: such a write was never committed, and never will be, if its primary has failed and none of the recipients has
/// received it.
async fn resolve_lost_write(node: &Node, hop: &Hop, key: &Key, command: &Command, id: CallId) -> LostWrite {
    let hash = xxh64(key.as_bytes());
    // Without a backup nobody can tell. The entry is lost with its primary, so only a Remove is safe to repeat.
    let has_backup = hop.placement.replicas(hash).len() > 1;
    if !has_backup && *command != Command::Remove {
        return LostWrite::MayBeApplied;
    }

    // Until a round has replaced the primary, the write may still reach a recipient that lacks it now.
    let is_back = || !node.router.is_unreachable(&hop.member().name);
    node.wait_until(|| has_failed(node, hop) || is_back() || !node.is_worth_waiting()).await;
    if !has_failed(node, hop) {
        return LostWrite::MayBeApplied;
    }

    let Some(known) = node.router.epoch() else { return LostWrite::MayBeApplied };
    let primary = hop.participant().instance;
    let sent_in = hop.placement.layout.epoch;
    let request = Request::Missed { id, primary, sent_in, known };
    let answers = hop.placement.recipients(hash).into_iter().map(async |recipient| {
        if Some(recipient) == hop.placement.me {
            node.replica.has_missed(id, primary, sent_in, known)
        } else {
            node.ask(hop.member_at(recipient), &request, node.timeout()).await == Ok(Response::Yes)
        }
    });
    let all_have_missed = join_all(answers).await.into_iter().all(|has_missed| has_missed);
    if all_have_missed { LostWrite::SafeToResend } else { LostWrite::MayBeApplied }
}
