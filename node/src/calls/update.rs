//! Atomic read-modify-write calls, such as conditional writes and increments.

use bytes::Bytes;
use groupcache_group::group::{GetError, RemoveError, SetError, Update, UpdateError};
use groupcache_group::operation::{Effect, Operation};
use groupcache_group::value::{Entry, Key};
use tokio::time::{Instant, timeout_at};

use crate::access::rules::Verb;
use crate::calls::{CallError, CallerCalls, call_result, with_grace};

impl CallerCalls<'_> {
    /// Applies an atomic operation.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn apply(
        &self,
        group: &str,
        key: Bytes,
        operation: &Operation,
        deadline: Instant,
    ) -> Result<Effect, CallError> {
        Ok(self.update(group, key, |present| operation.decide(present), deadline).await??)
    }

    /// Atomically reads and replaces a key. See [`Group::update`](groupcache_group::group::Group::update).
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn update<T>(
        &self,
        group: &str,
        key: Bytes,
        decide: impl FnMut(Option<&Entry>) -> (Update, T),
        deadline: Instant,
    ) -> Result<T, CallError> {
        for verb in [Verb::Set, Verb::Get] {
            self.allow(verb, group)?;
        }
        let group = self.group(group)?;
        let key = Key::new(key, group.settings().max_key_bytes)?;
        call_result(timeout_at(with_grace(deadline), group.update(key, decide, deadline)).await)
    }
}

impl From<UpdateError> for CallError {
    fn from(error: UpdateError) -> Self {
        match error {
            UpdateError::HasLoader(_) => CallError::Invalid(error.to_string()),
            UpdateError::Set(SetError::Remove(RemoveError::Partial(failures))) => {
                CallError::OutcomeUnknown(failures)
            }
            UpdateError::Set(SetError::Remove(RemoveError::NotReady)) => GetError::NotReady.into(),
            UpdateError::Set(error) => error.into(),
        }
    }
}
