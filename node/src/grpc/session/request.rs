//! The calls of a session's message that are not handled yet, and whether their caller may make them.

use std::sync::Arc;
use std::vec;

use bytes::Bytes;
use groupcache_group::caller;
use groupcache_group::trace::Headers;
use groupcache_proto::cache as wire;
use groupcache_proto::cache::batch_call::Wanted;

use crate::access::rules::Verb;
use crate::calls::CallError;
use crate::grpc::lending::StreamLease;
use crate::grpc::session::call::CallOptions;
use crate::grpc::stream::StreamContext;

/// A longer trace context is ignored. W3C Trace Context requires room for a state of 512 bytes.
const MAX_TRACE_BYTES: usize = 1 << 10;

/// The remaining calls of one `SessionCalls`.
pub(super) struct CurrentCalls {
    pub(super) options: Result<Arc<CallOptions>, CallError>,
    pub(super) calls: vec::IntoIter<wire::BatchCall>,
}

impl CurrentCalls {
    pub(super) fn new(
        context: &StreamContext,
        lease: Option<&StreamLease>,
        mut calls: wire::SessionCalls,
    ) -> Self {
        let remaining = std::mem::take(&mut calls.calls).into_iter();
        CurrentCalls { options: options(context, lease, calls).map(Arc::new), calls: remaining }
    }

    /// Checks the token again, which can be revoked while the calls wait for a slow client.
    pub(super) fn reauthorize(&mut self, context: &StreamContext) {
        if let Ok(options) = &self.options
            && let Err(error) = context.calls.of(context.caller).readable(&options.name)
        {
            self.options = Err(error);
        }
    }
}

fn options(
    context: &StreamContext,
    lease: Option<&StreamLease>,
    wanted: wire::SessionCalls,
) -> Result<CallOptions, CallError> {
    let calls = context.calls.of(context.caller);
    let name = wanted.group;
    let group = calls.readable(&name)?;
    if wanted.has_getter && group.is_key_value() {
        let advice = "use a group with loader: Caller";
        return Err(CallError::Invalid(format!(
            "the group {name} is a key-value group, which runs no getters: {advice}"
        )));
    }
    let loader = if wanted.has_getter { caller::loader_of(&group) } else { None };
    if loader.is_some() {
        calls.allow(Verb::Set, &name)?;
    }
    let mut trace = Headers { parent: wanted.traceparent, state: wanted.tracestate };
    if trace.parent.len() + trace.state.len() > MAX_TRACE_BYTES {
        trace = Headers::default();
    }
    Ok(CallOptions { name, group, loader, lease: lease.filter(|_| wanted.borrow).cloned(), trace })
}

/// The memory of the calls of a message.
pub(super) fn decoded_bytes(groups: &[wire::SessionCalls]) -> usize {
    let key_bytes = |call: &wire::BatchCall| match &call.wanted {
        Some(Wanted::Key(key)) => key.len(),
        Some(Wanted::Keys(many)) => many.keys.iter().map(|key| size_of::<Bytes>() + key.len()).sum(),
        None => 0,
    };
    let bytes = |group: &wire::SessionCalls| {
        let calls: usize = group.calls.iter().map(|call| size_of_val(call) + key_bytes(call)).sum();
        size_of_val(group) + group.group.len() + group.traceparent.len() + group.tracestate.len() + calls
    };
    groups.iter().map(bytes).sum()
}
