//! Request handling shared by all protocols: group lookup, access control, key validation and deadlines.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_group::group::{GetError, Group, Origin, Served};
use groupcache_group::groups::Groups;
use groupcache_group::value::Key;
use groupcache_member::cluster::MAX_KEYS;
use groupcache_member::configuration::{MAX_KEY_BYTES, is_group_name};
use groupcache_member::ports::outgoing::{SendPermit, UnsentResponses};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use crate::access::rules::Verb;
use crate::access::{Access, Caller};
use crate::calls::incoming::Incoming;
use crate::names::shortened;
use crate::traces;

mod error;
mod fill;
mod go_peers;
mod hit;
pub mod incoming;
mod keys;
mod many;
pub(crate) mod messages;
mod new_value;
pub mod responses;
mod update;

pub use error::CallError;
pub(crate) use hit::LargeHit;
pub(crate) use many::ManyResults;
pub use new_value::NewValue;
pub(crate) use new_value::metadata_with;

/// Maximum total size of the values in one GetMany. By default, gRPC clients reject messages over 4 MiB.
const MAX_MANY_BYTES: usize = (4 << 20) - (256 << 10);

/// Serves application calls from the groups. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Calls {
    groups: Arc<Groups>,
    incoming: Incoming,
    access: Access,
}

/// [`Calls`] bound to one caller. Each method checks the caller's permissions.
#[derive(Clone, Copy, Debug)]
pub struct CallerCalls<'a> {
    calls: &'a Calls,
    caller: Option<Caller>,
    origin: Origin,
    /// False if a Get of one key may not call the loader.
    loads: bool,
}

impl Calls {
    /// Serves `groups` to the callers that `access` allows. Large requests reserve memory from `incoming`.
    #[must_use]
    pub fn new(groups: Arc<Groups>, incoming: Incoming, access: Access) -> Self {
        Calls { groups, incoming, access }
    }

    /// The groups being served.
    pub(crate) fn groups(&self) -> &Arc<Groups> {
        &self.groups
    }

    /// The memory budget for requests.
    pub(crate) fn incoming(&self) -> &Incoming {
        &self.incoming
    }

    /// The access control of the data port.
    pub(crate) fn access(&self) -> &Access {
        &self.access
    }

    /// The current time on the groups' clock, which entry timestamps refer to.
    pub(crate) fn now(&self) -> Instant {
        self.groups.leases().clock().now()
    }

    /// Binds the calls to a caller (`None` for a caller without a token).
    #[must_use]
    pub fn of(&self, caller: Option<Caller>) -> CallerCalls<'_> {
        CallerCalls { calls: self, caller, origin: Origin::Client, loads: true }
    }
}

impl CallerCalls<'_> {
    /// Treats the caller as a peer that considers this node the owner of its keys, so its Gets are never forwarded.
    #[must_use]
    pub(crate) fn as_owner(self) -> Self {
        CallerCalls { origin: Origin::Peer, ..self }
    }

    /// Makes a Get of a key without a fresh entry fail with [`CallError::NotCached`].
    #[must_use]
    pub(crate) fn only_if_cached(self) -> Self {
        CallerCalls { loads: false, ..self }
    }

    /// Gets one key and acquires a permit to send the response.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn get(
        &self,
        group: &str,
        key: Bytes,
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<(Served, Option<SendPermit>), CallError> {
        self.get_with_hit(None, group, key, deadline, unsent).await
    }

    /// Like [`Self::get`], but uses `hit` if the key was already found in the cache.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn get_with_hit(
        &self,
        hit: Option<LargeHit>,
        group: &str,
        key: Bytes,
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<(Served, Option<SendPermit>), CallError> {
        let ask = || self.answer(group, key.clone(), deadline);
        let first = match hit {
            Some(LargeHit(answer)) => Ok(answer),
            None => ask().await,
        };
        traces::note_get(group, first.as_ref().ok());
        unsent.reserve_for(group, first?, deadline, ask).await
    }

    /// Gets one key without acquiring a send permit.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn answer(
        &self,
        group: &str,
        key: Bytes,
        deadline: Instant,
    ) -> Result<Served, CallError> {
        if !self.loads {
            let group = self.readable(group)?;
            let key = Key::new(key, group.settings().max_key_bytes)?;
            let look = Box::pin(timeout_at(deadline, group.serve_without_loading(key, deadline)));
            return call_result(look.await)?.ok_or(CallError::NotCached);
        }
        // Fast path: a hit needs no task, timer or copy. A miss does not repeat the cache lookup.
        if let Some(answer) = self.cached(group, &key)? {
            return Ok(answer);
        }
        let group = self.group(group)?;
        let key = Key::new(key, group.settings().max_key_bytes)?;
        // Boxed, so that the future of a hit is small: some callers move it several times.
        let get = Box::pin(timeout_at(deadline, group.serve_uncached(key, self.origin, deadline)));
        // Enforce the deadline even if the group does not.
        call_result(get.await)
    }

    /// The cached answer for a key.
    ///
    /// # Errors
    /// If the caller may not Get it.
    pub(crate) fn cached(&self, group: &str, key: &[u8]) -> Result<Option<Served>, CallError> {
        self.allow(Verb::Get, group)?;
        Ok(self.calls.groups.serve_cached(group, key, self.origin))
    }

    /// Invalidates keys on every node. Values loaded later with a source version below `source_version` are not cached.
    ///
    /// # Errors
    /// [`CallError::Partial`] names every node that did not acknowledge.
    pub async fn remove(
        &self,
        group: &str,
        keys: Vec<Bytes>,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), CallError> {
        self.allow(Verb::Remove, group)?;
        check_key_count(keys.len())?;
        let group = self.group(group)?;
        check_version(&group, source_version)?;
        // The group's own limit may have been lowered while entries with longer keys are still cached, here or at a
        // node that does not know the new limit.
        let limit = MAX_KEY_BYTES as usize;
        let keys = keys.into_iter().map(|key| Key::new(key, limit)).collect::<Result<Vec<_>, _>>()?;
        // The Remove continues even if this wait times out.
        call_result(timeout_at(with_grace(deadline), group.remove(keys, source_version, deadline)).await)
    }

    /// Removes every key of a group from every node.
    ///
    /// # Errors
    /// As [`CallerCalls::remove`].
    pub async fn flush(&self, group: &str, deadline: Instant) -> Result<(), CallError> {
        let group = self.flushable(group)?;
        call_result(timeout_at(with_grace(deadline), group.flush(deadline)).await)
    }

    /// The group, if the caller may flush it.
    pub(crate) fn flushable(&self, group: &str) -> Result<Arc<Group>, CallError> {
        self.allow(Verb::Remove, group)?;
        let group = self.group(group)?;
        let name = Arc::clone(&group.settings().name);
        if self.calls.access.forbids_flush(&name) { Err(CallError::FlushForbidden(name)) } else { Ok(group) }
    }

    /// Stores a value on the key's owner and invalidates older values on every node.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn set(
        &self,
        group: &str,
        key: Bytes,
        NewValue { value, metadata, ttl, source_version }: NewValue,
        deadline: Instant,
    ) -> Result<(), CallError> {
        self.allow(Verb::Set, group)?;
        let group = self.group(group)?;
        let key = Key::new(key, group.settings().max_key_bytes)?;
        check_version(&group, source_version)?;
        let set = group.set_with_metadata(key, value, metadata, ttl, source_version, deadline);
        call_result(timeout_at(with_grace(deadline), set).await)
    }

    /// The maximum value size for a Set of this key.
    ///
    /// # Errors
    /// If the group does not exist, the key is invalid, or the caller may not Set it.
    pub(crate) fn max_value_bytes(&self, group: &str, key: &Bytes) -> Result<usize, CallError> {
        self.allow(Verb::Set, group)?;
        let settings = self.group(group)?.settings();
        Key::new(key.clone(), settings.max_key_bytes)?;
        Ok(settings.max_value_bytes)
    }

    /// The group, if the caller may Get its keys.
    pub(crate) fn readable(&self, group: &str) -> Result<Arc<Group>, CallError> {
        self.allow(Verb::Get, group)?;
        self.group(group)
    }

    /// Runs before any other check, so that an unauthorized caller cannot find out which groups exist.
    fn allow(&self, verb: Verb, group: &str) -> Result<(), CallError> {
        let canonical_name = || self.calls.canonical_name(group);
        Ok(self.calls.access.allow(self.caller.as_ref(), verb, group, canonical_name)?)
    }

    fn group(&self, name: &str) -> Result<Arc<Group>, CallError> {
        if let Some(group) = self.calls.groups.get(name) {
            return Ok(group);
        }
        if self.calls.groups.view().is_none() {
            // Without a membership this node does not know its groups yet.
            return Err(GetError::NotReady.into());
        }
        if is_group_name(name) {
            return Err(CallError::UnknownGroup(name.to_owned()));
        }
        let name = shortened(name);
        Err(CallError::Invalid(format!("invalid group name {name:?}: use 1 to 63 of [A-Za-z0-9._-]")))
    }
}

fn check_key_count(keys: usize) -> Result<(), CallError> {
    if keys <= MAX_KEYS {
        return Ok(());
    }
    Err(CallError::Invalid(format!("{keys} keys; at most {MAX_KEYS} are allowed at a time")))
}

/// Rejects a source version for a key-value group, which assigns the versions of its writes itself.
fn check_version(group: &Group, source_version: Option<u64>) -> Result<(), CallError> {
    if source_version.is_none() || !group.is_key_value() {
        return Ok(());
    }
    let name = &group.settings().name;
    Err(CallError::Invalid(format!("the group {name} is a key-value group: omit the source version")))
}

/// Extra time past the deadline for a Remove to report which nodes have not acknowledged.
const DEADLINE_GRACE: Duration = Duration::from_millis(10);

fn with_grace(deadline: Instant) -> Instant {
    deadline + DEADLINE_GRACE
}

/// Flattens the result of a call that may have timed out.
fn call_result<T, E: Into<CallError>>(result: Result<Result<T, E>, Elapsed>) -> Result<T, CallError> {
    result.map_or(Err(GetError::DeadlineExceeded.into()), |result| result.map_err(Into::into))
}
