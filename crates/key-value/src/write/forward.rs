//! Takes a command to its key's primary, and sends it again only while it is known not to have been applied.

use std::pin::pin;

use futures::future::join_all;
use groupcache_cluster::failure::{NodeFailure, RemoveError};
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_ring::hash::xxh64;
use groupcache_store::value::Key;
use tokio::sync::futures::Notified;
use tokio::time::{Instant, timeout_at};

use crate::node::{Node, SendError};
use crate::wire::command::{CallId, Command, Hazard, Reply};
use crate::wire::message::{Forward, Forwarded, Request, Response};
use crate::write::callers::Decider;
use crate::write::primary::{self, Job};
use crate::write::router::{Hop, Route};

/// Why a command has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    NotReady,
    /// The deadline has passed, and nothing was changed.
    TimedOut,
    Unknown,
}

impl Failure {
    pub(crate) fn into_error(self, node: &Node, key: &Key) -> RemoveError {
        let reason = match self {
            Failure::NotReady => return RemoveError::NotReady,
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
        if !self.node.replica.lock().agreement.is_confirmed() {
            self.node.survey_wanted.notify_one();
        }
        if std::mem::replace(&mut self.has_retried, true) && !self.node.is_worth_waiting() {
            return Err(Failure::NotReady);
        }
        let _ = timeout_at(self.deadline, self.node.pause(changed)).await;
        if Instant::now() < self.deadline { Ok(()) } else { Err(Failure::TimedOut) }
    }
}

/// Returns the primary's reply, which is neither [`Reply::NotApplied`] nor [`Reply::Unknown`].
pub(crate) async fn run(
    node: &Node,
    key: &Key,
    command: &Command,
    decider: Option<&Decider>,
    deadline: Instant,
) -> Result<Reply, Failure> {
    let hash = xxh64(key.as_bytes());
    let mut retries = Retries::new(node, deadline);
    loop {
        if command.hazard() != Hazard::None {
            node.notice_cancellations().await;
        }
        let changed = node.changed.notified();
        let reply = match node.router.route(hash) {
            Route::Local(epoch) => {
                let waiting = decider.map(|decider| node.callers.register(Some(decider)));
                let job = Job { epoch, key, command, id: waiting.as_ref().map(|it| it.id), from: None };
                primary::execute(node, job, deadline).await.0
            }
            Route::Remote(hop) => Box::pin(send(node, hop, key, command, decider, deadline)).await,
            Route::None => Reply::NotApplied,
        };
        match reply {
            Reply::Unknown if !command.is_repeatable() && !is_off(Rule::AtMostOnce) => {
                return Err(Failure::Unknown);
            }
            Reply::NotApplied | Reply::Unknown => {}
            reply => return Ok(reply),
        }
        Box::pin(retries.wait(changed)).await?;
    }
}

async fn send(
    node: &Node,
    hop: Hop,
    key: &Key,
    command: &Command,
    decider: Option<&Decider>,
    deadline: Instant,
) -> Reply {
    let waiting = node.callers.register(decider);
    let primary = hop.participant().instance;
    let id = waiting.id;
    let epoch = hop.placement.layout.epoch;
    let sent = node.callers.clock_of(primary, node.micros(node.now()));
    let request = Request::Forward(Forward { epoch, id, sent, key: key.clone(), command: command.clone() });
    let mut response = pin!(node.send(hop.member(), &request, deadline));
    let stalled = deadline.min(Instant::now() + node.timeout() * 3 / 4);
    let response = match timeout_at(stalled, &mut response).await {
        Ok(response) => response,
        Err(_) => Box::pin(wait_while_primary(node, &hop, response, deadline)).await,
    };
    match response {
        Ok(Response::Forwarded(Forwarded { reply, clock, has_written })) => {
            node.callers.note_clock(primary, clock, node.micros(node.now()));
            if has_written && hop.placement.is_listener() && node.callers.is_first_report(id) {
                node.table.announce(Some(key));
            }
            reply
        }
        Ok(_) | Err(SendError::Lost | SendError::TimedOut) => {
            if response == Err(SendError::Lost) {
                node.suspect(&hop.member().name);
            }
            if waiting.cancel_undecided() || command.is_repeatable() {
                return Reply::NotApplied;
            }
            let may_resend = Box::pin(timeout_at(deadline, may_resend(node, &hop, key, command, id))).await;
            if may_resend == Ok(true) { Reply::NotApplied } else { Reply::Unknown }
        }
        Err(_) => {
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
        node.survey_wanted.notify_one();
    }
    let is_hopeless = node.wait_for(|| (has_failed(node, hop) || !node.is_worth_waiting()).then_some(()));
    tokio::select! {
        biased;
        response = response => response,
        _ = timeout_at(deadline, is_hopeless) => Err(SendError::TimedOut),
    }
}

fn has_failed(node: &Node, hop: &Hop) -> bool {
    node.router.routes().placement.as_ref().is_some_and(|it| it.layout.has_lost(hop.participant().instance))
}

/// O7: a write whose answer is lost was never committed, and never will be, if its primary has failed and none of the
/// recipients has received it.
async fn may_resend(node: &Node, hop: &Hop, key: &Key, command: &Command, id: CallId) -> bool {
    let hash = xxh64(key.as_bytes());
    let recipients = hop.recipients(hash);
    let has_backup = hop.placement.replicas(hash).len() > 1;
    let primary = hop.participant().instance;
    let epoch = hop.placement.layout.epoch;
    let fate = || {
        let is_back = !node.router.routes().unreachable.contains(&hop.member().name);
        has_failed(node, hop).then_some(true).or((is_back || !node.is_worth_waiting()).then_some(false))
    };
    // Without a backup the entry is lost anyway, so that only a Remove is safe to repeat.
    if (!has_backup && *command != Command::Remove) || !node.wait_for(fate).await {
        return false;
    }
    let Some(known) = node.router.routes().placement.as_ref().map(|it| it.layout.epoch) else { return false };
    let request = Request::Missed { id, primary, sent_in: epoch, known };
    let answers = recipients.into_iter().map(async |(is_me, recipient)| match is_me {
        true => node.replica.lock().inboxes.has_missed(id, primary, epoch),
        false => node.ask(recipient, &request, node.timeout()).await == Ok(Response::Yes),
    });
    join_all(answers).await.into_iter().all(|has_missed| has_missed)
}
