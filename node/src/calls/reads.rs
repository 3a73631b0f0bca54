//! The steps of a read on every port. A port only parses the request, and encodes the result.
//!
//! 1. [`Reader::open`] authorizes the caller.
//! 2. [`Reader::begin`] looks the key up and counts a hit. It asks [`Reader::admit`] about a miss, which may be shed.
//! 3. [`Reader::finish`] loads or fetches a miss. Only an [`Admitted`] read gets there.
//! 4. [`Reader::finish_with_permit`] also waits for the memory to send the value.
//!
//! A read of several keys is admitted before its lookup, except in a Session, where it may be answered at once.
//!
//! The first two steps neither wait nor allocate. A read that continues in another task takes its [`Read`] along and
//! opens a new reader there, so it is counted and admitted once, but its token is checked again. A value that was
//! dropped for lack of memory is looked up again, which counts as another Get only if it is not cached.

use std::borrow::Borrow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{Answer, Origin, Source};
use groupcache_group::group::Group;
use groupcache_key_value::Engine;
use groupcache_key_value::results::{GetOrLock, Summary};
use groupcache_member::response_memory::ReservedBudget;
use groupcache_memory::refusals::Reason;
use groupcache_ports::client_queue;
use groupcache_ports::deadlines::Timing;
use groupcache_ports::outgoing::buffered::{BufferReservation, Refetch, reserve_for, wait_for_buffer};
use groupcache_ports::outgoing::{SendPermit, UnsentResponses};
use groupcache_store::value::Key;
use tokio::time::{Instant, timeout_at};

use crate::access::Caller;
use crate::access::authorization::Authorization;
use crate::access::rules::Verb;
use crate::calls::{CallError, CallerCalls, Calls, MAX_MANY_BYTES, call_result, check_key_count};
use crate::traces;

/// A read of one key that has begun.
#[derive(Clone, Debug)]
pub(crate) enum Read {
    /// It has its answer, and was counted.
    Hit(Answer),
    Miss(Admitted),
}

/// Shows that a read was not shed. Only this module makes one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Admitted(());

/// A hit that waits in a queue.
pub(crate) enum QueuedHit {
    Kept {
        hit: Answer,
        _buffer: BufferReservation,
    },
    /// There was no memory for its value.
    Dropped,
}

/// A read is refused because the node is short of CPU.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shed;

impl From<Shed> for CallError {
    fn from(_: Shed) -> Self {
        CallError::Busy
    }
}

/// Who reads, and what a miss may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadMode {
    Plain,
    /// A miss loads nothing, and fails with [`CallError::NotCached`].
    OnlyIfCached,
    /// By a getter. It is never shed, because it is part of a load that has started.
    Nested,
    /// By a Go process that takes this node for the owner. It is neither shed nor forwarded.
    Peer,
    /// By a library, for itself: to store a value as the result of a load, or to see what is cached. It is not counted,
    /// and not shed. Unless it `may_load`, a miss fails with [`CallError::NotCached`].
    Uncounted {
        may_load: bool,
    },
}

impl ReadMode {
    #[inline(always)]
    fn origin(self) -> Origin {
        if matches!(self, ReadMode::Peer) { Origin::Peer } else { Origin::Client }
    }
}

/// The results of the first keys of a multi-key Get, at least one, before a send permit is acquired.
#[derive(Debug)]
pub(crate) struct ManyResults {
    pub(crate) results: Vec<Result<Answer, CallError>>,
    /// The size of their values.
    pub(crate) bytes: usize,
    pub(crate) end: ManyEnd,
}

/// Why a multi-key Get has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ManyEnd {
    /// Every key has its result.
    Complete,
    /// The next value would exceed the limit of the response.
    TooLarge,
    /// There is no memory for the values now.
    NoMemory,
}

/// A caller that may read one group.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub(super) calls: CallerCalls<'a>,
    /// The name or alias that the caller has used.
    pub(super) name: &'a str,
    /// The group, if it was looked up for many reads.
    resolved: Option<&'a Group>,
    mode: ReadMode,
}

/// A group that was authorized and resolved once, for a batch of reads.
pub(crate) struct OpenGroup {
    /// The name or alias that the caller has used.
    pub(crate) name: String,
    pub(crate) group: Arc<Group>,
    pub(crate) mode: ReadMode,
}

impl OpenGroup {
    pub(crate) fn new(calls: CallerCalls<'_>, name: String, mode: ReadMode) -> Result<Self, CallError> {
        Ok(OpenGroup { group: calls.readable(&name)?, name, mode })
    }

    /// `calls` are those with which it was opened.
    pub(crate) fn reader<'a>(&'a self, calls: CallerCalls<'a>) -> Reader<'a> {
        Reader { calls, name: &self.name, resolved: Some(&self.group), mode: self.mode }
    }

    /// Step 2 for several keys: counts the leading hits, and passes them to `see` while it returns true. The other keys
    /// need [`Reader::admit`].
    pub(crate) fn begin_many(&self, keys: &[Bytes], see: impl FnMut(Answer) -> bool) {
        self.group.cached_first(keys, self.mode.origin(), see);
    }
}

impl<'a> Reader<'a> {
    /// Authorizes the caller. That comes first, so that nobody else learns whether the group exists or is busy.
    pub(crate) fn open(calls: CallerCalls<'a>, name: &'a str) -> Result<Self, CallError> {
        calls.allow(Verb::Get, name)?;
        Ok(Reader::authorized(calls, name))
    }

    /// The same for a request that has not been routed. A denial is not counted, because the router repeats it.
    pub(crate) fn try_open(
        calls: &'a Calls,
        authorization: Authorization<'_>,
        name: &'a str,
    ) -> Option<Self> {
        match calls.access.authorize_uncounted(authorization, Verb::Get, name, || calls.canonical_name(name))
        {
            Ok(caller) => Some(Reader::authorized(calls.of(caller), name)),
            Err(_) => None,
        }
    }

    #[inline(always)]
    fn authorized(calls: CallerCalls<'a>, name: &'a str) -> Self {
        // In an overload, a connection that reads from a quiet group overtakes the others. Its next request cannot be
        // seen while it waits, but is probably for the same group.
        if calls.calls.shedder.is_active() {
            client_queue::prefer_current(!calls.calls.is_flooding(name));
        }
        Reader { calls, name, resolved: None, mode: ReadMode::Plain }
    }

    pub(crate) fn with_mode(self, mode: ReadMode) -> Self {
        Reader { mode, ..self }
    }

    pub(crate) fn caller(&self) -> Option<Caller> {
        self.calls.caller
    }

    /// Answers a read from this node's memory, or admits it. `timeout` is the one that its caller has stated.
    #[inline(always)]
    pub(crate) fn begin(&self, key: &[u8], timeout: Option<Duration>) -> Result<Read, Shed> {
        match self.cached(key) {
            Some(hit) => Ok(Read::Hit(hit)),
            None => self.admit(timeout).map(Read::Miss),
        }
    }

    /// Decides whether a miss or a read of several keys may start, and counts it if it is shed.
    pub(crate) fn admit(&self, timeout: Option<Duration>) -> Result<Admitted, Shed> {
        let calls = self.calls.calls;
        if calls.shedder.is_active()
            && matches!(self.mode, ReadMode::Plain | ReadMode::OnlyIfCached)
            && let Some(name) = calls.canonical_name(self.name)
            && calls.shedder.sheds(&name, timeout)
        {
            calls.count_refusal(Reason::Cpu);
            return Err(Shed);
        }
        Ok(Admitted(()))
    }

    /// Prepares a hit that cannot be sent now for a queue. It is not shed, but it keeps its value only if there is
    /// memory for that.
    pub(crate) fn queue_hit(&self, hit: Answer, unsent: &UnsentResponses) -> (Admitted, QueuedHit) {
        let bytes = hit.bytes();
        let mut buffer = unsent.buffer_reservation(self.name, bytes);
        if !buffer.grow(bytes) {
            return (Admitted(()), QueuedHit::Dropped);
        }
        (Admitted(()), QueuedHit::Kept { hit, _buffer: buffer })
    }

    /// Continues a queued hit. Its memory is released, because [`Self::finish_with_permit`] reserves its own.
    pub(crate) fn resume(&self, queued: QueuedHit, key: &[u8]) -> Read {
        match queued {
            QueuedHit::Kept { hit, .. } => Read::Hit(hit),
            QueuedHit::Dropped => self.cached_again(key).map_or(Read::Miss(Admitted(())), Read::Hit),
        }
    }

    /// The lookup of a read whose value was dropped. It was counted before.
    fn cached_again(&self, key: &[u8]) -> Option<Answer> {
        let hit = self.calls.calls.groups.cached_again(self.name, key, self.mode.origin())?;
        let needs_fresh =
            matches!(self.mode, ReadMode::OnlyIfCached | ReadMode::Uncounted { may_load: false });
        (hit.source != Source::Stale || !needs_fresh).then_some(hit)
    }

    /// The answer to a read that has begun.
    pub(crate) async fn finish(
        &self,
        read: Read,
        key: Bytes,
        deadline: Instant,
    ) -> Result<Answer, CallError> {
        match read {
            Read::Hit(hit) => Ok(hit),
            Read::Miss(_) => self.serve(key, deadline).await,
        }
    }

    /// The same with a permit to send it.
    pub(crate) async fn finish_with_permit(
        &self,
        read: Read,
        key: Bytes,
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<(Answer, Option<SendPermit>), CallError> {
        let first = match read {
            Read::Hit(hit) => Ok(hit),
            Read::Miss(_) => self.serve(key.clone(), deadline).await,
        };
        traces::note_get(self.name, first.as_ref().ok());
        let first = first?;
        match unsent.try_reserve(self.name, first.entry.value_bytes()) {
            Some(permit) => Ok((first, permit)),
            None => Box::pin(self.wait_for_permit(first, key, deadline, unsent)).await,
        }
    }

    async fn wait_for_permit(
        &self,
        first: Answer,
        key: Bytes,
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<(Answer, Option<SendPermit>), CallError> {
        let was_hit = first.is_hit;
        // The token may have been revoked during a wait, and the value may be newer than that.
        let refetch = Refetch {
            cached: || {
                self.calls.allow(Verb::Get, self.name)?;
                Ok::<_, CallError>(self.cached_again(&key))
            },
            fetch: || async {
                self.calls.allow(Verb::Get, self.name)?;
                self.serve(key.clone(), deadline).await
            },
        };
        let value_bytes = |served: &Answer| served.entry.value_bytes();
        let (mut served, permit) =
            reserve_for(unsent, self.name, first, value_bytes, deadline, refetch).await?;
        // A read that has waited for a load is a miss, even if it finds that value in the cache later.
        served.is_hit &= was_hit || served.source == Source::Stale;
        Ok((served, permit))
    }

    /// Steps 2 to 4. `begun` is the result of step 2, if the fast path has taken it.
    pub(crate) async fn get(
        &self,
        begun: Option<Read>,
        key: Bytes,
        timing: Timing,
        unsent: &UnsentResponses,
    ) -> Result<(Answer, Option<SendPermit>), CallError> {
        let read = self.begin_once(begun, &key, timing)?;
        self.finish_with_permit(read, key, timing.deadline(), unsent).await
    }

    pub(super) fn begin_once(&self, begun: Option<Read>, key: &[u8], timing: Timing) -> Result<Read, Shed> {
        match begun {
            Some(read) => Ok(read),
            None => self.begin(key, timing.timeout),
        }
    }

    /// Steps 2 to 4 in a key-value group, where a miss gives the caller the key's fill lock.
    pub(super) async fn get_or_lock(
        &self,
        group: &Engine,
        key: Bytes,
        timing: Timing,
        unsent: &UnsentResponses,
    ) -> Result<(GetOrLock, Option<SendPermit>), CallError> {
        let allow = || {
            self.calls.allow(Verb::Get, self.name)?;
            // A caller that may not fill the key would only block the others.
            self.calls.allow(Verb::Set, self.name)
        };
        allow()?;
        let deadline = timing.deadline();
        let fetch = || async {
            let key = Key::new(key.clone(), group.settings().max_key_bytes)?;
            Ok::<_, CallError>(group.get_or_lock(&key, deadline).await?)
        };
        let first = match self.begin(&key, timing.timeout)? {
            Read::Hit(hit) => GetOrLock::Answer(hit),
            Read::Miss(_) => fetch().await?,
        };
        let refetch = Refetch {
            cached: || {
                allow()?;
                Ok(self.cached_again(&key).map(GetOrLock::Answer))
            },
            fetch: || async {
                allow()?;
                fetch().await
            },
        };
        let value_bytes = |result: &GetOrLock| match result {
            GetOrLock::Answer(answer) => answer.entry.value_bytes(),
            GetOrLock::Lock(_) => 0,
        };
        reserve_for(unsent, self.name, first, value_bytes, deadline, refetch).await
    }

    /// The length and the TTL of a value; `None` for a missing key. A key-value group leaves the value at its primary.
    pub(crate) async fn summarize(
        &self,
        read: Read,
        key: Bytes,
        deadline: Instant,
    ) -> Result<Option<Summary>, CallError> {
        let hit = match read {
            Read::Hit(hit) => Some(hit),
            Read::Miss(_) => self.cached(&key),
        };
        if let Some(hit) = hit {
            return Ok(Summary::of(&hit.entry, self.calls.calls.now()));
        }
        let group = self.calls.group(self.name)?;
        let Some(group) = group.key_value() else {
            return Ok(Summary::of(&self.serve(key, deadline).await?.entry, self.calls.calls.now()));
        };
        let key = Key::new(key, group.settings().max_key_bytes)?;
        call_result(Box::pin(timeout_at(deadline, group.summarize(&key, deadline))).await)
    }

    /// Gets several keys and acquires one send permit for all of them. Returns one result per key, in request order.
    pub(crate) async fn get_many(
        &self,
        admitted: Admitted,
        keys: &[Bytes],
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<(Vec<Result<Answer, CallError>>, Option<SendPermit>), CallError> {
        let mut needed = 0;
        loop {
            let mut buffer = wait_for_buffer(unsent, self.name, needed, MAX_MANY_BYTES, deadline).await?;
            let ManyResults { mut results, bytes, end } =
                self.collect_many(admitted, keys, deadline, &mut buffer).await?;
            match end {
                ManyEnd::Complete => {}
                ManyEnd::TooLarge => results.extend(self.too_large(&keys[results.len()..])?),
                // Most values are cached when it starts over.
                ManyEnd::NoMemory => {
                    needed = buffer.next_size(results.len(), keys.len());
                    continue;
                }
            }
            buffer.release_unused();
            return Ok((results, unsent.reserve(self.name, bytes, deadline).await?));
        }
    }

    /// The results of the keys that do not fit into the response.
    fn too_large(&self, keys: &[Bytes]) -> Result<Vec<Result<Answer, CallError>>, CallError> {
        self.calls.count_if_refused(&CallError::TooLarge);
        let limit = self.calls.group(self.name)?.settings().max_key_bytes;
        let error =
            |key: &Bytes| Key::check(key, limit).map_or_else(CallError::from, |()| CallError::TooLarge);
        Ok(keys.iter().map(|key| Err(error(key))).collect())
    }

    /// Gets as many keys as `buffer` can hold beside the values that it has already.
    pub(crate) async fn collect_many<K: Borrow<[u8]> + AsRef<[u8]> + Sync>(
        &self,
        _: Admitted,
        keys: &[K],
        deadline: Instant,
        buffer: &mut BufferReservation,
    ) -> Result<ManyResults, CallError> {
        let group = self.calls.group(self.name)?;
        check_key_count(keys.len())?;
        let limit = group.settings().max_key_bytes;
        // The group always answers its first key, even if the budget is exhausted, so skip leading invalid keys.
        let invalid = keys.iter().map_while(|key| Key::check(key.borrow(), limit).err());
        let mut results: Vec<_> = invalid.map(|error| Err(error.into())).collect();
        let rest = &keys[results.len()..];
        let answers = group.get_many(rest, Origin::Client, deadline, ReservedBudget(buffer)).await;
        let bytes = answers.iter().flatten().map(Answer::bytes).sum();
        for (key, answer) in rest.iter().zip(answers) {
            results.push(answer.or_else(|error| {
                Key::check(key.borrow(), limit)?;
                Err(error.into())
            }));
        }
        let is_complete = results.len() == keys.len();
        let end = if !buffer.grow(bytes) || (!is_complete && buffer.is_full()) {
            ManyEnd::NoMemory
        } else if is_complete {
            ManyEnd::Complete
        } else {
            ManyEnd::TooLarge
        };
        buffer.keep(bytes);
        Ok(ManyResults { results, bytes, end })
    }

    #[inline(always)]
    fn cached(&self, key: &[u8]) -> Option<Answer> {
        if matches!(self.mode, ReadMode::Uncounted { .. }) {
            return None;
        }
        match self.resolved {
            Some(group) => group.cached(key, self.mode.origin()),
            None => self.calls.calls.groups.cached(self.name, key, self.mode.origin()),
        }
    }

    /// Serves an admitted read by its deadline. The waits are boxed, so that the future of a hit is small.
    async fn serve(&self, key: Bytes, deadline: Instant) -> Result<Answer, CallError> {
        let group = self.calls.group(self.name)?;
        if let ReadMode::Uncounted { may_load } = self.mode
            && let Some(group) = group.read_through()
        {
            let key = Key::new(key, group.settings().max_key_bytes)?;
            let found = Box::pin(timeout_at(deadline, group.get_uncounted(key, may_load, deadline))).await;
            return call_result(found)?.ok_or(CallError::NotCached);
        }
        // The key may have been cached while the read was queued.
        if let Some(hit) = group.cached(&key, self.mode.origin()) {
            return Ok(hit);
        }
        let key = Key::new(key, group.settings().max_key_bytes)?;
        if self.mode == ReadMode::OnlyIfCached {
            let found = Box::pin(timeout_at(deadline, group.get_without_loading(key, deadline))).await;
            return call_result(found)?.ok_or(CallError::NotCached);
        }
        if !group.is_key_value() {
            // Each wait of a read-through group ends by the deadline, so a second timer would only cost time.
            return Ok(Box::pin(group.get_uncached(key, self.mode.origin(), deadline)).await?);
        }
        call_result(
            Box::pin(timeout_at(deadline, group.get_uncached(key, self.mode.origin(), deadline))).await,
        )
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use groupcache_cluster::peer::NoPeers;
    use groupcache_group::groups::Groups;
    use groupcache_group::leases::Leases;
    use groupcache_member::configuration::AccessPolicy;
    use groupcache_ports::outgoing::Outgoing;
    use groupcache_store::value::{Entry, Outcome};

    use super::*;
    use crate::access::metrics::AccessMetrics;
    use crate::access::{Access, Denied};
    use crate::calls::incoming::Incoming;

    #[tokio::test]
    async fn a_read_that_is_repeated_after_waiting_for_memory_is_authorized_again() {
        const MEMORY: usize = 1 << 20;
        let tokens = tempfile::tempdir().unwrap();
        std::fs::write(tokens.path().join("app"), "app-0123456789abcdef").unwrap();
        let access = Access::with_tokens(tokens.path(), None, AccessMetrics::default()).unwrap();
        access.set_rules(AccessPolicy::Open);
        let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::standalone()));
        let calls = Calls::new(groups, Incoming::new(MEMORY as u64), access.clone());

        // There is memory neither to send the value nor to keep it meanwhile.
        let outgoing = Outgoing::new(MEMORY as u64);
        let others =
            [(); 2].map(|()| UnsentResponses::new(&outgoing).try_reserve("g", MEMORY / 2 - 1).unwrap());
        let unsent = UnsentResponses::new(&outgoing);
        let mut buffer = unsent.buffer_reservation("g", MEMORY);
        assert!(buffer.grow(MEMORY / 2 - 1));
        let mut other_buffer = unsent.buffer_reservation("g", MEMORY);
        assert!(other_buffer.grow(MEMORY / 2 - 1));

        let outcome = Outcome::Value(vec![0; MEMORY / 5 * 2].into());
        let entry = Entry { outcome, loaded: Instant::now(), expires: None, source_version: None };
        let hit = Read::Hit(Answer::new(entry.into(), Source::Loader, true));
        let reader = Reader::open(calls.of(None), "g").unwrap();
        let mut read =
            pin!(reader.finish_with_permit(hit, "k".into(), Timing::now(None).deadline(), &unsent));
        assert!(futures::poll!(&mut read).is_pending());
        access.set_rules(AccessPolicy::Rules(Vec::new()));
        drop(others);
        assert!(matches!(read.await, Err(CallError::Denied(Denied::Missing(_)))));
    }
}
