//! What the calls of one `SessionCalls` share, and whether their caller may make them.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::Answer;
use groupcache_cluster::caller::{self, CallerLoader, GetterCall};
use groupcache_cluster::settings::AbandonedLoads;
use groupcache_cluster::trace::Headers;
use groupcache_ports::deadlines::{MAX_DEADLINE, Timing};
use groupcache_proto::cache as wire;
use tokio::time::Instant;

use crate::access::rules::Verb;
use crate::calls::CallError;
use crate::calls::reads::{OpenGroup, ReadMode};
use crate::grpc::lending::StreamLease;
use crate::grpc::stream::StreamContext;

/// A longer trace context is ignored. W3C Trace Context requires room for a state of 512 bytes.
const MAX_TRACE_BYTES: usize = 1 << 10;

/// Each depth has its own backlog, so their number is limited.
const MAX_DEPTH: u32 = 7;

pub(super) struct CallOptions {
    pub(super) target: OpenGroup,
    /// Set if the calls have getters, and the group uses them.
    pub(super) loader: Option<CallerLoader>,
    finishes_getter: bool,
    /// Set if the calls ask for loans.
    pub(super) lease: Option<StreamLease>,
    /// How many getters wait for these calls, one inside the other.
    pub(super) depth: usize,
    pub(super) trace: Headers,
}

impl CallOptions {
    pub(super) fn new(
        wanted: wire::SessionCalls,
        context: &StreamContext,
        lease: Option<&StreamLease>,
    ) -> Result<Self, CallError> {
        let calls = context.calls.of(context.caller);
        let mode = if wanted.uncounted {
            ReadMode::Uncounted { may_load: true }
        } else if wanted.depth == 0 {
            ReadMode::Plain
        } else {
            ReadMode::Nested
        };
        let target = OpenGroup::new(calls, wanted.group, mode)?;
        let OpenGroup { name, group, .. } = &target;
        if wanted.has_getter && group.is_key_value() {
            let advice = "use a group with loader: Caller";
            return Err(CallError::Invalid(format!(
                "the group {name} is a key-value group, which runs no getters: {advice}"
            )));
        }
        let loader = if wanted.has_getter { group.caller_loader() } else { None };
        if loader.is_some() {
            calls.allow(Verb::Set, name)?;
        }
        let lease = if wanted.borrow { lease.cloned() } else { None };
        let mut trace = Headers { parent: wanted.traceparent, state: wanted.tracestate };
        if trace.parent.len() + trace.state.len() > MAX_TRACE_BYTES {
            trace = Headers::default();
        }
        let depth = wanted.depth.min(MAX_DEPTH) as usize;
        Ok(CallOptions { target, loader, finishes_getter: wanted.finishes_getter, lease, depth, trace })
    }

    /// The deadline of a call that starts now with this timeout.
    pub(super) fn deadline(&self, timeout: Option<Duration>) -> Instant {
        let mut limit = MAX_DEADLINE;
        if self.loader.is_some() {
            limit = limit.max(caller::time_for_load(&self.target.group.settings()));
        }
        Timing::now(timeout).deadline_within(limit)
    }

    /// `None` unless the calls have getters that the group uses.
    pub(super) fn getter_call(&self, id: u64) -> Option<GetterCall> {
        self.loader.as_ref()?;
        let settings = self.target.group.settings();
        let finishes_getter = self.finishes_getter && settings.abandoned_loads == AbandonedLoads::Finish;
        let is_uncounted = matches!(self.target.mode, ReadMode::Uncounted { .. });
        Some(GetterCall {
            id,
            group: Arc::clone(&settings.name),
            depth: self.depth,
            finishes_getter,
            is_uncounted,
        })
    }

    /// Lends the answer for the key at `index` of a call, if that is wanted and possible.
    pub(super) fn lend(&self, key: &[u8], answer: &Answer, call: u64, index: usize) {
        if let Some(lease) = &self.lease {
            lease.lend(&self.target.group, &self.target.name, key, answer, call, index);
        }
    }
}
