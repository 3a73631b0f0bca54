//! The working copy of a key that a transaction or a script modifies.

use std::sync::Arc;

use groupcache_cluster::answer::{Answer, Source};
use groupcache_cluster::operation::{Expiry, Update};
use groupcache_cluster::settings::Settings;
use groupcache_store::value::{Entry, Outcome};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::calls::CallError;

/// The working copy of a key. Only its final state is stored.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) settings: Arc<Settings>,
    /// As in Redis, time stands still during a transaction or a script.
    pub(super) now: Instant,
    /// The entry before the first command.
    pub(super) original: Option<Entry>,
    /// The entry, and the one update that leads to it.
    state: Mutex<(Option<Entry>, Update)>,
}

impl Draft {
    pub(super) fn new(present: Option<&Entry>, settings: Arc<Settings>, now: Instant) -> Self {
        let state = Mutex::new((present.cloned(), Update::Keep));
        Draft { settings, now, original: present.cloned(), state }
    }

    /// Runs `change`, and undoes what it has done to the draft if it fails.
    pub(super) fn undo_on_error<T, E>(&self, change: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        let before = self.state.lock().clone();
        change().inspect_err(|_| *self.state.lock() = before)
    }

    /// What a Get would answer.
    pub(super) fn answer(&self) -> Answer {
        let entry = self.state.lock().0.clone().unwrap_or_else(|| self.entry(Outcome::NotFound, None));
        Answer::new(entry.into(), Source::Main, false)
    }

    /// As [`Engine::update`](groupcache_key_value::Engine::update).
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
                let bytes = Some(value.len() as u64);
                let limit = self.settings.max_value_bytes;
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
                let entry = if entry.is_expired(self.now) { None } else { Some(entry) };
                (entry, Update::Store(value, Expiry::After(ttl)))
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
