//! Delays readiness until every key-value group is in sync on this node.
//!
//! Until then the node reads values from other nodes and accepts no writes, so clients are better served elsewhere.
//! There is no timeout, because copying a group can take arbitrarily long.

use std::sync::Arc;
use std::time::Duration;

use groupcache_group::groups::Groups;
use groupcache_process::readiness::{Condition, Readiness};
use tokio::time::sleep;

/// Interval for updating the readiness condition.
const UPDATE_INTERVAL: Duration = Duration::from_millis(50);

/// Maintains a readiness condition that is met while every key-value group is in sync.
pub(crate) fn update_readiness(
    readiness: &Readiness,
    groups: Arc<Groups>,
) -> impl Future<Output = ()> + use<> {
    let condition = readiness.condition("groups", "starting");
    async move { update(&condition, &groups).await }
}

async fn update(condition: &Condition, groups: &Groups) {
    let mut adopted = groups.subscribe();
    loop {
        let reason = match groups.view() {
            // Groups are configured before the membership is adopted.
            None => Some("there is no membership yet".to_owned()),
            Some(_) => groups.waiting_for(),
        };
        match reason {
            Some(reason) => condition.unmet(reason),
            None => condition.met(),
        }
        if groups.all().iter().any(|group| group.is_key_value()) {
            sleep(UPDATE_INTERVAL).await;
        } else if adopted.changed().await.is_err() {
            return;
        }
    }
}
