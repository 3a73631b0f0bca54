//! [`Engine`], the interface of this crate.

use std::borrow::Borrow;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::{StreamExt, stream};
use groupcache_cluster::activity::Activity;
use groupcache_cluster::activity::recent::Event;
use groupcache_cluster::answer::{Answer, GetError, GetFailure, Origin, Source};
use groupcache_cluster::budget::ValueBudget;
use groupcache_cluster::explanation::{Explanation, FailedRemove, HotKey, NotCached};
use groupcache_cluster::failure::{RemoveError, SetError};
use groupcache_cluster::leases::Leases;
use groupcache_cluster::loader::{LoadError, Loaded};
use groupcache_cluster::named::GroupName;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::operation::{AddError, Operation, Update};
use groupcache_cluster::peer::{KeyValueAnswer, PeerError, Peers};
use groupcache_cluster::purges::PurgeNotifier;
use groupcache_cluster::replica::Filling;
use groupcache_cluster::settings::{Eviction, Settings};
use groupcache_cluster::simulation::random_state;
use groupcache_cluster::stats::{Count, Counters, Sizes, Stats};
use groupcache_cluster::view::View;
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_ring::State;
use groupcache_ring::hash::xxh64;
use groupcache_store::cache::{Caches, KeyScan, ListedKey};
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::scale::Scale;
use groupcache_store::value::{Entry, IntoKey, Key, Outcome};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use crate::fill;
use crate::fill::{FillQueues, LockOutcome};
use crate::handoff;
use crate::health::{self, Health};
use crate::layout::agreement::LeaseEnd;
use crate::layout::flush;
use crate::layout::local_status::{Progress, Role};
use crate::layout::monitor;
use crate::layout::obstacle::Obstacle;
use crate::many;
use crate::memory;
use crate::node::Node;
use crate::program::{Decided, Interpreter, Program};
use crate::read;
use crate::replication::workers;
use crate::results::{Applied, FillError, Former, GetOrLock, Removed, Returning, Summary, UpdateError};
use crate::scan;
use crate::server;
use crate::summary;
use crate::table::{Access, Found};
use crate::wire::codec::{decode, encode};
use crate::wire::command::{Command, Hint, Reply, Value};
use crate::wire::message::KeyRange;
use crate::write::forward::{self, Extras};
use crate::write::removal::{self, CONCURRENT_KEYS, existed};

/// A key-value group on one node. `Group` documents the methods that it has too.
pub struct Engine {
    node: Arc<Node>,
    fill_queues: FillQueues,
    tasks: Mutex<Vec<AbortOnDropHandle<()>>>,
}

impl Engine {
    /// Creates an empty group, which serves after the first [`Engine::adopt`].
    #[must_use]
    pub fn new(settings: Settings, peers: Arc<dyn Peers>, leases: Arc<Leases>, scale: Scale) -> Self {
        let counters = Arc::new(Counters::new());
        let activity = Arc::new(Activity::new(random_state(), scale));
        let node = Arc::new(Node::new(settings, peers, leases, counters, activity));
        Engine { node, fill_queues: FillQueues::default(), tasks: Mutex::default() }
    }

    /// Sets the notifier for later writes. Only the first call has an effect.
    pub fn set_notifier(&self, notifier: PurgeNotifier) {
        let _ = self.node.table.notifier.set(notifier);
    }

    /// Lets this node run the programs of others while the interpreter exists. Only the first call has an effect.
    pub fn set_interpreter(&self, interpreter: Weak<dyn Interpreter>) {
        let _ = self.node.interpreter.set(interpreter);
    }

    /// The memory of the tables beside the entries.
    #[must_use]
    pub fn table_bytes(&self) -> usize {
        let node = &self.node;
        node.replica.table_bytes()
            + node.recent_keys.bytes()
            + node.activity.bytes()
            + node.table.counters.bytes()
    }

    /// Tells the other nodes about this process.
    pub fn set_role(&self, role: Role) {
        self.node.local.set_role(role, self.node.now());
    }

    /// Adopts a view, unless it is older than the current one. A node that may keep nothing under it drops its entries.
    pub fn adopt(&self, view: &Arc<View>) {
        let node = &self.node;
        // Held throughout, so that concurrent calls cannot adopt their views in reverse order.
        let mut tasks = self.tasks.lock();
        if self.view().is_some_and(|present| view.version() < present.version()) {
            return;
        }
        node.router.set_view(view);
        if view.may_keep() {
            node.replica.join();
        } else {
            node.replica.leave();
        }
        if node.leases.is_standalone() {
            if node.table.contents().placement.is_none() {
                node.replica.start_alone(view.me());
            }
        } else {
            node.local.note_change();
        }
        if tasks.is_empty()
            && let Ok(runtime) = Handle::try_current()
        {
            tasks.push(AbortOnDropHandle::new(runtime.spawn(memory::worker::run(node.clone()))));
            if !node.leases.is_standalone() {
                let spawned =
                    [runtime.spawn(monitor::run(node.clone())), runtime.spawn(workers::run(node.clone()))];
                tasks.extend(spawned.map(AbortOnDropHandle::new));
            }
        }
    }

    /// Replaces the settings, except for the name, the mode and the number of copies.
    pub fn configure(&self, settings: Settings) {
        self.node.replica.configure(settings);
    }

    /// True if the group rejects writes when it is full.
    #[must_use]
    pub fn forbids_eviction(&self) -> bool {
        self.node.table.eviction() == Eviction::Forbidden
    }

    /// Sets by how much a migration may take the group over its limit, if it forbids eviction.
    pub fn set_spare_bytes(&self, bytes: u64) {
        self.node.table.set_spare_bytes(bytes);
    }

    /// The state of the group's replicas and memory.
    #[must_use]
    pub fn health(&self) -> Health {
        health::of(&self.node)
    }

    /// Stops the group and frees its memory, even if a stuck call keeps the engine alive.
    pub fn retire(&self) {
        self.tasks.lock().clear();
        self.node.replica.reset();
        self.configure(Settings { max_bytes: 0, ..Settings::clone(&self.settings()) });
    }

    /// Stops serving because the lease has expired.
    pub fn on_lease_expiry(&self, end: LeaseEnd) {
        self.node.replica.note_expiry(end);
        self.node.local.note_change();
    }

    /// Stops serving stale values just before a new lease takes effect.
    pub fn regain(&self) {
        self.node.replica.stop_serving_stale();
        self.node.local.request_poll();
    }

    /// Handles a message of another node.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub async fn answer(
        &self,
        asker: &str,
        group: &GroupName,
        body: &Bytes,
        deadline: Instant,
    ) -> Result<KeyValueAnswer, PeerError> {
        if *group != self.node.address {
            return Ok(KeyValueAnswer::UnknownGroup);
        }
        let request = decode(body).ok_or_else(|| PeerError::Refused("invalid key-value message".into()))?;
        Ok(KeyValueAnswer::Body(encode(&server::answer(&self.node, asker, request, deadline).await)))
    }

    /// The fast path: an entry of this node, without waiting or copying. On `None` nothing is counted.
    // Not inlined into the fast path of read-through groups.
    #[inline(never)]
    #[must_use]
    pub fn cached(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        read::cached_now(&self.node, key, origin)
    }

    /// Like [`Self::cached`], without counting a Get.
    #[must_use]
    pub fn cached_again(&self, key: &[u8], origin: Origin) -> Option<Answer> {
        read::cached_again(&self.node, key, origin)
    }

    /// Passes the leading hits to `see`, which returns whether to continue. Counts as a GetMany if no key remains.
    pub fn cached_first<K: Borrow<[u8]>>(&self, keys: &[K], origin: Origin, see: impl FnMut(Answer) -> bool) {
        let hits = many::see_first_hits(&self.node, keys, origin, see);
        if hits == keys.len() && origin == Origin::Client {
            self.node.table.counters.add(Count::GetManys);
        }
    }

    /// Continues a Get that has missed the fast path.
    ///
    /// # Errors
    /// See [`GetError`].
    pub async fn get_uncached(
        &self,
        key: Key,
        origin: Origin,
        deadline: Instant,
    ) -> Result<Answer, GetFailure> {
        Ok(read::uncached(&self.node, &key, origin, deadline).await?)
    }

    /// Gets several keys, and returns the results of as many leading keys as fit the budget, at least one.
    pub async fn get_many<K: Borrow<[u8]> + Sync>(
        &self,
        keys: &[K],
        origin: Origin,
        deadline: Instant,
        budget: impl ValueBudget,
    ) -> Vec<Result<Answer, GetFailure>>
    where
        for<'k> &'k K: IntoKey,
    {
        many::serve(&self.node, keys, origin, deadline, budget).await
    }

    /// A Get of only the length and the TTL of a value; `None` for a missing key.
    ///
    /// # Errors
    /// See [`GetError`].
    pub async fn summarize(&self, key: &Key, deadline: Instant) -> Result<Option<Summary>, GetError> {
        summary::get(&self.node, key, Origin::Client, deadline).await
    }

    /// Stores a value.
    ///
    /// # Errors
    /// See [`SetError`].
    pub async fn set(
        &self,
        key: &Key,
        NewValue { value, metadata, ttl, .. }: NewValue,
        deadlines: WriteDeadlines,
    ) -> Result<(), SetError> {
        self.node.table.contents().check_size(key, value.len())?;
        self.write(key, &Command::Set(Value::new(value, metadata, ttl)), None, deadlines).await.map(drop)
    }

    /// Applies an atomic operation at the key's primary. A value that it stores gets `metadata`; with `None`, a value
    /// keeps its metadata if its bytes stay the same. If this fails, the operation may have taken effect, once.
    ///
    /// # Errors
    /// See [`UpdateError`].
    pub async fn apply(
        &self,
        key: &Key,
        operation: Operation,
        metadata: Option<Metadata>,
        returning: Returning,
        deadlines: WriteDeadlines,
    ) -> Result<Result<Applied, AddError>, UpdateError> {
        let extras =
            Extras { decider: None, hint: (returning == Returning::ETag).then_some(Hint::OmitFormer) };
        match self.write(key, &Command::Apply(operation, metadata), Some(&extras), deadlines).await? {
            Reply::Effect(effect) => Ok(Ok(effect.into())),
            Reply::FormerOmitted { conditions_hold, former } => {
                Ok(Ok(Applied { conditions_hold, former: Some(Former::Omitted(former)), sum: None }))
            }
            Reply::AddFailed(error) => Ok(Err(error)),
            _ => Err(forward::Failure::Unknown.into_error(&self.node, key).into()),
        }
    }

    /// Reads a key and replaces it, while the primary holds other writes of the key back. `decide` gets the present
    /// entry, and returns what to do and the result of the call; it may be called more than once. A primary on another
    /// node may run `program` instead. [`Engine::apply`] is faster.
    ///
    /// If this fails, the update may have taken effect, once. A value keeps its metadata only if its bytes stay the
    /// same, as when it gets a new TTL.
    ///
    /// # Errors
    /// See [`UpdateError`].
    pub async fn update<T>(
        &self,
        key: &Key,
        program: Option<Program>,
        mut decide: impl FnMut(Option<&Entry>) -> (Update, T),
        deadline: Instant,
    ) -> Result<Decided<T>, UpdateError> {
        let (decider, mut questions) = mpsc::channel(1);
        let extras = Extras { decider: Some(decider), hint: program.map(Hint::Run) };
        let command = Command::Update(None);
        let mut written = Box::pin(self.write(key, &command, Some(&extras), deadline.into()));
        let mut result = None;
        loop {
            tokio::select! {
                biased;
                Some((present, decision)) = questions.recv() => {
                    let (update, latest) = decide(present.as_deref());
                    result = Some(Decided::Here(latest));
                    // Otherwise the attempt has failed, and the next one asks again.
                    let _ = decision.send(update);
                }
                reply = &mut written => {
                    if let Reply::Output(output) = reply? {
                        return Ok(Decided::AtPrimary(output));
                    }
                    return result.ok_or_else(|| forward::Failure::Unknown.into_error(&self.node, key).into());
                }
            }
        }
    }

    async fn write(
        &self,
        key: &Key,
        command: &Command,
        extras: Option<&Extras>,
        deadlines: WriteDeadlines,
    ) -> Result<Reply, SetError> {
        let result = match forward::run(&self.node, key, command, extras, deadlines).await {
            Err(forward::Failure::Expired) => return Err(RemoveError::NotReady.into()),
            Ok(Reply::TooLarge { bytes, limit }) => return Err(SetError::TooLarge { bytes, limit }),
            Ok(Reply::Full) => Err(SetError::full()),
            result => result.map_err(|failure| failure.into_error(&self.node, key).into()),
        };
        self.node.table.counters.add(if result.is_ok() { Count::Sets } else { Count::SetsFailed });
        result
    }

    /// Removes keys, each atomically.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn remove(&self, keys: &[Key], deadlines: WriteDeadlines) -> Result<Removed, RemoveError> {
        let result = match keys {
            [key] => removal::remove_one(&self.node, key, deadlines).await,
            keys => Box::pin(removal::remove_many(&self.node, keys, deadlines)).await,
        };
        removal::count(&self.node, keys.first(), result, deadlines)
    }

    /// Removes all keys in one atomic step.
    ///
    /// # Errors
    /// See [`RemoveError`].
    pub async fn flush(&self, deadlines: WriteDeadlines) -> Result<(), RemoveError> {
        let result = if deadlines.has_attempt_expired(self.node.now()) {
            Err(RemoveError::NotReady)
        } else if self.node.leases.is_standalone() {
            if let Some(view) = self.view() {
                self.node.replica.start_alone(view.me());
            }
            Ok(())
        } else {
            Box::pin(flush::run(&self.node, deadlines)).await
        };
        removal::count(&self.node, None, result, deadlines)
    }

    /// How many of these keys have a value, as far as their primaries answer by the deadline.
    pub async fn count_present(&self, keys: &[Key], deadline: Instant) -> usize {
        let contents = self.node.table.contents().clone();
        let is_open = self.node.table.lookup_time(&contents, Origin::Client).is_some();
        let is_held = |key: &&Key| {
            is_open && contents.answers(key.as_bytes()) && self.held_item(key.as_bytes()).is_some()
        };
        let (held, others): (Vec<&Key>, Vec<&Key>) = keys.iter().partition(is_held);
        let others = &others;
        let exists = |at: usize| async move {
            forward::run(&self.node, others[at], &Command::Exists, None, deadline.into())
                .await
                .map_or(0, |reply| existed(&reply))
        };
        let answers = stream::iter(0..others.len()).map(exists).buffer_unordered(CONCURRENT_KEYS);
        answers.fold(held.len(), |sum, count| std::future::ready(sum + count)).await
    }

    /// The number of entries in the whole group.
    pub async fn count_entries(&self) -> u64 {
        scan::count(&self.node).await
    }

    /// Lists up to `limit` keys that `is_wanted` accepts, in hash order, starting at the hash `from`; `None` if not all
    /// can be listed now. The order is stable and the same on every node, so a scan can resume on any node. Every
    /// wanted key must start with one of `prefixes`, which lets peers filter before sending.
    pub async fn keys(
        &self,
        from: u64,
        limit: usize,
        prefixes: Vec<Bytes>,
        is_wanted: impl Fn(&[u8]) -> bool + Send + 'static,
    ) -> Option<Vec<(u64, Key)>> {
        scan::keys(&self.node, KeyRange { from, limit, prefixes }, is_wanted).await
    }

    /// One step of a scan of this node's entries, and the next cursor; `None` if it may not serve them.
    #[must_use]
    pub fn scan_step(&self, scan: KeyScan<'_>) -> Option<(Vec<ListedKey>, Option<u64>)> {
        scan::step(&self.node, scan)
    }

    /// The number of the layout that this node's entries belong to; 0 before the first.
    #[must_use]
    pub fn layout_number(&self) -> u64 {
        self.node.table.contents().placement.as_ref().map_or(0, |placement| placement.layout.epoch.number)
    }

    /// Gets a key, or gives this caller its fill lock.
    ///
    /// # Errors
    /// See [`GetError`].
    pub async fn get_or_lock(&self, key: &Key, deadline: Instant) -> Result<GetOrLock, GetError> {
        if let Some(answer) = self.cached(key.as_bytes(), Origin::Client) {
            return Ok(GetOrLock::Answer(answer));
        }
        self.node.activity.note(Event::Wait, key.as_bytes(), self.node.now());
        let get = read::begin(&self.node, key, Origin::Client);
        let answer = |get, result| Ok(GetOrLock::Answer(read::end(&self.node, get, result)?));
        match self.fill_queues.acquire(&self.node, key, deadline).await {
            Ok(LockOutcome::Acquired(held)) => {
                get.end_with(Count::Loaded);
                Ok(GetOrLock::Lock(held.detach()))
            }
            Ok(LockOutcome::Answered(found)) => answer(get, Ok(found)),
            Err(failure) => answer(get, Err(failure)),
        }
    }

    /// Gets a key, or fills it with `load` while this caller holds its fill lock.
    ///
    /// # Errors
    /// See [`GetError`].
    pub async fn get_or_fill<R>(
        &self,
        key: &Key,
        load: impl FnOnce() -> R,
        deadline: Instant,
    ) -> Result<Answer, GetError>
    where
        R: Future<Output = Result<Loaded, LoadError>>,
    {
        if let Some(answer) = self.cached(key.as_bytes(), Origin::Client) {
            return Ok(answer);
        }
        self.node.activity.note(Event::Wait, key.as_bytes(), self.node.now());
        let get = read::begin(&self.node, key, Origin::Client);
        let answer = |get, result| read::end(&self.node, get, result);
        let held = match self.fill_queues.acquire(&self.node, key, deadline).await {
            Ok(LockOutcome::Acquired(held)) => held,
            Ok(LockOutcome::Answered(found)) => return answer(get, Ok(found)),
            Err(failure) => return answer(get, Err(failure)),
        };
        let began = self.node.now();
        let loaded = tokio::select! {
            biased;
            loaded = timeout_at(deadline, load()) => loaded,
            never = held.keep() => match never {},
        };
        let Loaded { outcome, ttl, .. } = match loaded {
            Ok(Ok(loaded)) => loaded,
            Ok(Err(error)) => {
                get.end_with(Count::Failed);
                return Err(error.into());
            }
            Err(_) => return answer(get, Err(forward::Failure::TimedOut)),
        };
        let filling = Filling { key: key.clone(), token: held.token(), outcome: Some(outcome.clone()), ttl };
        match self.fill(filling, deadline).await {
            Ok(()) => drop(held.detach()),
            Err(error) => {
                tracing::debug!(group = %self.node.address, %error, "a computed value was not stored");
            }
        }
        let entry = Entry { outcome, loaded: began, expires: None, source_version: None };
        let item = (entry.outcome != Outcome::NotFound).then(|| entry.into());
        answer(get, Ok(Found { item, source: Source::Loader }))
    }

    /// Ends a fill lock with its outcome, or releases it. A Set or Remove that was called after the lock was granted
    /// takes precedence.
    ///
    /// # Errors
    /// See [`FillError`].
    pub async fn fill(&self, filling: Filling, deadline: Instant) -> Result<(), FillError> {
        fill::fill(&self.node, filling, deadline).await
    }

    /// Extends a fill lock whose holder is still computing the value. The value is also accepted if this fails.
    ///
    /// # Errors
    /// See [`FillError`].
    pub async fn extend_fill_lock(
        &self,
        key: &Key,
        token: &[u8],
        deadline: Instant,
    ) -> Result<(), FillError> {
        fill::extend(&self.node, key, token, deadline).await
    }

    /// The key's entry on this node, whether it is the primary or a backup.
    #[must_use]
    pub fn held_item(&self, key: &[u8]) -> Option<Item> {
        self.node.table.lookup_time(&self.node.table.contents(), Origin::Peer)?;
        let mut item = self.node.table.get(key, self.node.now())?;
        item.source_version = None;
        Some(item)
    }

    /// What this node knows about a key.
    #[must_use]
    pub fn explain(&self, key: &Key) -> Explanation {
        let contents = self.node.table.contents();
        let now = self.node.now();
        let hash = xxh64(key.as_bytes());
        let main = contents.caches.main.find(key.as_bytes(), now);
        let main = main.filter(|entry| contents.is_valid(key.as_bytes(), entry.source_version()));
        let hot = contents.caches.hot.find(key.as_bytes(), now);
        let hot = hot.filter(|entry| contents.is_valid_copy(entry.source_version()));
        let mut explanation = Explanation::default();
        explanation.is_hot = main.is_none() && hot.is_some();
        explanation.copy = main.or(hot).map(|entry| Entry { source_version: None, ..entry.item().entry });
        let placement = self.node.router.routes().placement.clone();
        explanation.owners = placement.as_ref().map(|placement| placement.owners(hash)).unwrap_or_default();
        explanation.not_cached = match &explanation.copy {
            _ if self.node.table.lookup_time(&contents, Origin::Client).is_none() => {
                Some(NotCached::NotServing)
            }
            Some(entry) if !entry.is_expired(now) => None,
            _ if placement.is_some_and(|placement| placement.is_replica(hash)) => Some(NotCached::NotSet),
            _ => Some(NotCached::NotOwner),
        };
        explanation
    }

    /// What this node waits for before it serves its share of the keys, as shown to users.
    #[must_use]
    pub fn waiting_for(&self) -> Option<&'static str> {
        let Some(view) = self.view() else { return Some("a membership") };
        let node = &self.node;
        let Some(placement) = node.replica.confirmed_placement() else {
            return Some(match node.local.progress() {
                _ if !node.leases.serves_now() => Obstacle::NoLease.waiting_for(),
                Progress::Stuck(obstacle) => obstacle.waiting_for(),
                Progress::Changing | Progress::Settled => "the other nodes",
            });
        };
        let is_holder = placement.layout.holders().any(|name| name == view.me());
        let should_be_holder = view.my_state() == Some(State::Active) && !node.local.role().is_leaving;
        if is_holder || !should_be_holder || node.leases.is_standalone() {
            None
        } else if !placement.layout.uses(view.me()) {
            Some("connections to and from all other nodes")
        } else if self.forbids_eviction() && node.replica.has_refused_entries() {
            // This stops a rolling restart, whose next step would lose the entries that fit nowhere.
            Some("memory for its share of the entries: raise maxBytes or maxKeys, or delete entries")
        } else {
            Some("its share of the entries from the other nodes")
        }
    }

    /// True while entries move, or are about to.
    #[must_use]
    pub fn is_taking_over(&self) -> bool {
        let is_changing =
            !self.node.leases.is_standalone() && self.node.local.progress() == Progress::Changing;
        let contents = self.node.table.contents();
        let is_migrating =
            contents.placement.as_ref().is_some_and(|placement| !placement.layout.target.is_empty());
        is_changing || is_migrating || contents.needs_sweep() || self.waiting_for().is_some()
    }

    /// Waits until this draining or leaving node has handed its entries over, or no node can take them.
    pub async fn wait_until_handed_over(&self) {
        handoff::wait(&self.node).await;
    }

    /// Lets that handoff continue until the deadline. If it is incomplete, logs and returns the number of entries.
    pub async fn finish_handoff(&self, deadline: Instant) -> u64 {
        handoff::finish(&self.node, deadline).await
    }

    /// Waits briefly until the primaries tell this node of their writes, after its role has asked for that.
    pub async fn wait_until_listening(&self) {
        let listens = || self.node.replica.placement().is_none_or(|placement| placement.is_listener());
        if timeout(monitor::LISTEN_TIMEOUT, self.node.wait_until(listens)).await.is_err() {
            self.node.replica.note_missed_notices();
        }
    }

    /// True while this node has no lease and serves its own clients what it has.
    #[must_use]
    pub fn serves_stale(&self) -> bool {
        self.node.table.contents().access == Access::Stale
    }

    /// The group's settings.
    #[must_use]
    pub fn settings(&self) -> Arc<Settings> {
        self.node.table.contents().settings.clone()
    }

    /// The name by which nodes refer to this group in fetches.
    #[must_use]
    pub fn named(&self) -> GroupName {
        self.node.table.contents().named.clone()
    }

    /// The current view.
    #[must_use]
    pub fn view(&self) -> Option<Arc<View>> {
        self.node.router.view()
    }

    /// The current caches.
    #[must_use]
    pub fn caches(&self) -> Arc<Caches> {
        self.node.table.contents().caches.clone()
    }

    /// The group's counters since it was created.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.node.replica.stats()
    }

    /// The current sizes of the group's caches.
    #[must_use]
    pub fn sizes(&self) -> Sizes {
        Sizes::of(&self.node.table.contents().caches)
    }

    /// The keys with the most Gets and waits.
    #[must_use]
    pub fn hot_keys(&self) -> Vec<HotKey> {
        let rates = self.node.activity.hot_keys(self.node.now());
        rates.into_iter().map(|rates| HotKey::of(rates, |key| self.explain(key))).collect()
    }

    /// The last Remove or Flush through this node that failed.
    #[must_use]
    pub fn last_failed_remove(&self) -> Option<FailedRemove> {
        self.node.activity.with_notes(|notes| notes.failed_remove.clone())
    }
}
