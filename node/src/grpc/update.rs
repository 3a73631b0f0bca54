//! The Update RPC: converts its messages to and from an atomic operation.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::operation::{Action, Condition, Expiry, Operation};
use groupcache_key_value::results::{Former, Returning};
use groupcache_ports::outgoing::{SendPermit, UnsentResponses};
use groupcache_proto::cache::{self as wire, update_request};
use tokio::time::Instant;

use crate::calls::attempts::Attempt;
use crate::calls::{CallError, CallerCalls, metadata_with};

/// Applies the operation, and returns the response with its send permit.
pub(super) async fn answer(
    calls: CallerCalls<'_>,
    request: wire::UpdateRequest,
    deadline: Instant,
    unsent: &UnsentResponses,
) -> Result<(wire::UpdateResponse, Option<SendPermit>), CallError> {
    let operation = operation(&request)?;
    let metadata = metadata_with(request.content_type.as_bytes())?;
    let returning = if request.former_value_wanted { Returning::Value } else { Returning::ETag };
    let attempt = Attempt::new(calls, &request.group, request.attempt.as_ref());
    let applied = attempt.writer.apply(request.key, &operation, metadata, returning, deadline).await;
    let effect = match applied {
        Ok(effect) => effect,
        Err(error) => {
            let attempt = attempt.not_applied(error)?;
            return Ok((wire::UpdateResponse { attempt, ..wire::UpdateResponse::default() }, None));
        }
    };
    let response = wire::UpdateResponse {
        condition_holds: effect.conditions_hold,
        former_etag: effect.former.as_ref().map(|former| former.etag().to_string()),
        former_value: effect.former.and_then(Former::into_value).filter(|_| request.former_value_wanted),
        sum: effect.sum,
        attempt: attempt.applied(),
    };
    let bytes = response.former_value.as_ref().map_or(0, Bytes::len);
    let permit = unsent.reserve_after_write(&request.group, bytes, deadline).await?;
    Ok((response, permit))
}

/// The operation of a request. A part that would have no effect is rejected, because the caller relies on it.
fn operation(request: &wire::UpdateRequest) -> Result<Operation, CallError> {
    let invalid = |message: &str| CallError::Invalid(message.to_owned());
    let condition = match wire::Condition::try_from(request.condition) {
        Err(_) => return Err(invalid("unknown condition")),
        Ok(wire::Condition::Etag) => {
            let tag = request.etag.parse().map_err(|error| invalid(&format!("invalid etag: {error}")))?;
            Some(Condition::OneOf(vec![tag]))
        }
        Ok(_) if !request.etag.is_empty() => {
            return Err(invalid("an etag needs the condition CONDITION_ETAG"));
        }
        Ok(wire::Condition::Unspecified) => None,
        Ok(wire::Condition::Missing) => Some(Condition::Missing),
        Ok(wire::Condition::Present) => Some(Condition::Present),
    };
    let ttl = request.ttl_ms.map(Duration::from_millis);
    let action = match &request.action {
        None => return Err(invalid("the request needs an action: set, add, expire, remove or read")),
        Some(update_request::Action::Set(value)) => Action::Store(value.clone(), Expiry::After(ttl)),
        Some(_) if !request.content_type.is_empty() => {
            return Err(invalid("content_type needs the action set"));
        }
        Some(update_request::Action::Add(amount)) => Action::Add { amount: *amount, ttl },
        Some(update_request::Action::Expire(_)) => Action::Expire(ttl),
        Some(_) if ttl.is_some() => return Err(invalid("ttl_ms needs the action set, add or expire")),
        Some(update_request::Action::Remove(_)) => Action::Remove,
        Some(update_request::Action::Read(_)) => Action::Read,
    };
    Ok(action.only_if(condition))
}
