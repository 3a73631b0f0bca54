//! The gRPC reads that arrive both as calls of their own and on a stream.

use groupcache_key_value::results::GetOrLock;
use groupcache_member::wire::millis;
use groupcache_ports::deadlines::Timing;
use groupcache_ports::outgoing::{SendPermit, UnsentResponses};
use groupcache_proto::cache::{self as wire, get_response::Outcome};

use crate::calls::reads::{ReadMode, Reader};
use crate::calls::responses::{get_response, key_result};
use crate::calls::{CallError, CallerCalls};

/// Answers a Get that has `fill_token_wanted` or `only_if_cached`.
pub(crate) async fn get_with_options(
    calls: CallerCalls<'_>,
    request: wire::GetRequest,
    timing: Timing,
    unsent: &UnsentResponses,
) -> Result<(wire::GetResponse, Option<SendPermit>), CallError> {
    let wire::GetRequest { group: name, key, fill_token_wanted, only_if_cached, uncounted } = request;
    if fill_token_wanted && only_if_cached {
        return Err(CallError::Invalid("use either fill_token_wanted or only_if_cached".to_owned()));
    }
    let reader = Reader::open(calls, &name)?;
    let group = calls.group(&name)?;
    if let Some(group) = group.key_value().filter(|_| fill_token_wanted) {
        let (result, permit) = reader.get_or_lock(group, key, timing, unsent).await?;
        return match result {
            GetOrLock::Answer(answer) => Ok((get_response(&answer, calls.calls.now()), permit)),
            GetOrLock::Lock(lock) => {
                let token = wire::FillToken {
                    token: lock.token,
                    lapses_in_ms: millis(lock.expires_in),
                    can_extend: true,
                };
                Ok((without_value(Outcome::FillToken(token)), None))
            }
        };
    }
    let mode = match (only_if_cached, uncounted) {
        (true, true) => ReadMode::Uncounted { may_load: false },
        (true, false) => ReadMode::OnlyIfCached,
        (false, _) => ReadMode::Plain,
    };
    match reader.with_mode(mode).get(None, key, timing, unsent).await {
        Ok((answer, permit)) => Ok((get_response(&answer, calls.calls.now()), permit)),
        Err(CallError::NotCached) => Ok((without_value(Outcome::NotCached(wire::NotCached {})), None)),
        Err(error) => Err(error),
    }
}

fn without_value(outcome: Outcome) -> wire::GetResponse {
    wire::GetResponse { outcome: Some(outcome), ..wire::GetResponse::default() }
}

pub(crate) async fn get_many(
    calls: CallerCalls<'_>,
    request: wire::GetManyRequest,
    timing: Timing,
    unsent: &UnsentResponses,
) -> Result<(wire::GetManyResponse, Option<SendPermit>), CallError> {
    let reader = Reader::open(calls, &request.group)?;
    let admitted = reader.admit(timing.timeout)?;
    let (results, permit) = reader.get_many(admitted, &request.keys, timing.deadline(), unsent).await?;
    let now = calls.calls.now();
    let results = results.into_iter().map(|result| key_result(result, now)).collect();
    Ok((wire::GetManyResponse { results }, permit))
}
