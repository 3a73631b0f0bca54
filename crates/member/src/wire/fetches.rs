//! The messages for fetching keys from their owner.

use std::time::Duration;

use groupcache_cluster::answer::{Answer, Source};
use groupcache_cluster::loader::{LoadError, SourceError};
use groupcache_cluster::peer::{
    FetchCachedRequest, FetchManyRequest, FetchOptions, FetchOutcome, FetchRequest, Reply,
};
use groupcache_proto::cluster::{self as wire, fetch_response};
use groupcache_proto::convert;
use groupcache_ring::Version;
use groupcache_store::value::{Key, Outcome};
use tokio::time::Instant;
use tonic::Status;

use crate::wire::handoff::{key, keys};
use crate::wire::metadata::{status_from_wire, status_to_wire};
use crate::wire::{
    Head, MAX_SMALL_BYTES, RequestMessage, invalid, item_from_wire, item_to_wire, millis,
    not_found_from_wire, not_found_to_wire,
};

impl RequestMessage for wire::FetchRequest {
    type Request = FetchRequest;
    type Answer = wire::FetchResponse;

    fn new(Head { caller, group, deadline_ms }: Head, request: &FetchRequest, _: Instant) -> Self {
        let deadline_ms = deadline_ms.unwrap_or_default();
        wire::FetchRequest {
            caller,
            group,
            key: request.key.to_bytes(),
            deadline_ms,
            ticket: 0,
            on_large_stream: false,
            max_value_bytes: 0,
            mark: request.options.mark,
            forward: request.options.forward,
        }
    }

    fn into_request(self, _: Instant) -> Result<(Head, FetchRequest), Status> {
        let options = FetchOptions { mark: self.mark, forward: self.forward };
        let request = FetchRequest { key: key(self.key)?, options };
        Ok((Head { caller: self.caller, group: self.group, deadline_ms: Some(self.deadline_ms) }, request))
    }

    fn new_answer(Reply { version, answer }: Reply<FetchOutcome>, now: Instant) -> wire::FetchResponse {
        response(Some(version), answer, now)
    }

    fn read_answer(answer: wire::FetchResponse, now: Instant) -> Option<Reply<FetchOutcome>> {
        fetched(answer, now)
    }
}

impl RequestMessage for wire::FetchManyRequest {
    type Request = FetchManyRequest;
    /// One of several messages: a response may be too large for one.
    type Answer = wire::FetchManyResponse;

    fn new(Head { caller, group, deadline_ms }: Head, request: &FetchManyRequest, _: Instant) -> Self {
        let keys = request.keys.iter().map(Key::to_bytes).collect();
        let FetchOptions { mark, forward } = request.options;
        wire::FetchManyRequest {
            caller,
            group,
            keys,
            deadline_ms: deadline_ms.unwrap_or_default(),
            mark,
            forward,
            max_value_bytes: 0,
        }
    }

    fn into_request(self, _: Instant) -> Result<(Head, FetchManyRequest), Status> {
        let options = FetchOptions { mark: self.mark, forward: self.forward };
        let request = FetchManyRequest { keys: keys(self.keys)?, options };
        if request.keys.is_empty() {
            return Err(invalid("there are no keys"));
        }
        Ok((Head { caller: self.caller, group: self.group, deadline_ms: Some(self.deadline_ms) }, request))
    }

    fn new_answer(
        Reply { version, answer }: Reply<Vec<FetchOutcome>>,
        now: Instant,
    ) -> wire::FetchManyResponse {
        let answers = answer.into_iter().map(|outcome| response(None, outcome, now)).collect();
        wire::FetchManyResponse { version: Some(convert::version_to_wire(version)), answers }
    }

    fn read_answer(answer: wire::FetchManyResponse, now: Instant) -> Option<Reply<Vec<FetchOutcome>>> {
        let outcomes = answer.answers.into_iter().map(|answer| Some(fetched(answer, now)?.answer));
        let outcomes = outcomes.collect::<Option<_>>()?;
        Some(Reply { version: convert::version(answer.version.as_ref()), answer: outcomes })
    }
}

impl RequestMessage for wire::FetchCachedRequest {
    type Request = FetchCachedRequest;
    type Answer = wire::FetchCachedResponse;

    fn new(Head { caller, group, .. }: Head, request: &FetchCachedRequest, _: Instant) -> Self {
        wire::FetchCachedRequest {
            caller,
            group,
            keys: request.keys.iter().map(Key::to_bytes).collect(),
            marked: request.marked.iter().map(Key::to_bytes).collect(),
            max_bytes: request.max_bytes.min(MAX_SMALL_BYTES) as u32,
        }
    }

    fn into_request(self, _: Instant) -> Result<(Head, FetchCachedRequest), Status> {
        let max_bytes = MAX_SMALL_BYTES.min(self.max_bytes as usize);
        let request = FetchCachedRequest { keys: keys(self.keys)?, marked: keys(self.marked)?, max_bytes };
        Ok((Head { caller: self.caller, group: self.group, deadline_ms: None }, request))
    }

    fn new_answer(reply: Reply<Vec<Option<Answer>>>, now: Instant) -> wire::FetchCachedResponse {
        let answers = reply.answer.into_iter().map(|hit| match hit {
            Some(hit) => response(None, FetchOutcome::Found(hit), now),
            None => wire::FetchResponse::default(),
        });
        let version = Some(convert::version_to_wire(reply.version));
        wire::FetchCachedResponse { version, answers: answers.collect() }
    }

    fn read_answer(answer: wire::FetchCachedResponse, now: Instant) -> Option<Reply<Vec<Option<Answer>>>> {
        let hits = answer.answers.into_iter().map(|answer| match fetched(answer, now)?.answer {
            FetchOutcome::Found(hit) => Some(hit),
            FetchOutcome::LoadError(_) | FetchOutcome::UnknownGroup => None,
        });
        Some(Reply { version: convert::version(answer.version.as_ref()), answer: hits.collect() })
    }
}

/// Converts the outcome of a fetch.
pub(crate) fn response(version: Option<Version>, outcome: FetchOutcome, now: Instant) -> wire::FetchResponse {
    use fetch_response::Outcome as Wire;
    let hit = matches!(&outcome, FetchOutcome::Found(answer) if answer.is_hit);
    let outcome = match outcome {
        FetchOutcome::Found(answer) => {
            let keep = answer.keep;
            let item = answer.into_item();
            match item.outcome {
                Outcome::NotFound => Wire::NotFound(not_found_to_wire(&item, keep, now)),
                Outcome::Value(_) if keep => Wire::Value(item_to_wire(&item, now)),
                Outcome::Value(_) => Wire::OversizeValue(item_to_wire(&item, now)),
            }
        }
        FetchOutcome::LoadError(SourceError { error, status, .. }) => {
            let source_status = status_to_wire(&status);
            match error {
                LoadError::Failed { code, message } => {
                    Wire::LoaderError(wire::LoaderError { code, message: message.to_string(), source_status })
                }
                LoadError::Overloaded { message, retry_after } => {
                    let retry_after_ms = millis(retry_after);
                    Wire::Overloaded(wire::Overloaded {
                        message: message.to_string(),
                        retry_after_ms,
                        source_status,
                    })
                }
            }
        }
        FetchOutcome::UnknownGroup => Wire::UnknownGroup(wire::UnknownGroup {}),
    };
    let version = version.map(convert::version_to_wire);
    wire::FetchResponse { version, outcome: Some(outcome), hit }
}

/// The notice for a large value that is cached.
pub(crate) fn large_notice(bytes: usize, hit: bool) -> wire::Large {
    let value_bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    wire::Large { ticket: 0, hit, value_bytes }
}

/// Converts an owner's response. `None` for a keepalive: the response is still to come.
#[must_use]
pub fn fetched(response: wire::FetchResponse, now: Instant) -> Option<Reply<FetchOutcome>> {
    use fetch_response::Outcome as Wire;
    let wire::FetchResponse { version, outcome, hit } = response;
    let found = |item, keep| {
        let mut answer = Answer::new(item, Source::Peer, keep);
        answer.is_hit = hit;
        FetchOutcome::Found(answer)
    };
    let failed = |error, status| FetchOutcome::LoadError(SourceError::new(error, status_from_wire(status)));
    let answer = match outcome {
        None | Some(Wire::Pending(_) | Wire::Large(_)) => return None,
        Some(Wire::Value(entry)) => found(item_from_wire(entry, now), true),
        Some(Wire::OversizeValue(entry)) => found(item_from_wire(entry, now), false),
        Some(Wire::NotFound(absent)) => {
            let keep = absent.ttl_remaining_ms.is_some();
            found(not_found_from_wire(absent, now), keep)
        }
        Some(Wire::LoaderError(error)) => {
            failed(LoadError::Failed { code: error.code, message: error.message.into() }, error.source_status)
        }
        Some(Wire::Overloaded(overloaded)) => failed(
            LoadError::Overloaded {
                message: overloaded.message.into(),
                retry_after: Duration::from_millis(overloaded.retry_after_ms),
            },
            overloaded.source_status,
        ),
        Some(Wire::UnknownGroup(_)) => FetchOutcome::UnknownGroup,
    };
    Some(Reply { version: convert::version(version.as_ref()), answer })
}
