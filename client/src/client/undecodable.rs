//! Removes cached values that this build of the application cannot decode, at a bounded rate.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::client::Client;

/// Younger values stay. So two builds that cannot read each other's values remove a key about this often.
const MIN_AGE: Duration = Duration::from_secs(10);

/// A deploy that makes every value undecodable must not flood the cluster with Removes.
const MAX_REMOVES: usize = 16;

/// The token may not allow Remove.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct UndecodableValues(Mutex<Removes>);

#[derive(Debug, Default)]
struct Removes {
    running: BTreeSet<(String, Bytes)>,
    paused_until: Option<Instant>,
}

/// Removes a value of this age in the background, if the limits allow it.
pub(super) fn remove(client: &Client, group: &str, key: Bytes, age: Duration) {
    let id = (group.to_owned(), key);
    let mut removes = client.inner.undecodable.0.lock();
    let is_paused = removes.paused_until.is_some_and(|until| Instant::now() < until);
    if age < MIN_AGE
        || is_paused
        || removes.running.len() >= MAX_REMOVES
        || !removes.running.insert(id.clone())
    {
        return;
    }
    drop(removes);
    let client = client.clone();
    tokio::spawn(async move {
        let (group, key) = &id;
        let result = client.remove(group, key.clone()).await;
        let mut removes = client.inner.undecodable.0.lock();
        removes.running.remove(&id);
        if let Err(error) = result {
            removes.paused_until = Some(Instant::now() + PAUSE_AFTER_FAILURE);
            tracing::warn!(group, %error, "failed to remove a cached value that cannot be decoded");
        }
    });
}
