//! How an application reads the database for a group with the Caller loader.

use bytes::Bytes;
use groupcache_client::client::Loaded;

use crate::plan::OPERATOR;
use crate::shared::Shared;
use crate::{tags, values};

/// The current value of a key with its tags, for the Rust client.
pub(super) fn load(shared: &Shared, key: usize) -> Loaded {
    let loaded = read(shared, key).map_or_else(Loaded::not_found, Loaded::value);
    loaded.with_tags(tags::metadata(&shared.plan, key).tags())
}

/// The current value of a key; `None` if it is deleted.
pub(super) fn read(shared: &Shared, key: usize) -> Option<Bytes> {
    let counter = shared.database.lock().newest(key, |_| true).unwrap_or(0);
    shared.note("a client loads", OPERATOR, key as u64, counter);
    shared.checker.lock().stats.getter_loads += 1;
    if shared.plan.is_absent(counter) { None } else { Some(values::value(&shared.plan, key, counter)) }
}
