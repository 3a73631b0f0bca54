//! Send permits for replies to other nodes, and the reply when there is none.

use std::time::Duration;

use futures::FutureExt;
use groupcache_cluster::loader::LoadError;
use groupcache_cluster::peer::{Call, FetchOutcome, PeerAnswer, PeerError, Reply, Request};
use groupcache_ring::Version;

use crate::cluster::parked::ParkedAnswer;
use crate::response_memory::value_bytes;
use groupcache_ports::outgoing::buffered::{Refetch, reserve_for};
use groupcache_ports::outgoing::{PermitError, SendPermit, UnsentResponses};

/// When a client should retry a fetch that was rejected.
const RETRY_AFTER: Duration = Duration::from_secs(1);

enum Failure {
    Call(PeerError),
    Permit(PermitError),
}

impl From<PermitError> for Failure {
    fn from(error: PermitError) -> Self {
        Failure::Permit(error)
    }
}

/// Acquires the permit to send the reply to a call. If there was no memory to hold the reply meanwhile, `cached_fetch`
/// looks up the value of a fetch, and `again` repeats the call.
pub(super) async fn with_permit<A: Future<Output = Result<Reply, PeerError>>>(
    unsent: &UnsentResponses,
    call: &Call,
    reply: Reply,
    cached_fetch: impl Fn() -> Option<Reply>,
    again: impl Fn() -> A,
) -> Result<(Reply, Option<SendPermit>), PeerError> {
    let version = reply.version;
    let again = || async {
        // A zone replica would keep its permit while it waits for the owner's, and the owner may be doing the same.
        // With this answer, the caller asks the owner itself.
        if matches!(&call.request, Request::Fetch(fetch) if fetch.options.forward) {
            return Ok(Reply { version, answer: PeerAnswer::Fetch(FetchOutcome::UnknownGroup) });
        }
        again().await.map_err(Failure::Call)
    };
    let cached = || match call.request {
        Request::Fetch(_) => Ok(cached_fetch()),
        // The other calls only read the cache.
        _ => again().now_or_never().transpose(),
    };
    let refetch = Refetch { cached, fetch: again };
    match reserve_for(unsent, &call.group, reply, value_bytes, call.deadline, refetch).await {
        Ok(permitted) => Ok(permitted),
        Err(Failure::Call(error)) => Err(error),
        Err(Failure::Permit(error)) => without_permit(call, version, error),
    }
}

/// Acquires the permit to send a parked reply, which keeps its memory until then.
pub(super) async fn parked_with_permit(
    unsent: &UnsentResponses,
    call: &Call,
    parked: ParkedAnswer,
) -> Result<(Reply, Option<SendPermit>), PeerError> {
    match unsent.reserve(&call.group, value_bytes(&parked.reply), call.deadline).await {
        Ok(permit) => Ok((parked.reply, permit)),
        Err(error) => without_permit(call, parked.reply.version, error),
    }
}

/// The reply to a call that got no permit. A rejected fetch is reported like a rejected load, which the caller passes
/// on to its client. After a failure it would load the key itself.
fn without_permit(
    call: &Call,
    version: Version,
    error: PermitError,
) -> Result<(Reply, Option<SendPermit>), PeerError> {
    if error == PermitError::Timeout || !matches!(call.request, Request::Fetch(_)) {
        return Err(PeerError::DeadlineExceeded);
    }
    let message = "the owner of the key is overloaded and cannot send the value in time".into();
    let outcome = FetchOutcome::LoadError(LoadError::Overloaded { message, retry_after: RETRY_AFTER }.into());
    Ok((Reply { version, answer: PeerAnswer::Fetch(outcome) }, None))
}
