//! The gRPC writes, and their attempts: `docs/design/resent-writes.md` has the rules.

use std::time::Duration;

use groupcache_cluster::answer::GetError;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::rules::version_of_late_purge;
use groupcache_cluster::simulation::{Rule, is_off};
use groupcache_proto::cache::{self as wire, AttemptOutcome};
use tokio::time::Instant;

use crate::calls::writes::Writer;
use crate::calls::{CallError, CallerCalls, metadata_with};

/// How a write is treated, given its `Attempt`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Treatment {
    /// The request has none.
    Plain,
    /// It is applied unless it has expired (A1).
    Expiring,
    /// An earlier attempt may have been applied, and a read-through group can invalidate again (A2).
    Invalidating,
    /// An earlier attempt may have been applied, and a key-value group cannot tell (A2).
    Refused,
}

/// One attempt of a write.
pub(crate) struct Attempt<'a> {
    /// It checks the caller's rights and the request as usual, and then refuses an attempt that has expired.
    pub(crate) writer: Writer<'a>,
    treatment: Treatment,
}

impl<'a> Attempt<'a> {
    pub(crate) fn new(calls: CallerCalls<'a>, group: &'a str, attempt: Option<&wire::Attempt>) -> Self {
        let mut writer = Writer::new(calls, group);
        let Some(attempt) = attempt else { return Attempt { writer, treatment: Treatment::Plain } };
        let treatment = if !attempt.may_have_applied || is_off(Rule::ApplyOnce) {
            Treatment::Expiring
        } else if calls.calls.groups.get(group).is_some_and(|group| !group.is_key_value()) {
            Treatment::Invalidating
        } else {
            Treatment::Refused
        };
        let expiries = if treatment == Treatment::Expiring { &attempt.expiries[..] } else { &[] };
        writer.attempt_expiry = Some(calls.calls.attempt_clock.expiry(expiries));
        if treatment == Treatment::Invalidating {
            // A client may repeat a removal long after its call, when a later Remove has stated a version (A5).
            writer.implied_version = version_of_late_purge(None);
        }
        Attempt { writer, treatment }
    }

    /// The result of an attempt that has succeeded.
    pub(crate) fn applied(&self) -> Option<wire::AttemptResult> {
        if self.treatment == Treatment::Plain { None } else { Some(self.result(AttemptOutcome::Applied)) }
    }

    /// The result of an attempt that has failed because it was not to be applied.
    ///
    /// # Errors
    /// `error`, if it has failed for another reason.
    pub(crate) fn not_applied(&self, error: CallError) -> Result<Option<wire::AttemptResult>, CallError> {
        if error != CallError::Get(GetError::NotReady) {
            return Err(error);
        }
        let has_expired =
            self.writer.attempt_expiry.is_some_and(|expiry| expiry <= self.writer.calls.calls.now());
        match self.treatment {
            Treatment::Expiring if has_expired => Ok(Some(self.result(AttemptOutcome::Expired))),
            Treatment::Refused => Ok(Some(self.result(AttemptOutcome::Unknown))),
            Treatment::Plain | Treatment::Expiring | Treatment::Invalidating => Err(error),
        }
    }

    fn finish(&self, result: Result<(), CallError>) -> Result<Option<wire::AttemptResult>, CallError> {
        match result {
            Ok(()) => Ok(self.applied()),
            Err(error) => self.not_applied(error),
        }
    }

    fn result(&self, outcome: AttemptOutcome) -> wire::AttemptResult {
        let time = Some(self.writer.calls.calls.node_time());
        wire::AttemptResult { outcome: outcome.into(), time, remaining_keys: Vec::new() }
    }
}

pub(crate) async fn set(
    calls: CallerCalls<'_>,
    request: wire::SetRequest,
    deadline: Instant,
) -> Result<wire::SetResponse, CallError> {
    let wire::SetRequest { group, key, value, ttl_ms, source_version, content_type, tags, attempt } = request;
    let attempt = Attempt::new(calls, &group, attempt.as_ref());
    let mut metadata = metadata_with(content_type.as_bytes())?;
    let ttl = ttl_ms.map(Duration::from_millis);
    metadata.set_tags(tags)?;
    let result = if attempt.treatment == Treatment::Invalidating {
        attempt.writer.settable(key.clone(), &value)?;
        Box::pin(attempt.writer.remove_outdated(key, source_version, deadline)).await
    } else {
        attempt.writer.set(key, NewValue { value, metadata, ttl, source_version }, deadline).await
    };
    Ok(wire::SetResponse { attempt: attempt.finish(result)? })
}

pub(crate) async fn remove(
    calls: CallerCalls<'_>,
    request: wire::RemoveRequest,
    deadline: Instant,
) -> Result<wire::RemoveResponse, CallError> {
    let wire::RemoveRequest { group, key, source_version, attempt } = request;
    let attempt = Attempt::new(calls, &group, attempt.as_ref());
    let result = attempt.writer.remove(vec![key], source_version, deadline).await.map(drop);
    Ok(wire::RemoveResponse { attempt: attempt.finish(result)? })
}

pub(crate) async fn remove_many(
    calls: CallerCalls<'_>,
    request: wire::RemoveManyRequest,
    deadline: Instant,
) -> Result<wire::RemoveManyResponse, CallError> {
    let wire::RemoveManyRequest { group, keys, attempt } = request;
    let attempt = Attempt::new(calls, &group, attempt.as_ref());
    let result = match attempt.writer.remove(keys, attempt.writer.implied_version, deadline).await {
        Ok(removed) if removed.skipped.is_empty() => attempt.applied(),
        Ok(removed) => {
            let remaining_keys = removed.skipped.into_iter().map(|index| index as u32).collect();
            Some(wire::AttemptResult { remaining_keys, ..attempt.result(AttemptOutcome::Expired) })
        }
        Err(error) => attempt.not_applied(error)?,
    };
    Ok(wire::RemoveManyResponse { attempt: result })
}

pub(crate) async fn flush(
    calls: CallerCalls<'_>,
    request: wire::FlushRequest,
    deadline: Instant,
) -> Result<wire::FlushResponse, CallError> {
    let attempt = Attempt::new(calls, &request.group, request.attempt.as_ref());
    let result = attempt.writer.flush(deadline).await;
    Ok(wire::FlushResponse { attempt: attempt.finish(result)? })
}
