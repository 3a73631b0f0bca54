//! Atomic read-modify-write calls, such as conditional writes and increments.

use std::sync::Arc;

use bytes::Bytes;
use groupcache_group::group::{GetError, Group, RemoveError, SetError, Update, UpdateError};
use groupcache_group::metadata::Metadata;
use groupcache_group::operation::{Action, Effect, Operation};
use groupcache_group::value::{Entry, Key};
use tokio::time::{Instant, timeout_at};

use crate::access::rules::Verb;
use crate::calls::{CallError, CallerCalls, call_result, with_grace};

impl CallerCalls<'_> {
    /// Applies an atomic operation. A value that it is given to store gets `metadata`.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn apply(
        &self,
        group: &str,
        key: Bytes,
        operation: &Operation,
        metadata: Metadata,
        deadline: Instant,
    ) -> Result<Effect, CallError> {
        let decide = |present: Option<&Entry>| operation.decide(present);
        if !matches!(operation.action, Action::Store(..)) {
            return Ok(self.update(group, key, decide, deadline).await??);
        }
        let (group, key) = self.updatable(group, key)?;
        let update = group.update_with_metadata(key, metadata, decide, deadline);
        Ok(call_result(timeout_at(with_grace(deadline), update).await)??)
    }

    /// Atomically reads and replaces a key. See [`Group::update`].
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
        let (group, key) = self.updatable(group, key)?;
        call_result(timeout_at(with_grace(deadline), group.update(key, decide, deadline)).await)
    }

    fn updatable(&self, group: &str, key: Bytes) -> Result<(Arc<Group>, Key), CallError> {
        for verb in [Verb::Set, Verb::Get] {
            self.allow(verb, group)?;
        }
        let group = self.group(group)?;
        let key = Key::new(key, group.settings().max_key_bytes)?;
        Ok((group, key))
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
