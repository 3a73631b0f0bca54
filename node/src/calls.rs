//! Request handling shared by all protocols: group lookup, access control, key validation and deadlines.

use std::borrow::Borrow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_group::attempts::{self, WriteDeadlines};
use groupcache_group::group::{FillError, GetError, GetOrLock, Group, Origin, Served, Update};
use groupcache_group::groups::Groups;
use groupcache_group::metadata::Metadata;
use groupcache_group::operation::{Action, Operation};
use groupcache_group::primary::{self, Applied, Decided, Program, Returning, Summary};
use groupcache_group::replica::Filling;
use groupcache_group::selector::{RemoveMatchingError, Selector};
use groupcache_group::value::{Entry, Key, Outcome};
use groupcache_member::cluster::MAX_KEYS;
use groupcache_member::configuration::{MAX_KEY_BYTES, is_group_name};
use groupcache_member::wire::millis;
use groupcache_ports::client_queue;
use groupcache_ports::outgoing::buffered::BufferReservation;
use groupcache_ports::outgoing::{SendPermit, UnsentResponses};
use groupcache_proto::cache::{self as wire, fill_request, get_response};
use http::HeaderMap;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use crate::access::rules::Verb;
use crate::access::{Access, Caller};
use crate::calls::attempt_clock::AttemptClock;
use crate::calls::getter_metrics::GetterMetrics;
use crate::calls::incoming::{BudgetExhausted, Incoming};
use crate::calls::responses::get_response as to_get_response;
use crate::names::shortened;
use crate::overload::shedder::Shedder;
use crate::traces;

mod attempt_clock;
mod error;
pub mod getter_metrics;
pub(crate) mod getter_results;
pub mod incoming;
pub(crate) mod load_tokens;
pub(crate) mod messages;
mod new_value;
pub mod responses;
pub(crate) mod writes;

pub use error::CallError;
pub use new_value::NewValue;
pub(crate) use new_value::metadata_with;

/// The names of keys, with their hashes.
pub(crate) type ListedKeys = Vec<(u64, Bytes)>;

/// Maximum total size of the values in one GetMany. By default, gRPC clients reject messages over 4 MiB.
const MAX_MANY_BYTES: usize = (4 << 20) - (256 << 10);

/// Serves application calls from the groups. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Calls {
    groups: Arc<Groups>,
    incoming: Incoming,
    access: Access,
    shedder: Arc<Shedder>,
    getter_metrics: GetterMetrics,
    attempt_clock: AttemptClock,
}

/// [`Calls`] bound to one caller. Each method checks the caller's permissions.
#[derive(Clone, Copy, Debug)]
pub struct CallerCalls<'a> {
    calls: &'a Calls,
    caller: Option<Caller>,
    origin: Origin,
    /// False if a Get of one key may not call the loader.
    loads: bool,
    /// When the attempt of a write expires, on the groups' clock.
    attempt_expiry: Option<Instant>,
}

impl Calls {
    /// Serves `groups` to the callers that `access` allows. Large requests reserve memory from `incoming`.
    #[must_use]
    pub fn new(groups: Arc<Groups>, incoming: Incoming, access: Access) -> Self {
        let attempt_clock = AttemptClock::start(groups.leases().clock().now());
        Calls {
            groups,
            incoming,
            access,
            shedder: Arc::default(),
            getter_metrics: GetterMetrics::default(),
            attempt_clock,
        }
    }

    /// Sheds the reads that `shedder` chooses.
    #[must_use]
    pub(crate) fn with_shedder(self, shedder: Arc<Shedder>) -> Self {
        Calls { shedder, ..self }
    }

    #[must_use]
    pub(crate) fn with_getter_metrics(self, getter_metrics: GetterMetrics) -> Self {
        Calls { getter_metrics, ..self }
    }

    pub(crate) fn getter_metrics(&self) -> &GetterMetrics {
        &self.getter_metrics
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

    /// The current time, as clients state it in the attempts of their writes.
    pub(crate) fn node_time(&self) -> wire::NodeTime {
        self.attempt_clock.time_at(self.now())
    }

    /// The cached answer for a key, if a caller with these headers may Get it. A rejection is not counted here: the
    /// router will reject the request again.
    pub(crate) fn hit(&self, headers: &HeaderMap, group: &str, key: &[u8]) -> Option<Served> {
        if !self.access.admits(headers, Verb::Get, group, || self.canonical_name(group)) {
            return None;
        }
        self.rank_connection(group);
        self.groups.serve_cached(group, key, Origin::Client)
    }

    /// In an overload, lets a connection that reads from a quiet group overtake the others. Its next request cannot be
    /// seen while it waits, but is probably for the same group.
    fn rank_connection(&self, group: &str) {
        if self.shedder.is_active() {
            client_queue::prefer_current(!self.is_flooding(group));
        }
    }

    /// Whether the group is among the busiest. One that does not exist deserves no preference either.
    pub(crate) fn is_flooding(&self, group: &str) -> bool {
        self.canonical_name(group).is_none_or(|name| self.shedder.is_flooding(&name))
    }

    /// Whether a read that is not a hit is shed. `timeout` is the one that its caller has stated.
    pub(crate) fn sheds(&self, group: &str, timeout: Option<Duration>) -> bool {
        self.shedder.is_active()
            && self.canonical_name(group).is_some_and(|name| self.shedder.sheds(&name, timeout))
    }

    /// The same for a caller that is not authorized yet. One without the right must not learn that the group exists.
    pub(crate) fn sheds_request(&self, headers: &HeaderMap, group: &str, timeout: Option<Duration>) -> bool {
        self.shedder.is_active()
            && self.access.admits(headers, Verb::Get, group, || self.canonical_name(group))
            && self.sheds(group, timeout)
    }

    /// The canonical name of a group, given its name or an alias.
    pub(crate) fn canonical_name(&self, group: &str) -> Option<Arc<str>> {
        self.groups.get(group).map(|group| Arc::clone(&group.settings().name))
    }

    /// Binds the calls to a caller (`None` for a caller without a token).
    #[must_use]
    pub fn of(&self, caller: Option<Caller>) -> CallerCalls<'_> {
        CallerCalls { calls: self, caller, origin: Origin::Client, loads: true, attempt_expiry: None }
    }
}

/// A hit that is too large for the fast path. It travels to the router with its request, so that the key is looked up
/// and counted only once.
#[derive(Clone, Debug)]
pub(crate) struct LargeHit(pub(crate) Served);

/// The results of a multi-key Get in request order, before a send permit is acquired.
#[derive(Debug)]
pub(crate) struct ManyResults {
    pub(crate) results: Vec<Result<Served, CallError>>,
    /// The size of all values.
    pub(crate) bytes: usize,
    /// Reserves memory for the values until the permit is acquired.
    pub(crate) buffer: BufferReservation,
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

    fn write_deadlines(&self, call: Instant) -> WriteDeadlines {
        WriteDeadlines { call, attempt: self.attempt_expiry }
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
        self.calls.rank_connection(group);
        Ok(self.calls.groups.serve_cached(group, key, self.origin))
    }

    /// Decides whether a read of several keys, or one that is not a hit, may start.
    ///
    /// # Errors
    /// If it is shed, or the caller may not make it.
    pub(crate) fn admit(&self, group: &str, timeout: Option<Duration>) -> Result<(), CallError> {
        if !self.calls.shedder.is_active() {
            return Ok(());
        }
        self.allow(Verb::Get, group)?;
        if self.calls.sheds(group, timeout) { Err(CallError::Busy) } else { Ok(()) }
    }

    /// The same for a Get of one key, which is admitted if it is a hit. That hit is returned, to be counted once.
    ///
    /// # Errors
    /// If it is shed, or the caller may not make it.
    pub(crate) fn admit_get(
        &self,
        group: &str,
        key: &[u8],
        timeout: Option<Duration>,
    ) -> Result<Option<LargeHit>, CallError> {
        if !self.calls.shedder.is_active() {
            return Ok(None);
        }
        let hit = self.cached(group, key)?;
        if hit.is_none() {
            self.admit(group, timeout)?;
        }
        Ok(hit.map(LargeHit))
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
        self.remove_or_skip(group, keys, source_version, deadline).await.map(drop)
    }

    /// Like [`Self::remove`]. Returns the indexes of the keys that need another attempt.
    async fn remove_or_skip(
        &self,
        group: &str,
        keys: Vec<Bytes>,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<Vec<usize>, CallError> {
        let (group, keys) = self.removable(group, keys)?;
        check_version(&group, source_version)?;
        let remove = attempts::remove(&group, keys, source_version, self.write_deadlines(deadline));
        // The Remove continues even if this wait times out.
        Ok(call_result(timeout_at(with_grace(deadline), remove).await)?.skipped)
    }

    /// Invalidates the entries with any of these tags or key prefixes on every node.
    ///
    /// # Errors
    /// As [`CallerCalls::remove`], or if the group or the cluster does not support it.
    pub async fn remove_matching(
        &self,
        group: &str,
        tags: Vec<String>,
        prefixes: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<(), CallError> {
        self.allow(Verb::Remove, group)?;
        let group = self.group(group)?;
        let selector = Selector::new(tags, prefixes).map_err(RemoveMatchingError::from)?;
        call_result(timeout_at(with_grace(deadline), group.remove_matching(selector, deadline)).await)
    }

    /// Removes every key of a group from every node.
    ///
    /// # Errors
    /// As [`CallerCalls::remove`].
    pub async fn flush(&self, group: &str, deadline: Instant) -> Result<(), CallError> {
        let group = self.flushable(group)?;
        let flush = attempts::flush(&group, self.write_deadlines(deadline));
        call_result(timeout_at(with_grace(deadline), flush).await)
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
        check_tags(&group, &metadata)?;
        let set =
            attempts::set(&group, key, value, metadata, ttl, source_version, self.write_deadlines(deadline));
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

    fn check_value_size(&self, group: &str, key: &Bytes, value: &[u8]) -> Result<(), CallError> {
        let limit = self.max_value_bytes(group, key)?;
        if value.len() > limit {
            return Err(CallError::ValueTooLarge { bytes: Some(value.len() as u64), limit });
        }
        Ok(())
    }

    /// The group, if the caller may Get its keys.
    pub(crate) fn readable(&self, group: &str) -> Result<Arc<Group>, CallError> {
        self.allow(Verb::Get, group)?;
        self.group(group)
    }

    /// Whether the caller may learn of the group with this canonical name: that it exists, its keys, or their number.
    pub(crate) fn may_read(&self, group: &str) -> bool {
        self.calls.access.permits(self.caller.as_ref(), Verb::Get, group)
    }

    /// The groups that the caller may read. Whatever reports on several groups starts from these.
    pub(crate) fn readable_groups(&self) -> Vec<Arc<Group>> {
        let mut groups = self.calls.groups.all();
        groups.retain(|group| self.may_read(&group.settings().name));
        groups
    }

    /// Runs before any other check, so that an unauthorized caller cannot find out which groups exist.
    pub(crate) fn allow(&self, verb: Verb, group: &str) -> Result<(), CallError> {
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
        if self.calls.access.is_pending(name) {
            return Err(CallError::PendingGroup(name.to_owned()));
        }
        if is_group_name(name) {
            return Err(CallError::UnknownGroup(name.to_owned()));
        }
        let name = shortened(name);
        Err(CallError::Invalid(format!("invalid group name {name:?}: use 1 to 63 of [A-Za-z0-9._-]")))
    }

    /// Gets several keys and acquires one send permit for all of them. Returns one result per key, in request order.
    ///
    /// # Errors
    /// If the request as a whole is invalid, or the memory budget is exhausted.
    pub(crate) async fn get_many(
        &self,
        group: &str,
        keys: Vec<Bytes>,
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<(Vec<Result<Served, CallError>>, Option<SendPermit>), CallError> {
        let ManyResults { results, bytes, buffer: _buffer } =
            self.collect_many(group, &keys, deadline, unsent).await?;
        Ok((results, unsent.reserve(group, bytes, deadline).await?))
    }

    /// Like [`Self::get_many`], but without acquiring a send permit.
    ///
    /// # Errors
    /// If the request as a whole is invalid, or the memory budget for its values is exhausted.
    pub(crate) async fn collect_many<K: Borrow<[u8]> + AsRef<[u8]> + Sync>(
        &self,
        group: &str,
        keys: &[K],
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<ManyResults, CallError> {
        let mut buffer = unsent.buffer_reservation(group, MAX_MANY_BYTES);
        let group = self.readable(group)?;
        check_key_count(keys.len())?;
        let limit = group.settings().max_key_bytes;
        // The group always answers its first key, even if the budget is exhausted, so skip leading invalid keys.
        let invalid = keys.iter().take_while(|&key| Key::check(key.borrow(), limit).is_err()).count();
        let answers = group.serve_many(&keys[invalid..], Origin::Client, deadline, &mut buffer).await;
        let bytes = answers.iter().flatten().map(Served::bytes).sum();
        if !buffer.grow(bytes) {
            return Err(BudgetExhausted.into());
        }
        let mut answers = answers.into_iter();
        let result_of = |(at, key): (usize, &K)| {
            let error = match if at < invalid { None } else { answers.next() } {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(error)) => error.into(),
                // Only the first keys are answered if the values of all of them are too large.
                None if buffer.is_full() => BudgetExhausted.into(),
                None => CallError::TooLarge,
            };
            Key::check(key.borrow(), limit)?;
            Err(error)
        };
        Ok(ManyResults { results: keys.iter().enumerate().map(result_of).collect(), bytes, buffer })
    }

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
        returning: Returning,
        deadline: Instant,
    ) -> Result<Applied, CallError> {
        let (group, key) = self.updatable(group, key)?;
        check_tags(&group, &metadata)?;
        let metadata = matches!(operation.action, Action::Store(..)).then_some(metadata);
        let deadlines = self.write_deadlines(deadline);
        let applied = primary::apply(&group, key, operation.clone(), metadata, returning, deadlines);
        Ok(call_result(timeout_at(with_grace(deadline), applied).await)??)
    }

    /// Gets the length and the TTL of a value; `None` for a missing key.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(crate) async fn summary(
        &self,
        name: &str,
        key: Bytes,
        deadline: Instant,
    ) -> Result<Option<Summary>, CallError> {
        if let Some(hit) = self.cached(name, &key)? {
            return Ok(Summary::of(&hit.entry, self.calls.now()));
        }
        let group = self.group(name)?;
        if !group.is_key_value() {
            return Ok(Summary::of(&self.answer(name, key, deadline).await?.entry, self.calls.now()));
        }
        let key = Key::new(key, group.settings().max_key_bytes)?;
        call_result(Box::pin(timeout_at(deadline, primary::summarize(&group, &key, deadline))).await)
    }

    /// The group of a key on which a transaction or a script runs. The caller needs any permission for the group; each
    /// command must check those that it needs.
    pub(crate) fn transactable(&self, group: &str, key: Bytes) -> Result<(Arc<Group>, Key), CallError> {
        let allow = |verb| self.allow(verb, group);
        allow(Verb::Get).or_else(|_| allow(Verb::Set)).or_else(|_| allow(Verb::Remove))?;
        let group = self.group(group)?;
        let key = Key::new(key, group.settings().max_key_bytes)?;
        Ok((group, key))
    }

    /// Removes a key whose new value is not stored, with the permission that would have replaced it.
    ///
    /// # Errors
    /// As [`CallerCalls::remove`].
    pub(crate) async fn remove_outdated(
        &self,
        group: &str,
        key: Bytes,
        source_version: Option<u64>,
        deadline: Instant,
    ) -> Result<(), CallError> {
        self.allow(Verb::Set, group)?;
        let group = self.group(group)?;
        let keys = vec![Key::new(key, MAX_KEY_BYTES as usize)?];
        call_result(timeout_at(with_grace(deadline), group.remove(keys, source_version, deadline)).await)
    }

    /// The group of a key that the caller reads and replaces.
    pub(crate) fn updatable(&self, group: &str, key: Bytes) -> Result<(Arc<Group>, Key), CallError> {
        for verb in [Verb::Set, Verb::Get] {
            self.allow(verb, group)?;
        }
        let group = self.group(group)?;
        let key = Key::new(key, group.settings().max_key_bytes)?;
        Ok((group, key))
    }

    /// Lists up to `limit` keys of each key-value group in hash order, starting at the hash `from`. `name` maps a group
    /// name and a key to the name to list, or to `None` to skip the key. Each name is the key or `GROUP:KEY`, and
    /// starts with `prefix`.
    ///
    /// # Errors
    /// If the caller may not Get from any key-value group, or this node cannot list all keys right now.
    pub(crate) async fn keys(
        &self,
        from: u64,
        limit: usize,
        prefix: &Bytes,
        name: impl Fn(&str, &[u8]) -> Option<Bytes> + Clone + Send + 'static,
    ) -> Result<ListedKeys, CallError> {
        let none = "only key-value groups can list their keys, and there is none";
        let mut listed = ListedKeys::new();
        let mut allowed = Err(CallError::Invalid(none.to_owned()));
        for group in self.calls.groups.all().into_iter().filter(|group| group.is_key_value()) {
            let group_name = Arc::clone(&group.settings().name);
            if let Err(denied) = self.allow(Verb::Get, &group_name) {
                allowed = allowed.or(Err(denied));
                continue;
            }
            allowed = Ok(());
            let wanted_name = Arc::clone(&group_name);
            let is_wanted = name.clone();
            let is_wanted = move |key: &[u8]| is_wanted(&wanted_name, key).is_some();
            let keys = group.keys(from, limit, key_prefixes(&group_name, prefix), is_wanted).await;
            let names = keys.ok_or(GetError::NotReady)?.into_iter();
            listed.extend(names.filter_map(|(hash, key)| Some((hash, name(&group_name, key.as_bytes())?))));
        }
        allowed.map(|()| listed)
    }

    /// Removes keys and returns how many of them existed. In a read-through group every key counts, because nodes do
    /// not know which keys the source has.
    ///
    /// # Errors
    /// As [`CallerCalls::remove`].
    pub(crate) async fn remove_and_count(
        &self,
        group: &str,
        keys: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<usize, CallError> {
        let (group, keys) = self.removable(group, keys)?;
        call_result(timeout_at(with_grace(deadline), group.remove_and_count(keys, deadline)).await)
    }

    fn removable(&self, group: &str, keys: Vec<Bytes>) -> Result<(Arc<Group>, Vec<Key>), CallError> {
        self.allow(Verb::Remove, group)?;
        check_key_count(keys.len())?;
        let group = self.group(group)?;
        // The group's own limit may have been lowered while entries with longer keys are still cached, here or at a
        // node that does not know the new limit.
        let keys = keys.into_iter().map(|key| Key::new(key, MAX_KEY_BYTES as usize));
        Ok((group, keys.collect::<Result<_, _>>()?))
    }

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
        let name = group;
        let group = self.readable(group)?;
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
        self.check_value_size(group, &key, &value)?;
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

/// Like [`primary::update`], but ends by the deadline even if the group does not.
pub(crate) async fn update<T>(
    group: &Group,
    key: Key,
    program: Option<Program>,
    decide: impl FnMut(Option<&Entry>) -> (Update, T),
    deadline: Instant,
) -> Result<Decided<T>, CallError> {
    call_result(
        timeout_at(with_grace(deadline), primary::update(group, key, program, decide, deadline)).await,
    )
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

/// Rejects tags for a key-value group, which cannot remove by them.
fn check_tags(group: &Group, metadata: &Metadata) -> Result<(), RemoveMatchingError> {
    if group.is_key_value() && metadata.tags().next().is_some() {
        return Err(RemoveMatchingError::KeyValueGroup(Arc::clone(&group.settings().name)));
    }
    Ok(())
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

/// The possible prefixes of a key if either the key or `GROUP:KEY` starts with `prefix`.
fn key_prefixes(group: &str, prefix: &Bytes) -> Vec<Bytes> {
    let head = [group.as_bytes(), b":"].concat();
    let shared = head.len().min(prefix.len());
    let after_group = (head[..shared] == prefix[..shared]).then(|| prefix.slice(shared..));
    [prefix.clone()].into_iter().chain(after_group).collect()
}
