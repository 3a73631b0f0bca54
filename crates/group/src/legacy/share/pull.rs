//! Completes this node's share of an Owned group without a loader: after a change of the ring, after it has dropped its
//! entries, and after Sets that went to other nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, stream};
use groupcache_cluster::replica::WantedShare;
use groupcache_ring::State;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::legacy::share::Share;
use crate::legacy::share::search::keepers;
use crate::legacy::{CacheKind, KeyValueEngine, KeyValueGroup};

/// How long rollouts and readiness wait for members that do not answer. Copying goes on while they are members.
const PATIENCE: Duration = Duration::from_secs(10);

/// Keys that are fetched at the same time.
const CONCURRENT_SEARCHES: usize = 16;

/// The copying of a share, from one member after the other.
pub(super) struct Pull {
    epoch: u64,
    /// The members whose entries are here.
    done: BTreeSet<String>,
    began: Instant,
    last_success: Instant,
}

impl KeyValueGroup {
    /// Tries once to copy the share from each member that is left.
    pub(super) async fn pull_share(&self, share: &Share, pull: &mut Option<Pull>) {
        let (epoch, wanted) = {
            let progress = share.progress.lock();
            if progress.is_complete {
                return;
            }
            (progress.epoch, WantedShare { ring: progress.ring.0, former_ring: progress.former_ring.clone() })
        };
        let Some(view) = self.view().filter(|view| view.holders_hash() == wanted.ring) else { return };
        pull.take_if(|pull| pull.epoch != epoch);
        let now = Instant::now();
        let pull = pull.get_or_insert(Pull { epoch, done: BTreeSet::new(), began: now, last_success: now });
        let mut left = if view.my_state() == Some(State::Active) { keepers(&view) } else { Vec::new() };
        left.retain(|member| !pull.done.contains(&member.name));
        // Members that leave have little time. Of the others, each node begins with another one.
        left.sort_by_key(|member| (member.state != State::Draining, *member.name < *view.me(), &member.name));
        for member in &left {
            if share.progress.lock().epoch != epoch {
                return;
            }
            if self.copy_from(member, Some(&wanted), |_, _| ()).await {
                pull.done.insert(member.name.clone());
                pull.last_success = Instant::now();
            }
        }
        left.retain(|member| !pull.done.contains(&member.name));
        let mut progress = share.progress.lock();
        if progress.epoch != epoch || (!left.is_empty() && pull.last_success.elapsed() < PATIENCE) {
            return;
        }
        progress.is_complete = left.is_empty();
        if left.is_empty() {
            let (entries, seconds) = (self.caches().main.entries(), pull.began.elapsed().as_secs_f64());
            tracing::info!(group = %self.name, entries, seconds, "this node has its share of the entries");
        } else if progress.is_copying {
            let members: Vec<&str> = left.iter().map(|member| &*member.name).collect();
            tracing::warn!(group = %self.name, ?members, "going on without the entries of members that do not answer");
        }
        (progress.is_copying, progress.is_new) = (false, false);
    }

    /// Fetches the values that Sets have stored at other nodes, although this one is a holder (S3).
    pub(super) async fn fetch_skipped(&self, whole: &KeyValueEngine, share: &Share) {
        let skipped: Vec<(Key, u64)> = share.progress.lock().skipped.clone().into_iter().collect();
        let fetch = |(key, number)| self.fetch_one_skipped(whole, share, key, number);
        stream::iter(skipped).map(fetch).buffer_unordered(CONCURRENT_SEARCHES).collect::<Vec<_>>().await;
    }

    /// Returns `None` if the key has to be tried again.
    async fn fetch_one_skipped(
        &self,
        whole: &KeyValueEngine,
        share: &Share,
        key: Key,
        number: u64,
    ) -> Option<()> {
        let fence = self.copy_fence(whole)?;
        if let Some(entry) = self.search(whole, &key).await?.entry {
            self.store_copied(whole, CacheKind::Main, &key, &entry, fence)?;
        }
        let is_holder = share.is_holder(&*self.view()?, &key);
        let mut progress = share.progress.lock();
        progress.has_surplus |= !is_holder;
        if progress.skipped.get(&key) == Some(&number) {
            progress.skipped.remove(&key);
        }
        Some(())
    }
}
