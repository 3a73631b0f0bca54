//! Cache-aside with a fill lock: calls with which applications fill missing keys of a key-value group.

use std::time::Duration;

use bytes::Bytes;
use groupcache_group::group::{FillError, GetError, GetOrLock};
use groupcache_group::replica::Filling;
use groupcache_group::value::{Key, Outcome};
use groupcache_member::ports::outgoing::{SendPermit, UnsentResponses};
use groupcache_member::wire::millis;
use groupcache_proto::cache::{self as wire, fill_request, get_response};
use tokio::time::{Instant, timeout_at};

use crate::access::rules::Verb;
use crate::calls::responses::get_response as to_get_response;
use crate::calls::{CallError, CallerCalls, with_grace};

impl CallerCalls<'_> {
    /// Gets one key or, on a miss, gives the caller the key's fill lock. Other callers of the key wait for the fill.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn get_or_lock(
        &self,
        group: &str,
        key: Bytes,
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<(wire::GetResponse, Option<SendPermit>), CallError> {
        let (name, group) = (group, self.readable(group)?);
        if !group.is_key_value() {
            let (answer, permit) = self.get(name, key, deadline, unsent).await?;
            return Ok((to_get_response(&answer, self.calls.now()), permit));
        }
        // A caller that may not fill the key would only block the others.
        self.allow(Verb::Set, &group.settings().name)?;
        let key = Key::new(key, group.settings().max_key_bytes)?;
        match group.get_or_lock(key, deadline).await? {
            GetOrLock::Answer(answer) => {
                let permit =
                    unsent.reserve(&group.settings().name, answer.entry.value_bytes(), deadline).await?;
                Ok((to_get_response(&answer.into(), self.calls.now()), permit))
            }
            GetOrLock::Turn(lock) => {
                let token = wire::FillToken {
                    token: lock.token,
                    lapses_in_ms: millis(lock.lapses),
                    can_extend: true,
                };
                let outcome = Some(get_response::Outcome::FillToken(token));
                Ok((wire::GetResponse { outcome, ..wire::GetResponse::default() }, None))
            }
        }
    }

    /// Stores the outcome that a caller sends with its fill token. A request without an outcome releases or extends the
    /// fill lock.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn fill(&self, request: wire::FillRequest, deadline: Instant) -> Result<(), CallError> {
        let wire::FillRequest { group, key, token, outcome, ttl_ms, extend } = request;
        self.allow(Verb::Set, &group)?;
        let group = self.group(&group)?;
        let key = Key::new(key, group.settings().max_key_bytes)?;
        let outcome = outcome.map(|outcome| match outcome {
            fill_request::Outcome::Value(value) => Outcome::Value(value),
            fill_request::Outcome::NotFound(_) => Outcome::NotFound,
        });
        let filled = async {
            if extend {
                return group.extend_fill_lock(key, token, deadline).await;
            }
            let filling = Filling { key, token, outcome, ttl: ttl_ms.map(Duration::from_millis) };
            group.fill(filling, deadline).await
        };
        match timeout_at(with_grace(deadline), filled).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(FillError::Set(error))) => Err(error.into()),
            Ok(Err(error)) => Err(CallError::Fill(error)),
            Err(_) => Err(GetError::DeadlineExceeded.into()),
        }
    }
}
