//! The lease and the loans of one `Session` stream, in the messages of `lending.proto`.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::Answer;
use groupcache_cluster::peer::{LeaseSecret, PurgeTarget, Resume};
use groupcache_group::group::Group;
use groupcache_group::lending::{self, Borrower, Copies, Invalidation, Notices, Renewal};
use groupcache_proto::cache as wire;
use groupcache_store::value::Key;
use parking_lot::Mutex;

use crate::calls::CallError;
use crate::grpc::stream::StreamContext;

/// The most tags in the loans of one message, with their overhead in memory. Further answers with tags are not lent.
const MAX_TAG_BYTES: usize = 256 << 10;

/// The answer to each heartbeat of a stream that has not asked for a resumable lease (C6).
const REFUSAL: Renewal = Renewal { lease: Duration::ZERO, next_heartbeat: Duration::from_secs(60) };

/// Shared by a stream and its calls, which all run in the stream's task.
#[derive(Clone)]
pub(crate) struct StreamLease(Arc<Mutex<LeaseState>>);

struct LeaseState {
    context: StreamContext,
    /// `None` if the stream gets no lease.
    borrower: Option<Borrower>,
    /// The answer to the heartbeat of such a stream, until it is sent.
    refusal: Option<Renewal>,
    /// The id of the lease, until it is sent.
    unsent_id: Bytes,
    /// The loans for the next message.
    loans: Vec<wire::Loan>,
    tag_bytes: usize,
}

impl StreamLease {
    /// The lease that a stream's first request asks for.
    pub(crate) fn new(context: &StreamContext, request: &wire::LeaseRequest) -> Self {
        let (borrower, id) = open(context, request).unzip();
        let state = LeaseState {
            context: context.clone(),
            borrower,
            refusal: None,
            unsent_id: id.unwrap_or_default(),
            loans: Vec::new(),
            tag_bytes: 0,
        };
        StreamLease(Arc::new(Mutex::new(state)))
    }

    /// Handles a client's message, before its calls.
    pub(crate) fn receive(&self, request: &wire::LeaseRequest) {
        let LeaseState { context, borrower, refusal, .. } = &mut *self.0.lock();
        for report in &request.near_hits {
            if let Ok(group) = context.calls.of(context.caller).readable(&report.group)
                && let Some(group) = group.read_through()
            {
                group.count_near_hits(report.hits, &report.keys);
            }
        }
        let Some(borrower) = borrower else {
            if request.heartbeat {
                *refusal = Some(REFUSAL);
            }
            return;
        };
        borrower.acknowledge(request.acknowledged);
        if request.release {
            borrower.release();
        }
        if request.heartbeat {
            // A revoked token must not keep its copies.
            borrower.heartbeat(|group| is_forbidden(context, group));
        }
    }

    /// Lends the answer for the key at `index` of a call, if possible. `name` is what the client calls the group.
    pub(crate) fn lend(
        &self,
        group: &Group,
        name: &str,
        key: &[u8],
        answer: &Answer,
        call_id: u64,
        index: usize,
    ) {
        let mut state = self.0.lock();
        let tag_bytes: usize = answer.metadata.tags().map(|tag| size_of::<String>() + tag.len()).sum();
        if state.tag_bytes + tag_bytes > MAX_TAG_BYTES {
            return;
        }
        let Some((borrower, group)) = state.borrower.as_ref().zip(group.read_through()) else { return };
        let Some(loan) = group.lend(borrower, name, key, answer) else { return };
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
        let Some(borrower) = &mut state.borrower else {
            let renewal = Some(renewal_to_wire(state.refusal.take()?));
            return Some(wire::LeaseResponse { renewal, ..wire::LeaseResponse::default() });
        };
        let mut notices = match borrower.poll_notices(cx) {
            Poll::Ready(notices) => notices,
            Poll::Pending if state.loans.is_empty() && state.unsent_id.is_empty() => return None,
            Poll::Pending => Notices::default(),
        };
        // Invalidations continue after a lease has expired, but a revoked token must not learn what is removed.
        for invalidation in &mut notices.invalidations {
            if let Copies::Purged { group, what } = &mut invalidation.copies
                && is_forbidden(&state.context, group)
            {
                *what = PurgeTarget::Group;
            }
        }
        state.tag_bytes = 0;
        Some(wire::LeaseResponse {
            invalidations: notices.invalidations.into_iter().map(invalidation_to_wire).collect(),
            renewal: notices.renewal.map(renewal_to_wire),
            loans: std::mem::take(&mut state.loans),
            lease_id: std::mem::take(&mut state.unsent_id),
        })
    }
}

/// Resumes a lease, or starts a new one. Also returns its id: a secret, followed by this node's name.
fn open(context: &StreamContext, request: &wire::LeaseRequest) -> Option<(Borrower, Bytes)> {
    if let Some(wanted) = &request.resume
        && let Some(borrower) = resume(context, wanted)
    {
        return Some((borrower, wanted.lease_id.clone()));
    }
    if !request.resumable {
        return None;
    }
    let groups = context.calls.groups();
    let secret = LeaseSecret(rand::random());
    let mut id = secret.0.to_vec();
    if let Some(view) = groups.view() {
        id.extend_from_slice(view.me().as_bytes());
    }
    Some((Borrower::new(groups.lender().clone(), secret), id.into()))
}

/// Takes over a lease of this node. One of another node is released there, so that no write waits for it.
fn resume(context: &StreamContext, wanted: &wire::Resume) -> Option<Borrower> {
    let (secret, node) = wanted.lease_id.split_first_chunk()?;
    let node = str::from_utf8(node).ok()?;
    let request = Resume { secret: LeaseSecret(*secret), attempt: wanted.attempt };
    let groups = context.calls.groups();
    if groups.view().is_some_and(|view| view.me() != node && view.member(node).is_some()) {
        let groups = Arc::clone(groups);
        let node = node.to_owned();
        tokio::spawn(async move { lending::release_at(&groups, &node, request).await });
        return None;
    }
    Borrower::resume(groups.lender().clone(), request, |group| is_forbidden(context, group))
}

fn is_forbidden(context: &StreamContext, group: &str) -> bool {
    matches!(context.calls.of(context.caller).readable(group), Err(CallError::Denied(_)))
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
