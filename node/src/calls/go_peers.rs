//! Calls from Go processes. They affect only this node, because the Go process calls every other node itself.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_group::group::Group;
use groupcache_group::value::{Entry, Key};
use groupcache_member::configuration::MAX_KEY_BYTES;

use crate::access::rules::Verb;
use crate::calls::{CallError, CallerCalls, check_key_count};

impl CallerCalls<'_> {
    /// Removes keys from this node.
    ///
    /// # Errors
    /// If there is no such group, a key is invalid, or the caller may not Remove it.
    pub(crate) fn remove_here(&self, group: &str, keys: Vec<Bytes>) -> Result<(), CallError> {
        self.allow(Verb::Remove, group)?;
        check_key_count(keys.len())?;
        let keys = keys.into_iter().map(|key| Key::new(key, MAX_KEY_BYTES as usize));
        self.read_through_group(group)?.remove_here(keys.collect::<Result<_, _>>()?);
        Ok(())
    }

    /// Stores a value on this node if it owns the key. The group's TTL caps `ttl`.
    ///
    /// # Errors
    /// If the group does not exist, the key or value is invalid, or the caller may not Set it.
    pub(crate) fn set_here(
        &self,
        group: &str,
        key: Bytes,
        value: Bytes,
        ttl: Option<Duration>,
    ) -> Result<(), CallError> {
        let limit = self.max_value_bytes(group, &key)?;
        if value.len() > limit {
            return Err(CallError::ValueTooLarge { bytes: Some(value.len() as u64), limit });
        }
        let group = self.read_through_group(group)?;
        group.set_here(&Key::new(key, group.settings().max_key_bytes)?, value, ttl);
        Ok(())
    }

    /// The entry of a key in this node's main cache.
    ///
    /// # Errors
    /// If there is no such group, or the caller may not Get from it.
    pub(crate) fn peek(&self, group: &str, key: &[u8]) -> Result<Option<Entry>, CallError> {
        self.allow(Verb::Get, group)?;
        Ok(self.group(group)?.held(key))
    }

    /// Rejects key-value groups: a write to only one node would make the replicas diverge permanently.
    fn read_through_group(&self, name: &str) -> Result<Arc<Group>, CallError> {
        let group = self.group(name)?;
        if group.is_key_value() {
            let text = "is a key-value group, which Go processes cannot write to: Set and Remove its keys through the API of the nodes";
            return Err(CallError::Invalid(format!("group {name:?} {text}")));
        }
        Ok(group)
    }
}
