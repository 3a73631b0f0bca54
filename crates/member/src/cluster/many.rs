//! Serves batch fetches as the owner, in messages of bounded size.

use std::collections::VecDeque;
use std::slice;

use futures::stream;
use groupcache_cluster::peer::{Ask, Call, FetchManyRequest, FetchOutcome, PeerError};
use groupcache_proto::cluster::{self as wire, fetch_response};
use tokio::time::Instant;

use crate::cluster::pending_answer::{PendingAnswer, Progress};
use crate::cluster::{Answers, Attempt, ClusterServer};
use crate::response_memory::ReservedBudget;
use crate::wire::error_status;
use crate::wire::fetches::{large_notice, response};
use groupcache_ports::outgoing::buffered::{BufferReservation, reserve_buffered};
use groupcache_ports::outgoing::{AttachedPermits, SendPermit, UnsentResponses};

/// Maximum value bytes per call, the same limit as for an application's GetMany.
const MAX_BYTES: usize = 4 << 20;

/// A message is sent once its values reach this size. A larger value gets its own message. The caller cannot reserve
/// memory for a message before it arrives, so each is small, and their send permits let few travel at a time.
const MESSAGE_BYTES: usize = 256 << 10;

/// A FetchMany in progress. Dropped when the caller is gone.
pub(super) struct Batch {
    server: ClusterServer,
    unsent: UnsentResponses,
    deadline: Instant,
    /// Larger cached values are only announced.
    max_value_bytes: usize,
    /// The outcomes that are not sent yet.
    outcomes: VecDeque<FetchOutcome>,
    /// Covers their values until the last one is sent.
    buffer: BufferReservation,
}

/// The answers of one message, and the call that has the others.
struct Part {
    answers: Vec<wire::FetchResponse>,
    permit: Option<SendPermit>,
    rest: Batch,
}

impl Batch {
    pub(super) fn new(
        server: ClusterServer,
        call: &Call,
        max_value_bytes: u32,
        unsent: UnsentResponses,
    ) -> Self {
        Batch {
            server,
            deadline: call.deadline,
            max_value_bytes: if max_value_bytes == 0 { usize::MAX } else { max_value_bytes as usize },
            outcomes: VecDeque::new(),
            buffer: unsent.buffer_reservation(&call.group, MAX_BYTES),
            unsent,
        }
    }

    /// Handles the call with a stream of messages. An empty one is a keepalive.
    pub(super) fn answers(
        self,
        caller: wire::Caller,
        call: Call,
        permits: AttachedPermits,
    ) -> Answers<wire::FetchManyResponse> {
        let server = self.server.clone();
        let first = PendingAnswer::begin(Box::pin(self.first_part(caller, call)));
        Box::pin(stream::unfold((Some(first), server, permits), async |(pending, server, permits)| {
            let (answers, next) = match pending?.next().await {
                Progress::Keepalive(pending) => (Ok(Vec::new()), Some(pending)),
                Progress::Answer(Err(error)) => (Err(error_status(&error)), None),
                Progress::Answer(Ok(Part { answers, permit, rest })) => {
                    permits.add(permit);
                    let is_last = rest.outcomes.is_empty();
                    (Ok(answers), (!is_last).then(|| PendingAnswer::begin(Box::pin(rest.next_part()))))
                }
            };
            let version = server.wire_version();
            Some((
                answers.map(|answers| wire::FetchManyResponse { version, answers }),
                (next, server, permits),
            ))
        }))
    }

    async fn first_part(mut self, caller: wire::Caller, call: Call) -> Result<Part, PeerError> {
        let reply =
            self.server.answer(&caller, call, ReservedBudget(&mut self.buffer), Attempt::First).await?;
        self.outcomes = FetchManyRequest::answer(reply.answer).unwrap_or_default().into();
        self.next_part().await
    }

    async fn next_part(mut self) -> Result<Part, PeerError> {
        let mut count = 0;
        let mut bytes = 0;
        for outcome in &self.outcomes {
            let more = self.bytes_of(outcome);
            if bytes + more > MESSAGE_BYTES && count > 0 {
                break;
            }
            bytes += more;
            count += 1;
        }
        let permit =
            reserve_buffered(&self.unsent, slice::from_ref(&self.buffer), bytes, self.deadline).await;
        let permit = permit.map_err(|_| PeerError::DeadlineExceeded)?;
        let now = self.server.now();
        let mut answers = Vec::with_capacity(count);
        while answers.len() < count
            && let Some(outcome) = self.outcomes.pop_front()
        {
            answers.push(match self.notice_for(&outcome) {
                Some(large) => wire::FetchResponse {
                    outcome: Some(fetch_response::Outcome::Large(large)),
                    ..Default::default()
                },
                None => response(None, outcome, now),
            });
        }
        Ok(Part { answers, permit, rest: self })
    }

    /// What is sent in place of a large value. One that is not cached would have to be loaded again.
    fn notice_for(&self, outcome: &FetchOutcome) -> Option<wire::Large> {
        let FetchOutcome::Found(answer) = outcome else { return None };
        let bytes = answer.entry.value_bytes();
        (answer.keep && bytes > self.max_value_bytes).then(|| large_notice(bytes, answer.is_hit))
    }

    fn bytes_of(&self, outcome: &FetchOutcome) -> usize {
        match outcome {
            FetchOutcome::Found(answer) if self.notice_for(outcome).is_none() => answer.bytes(),
            FetchOutcome::LoadError(error) => {
                error.to_string().len() + error.status.location.as_deref().map_or(0, str::len)
            }
            FetchOutcome::Found(_) | FetchOutcome::UnknownGroup => 0,
        }
    }
}
