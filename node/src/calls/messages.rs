//! The gRPC Gets that arrive both as calls of their own and on a stream.

use std::time::Duration;

use groupcache_ports::outgoing::{SendPermit, UnsentResponses};
use groupcache_proto::cache::{self as wire, get_response::Outcome};
use tokio::time::Instant;

use crate::calls::responses::get_response;
use crate::calls::{CallError, CallerCalls};

/// Answers a Get that has `fill_token_wanted` or `only_if_cached`.
pub(crate) async fn get_with_options(
    calls: CallerCalls<'_>,
    request: wire::GetRequest,
    timeout: Option<Duration>,
    deadline: Instant,
    unsent: &UnsentResponses,
) -> Result<(wire::GetResponse, Option<SendPermit>), CallError> {
    let wire::GetRequest { group, key, fill_token_wanted, only_if_cached } = request;
    if fill_token_wanted && only_if_cached {
        return Err(CallError::Invalid("use either fill_token_wanted or only_if_cached".to_owned()));
    }
    // Admission counts a hit, and so does the Get. The peek avoids that for all but hot copies.
    if calls.calls.shedder.is_active() && calls.peek(&group, &key)?.is_none() {
        calls.admit_get(&group, &key, timeout)?;
    }
    if fill_token_wanted {
        return calls.get_or_lock(&group, key, deadline, unsent).await;
    }
    match calls.only_if_cached().get(&group, key, deadline, unsent).await {
        Ok((answer, permit)) => Ok((get_response(&answer, calls.calls.now()), permit)),
        Err(CallError::NotCached) => {
            let outcome = Some(Outcome::NotCached(wire::NotCached {}));
            Ok((wire::GetResponse { outcome, ..wire::GetResponse::default() }, None))
        }
        Err(error) => Err(error),
    }
}
