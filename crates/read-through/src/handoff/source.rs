//! The sending side of handoff: lets peers read entries from the main cache and list the keys that they now own.
//!
//! These reads do not count in the statistics or as uses of the entries.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::Origin;
use groupcache_cluster::handoff::{Cursor, Page, PageRequest};
use groupcache_cluster::peer::PeerError;
use groupcache_cluster::rules;
use groupcache_cluster::view::View;
use groupcache_ring::State;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::cache::LocalCache;
use crate::handoff::source::pages::Listing;
use crate::handoff::source::receivers::{ReceiverState, Receivers};

mod pages;
mod receivers;

/// Both sides give up a handoff after this time without progress. It outlasts the loss of a read lease.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a stopping node checks on its receivers.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The size limit for the values in an answer for several keys; a single value may be larger.
const MAX_VALUE_BYTES: usize = 256 << 10;

/// Answers the requests of new owners.
pub struct HandoffSource {
    cache: Arc<LocalCache>,
    receivers: Mutex<Receivers>,
}

impl HandoffSource {
    pub(crate) fn new(cache: Arc<LocalCache>) -> Self {
        HandoffSource { cache, receivers: Mutex::new(Receivers::new()) }
    }

    /// Forgets which receivers are done, because the ring has changed.
    pub(crate) fn restart(&self) {
        *self.receivers.lock() = Receivers::new();
    }

    /// Lists the next keys that `receiver` owns, most used first.
    ///
    /// # Errors
    /// If that node has another ring.
    pub async fn list_page(&self, receiver: &str, request: PageRequest) -> Result<Page, PeerError> {
        let PageRequest { ring_hash, cursor } = request;
        let view = self.view_with_ring(ring_hash)?;
        let state = self.cache.state.load_full();
        let now = self.cache.leases.clock().now();
        let cursor =
            cursor.unwrap_or_else(|| Cursor { started: self.cache.leases.second(now), ..Cursor::default() });
        // Suspended entries are not handed off, so the receiver should not wait for them (S1).
        let page = if state.is_suspended() {
            Page::default()
        } else {
            Listing { main: &state.caches.main, view: &view, receiver, now }.page(cursor).await
        };
        let state = if page.next.is_some() { ReceiverState::Paging } else { ReceiverState::Done };
        // The ring is checked again under the lock, so that the end of this handoff does not count for the next one.
        let mut receivers = self.receivers.lock();
        receivers.note_listed(&*self.view_with_ring(ring_hash)?, receiver, state);
        Ok(page)
    }

    /// True while a new owner copies this node's entries.
    pub fn is_sending(&self) -> bool {
        self.receivers.lock().has_paged_within(STALL_TIMEOUT)
    }

    fn view_with_ring(&self, ring_hash: u64) -> Result<Arc<View>, PeerError> {
        match self.cache.view() {
            Some(view) if view.ring_hash() == ring_hash => Ok(view),
            _ => Err(PeerError::Refused("node has another ring; retry later".into())),
        }
    }

    /// While this node is Draining, waits until all owners are done with its entries or have stopped asking.
    pub async fn wait_for_receivers(&self, deadline: Instant) {
        while let Some(view) = self.cache.view().filter(|view| view.my_state() == Some(State::Draining)) {
            let unfinished = self.receivers.lock().unfinished(&view);
            if unfinished.is_empty() {
                return;
            }
            let stalled = self.receivers.lock().idle_time() >= STALL_TIMEOUT;
            if stalled || Instant::now() >= deadline {
                let receivers = unfinished.join(", ");
                tracing::warn!(group = %self.cache.name, receivers, stalled, "stopping before the handoff is complete");
                return;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// The key's entry in the main cache, if this node may serve it to peers (K6).
    pub fn held_item(&self, key: &[u8]) -> Option<Item> {
        let now = self.cache.leases.clock().now();
        let state = self.cache.state.load();
        if !state.may_serve_to(Origin::Peer, now) {
            return None;
        }
        let item = state.caches.main.peek(key, now)?;
        Some(if rules::hands_off_tags() { item } else { item.entry.into() })
    }

    /// The entries for as many leading keys as fit into one response; `None` without a lease.
    pub fn held_items(&self, keys: &[Key]) -> Option<Vec<Option<Item>>> {
        if !self.cache.state.load().may_serve_to(Origin::Peer, self.cache.leases.clock().now()) {
            return None;
        }
        let items = leading_items(keys, |key| self.held_item(key));
        if items.iter().any(Option::is_some) {
            self.receivers.lock().note_request();
        }
        Some(items)
    }
}

/// Looks up as many leading keys as fit into one response, at least one.
fn leading_items(keys: &[Key], look_up: impl Fn(&[u8]) -> Option<Item>) -> Vec<Option<Item>> {
    let mut entries = Vec::with_capacity(keys.len());
    let mut bytes = 0;
    for key in keys {
        let entry = look_up(key.as_bytes());
        bytes += entry.as_ref().map_or(0, Item::bytes);
        if bytes > MAX_VALUE_BYTES && !entries.is_empty() {
            break;
        }
        entries.push(entry);
    }
    entries
}
