//! The messages for loads that a node relays between the owner and its own clients.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{Answer, Source};
use groupcache_cluster::caller::{
    AttemptStatus, GetterRequest, TokenAction, TokenError, TokenRequest, WantedKey,
};
use groupcache_cluster::loader::{LoadError, Loaded, SourceAnswer};
use groupcache_cluster::peer::FetchOutcome;
use groupcache_proto::cluster as wire;
use groupcache_store::metadata::Item;
use groupcache_store::value::Entry;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::wire::fetches::{fetched, response};
use crate::wire::handoff::keys;
use crate::wire::{after_millis, max_view_age_ms, millis};

pub(crate) fn load_to_wire(request: &GetterRequest) -> wire::RelayedLoad {
    let timeout_ms = millis(request.deadline.saturating_duration_since(Instant::now()));
    let mut load = wire::RelayedLoad { timeout_ms, ..wire::RelayedLoad::default() };
    for (id, wanted) in &request.attempts {
        load.attempt_ids.push(*id);
        load.keys.push(wanted.key.to_bytes());
        load.max_view_ages_ms.push(max_view_age_ms(wanted).unwrap_or(0));
    }
    load
}

/// The keys and the deadline of a load.
pub(crate) fn load_from_wire(load: &wire::RelayedLoad) -> Result<(Vec<WantedKey>, Instant), Status> {
    let mut ages = load.max_view_ages_ms.iter().copied().map(Duration::from_millis);
    let wanted =
        keys(load.keys.clone())?.into_iter().map(|key| WantedKey::with_max_view_age(key, ages.next()));
    Ok((wanted.collect(), after_millis(Instant::now(), load.timeout_ms)))
}

pub(crate) fn status_to_wire(attempt_id: u64, status: AttemptStatus) -> wire::RelayedStatus {
    let status = match status {
        AttemptStatus::Active => wire::AttemptStatus::Unspecified,
        AttemptStatus::Abandoned => wire::AttemptStatus::Abandoned,
        AttemptStatus::Ejected => wire::AttemptStatus::Ejected,
    };
    wire::RelayedStatus { attempt_id, status: status.into() }
}

pub(crate) fn status_from_wire(status: wire::AttemptStatus) -> AttemptStatus {
    match status {
        wire::AttemptStatus::Unspecified => AttemptStatus::Active,
        wire::AttemptStatus::Abandoned => AttemptStatus::Abandoned,
        wire::AttemptStatus::Ejected => AttemptStatus::Ejected,
    }
}

/// Converts what a getter has returned; `None` declines the attempt.
pub(crate) fn result_to_wire(
    attempt_id: u64,
    answer: Option<Result<SourceAnswer, LoadError>>,
) -> wire::RelayedResult {
    let Some(answer) = answer else {
        return wire::RelayedResult { attempt_id, ..wire::RelayedResult::default() };
    };
    let now = Instant::now();
    let source_version = answer.as_ref().ok().and_then(|answer| answer.version);
    let uncounted = answer.as_ref().is_ok_and(|answer| answer.is_uncounted);
    let found = answer.and_then(|mut answer| {
        let metadata = std::mem::take(&mut answer.metadata);
        let Loaded { outcome, ttl, .. } = answer.into_loaded()?;
        // Invalid tags arrive as unknown ones, which would not keep the value from being cached.
        let ttl_ms = if metadata.has_invalid_tags() { Some(0) } else { ttl.map(millis) };
        let expires = ttl_ms.map(|ms| after_millis(now, ms));
        let entry = Entry { outcome, loaded: now, expires, source_version: None };
        Ok(FetchOutcome::Found(Answer::new(Item { entry, metadata }, Source::Loader, true)))
    });
    let outcome = found.unwrap_or_else(|error| FetchOutcome::LoadError(error.into()));
    wire::RelayedResult { attempt_id, result: Some(response(None, outcome, now)), source_version, uncounted }
}

/// `None` if the attempt is declined.
pub(crate) fn result_from_wire(relayed: wire::RelayedResult) -> Option<Result<SourceAnswer, LoadError>> {
    let now = Instant::now();
    match fetched(relayed.result?, now)?.answer {
        FetchOutcome::Found(Answer { entry, metadata, .. }) => {
            let ttl = entry.remaining(now);
            let loaded = Loaded { outcome: entry.outcome, ttl, version: relayed.source_version };
            let mut answer = SourceAnswer::new(loaded, metadata);
            answer.is_uncounted = relayed.uncounted;
            Some(Ok(answer))
        }
        FetchOutcome::LoadError(failed) => Some(Err(failed.error)),
        FetchOutcome::UnknownGroup => None,
    }
}

pub(crate) fn token_request_from_wire(
    token_id: &[u8],
    key: Bytes,
    action: TokenAction,
) -> Result<TokenRequest, Status> {
    let (Ok(token), Some(key)) = (token_id.try_into(), keys(vec![key])?.pop()) else {
        return Err(token_error_to_wire(TokenError::Foreign));
    };
    Ok(TokenRequest { token, key, action })
}

pub(crate) fn token_error_to_wire(error: TokenError) -> Status {
    let code = match error {
        TokenError::Expired => Code::FailedPrecondition,
        TokenError::Foreign => Code::InvalidArgument,
        TokenError::IssuerUnreachable => Code::Unavailable,
    };
    Status::new(code, error.to_string())
}

pub(crate) fn token_error_from_wire(status: &Status) -> TokenError {
    match status.code() {
        Code::FailedPrecondition => TokenError::Expired,
        Code::InvalidArgument => TokenError::Foreign,
        _ => TokenError::IssuerUnreachable,
    }
}
