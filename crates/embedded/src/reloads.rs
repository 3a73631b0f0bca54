//! Loads a key on this instance if its cached value does not fit this build's type, and has that value replaced.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use groupcache_cluster::answer::GetError;
use groupcache_cluster::loader::{LoadRequest, Loader};
use groupcache_group::group::Group;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Key, Outcome};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

/// Younger values stay. So two builds that cannot read each other's values remove a key about this often.
const MIN_AGE: Duration = Duration::from_secs(10);

/// A deploy that outdates every value must flood neither the source nor the cluster.
const MAX_LOADS: usize = 64;
const MAX_REMOVES: usize = 16;

const REMOVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The direct loads of one group. One runs at a time for each key, and the calls that arrive meanwhile share the next.
pub(crate) struct Reloads {
    loader: Arc<dyn Loader>,
    by_key: Mutex<HashMap<Key, Weak<LastLoad>>>,
    started: AtomicU64,
    loads: Semaphore,
    removes: Arc<Semaphore>,
}

/// Locked while a load runs.
type LastLoad = tokio::sync::Mutex<Option<FinishedLoad>>;

struct FinishedLoad {
    number: u64,
    result: Result<Outcome, GetError>,
}

impl Reloads {
    pub(crate) fn new(loader: Arc<dyn Loader>) -> Self {
        Reloads {
            loader,
            by_key: Mutex::default(),
            started: AtomicU64::new(0),
            loads: Semaphore::new(MAX_LOADS),
            removes: Arc::new(Semaphore::new(MAX_REMOVES)),
        }
    }

    /// Returns the result of a load that starts after this call, because a Remove may have outdated an earlier one.
    pub(crate) async fn load(&self, group: Arc<Group>, key: Key, age: Duration) -> Result<Outcome, GetError> {
        let earliest = self.started.load(Ordering::SeqCst);
        let last = self.last_load(&key);
        let mut last = last.lock().await;
        if let Some(load) = last.as_ref().filter(|load| load.number >= earliest) {
            return load.result.clone();
        }
        let _permit = self.loads.acquire().await;
        let number = self.started.fetch_add(1, Ordering::SeqCst);
        let result = self.call_loader(&group, key.clone()).await;
        if result.is_ok() && age >= MIN_AGE {
            self.remove(group, key);
        }
        last.insert(FinishedLoad { number, result }).result.clone()
    }

    fn last_load(&self, key: &Key) -> Arc<LastLoad> {
        let mut by_key = self.by_key.lock();
        if let Some(last) = by_key.get(key).and_then(Weak::upgrade) {
            return last;
        }
        if by_key.len() == by_key.capacity() {
            by_key.retain(|_, last| last.strong_count() > 0);
        }
        let last = Arc::default();
        by_key.insert(key.clone(), Arc::downgrade(&last));
        last
    }

    async fn call_loader(&self, group: &Group, key: Key) -> Result<Outcome, GetError> {
        let settings = group.settings();
        let deadline = Instant::now() + settings.load_timeout;
        let loading = self
            .loader
            .load(LoadRequest { group: Arc::clone(&settings.name), key, deadline }, Metadata::NONE);
        let result = timeout_at(deadline, loading).await.map_err(|_| GetError::DeadlineExceeded)?;
        Ok(result.map_err(|failure| failure.error)?.into_loaded()?.outcome)
    }

    fn remove(&self, group: Arc<Group>, key: Key) {
        let Ok(permit) = Arc::clone(&self.removes).try_acquire_owned() else { return };
        tokio::spawn(async move {
            // After a failure, the next Get tries again.
            let _ = group.remove(vec![key], None, Instant::now() + REMOVE_TIMEOUT).await;
            drop(permit);
        });
    }
}
