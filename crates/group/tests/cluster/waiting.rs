//! The memory that a GetMany uses while it waits for a slow key.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::loader::{FnLoader, LoadRequest, Loaded};
use groupcache_group::group::Group;
use tokio::sync::Semaphore;

use crate::network::{default_deadline, eventually, key, settings};

const VALUE_BYTES: usize = 100_000;

/// A value that decrements the counter when it is dropped.
struct CountedValue(Arc<AtomicUsize>, Vec<u8>);

impl AsRef<[u8]> for CountedValue {
    fn as_ref(&self) -> &[u8] {
        &self.1
    }
}

impl Drop for CountedValue {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Fails if the call holds all values that have arrived until the slow one has.
#[tokio::test(start_paused = true)]
async fn a_get_many_holds_at_most_one_answer_in_memory_while_a_key_is_slow() {
    let alive = Arc::new(AtomicUsize::new(0));
    let loads = Arc::new(AtomicUsize::new(0));
    let release = Arc::new(Semaphore::new(0));
    let loader = FnLoader::new("source", {
        let alive = alive.clone();
        let loads = loads.clone();
        let release = release.clone();
        move |request: LoadRequest| {
            let alive = alive.clone();
            let loads = loads.clone();
            let release = release.clone();
            async move {
                loads.fetch_add(1, Ordering::SeqCst);
                if request.key.as_bytes() == b"slow" {
                    release.acquire().await.unwrap().forget();
                }
                alive.fetch_add(1, Ordering::SeqCst);
                Ok(Loaded::value(Bytes::from_owner(CountedValue(alive, vec![0; VALUE_BYTES]))))
            }
        }
    });
    let group = Group::alone(settings(), Arc::new(loader));
    let others = (0..50).map(|n| key(&format!("{n}")));
    let keys: Vec<_> = [key("0"), key("slow")].into_iter().chain(others).collect();
    let max_bytes = VALUE_BYTES * 10;
    let call = tokio::spawn({
        let group = group.clone();
        async move { group.get_many(&keys, Origin::Client, default_deadline(), max_bytes).await }
    });
    eventually(|| loads.load(Ordering::SeqCst) > 10 && group.sizes().flights == 1).await;
    eventually(|| alive.load(Ordering::SeqCst) <= 10).await;
    release.add_permits(1);
    let results = call.await.unwrap();
    assert_eq!(results.len(), 10);
    assert!(results.iter().all(Result::is_ok));
    drop(results);
    eventually(|| alive.load(Ordering::SeqCst) == 0).await;
}
