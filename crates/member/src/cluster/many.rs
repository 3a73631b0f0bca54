//! Serves batch fetches as the owner, in messages of bounded size.

use std::collections::VecDeque;

use futures::stream;
use groupcache_group::peer::{Ask, Call, FetchManyRequest, FetchOutcome, PeerError, Reply};
use groupcache_proto::cluster as wire;
use tonic::Status;

use crate::cluster::pending_answer::{PendingAnswer, Progress};
use crate::cluster::{Answers, Attempt, ClusterServer};
use crate::response_memory::ReservedBudget;
use crate::wire::{RequestMessage, error_status};
use groupcache_ports::outgoing::UnsentResponses;
use groupcache_ports::outgoing::buffered::BufferReservation;

/// Maximum value bytes per call, the same limit as for an application's GetMany.
const MAX_BYTES: usize = 4 << 20;

/// A message is sent once its values reach this size. A larger value gets its own message.
const MESSAGE_BYTES: usize = 1 << 20;

/// The outcomes, and the reservation that covers their values until the last one is sent.
type BatchResult = Result<(Vec<FetchOutcome>, BufferReservation), PeerError>;

/// A FetchMany in progress. Dropped when the caller is gone.
struct FetchingMany {
    server: ClusterServer,
    /// `None` once the outcomes are known.
    call: Option<PendingAnswer<BatchResult>>,
    /// The outcomes that are not sent yet.
    outcomes: VecDeque<FetchOutcome>,
    buffer: Option<BufferReservation>,
}

/// Handles a FetchMany with a stream of messages.
pub(super) fn answer_fetch_many(
    server: ClusterServer,
    caller: wire::Caller,
    call: Call,
    unsent: UnsentResponses,
) -> Answers<wire::FetchManyResponse> {
    let handler = server.clone();
    let batch = async move {
        let mut buffer = unsent.buffer_reservation(&call.group, MAX_BYTES);
        let reply = handler.answer(&caller, call, ReservedBudget(&mut buffer), Attempt::First).await?;
        Ok((FetchManyRequest::answer(reply.answer).unwrap_or_default(), buffer))
    };
    let call = Some(PendingAnswer::begin(Box::pin(batch)));
    let fetching = FetchingMany { server, call, outcomes: VecDeque::new(), buffer: None };
    Box::pin(stream::unfold(Some(fetching), async |fetching| fetching?.next().await))
}

impl FetchingMany {
    /// The next message, and the rest of the call unless this was the last.
    async fn next(mut self) -> Option<(Result<wire::FetchManyResponse, Status>, Option<Self>)> {
        if let Some(call) = self.call.take() {
            match call.next().await {
                Progress::Answer(Ok((outcomes, buffer))) => {
                    self.outcomes = outcomes.into();
                    self.buffer = Some(buffer);
                }
                Progress::Answer(Err(error)) => return Some((Err(error_status(&error)), None)),
                Progress::Keepalive(call) => {
                    self.call = Some(call);
                    return Some((Ok(self.message(Vec::new())), Some(self)));
                }
            }
        }
        let outcomes = self.next_outcomes();
        (!outcomes.is_empty()).then(|| (Ok(self.message(outcomes)), Some(self)))
    }

    /// The outcomes of the next message.
    fn next_outcomes(&mut self) -> Vec<FetchOutcome> {
        let mut count = 0;
        let mut bytes = 0;
        for outcome in &self.outcomes {
            bytes += match outcome {
                FetchOutcome::Found(answer) => answer.bytes(),
                FetchOutcome::LoadError(error) => {
                    error.to_string().len() + error.status.location.as_deref().map_or(0, str::len)
                }
                FetchOutcome::UnknownGroup => 0,
            };
            if bytes > MESSAGE_BYTES && count > 0 {
                break;
            }
            count += 1;
        }
        self.outcomes.drain(..count).collect()
    }

    fn message(&self, answer: Vec<FetchOutcome>) -> wire::FetchManyResponse {
        let version = self.server.groups.version();
        wire::FetchManyRequest::new_answer(Reply { version, answer }, self.server.now())
    }
}
