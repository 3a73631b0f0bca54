//! Sends a session's load attempts to its client, and validates the results.

use std::collections::BTreeMap;
use std::task::Context;
use std::time::Duration;

use bytes::Bytes;
use groupcache_group::caller::{Attempts, GetterRequest, GetterResult, NO_GETTER};
use groupcache_group::loader::{LoadError, Loaded, SourceAnswer};
use groupcache_group::value::Outcome;
use groupcache_member::configuration::MAX_VALUE_BYTES;
use groupcache_member::wire::millis;
use groupcache_proto::cache::{self as wire, getter_result};
use tokio::time::Instant;
use tonic::Code;

use crate::access::rules::Verb;
use crate::calls::incoming::Reservation;
use crate::calls::metadata_with;
use crate::calls::responses::{EXHAUSTED_RETRY_AFTER, truncate};
use crate::grpc::stream::StreamContext;

/// Every waiting caller gets a copy of a failure's message.
const MAX_FAILURE_BYTES: usize = 1 << 10;

/// The attempts of a session, with the values that have arrived in part.
#[derive(Default)]
pub(super) struct Getters {
    pub(super) attempts: Attempts,
    incomplete: BTreeMap<u64, IncomingValue>,
}

/// A copy of the parts so far. Slices would keep their messages in memory.
struct IncomingValue {
    bytes: Vec<u8>,
    reservation: Reservation,
}

impl IncomingValue {
    /// `metadata_bytes` are reserved together with the value.
    fn append(&mut self, part: &[u8], metadata_bytes: usize) -> Result<(), LoadError> {
        let length = self.bytes.len() + part.len();
        if length > MAX_VALUE_BYTES as usize {
            return Err(failed(
                Code::OutOfRange,
                &format!("the value has more than {MAX_VALUE_BYTES} bytes"),
            ));
        }
        // Even small values count: a batch holds a thousand of them until its last one arrives.
        self.reservation.grow_exactly_to((length + metadata_bytes) as u64).map_err(|_| {
            LoadError::Overloaded {
                message: "getter: the node's memory budget for incoming values is exhausted".into(),
                retry_after: EXHAUSTED_RETRY_AFTER,
            }
        })?;
        self.bytes.extend_from_slice(part);
        Ok(())
    }
}

impl Getters {
    /// Handles a result, or a part of one.
    pub(super) fn receive(&mut self, context: &StreamContext, mut result: wire::GetterResult) {
        let id = result.attempt_id;
        let earlier_parts = self.incomplete.remove(&id);
        let Some(group) = self.attempts.group_of(id) else { return };
        // The token may have been revoked while the getter ran.
        if context.calls.of(context.caller).allow(Verb::Set, &group).is_err() {
            return self.attempts.decline(id);
        }
        let mut value = match earlier_parts {
            Some(value) => value,
            None => IncomingValue { bytes: Vec::new(), reservation: context.calls.incoming().reservation() },
        };
        let tag_bytes = result.tags.iter().map(String::len).sum();
        let outcome = match result.outcome.take() {
            None | Some(getter_result::Outcome::Declined(_) | getter_result::Outcome::AnnouncedBytes(_)) => {
                return self.attempts.decline(id);
            }
            Some(getter_result::Outcome::Part(part)) => match value.append(&part, 0) {
                Ok(()) => {
                    self.incomplete.insert(id, value);
                    return;
                }
                Err(error) => Err(error),
            },
            Some(getter_result::Outcome::Value(last)) => value
                .append(&last, tag_bytes)
                .map(|()| Outcome::Value(Bytes::from(value.bytes.into_boxed_slice()))),
            Some(getter_result::Outcome::NotFound(_)) => {
                value.append(&[], tag_bytes).map(|()| Outcome::NotFound)
            }
            Some(getter_result::Outcome::Failure(failure)) => {
                let code =
                    if matches!(failure.code, 0 | NO_GETTER) { Code::Unknown } else { failure.code.into() };
                Err(failed(code, &failure.message))
            }
        };
        let answer = outcome.and_then(|outcome| source_answer(outcome, &result));
        self.attempts.finish(id, GetterResult { answer, reservation: Some(Box::new(value.reservation)) });
    }

    /// Adds the new and the canceled attempts to a response.
    pub(super) fn add_events(&mut self, response: &mut wire::SessionResponse, cx: &Context<'_>) {
        let events = self.attempts.take_events(cx);
        for id in &events.canceled {
            self.incomplete.remove(id);
        }
        response.loads = events.requests.iter().map(request_to_wire).collect();
        response.canceled_attempts = events.canceled;
    }

    /// Passes all attempts to other callers, because the client sends no more.
    pub(super) fn close(&mut self) {
        self.attempts.close();
        self.incomplete.clear();
    }
}

fn request_to_wire(request: &GetterRequest) -> wire::GetterRequest {
    let attempts =
        request.attempts.iter().map(|(id, key)| wire::LoadAttempt { id: *id, key: key.to_bytes() });
    let timeout_ms = millis(request.deadline.saturating_duration_since(Instant::now()));
    wire::GetterRequest {
        call_id: request.call,
        attempts: attempts.collect(),
        timeout_ms,
        announce_above_bytes: 0,
    }
}

fn source_answer(outcome: Outcome, result: &wire::GetterResult) -> Result<SourceAnswer, LoadError> {
    let mut metadata = metadata_with(result.content_type.as_bytes())
        .map_err(|error| failed(Code::Internal, &format!("its content_type is not valid: {error}")))?;
    metadata.set_source_tags(&result.tags);
    let ttl = result.ttl_ms.map(Duration::from_millis);
    Ok(SourceAnswer::new(Loaded { outcome, ttl, version: result.source_version }, metadata))
}

fn failed(code: Code, message: &str) -> LoadError {
    let message = format!("getter: {}", truncate(message, MAX_FAILURE_BYTES));
    LoadError::Failed { code: code.into(), message: message.into() }
}
