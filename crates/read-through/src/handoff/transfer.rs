//! Pages through the keys of one donor, until they end or there is no progress.

use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::handoff::{Cursor, Page, PageRequest, Progress};
use groupcache_cluster::stats::Count;
use groupcache_store::cache::Demand;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::handoff::pull::{CALL_TIMEOUT, PAGES_OF_HEADROOM, PAUSE, PullError, Puller};
use crate::handoff::source::STALL_TIMEOUT;

/// How often a long transfer logs its progress.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Well below the time after which a donor gives up.
const MAX_TRAINING_WAIT: Duration = Duration::from_secs(3);

/// A dictionary is learned from at least this much, or from a quarter of a smaller cache.
const MIN_SAMPLE_BYTES: u64 = 1 << 20;

/// A page whose entries have been copied.
struct CopiedPage {
    page: Page,
    /// The entries that did not fit.
    without_space: u64,
}

/// The part of a handoff that comes from one donor.
pub(super) struct Transfer<'a> {
    puller: &'a Puller,
    donor: &'a str,
    /// That of the whole handoff, which includes the two counts below.
    progress: &'a Mutex<Progress>,
    offered: u64,
    pending: u64,
    logged: Instant,
}

impl<'a> Transfer<'a> {
    pub(super) fn new(puller: &'a Puller, donor: &'a str, progress: &'a Mutex<Progress>) -> Self {
        Transfer { puller, donor, progress, offered: 0, pending: 0, logged: Instant::now() }
    }

    pub(super) async fn run(mut self) {
        match self.copy_pages().await {
            // Entries that were counted but not listed have expired or were removed.
            Ok(()) => self.note_done(self.pending, 0),
            Err(error) => {
                let group = &*self.puller.cache.name;
                tracing::warn!(group, donor = self.donor, pending = self.pending, %error, "gave up the handoff from a node");
                self.note_done(self.pending, self.pending);
            }
        }
    }

    async fn copy_pages(&mut self) -> Result<(), PullError> {
        let mut cursor = None;
        loop {
            let CopiedPage { page, without_space } = self.copy_page_with_retries(cursor).await?;
            self.note_total(page.total);
            self.note_done(page.keys.len() as u64, without_space);
            cursor = page.next;
            if cursor.is_none() {
                return Ok(());
            }
            self.wait_for_compression(page.keys.len()).await;
        }
    }

    /// Has the cache compressed if the remaining entries will not fit. Waiting for an eviction would lose some.
    /// Pauses only while the next pages, which have about this many keys, do not fit.
    async fn wait_for_compression(&self, page_keys: usize) {
        let caches = self.puller.cache.state.load().caches.clone();
        let pending = self.progress.lock().pending;
        // The first pages may have only a few hot keys, which say little about the other values.
        let has_sample = caches.main.bytes() >= MIN_SAMPLE_BYTES.min(caches.compression().capacity() / 4);
        if has_sample && !caches.main.has_space_for(pending) {
            caches.compression().request();
        }
        let end = after(Instant::now(), MAX_TRAINING_WAIT);
        let next_entries = pending.min((page_keys * PAGES_OF_HEADROOM) as u64);
        while caches.compression().demand() == Demand::Urgent
            && !caches.main.has_space_for(next_entries)
            && Instant::now() < end
        {
            sleep(PAUSE).await;
        }
    }

    /// Copies a page when its turn comes, and tries again until it succeeds or has stalled.
    async fn copy_page_with_retries(&self, cursor: Option<Cursor>) -> Result<CopiedPage, PullError> {
        let cache = &self.puller.cache;
        let mut first_attempt = None;
        loop {
            let permit = self.puller.throttle.pages.acquire().await;
            let since = *first_attempt.get_or_insert_with(Instant::now);
            cache.state.load().previous_rings.prolong(cache.leases.clock().now());
            match self.copy_page(cursor.clone()).await {
                Err(PullError::NoMember) => return Err(PullError::NoMember),
                // That takes up to a staleness bound, and says nothing about the donor.
                Err(PullError::Restricted) if cache.leases.serves_now() => first_attempt = None,
                Err(error) if since.elapsed() < STALL_TIMEOUT => {
                    tracing::debug!(group = %cache.name, donor = self.donor, %error, "handoff call failed, will retry");
                }
                result => return result,
            }
            drop(permit);
            sleep(PAUSE).await;
        }
    }

    async fn copy_page(&self, cursor: Option<Cursor>) -> Result<CopiedPage, PullError> {
        let cache = &self.puller.cache;
        let (view, member) = self.puller.find_donor(self.donor)?;
        let deadline = after(Instant::now(), CALL_TIMEOUT);
        let request = PageRequest { ring_hash: view.ring_hash(), cursor };
        let call = cache.call_to_peer(view.version(), deadline, request);
        let page = cache.peers.list_page(&member, call).await?;
        let without_space = self.puller.pull(self.donor, &page.keys).await?;
        Ok(CopiedPage { page, without_space })
    }

    fn note_total(&mut self, total: u64) {
        let added = total.saturating_sub(self.offered);
        self.offered += added;
        self.pending += added;
        self.puller.cache.count_many(Count::Offered, added);
        let mut progress = self.progress.lock();
        progress.offered += added;
        progress.pending += added;
    }

    fn note_done(&mut self, entries: u64, left_behind: u64) {
        // An entry whose usage changes may be listed twice.
        let entries = entries.min(self.pending);
        let left_behind = left_behind.min(entries);
        self.pending -= entries;
        if self.pending > 0 && self.logged.elapsed() >= LOG_INTERVAL {
            self.logged = Instant::now();
            let Transfer { donor, offered, pending, .. } = *self;
            tracing::info!(group = %self.puller.cache.name, donor, offered, pending, "handoff in progress");
        }
        self.puller.cache.count_many(Count::LeftBehind, left_behind);
        let mut progress = self.progress.lock();
        progress.pending -= entries;
        progress.left_behind += left_behind;
    }
}
