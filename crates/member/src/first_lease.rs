//! Delays the readiness of a new node until it holds a read lease and, if it is a voter, renews those of others.
//!
//! Without a lease, a node loads on every Get and caches nothing, so clients are better served elsewhere. And a rolling
//! restart stops the next voter as soon as this one is ready, which must leave a majority. The wait has a timeout: if
//! no node can get a lease, the whole cluster would otherwise stay unready.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::view::View;
use groupcache_group::groups::Groups;
use groupcache_process::readiness::Condition;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Timeout, in staleness bounds. A new voter grants no leases for one bound; the rest allows for joining.
const MAX_BOUNDS: u32 = 3;

/// Interval for checking the lease.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Meets the condition once the node holds a lease and can vote, or after `MAX_BOUNDS` staleness bounds as a member.
/// The time for which the operator holds the node does not count, because it cannot get a lease then.
pub(crate) async fn wait(condition: Condition, groups: Arc<Groups>, is_held: watch::Receiver<bool>) {
    let mut adopted = groups.subscribe();
    while groups.view().is_none_or(|view| view.my_state().is_none()) {
        if adopted.changed().await.is_err() {
            return;
        }
    }
    let leases = groups.leases();
    let mut start = Instant::now();
    while !leases.serves_now() || is_starting_voter(&groups) {
        if *is_held.borrow() {
            start = Instant::now();
        }
        if start.elapsed() >= leases.bound() * MAX_BOUNDS {
            if !leases.serves_now() {
                tracing::warn!(
                    "ready, but still without a read lease: every Get causes a load, and nothing is cached"
                );
            }
            break;
        }
        sleep(CHECK_INTERVAL).await;
    }
    condition.met();
    // A dropped condition counts as not met.
    std::future::pending::<()>().await;
    drop(condition);
}

/// True while other nodes count on this node's vote, and it cannot renew their leases yet (G4).
fn is_starting_voter(groups: &Groups) -> bool {
    let is_voter = |view: Arc<View>| view.snapshot().voters().iter().any(|voter| voter == view.me());
    groups.view().is_some_and(is_voter) && groups.leases().withholds_renewals()
}

#[cfg(test)]
mod tests {
    use groupcache_cluster::clock::Clock;
    use groupcache_cluster::peer::NoPeers;
    use groupcache_group::leases::Leases;
    use groupcache_process::readiness::Readiness;
    use tokio::task::JoinHandle;
    use tokio::time::timeout;

    use super::*;

    fn spawn_wait(
        readiness: &Readiness,
        groups: &Arc<Groups>,
        is_held: &watch::Sender<bool>,
    ) -> JoinHandle<()> {
        tokio::spawn(wait(readiness.condition("grants", "none yet"), Arc::clone(groups), is_held.subscribe()))
    }

    /// Catches: a node that is ready the moment it is released, before it has had time to get a lease.
    #[tokio::test(start_paused = true)]
    async fn the_time_for_the_first_lease_starts_when_a_hold_ends() {
        let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::new(Clock::runtime())));
        let readiness = Readiness::new();
        let is_held = watch::Sender::new(true);
        let waiting = spawn_wait(&readiness, &groups, &is_held);
        groups.adopt(Arc::new(View::alone("a").unwrap()));
        let longest = groups.leases().bound() * MAX_BOUNDS;
        sleep(2 * longest).await;
        is_held.send_replace(false);
        timeout(longest - 2 * CHECK_INTERVAL, readiness.ready()).await.expect_err("no lease was granted");
        timeout(4 * CHECK_INTERVAL, readiness.ready()).await.expect("it has waited long enough");
        waiting.abort();
    }

    /// Catches: a node that starts the timeout before it has a membership, and is ready before its first lease can
    /// arrive.
    #[tokio::test(start_paused = true)]
    async fn the_time_for_the_first_lease_starts_with_the_membership() {
        let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::new(Clock::runtime())));
        let readiness = Readiness::new();
        let waiting = spawn_wait(&readiness, &groups, &watch::Sender::new(false));
        let longest = groups.leases().bound() * MAX_BOUNDS;
        sleep(2 * longest).await;
        groups.adopt(Arc::new(View::alone("a").unwrap()));
        timeout(longest - CHECK_INTERVAL, readiness.ready()).await.expect_err("no lease was granted");
        timeout(2 * CHECK_INTERVAL, readiness.ready()).await.expect("it has waited long enough");
        waiting.abort();
    }

    /// Catches: a restarted voter that is ready with a lease from the others. Stopping one then ends all leases.
    #[tokio::test(start_paused = true)]
    async fn a_voter_with_a_lease_is_ready_only_when_it_renews_leases_itself() {
        let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::new(Clock::runtime())));
        let readiness = Readiness::new();
        let waiting = spawn_wait(&readiness, &groups, &watch::Sender::new(false));
        groups.adopt(Arc::new(View::alone("a").unwrap()));
        let leases = groups.leases();
        let bound = groups.leases().bound();
        sleep(bound / 2).await;
        leases.add_lease(
            "a",
            leases.heartbeat_plan().unwrap().term,
            leases.clock().now(),
            bound,
            || {},
            |_| {},
        );
        assert!(leases.serves_now());
        timeout(bound / 2, readiness.ready()).await.expect_err("it withholds renewals");
        timeout(bound / 4, readiness.ready()).await.expect("it renews leases");
        waiting.abort();
    }
}
