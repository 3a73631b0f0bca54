//! The key that a client watches, and the working copy that its transaction modifies.

use std::sync::Arc;

use bytes::Bytes;
use groupcache_group::group::{Answer, Expiry, Served, Settings, Source, Update};
use groupcache_group::operation::{ETag, value_of};
use groupcache_group::value::{Entry, Outcome};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::calls::CallError;
use crate::redis::reply::Reply;

/// A key with the canonical name of its group.
pub(super) type GroupKey = (Arc<str>, Bytes);

/// What a client has watched since its last EXEC. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Watch(Arc<Mutex<Option<Result<Watched, Reply>>>>);

/// A key as it was at WATCH.
#[derive(Clone, Debug)]
pub(super) struct Watched {
    pub(super) key: GroupKey,
    /// The value is not kept, because it may be large.
    tag: Option<ETag>,
    /// The version of the write that stored the value. It distinguishes the value from an equal one stored later.
    version: Option<u64>,
    /// True if the client has read a different value since. A missing key has no version, so this is the only sign that
    /// it was created and removed again.
    has_read_other: bool,
}

fn tag_of(entry: Option<&Entry>) -> Option<ETag> {
    value_of(entry).map(|value| ETag::of(value))
}

impl Watched {
    pub(super) fn new(key: GroupKey, present: Option<&Entry>) -> Self {
        let version = present.and_then(|entry| entry.source_version);
        Watched { key, tag: tag_of(present), version, has_read_other: false }
    }

    /// True if the key, which now has this entry, was not changed.
    pub(super) fn is_unchanged(&self, present: Option<&Entry>) -> bool {
        let version = present.and_then(|entry| entry.source_version);
        !self.has_read_other && self.version == version && self.tag == tag_of(present)
    }
}

impl Watch {
    /// Adds a key, or the reason why it cannot be watched.
    pub(super) fn add(&self, new: Result<Watched, Reply>) {
        let mut watched = self.0.lock();
        *watched = Some(match (watched.take(), new) {
            (Some(Err(refused)), _) | (_, Err(refused)) => Err(refused),
            (Some(Ok(first)), Ok(new)) if first.key != new.key => Err(Reply::error(
                "EXECABORT Transaction discarded: only one key can be watched here, because keys have different owners",
            )),
            (Some(Ok(first)), _) | (None, Ok(first)) => Ok(first),
        });
    }

    /// Notes the entry that a command of the client has seen.
    pub(super) fn note_read(&self, key: &GroupKey, entry: Option<&Entry>) {
        if let Some(Ok(watched)) = &mut *self.0.lock()
            && watched.key == *key
        {
            watched.has_read_other |= watched.tag != tag_of(entry);
        }
    }

    /// The watched key, or the error with which EXEC must reply.
    pub(super) fn take(&self) -> Option<Result<Watched, Reply>> {
        self.0.lock().take()
    }
}

/// The working copy of the watched key during a transaction. Only its final state is stored.
#[derive(Debug)]
pub(super) struct Draft {
    settings: Arc<Settings>,
    now: Instant,
    /// The entry, and the one update that leads to it.
    state: Mutex<(Option<Entry>, Update)>,
}

impl Draft {
    pub(super) fn new(present: Option<&Entry>, settings: Arc<Settings>, now: Instant) -> Self {
        Draft { settings, now, state: Mutex::new((present.cloned(), Update::Keep)) }
    }

    /// What a Get would answer.
    pub(super) fn answer(&self) -> Served {
        let entry = self.state.lock().0.clone().unwrap_or_else(|| self.entry(Outcome::NotFound, None));
        Answer { entry, source: Source::Main, keep: false }.into()
    }

    /// As [`Group::update`](groupcache_group::group::Group::update).
    ///
    /// # Errors
    /// If the new value is too large.
    pub(super) fn update<T>(
        &self,
        decide: impl FnOnce(Option<&Entry>) -> (Update, T),
    ) -> Result<T, CallError> {
        let mut state = self.state.lock();
        let (update, result) = decide(state.0.as_ref());
        *state = match (update, &*state) {
            (Update::Keep, _) => return Ok(result),
            (Update::Remove, _) => (None, Update::Remove),
            (Update::Store(value, _), _) if value.len() > self.settings.max_value_bytes => {
                let (bytes, limit) = (Some(value.len() as u64), self.settings.max_value_bytes);
                return Err(CallError::ValueTooLarge { bytes, limit });
            }
            (Update::Store(value, Expiry::Keep), (Some(present), so_far)) => {
                let expiry = if let Update::Store(_, expiry) = so_far { *expiry } else { Expiry::Keep };
                let entry = self.entry(Outcome::Value(value.clone()), present.expires);
                (Some(entry), Update::Store(value, expiry))
            }
            (Update::Store(value, expiry), _) => {
                let ttl = if let Expiry::After(ttl) = expiry { ttl } else { None };
                let shortest = ttl.into_iter().chain(self.settings.ttl).min();
                let expires = shortest.and_then(|ttl| self.now.checked_add(ttl));
                let entry = self.entry(Outcome::Value(value.clone()), expires);
                (
                    Some(entry).filter(|entry| !entry.is_expired(self.now)),
                    Update::Store(value, Expiry::After(ttl)),
                )
            }
        };
        Ok(result)
    }

    /// The single update that has the net effect of all commands.
    pub(super) fn total(&self) -> Update {
        self.state.lock().1.clone()
    }

    fn entry(&self, outcome: Outcome, expires: Option<Instant>) -> Entry {
        Entry { outcome, loaded: self.now, expires, source_version: None }
    }
}
