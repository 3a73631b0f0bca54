//! The steps of a write on every port. A port only parses the request, and encodes the result.
//!
//! 1. [`Writer::open`] authorizes the caller, and then resolves the group.
//! 2. The method of the write validates its keys and options.
//! 3. [`run`] waits for the group until the deadline. The group paces the write, applies it and counts it.
//!
//! Every write is admitted, because a refusal would leave an old value behind.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::operation::{Action, Operation, Update};
use groupcache_cluster::peer::PurgeTarget;
use groupcache_cluster::replica::Filling;
use groupcache_cluster::rules::version_of_late_purge;
use groupcache_cluster::selector::{RemoveMatchingError, Selector};
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_group::group::Group;
use groupcache_key_value::program::{Decided, Program};
use groupcache_key_value::results::{Applied, FillError, Removed, Returning};
use groupcache_member::configuration::MAX_KEY_BYTES;
use groupcache_ports::deadlines;
use groupcache_read_through::ReadThrough;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::{Instant, timeout_at};

use crate::access::rules::Verb;
use crate::calls::{CallError, CallerCalls, call_result, check_key_count};

/// Extra time past the deadline for a Remove to report which nodes have not acknowledged.
const DEADLINE_GRACE: Duration = Duration::from_millis(10);

/// A caller's writes to one group. Each is authorized when it starts.
#[derive(Clone, Copy)]
pub(crate) struct Writer<'a> {
    pub(super) calls: CallerCalls<'a>,
    /// The name or alias that the caller has used.
    name: &'a str,
    /// When the attempt of a write expires, on the groups' clock.
    pub(super) attempt_expiry: Option<Instant>,
    /// The source version of a RemoveMany or a Flush, whose requests cannot state one.
    pub(super) implied_version: Option<u64>,
}

/// What the holder of a fill lock does with it.
pub(crate) enum Fill {
    Extend,
    /// Releases the lock, and stores the outcome if there is one.
    Finish {
        outcome: Option<Outcome>,
        ttl: Option<Duration>,
    },
}

impl<'a> Writer<'a> {
    pub(crate) fn new(calls: CallerCalls<'a>, name: &'a str) -> Self {
        Writer { calls, name, attempt_expiry: None, implied_version: None }
    }

    /// Invalidates keys on every node. Values loaded later with a source version below `source_version` are not cached.
    pub(crate) async fn remove(
        &self,
        keys: Vec<Bytes>,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<Removed, CallError> {
        let group = self.open(Verb::Remove)?;
        let keys = keys_to_remove(keys)?;
        check_version(&group, source_version)?;
        run(deadline, group.remove(keys, source_version, self.deadlines(deadline))).await
    }

    /// Removes keys and returns how many of them existed. In a read-through group every key counts, because nodes do
    /// not know which keys the source has.
    pub(crate) async fn remove_and_count(
        &self,
        keys: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<usize, CallError> {
        let group = self.open(Verb::Remove)?;
        let mut keys = keys_to_remove(keys)?;
        if group.is_key_value() {
            keys.sort_unstable();
            keys.dedup();
        }
        Ok(run(deadline, group.remove(keys, None, deadline)).await?.existed)
    }

    /// Removes a key whose new value is not stored, with the permission that would have replaced it.
    pub(crate) async fn remove_outdated(
        &self,
        key: Bytes,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let group = self.open(Verb::Set)?;
        let keys = keys_to_remove(vec![key])?;
        run(deadline, group.remove(keys, source_version, deadline)).await.map(drop)
    }

    /// What remains of a Set whose caller has left: a read-through group loses the old value. A key-value group is left
    /// alone, because the key may hold a newer value that exists nowhere else.
    pub(crate) async fn abandon_set(&self, key: Bytes) {
        if self.calls.group(self.name).is_ok_and(|group| !group.is_key_value())
            && let Err(error) =
                self.remove_outdated(key, version_of_late_purge(None), deadlines::deadline(None)).await
        {
            tracing::debug!(%error, "the key of an abandoned Set could not be invalidated");
        }
    }

    /// Invalidates the entries with any of these tags or key prefixes on every node.
    pub(crate) async fn remove_matching(
        &self,
        tags: Vec<String>,
        prefixes: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let group = self.open(Verb::Remove)?;
        let selector = Selector::new(tags, prefixes).map_err(RemoveMatchingError::from)?;
        run(deadline, group.remove_matching(selector, deadline)).await
    }

    /// Removes every key from every node.
    pub(crate) async fn flush(&self, deadline: Instant) -> Result<(), CallError> {
        let group = self.flushable()?;
        run(deadline, group.flush(self.implied_version, self.deadlines(deadline))).await
    }

    /// Stores a value on the key's owner and invalidates older values on every node.
    pub(crate) async fn set(&self, key: Bytes, value: NewValue, deadline: Instant) -> Result<(), CallError> {
        let (group, key) = self.open_key(Verb::Set, key)?;
        check_version(&group, value.source_version)?;
        check_tags(&group, &value.metadata)?;
        let set = group.set(key, value, self.deadlines(deadline));
        run(deadline, set).await.inspect_err(|error| self.calls.count_if_refused(error))
    }

    /// Applies an atomic operation. A value that it is given to store gets `metadata`.
    pub(crate) async fn apply(
        &self,
        key: Bytes,
        operation: &Operation,
        metadata: Metadata,
        returning: Returning,
        deadline: Instant,
    ) -> Result<Applied, CallError> {
        let (group, key) = self.updatable(key)?;
        check_tags(&group, &metadata)?;
        let metadata = matches!(operation.action, Action::Store(..)).then_some(metadata);
        let deadlines = self.deadlines(deadline);
        let applied = group.for_updates()?.apply(&key, operation.clone(), metadata, returning, deadlines);
        Ok(run(deadline, applied).await.inspect_err(|error| self.calls.count_if_refused(error))??)
    }

    /// Extends or ends the fill lock with this token.
    pub(crate) async fn fill(
        &self,
        key: Bytes,
        token: Bytes,
        fill: Fill,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let (group, key) = self.open_key(Verb::Set, key)?;
        let group = group.key_value().ok_or(CallError::Fill(FillError::Foreign))?;
        let filled = async {
            let result = match fill {
                Fill::Extend => group.extend_fill_lock(&key, &token, deadline).await,
                Fill::Finish { outcome, ttl } => {
                    group.fill(Filling { key, token, outcome, ttl }, deadline).await
                }
            };
            result.map_err(|error| match error {
                FillError::Set(error) => CallError::from(error),
                error => CallError::Fill(error),
            })
        };
        run(deadline, filled).await.inspect_err(|error| self.calls.count_if_refused(error))
    }

    /// Removes keys from this node only.
    pub(crate) fn remove_here(&self, keys: Vec<Bytes>) -> Result<(), CallError> {
        let group = self.open(Verb::Remove)?;
        self.read_through(&group)?.remove_here(&PurgeTarget::Keys(keys_to_remove(keys)?.into()));
        Ok(())
    }

    /// Stores a value on this node if it owns the key. The group's TTL caps `ttl`.
    pub(crate) fn set_here(&self, key: Bytes, value: Bytes, ttl: Option<Duration>) -> Result<(), CallError> {
        let (group, key) = self.settable(key, &value)?;
        self.read_through(&group)?.set_here(&key, value, ttl);
        Ok(())
    }

    /// Steps 1 and 2 of a Set whose value has not arrived yet. Returns the maximum size of that value.
    pub(crate) fn max_value_bytes(&self, key: &Bytes) -> Result<usize, CallError> {
        let (group, _) = self.open_key(Verb::Set, key.clone())?;
        Ok(group.settings().max_value_bytes)
    }

    /// Steps 1 and 2 of a Set whose size the group does not check.
    pub(super) fn settable(&self, key: Bytes, value: &[u8]) -> Result<(Arc<Group>, Key), CallError> {
        let (group, key) = self.open_key(Verb::Set, key)?;
        let limit = group.settings().max_value_bytes;
        if value.len() > limit {
            let error = CallError::ValueTooLarge { bytes: Some(value.len() as u64), limit };
            self.calls.count_if_refused(&error);
            return Err(error);
        }
        Ok((group, key))
    }

    /// Steps 1 and 2 of a Flush.
    pub(crate) fn flushable(&self) -> Result<Arc<Group>, CallError> {
        let group = self.open(Verb::Remove)?;
        let name = Arc::clone(&group.settings().name);
        if self.calls.calls.access.forbids_flush(&name) {
            Err(CallError::FlushForbidden(name))
        } else {
            Ok(group)
        }
    }

    /// Steps 1 and 2 of an [`update`], which reads and replaces a key.
    pub(crate) fn updatable(&self, key: Bytes) -> Result<(Arc<Group>, Key), CallError> {
        self.calls.allow(Verb::Set, self.name)?;
        self.open_key(Verb::Get, key)
    }

    /// The same for a transaction or a script. The caller needs any permission for the group; each command must check
    /// those that it needs.
    pub(crate) fn transactable(&self, key: Bytes) -> Result<(Arc<Group>, Key), CallError> {
        let is_allowed = |verb: &Verb| self.calls.allow(*verb, self.name).is_ok();
        let verb = [Verb::Get, Verb::Set].into_iter().find(is_allowed).unwrap_or(Verb::Remove);
        self.open_key(verb, key)
    }

    /// Authorization comes first, so that nobody else learns whether the group exists.
    fn open(&self, verb: Verb) -> Result<Arc<Group>, CallError> {
        self.calls.allow(verb, self.name)?;
        self.calls.group(self.name)
    }

    fn open_key(&self, verb: Verb, key: Bytes) -> Result<(Arc<Group>, Key), CallError> {
        let group = self.open(verb)?;
        let key = Key::new(key, group.settings().max_key_bytes)?;
        Ok((group, key))
    }

    fn deadlines(&self, call: Instant) -> WriteDeadlines {
        WriteDeadlines { call, attempt: self.attempt_expiry }
    }

    /// Rejects key-value groups: a write to only one node would make the replicas diverge permanently.
    fn read_through<'g>(&self, group: &'g Group) -> Result<&'g Arc<ReadThrough>, CallError> {
        let text = "is a key-value group, which Go processes cannot write to: Set and Remove its keys through the API of the nodes";
        group.read_through().ok_or_else(|| CallError::Invalid(format!("group {:?} {text}", self.name)))
    }
}

/// Step 3 for a key from [`Writer::updatable`] or [`Writer::transactable`].
pub(crate) async fn update<T>(
    group: &Group,
    key: Key,
    program: Option<Program>,
    decide: impl FnMut(Option<&Entry>) -> (Update, T),
    deadline: Instant,
) -> Result<Decided<T>, CallError> {
    run(deadline, group.for_updates()?.update(&key, program, decide, deadline)).await
}

/// Ends by the deadline even if the group does not. As an `async fn`, it would hold the large `write` twice.
fn run<T, E: Into<CallError>>(
    deadline: Instant,
    write: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = Result<T, CallError>> {
    timeout_at(deadline + DEADLINE_GRACE, write).map(call_result)
}

/// The group's own limit does not apply. It may have been lowered while entries with longer keys are still cached, here
/// or at a node that does not know the new limit.
fn keys_to_remove(keys: Vec<Bytes>) -> Result<Vec<Key>, CallError> {
    check_key_count(keys.len())?;
    Ok(keys.into_iter().map(|key| Key::new(key, MAX_KEY_BYTES as usize)).collect::<Result<_, _>>()?)
}

/// Rejects a source version for a key-value group, which assigns the versions of its writes itself.
fn check_version(group: &Group, source_version: Option<u64>) -> Result<(), CallError> {
    if source_version.is_none() || !group.is_key_value() {
        return Ok(());
    }
    let name = &group.settings().name;
    Err(CallError::Invalid(format!("the group {name} is a key-value group: omit the source version")))
}

/// Rejects tags for a key-value group, which cannot remove by them.
fn check_tags(group: &Group, metadata: &Metadata) -> Result<(), RemoveMatchingError> {
    if group.is_key_value() && metadata.tags().next().is_some() {
        return Err(RemoveMatchingError::KeyValueGroup(Arc::clone(&group.settings().name)));
    }
    Ok(())
}
