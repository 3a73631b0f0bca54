//! Sends a session's load attempts to its client, and receives the results.

use std::net::SocketAddr;
use std::task::Context;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::caller::{Attempts, GetterRequest, GetterResult};
use groupcache_cluster::loader::Loaded;
use groupcache_member::wire::{max_view_age_ms, millis};
use groupcache_process::log_limiter::LogLimiter;
use groupcache_proto::cache::{self as wire, getter_result};
use groupcache_store::value::Outcome;
use tokio::time::Instant;

use crate::access::rules::Verb;
use crate::calls::getter_metrics::GetterMetrics;
use crate::calls::getter_results::{check_length, load_error, source_answer};
use crate::grpc::session::getters::incoming_values::IncomingValues;
use crate::grpc::stream::StreamContext;

mod incoming_values;

/// The values of one request may be sent without an announcement up to this total, which saves most a round trip.
const UNANNOUNCED_BYTES: usize = 32 << 10;

/// Values of this size are never announced, however many keys the request has.
const MIN_UNANNOUNCED_BYTES: usize = 1 << 10;

/// A client can be ejected again after each success.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The attempts of a session, with the values that are still to arrive.
pub(super) struct Getters {
    pub(super) attempts: Attempts,
    values: IncomingValues,
    metrics: GetterMetrics,
    client: Option<SocketAddr>,
    warnings: LogLimiter,
}

impl Getters {
    pub(super) fn new(context: &StreamContext, client: Option<SocketAddr>) -> Self {
        Getters {
            attempts: Attempts::default(),
            values: IncomingValues::new(context.calls.incoming().clone()),
            metrics: context.calls.getter_metrics().clone(),
            client,
            warnings: LogLimiter::new(WARNING_INTERVAL),
        }
    }

    /// Handles a result, its announcement, or a part of it.
    pub(super) fn receive(&mut self, context: &StreamContext, result: wire::GetterResult) {
        let id = result.attempt_id;
        let mut value = self.values.take(id);
        let Some(group) = self.attempts.group_of(id) else { return };
        // The token may have been revoked while the getter ran.
        if context.calls.of(context.caller).allow(Verb::Set, &group).is_err() {
            return self.attempts.decline(id);
        }
        let tag_bytes = result.tags.iter().map(String::len).sum();
        let outcome = match result.outcome {
            None | Some(getter_result::Outcome::Declined(_)) => return self.attempts.decline(id),
            Some(getter_result::Outcome::AnnouncedBytes(length)) => match check_length(length) {
                Ok(length) => return self.values.announce(id, length),
                Err(error) => return self.attempts.reject(id, error),
            },
            Some(getter_result::Outcome::Part(part)) => match value.append(&part, 0) {
                Ok(()) => return self.values.keep(id, value),
                Err(error) => return self.attempts.reject(id, error),
            },
            Some(getter_result::Outcome::Value(last)) => value
                .append(&last, tag_bytes)
                .map(|()| Outcome::Value(Bytes::from(value.bytes.into_boxed_slice()))),
            Some(getter_result::Outcome::NotFound(_)) => {
                value.append(&[], tag_bytes).map(|()| Outcome::NotFound)
            }
            Some(getter_result::Outcome::Failure(failure)) => Err(load_error(&failure)),
        };
        let answer = outcome.and_then(|outcome| {
            let ttl = result.ttl_ms.map(Duration::from_millis);
            source_answer(
                Loaded { outcome, ttl, version: result.source_version },
                &result.content_type,
                &result.tags,
            )
        });
        self.attempts.finish(id, GetterResult { answer, reservation: Some(Box::new(value.reservation)) });
    }

    /// Adds the attempts that are new, canceled or ready for their values to a response.
    pub(super) fn add_events(&mut self, response: &mut wire::SessionResponse, cx: &mut Context<'_>) {
        let events = self.attempts.take_events(cx);
        for (group, ejections) in &events.ejections {
            self.metrics.count_ejections(group, *ejections);
            if self.warnings.is_due(group) {
                let client = self.client.map(tracing::field::display);
                tracing::warn!(%group, client, "ejected a client whose getters fail or hang: other callers load its keys");
            }
        }
        for id in &events.canceled {
            self.values.take(*id);
        }
        response.loads = events.requests.iter().map(request_to_wire).collect();
        response.canceled_attempts = events.canceled;
        while let Some(id) = self.values.next_ready(cx) {
            response.ready_attempts.push(id);
        }
    }

    /// Passes all attempts to other callers, because the client sends no more.
    pub(super) fn close(&mut self) {
        self.attempts.close();
        self.values.clear();
    }
}

fn request_to_wire(request: &GetterRequest) -> wire::GetterRequest {
    let attempts = request.attempts.iter().map(|(id, wanted)| wire::LoadAttempt {
        id: *id,
        key: wanted.key.to_bytes(),
        max_view_age_ms: max_view_age_ms(wanted),
    });
    wire::GetterRequest {
        call_id: request.call,
        announce_above_bytes: (UNANNOUNCED_BYTES / attempts.len()).max(MIN_UNANNOUNCED_BYTES) as u32,
        attempts: attempts.collect(),
        timeout_ms: millis(request.deadline.saturating_duration_since(Instant::now())),
    }
}
