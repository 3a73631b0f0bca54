//! The lease and the loans of one `Session` stream, in the messages of `lending.proto`.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use groupcache_group::group::{Group, Served};
use groupcache_group::lending::{self, Borrower, Copies, Invalidation, Notices, Renewal};
use groupcache_group::peer::PurgeTarget;
use groupcache_group::value::Key;
use groupcache_proto::cache as wire;
use parking_lot::Mutex;

use crate::calls::CallError;
use crate::grpc::stream::StreamContext;

/// The most tags in the loans of one message, with their overhead in memory. Further answers with tags are not lent.
const MAX_TAG_BYTES: usize = 256 << 10;

/// Shared by a stream and its calls, which all run in the stream's task.
#[derive(Clone)]
pub(crate) struct StreamLease(Arc<Mutex<LeaseState>>);

struct LeaseState {
    context: StreamContext,
    borrower: Borrower,
    /// The loans for the next message.
    loans: Vec<wire::Loan>,
    tag_bytes: usize,
}

impl StreamLease {
    pub(crate) fn new(context: &StreamContext) -> Self {
        let borrower = Borrower::new(context.calls.groups().lender().clone());
        let state = LeaseState { context: context.clone(), borrower, loans: Vec::new(), tag_bytes: 0 };
        StreamLease(Arc::new(Mutex::new(state)))
    }

    /// Handles a client's message, before its calls.
    pub(crate) fn receive(&self, request: &wire::LeaseRequest) {
        let LeaseState { context, borrower, .. } = &mut *self.0.lock();
        borrower.acknowledge(request.acknowledged);
        if request.release {
            borrower.release();
        }
        if request.heartbeat {
            // A revoked token must not keep its copies, or keep learning of tags and prefixes.
            let calls = context.calls.of(context.caller);
            borrower.heartbeat(|group| matches!(calls.readable(group), Err(CallError::Denied(_))));
        }
    }

    /// Lends the answer for the key at `index` of a call, if possible. `name` is what the client calls the group.
    pub(crate) fn lend(
        &self,
        group: &Group,
        name: &str,
        key: &[u8],
        answer: &Served,
        call_id: u64,
        index: usize,
    ) {
        let mut state = self.0.lock();
        let tag_bytes: usize = answer.metadata.tags().map(|tag| size_of::<String>() + tag.len()).sum();
        if state.tag_bytes + tag_bytes > MAX_TAG_BYTES {
            return;
        }
        let Some(loan) = lending::lend(group, &state.borrower, name, key, answer) else { return };
        state.tag_bytes += tag_bytes;
        state.loans.push(wire::Loan {
            call_id,
            index: u32::try_from(index).unwrap_or(u32::MAX),
            sequence: loan.sequence,
            ttl_ms: loan.ttl.map_or(0, |ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
            tags: answer.metadata.tags().map(str::to_owned).collect(),
        });
    }

    /// What to add to the next message. Call it last, so that no answer is sent before its loan.
    pub(crate) fn poll_response(&self, cx: &mut Context<'_>) -> Option<wire::LeaseResponse> {
        let mut state = self.0.lock();
        let notices = match state.borrower.poll_notices(cx) {
            Poll::Ready(notices) => notices,
            Poll::Pending if state.loans.is_empty() => return None,
            Poll::Pending => Notices::default(),
        };
        state.tag_bytes = 0;
        Some(wire::LeaseResponse {
            invalidations: notices.invalidations.into_iter().map(invalidation_to_wire).collect(),
            renewal: notices.renewal.map(renewal_to_wire),
            loans: std::mem::take(&mut state.loans),
            ..Default::default()
        })
    }
}

fn renewal_to_wire(renewal: Renewal) -> wire::Renewal {
    let millis = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
    wire::Renewal { lease_ms: millis(renewal.lease), next_heartbeat_ms: millis(renewal.next_heartbeat) }
}

fn invalidation_to_wire(Invalidation { sequence, copies }: Invalidation) -> wire::Invalidation {
    let mut message = wire::Invalidation { sequence, ..wire::Invalidation::default() };
    match copies {
        Copies::Below(end) => message.recall_below = end,
        Copies::Purged { group, what } => {
            message.group = (*group).to_owned();
            match what {
                PurgeTarget::Keys(keys) => message.keys = keys.iter().map(Key::to_bytes).collect(),
                PurgeTarget::Group => message.whole_group = true,
                PurgeTarget::Matching(selector) => {
                    message.tags = selector.tags().to_vec();
                    message.prefixes = selector.prefixes().to_vec();
                }
            }
        }
    }
    message
}
