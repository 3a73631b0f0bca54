//! Pages through the keys of one donor, until they end or there is no progress.

use std::time::Duration;

use groupcache_cluster::expiry::after;
use groupcache_cluster::handoff::{Cursor, OfferedKey, Page, PageRequest, Progress};
use groupcache_cluster::peer::{KeysRequest, PageError, PeerError};
use groupcache_cluster::stats::Count;
use groupcache_store::cache::Usage;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};

use crate::handoff::pull::{CALL_TIMEOUT, PAUSE, PullError, Puller};
use crate::handoff_source::STALL_TIMEOUT;
use crate::handoff_source::pages::KEYS_PER_PAGE;

/// The keys to request from a donor without pages, which also lists at most 4 MiB. The others are peeked on a miss.
const MAX_LISTED_KEYS: usize = 200_000;

/// How long such a donor may take: it visits all its entries, for one node after the other.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a long transfer logs its progress.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The result of asking for a page.
enum PageOutcome {
    Copied {
        page: Page,
        without_space: u64,
    },
    /// The donor runs release 0.2 or earlier.
    Unsupported,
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
            let outcome = self.retry(|| self.copy_page(cursor.clone())).await?;
            let PageOutcome::Copied { page, without_space } = outcome else { return self.copy_list().await };
            self.note_total(page.total);
            self.note_done(page.keys.len() as u64, without_space);
            cursor = page.next;
            if cursor.is_none() {
                return Ok(());
            }
        }
    }

    async fn copy_page(&self, cursor: Option<Cursor>) -> Result<PageOutcome, PullError> {
        let cache = &self.puller.cache;
        let (view, member) = self.puller.find_donor(self.donor)?;
        let deadline = after(Instant::now(), CALL_TIMEOUT);
        let request = PageRequest { ring_hash: view.ring_hash(), cursor };
        let call = cache.call_to_peer(view.version(), deadline, request);
        let page = timeout_at(deadline, cache.peers.list_page(&member, call)).await;
        match page.map_err(|_| PeerError::DeadlineExceeded)? {
            Ok(page) => {
                let without_space = self.puller.pull(self.donor, &page.keys).await?;
                Ok(PageOutcome::Copied { page, without_space })
            }
            Err(PageError::Unsupported) => Ok(PageOutcome::Unsupported),
            Err(PageError::Peer(error)) => Err(error.into()),
        }
    }

    /// Copies from a donor without pages. It lists the most recently used keys first, without their usage or size.
    async fn copy_list(&mut self) -> Result<(), PullError> {
        let puller = self.puller;
        let _permit = puller.throttle.whole_list.acquire().await;
        let request = KeysRequest { limit: MAX_LISTED_KEYS };
        let keys = self.retry(|| puller.ask(self.donor, request, LIST_TIMEOUT)).await?;
        self.note_total(keys.len() as u64);
        for keys in keys.chunks(KEYS_PER_PAGE) {
            let offer = |key: &Key| OfferedKey { key: key.clone(), usage: Usage::MIN, size: 0 };
            let page: Vec<OfferedKey> = keys.iter().map(offer).collect();
            let without_space = self.retry(|| puller.pull(self.donor, &page)).await?;
            self.note_done(page.len() as u64, without_space);
        }
        Ok(())
    }

    /// Runs the work for one page when its turn comes, and repeats it until it succeeds or has stalled.
    async fn retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, PullError>
    where
        F: Future<Output = Result<T, PullError>>,
    {
        let cache = &self.puller.cache;
        let mut first_attempt = None;
        loop {
            let permit = self.puller.throttle.pages.acquire().await;
            let since = *first_attempt.get_or_insert_with(Instant::now);
            cache.state.load().previous_rings.prolong(cache.leases.clock().now());
            match attempt().await {
                Err(PullError::NoMember) => return Err(PullError::NoMember),
                Err(error) if since.elapsed() < STALL_TIMEOUT => {
                    tracing::debug!(group = %cache.name, donor = self.donor, %error, "handoff call failed, will retry");
                }
                result => return result,
            }
            drop(permit);
            sleep(PAUSE).await;
        }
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
