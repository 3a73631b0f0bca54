//! A node without a lease keeps its entries if it can prove which purges it has missed, and drops them otherwise (P14).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::selector::Selector;
use groupcache_cluster::settings::{QuorumLoss, Settings};
use groupcache_cluster::view::View;
use groupcache_group::leases::DEFAULT_BOUND;
use groupcache_group::leases::suspension::{DropReason, SuspensionEnd};
use groupcache_ring::voter_history::VoterHistory;
use groupcache_ring::{Member, State};
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use crate::callers::long_deadline;
use crate::network::{Cluster, Message, key, member, settings, view};
use crate::source::counter;

/// Longer than a lease.
const OUTAGE: Duration = Duration::from_secs(6);

/// The keys that each test caches at `n2`.
const KEYS: usize = 20;

/// Three nodes that know each other's logs. `n2` has cached the returned keys.
async fn start_with(settings: Settings) -> (Cluster, Vec<Key>) {
    let cluster = Cluster::with_settings(3, settings).await;
    sleep(DEFAULT_BOUND).await;
    let keys = cluster.keys_owned_by(&[2], KEYS);
    read(&cluster, &keys).await;
    (cluster, keys)
}

/// The same after `n2` was isolated, and has missed a Remove of the first key.
async fn with_missed_remove() -> (Cluster, Vec<Key>) {
    let (cluster, keys) = start_with(settings()).await;
    cluster.network.isolate("n2");
    update(&cluster, &keys[0]).await;
    (cluster, keys)
}

async fn update(cluster: &Cluster, key: &Key) {
    cluster.source.bump(key);
    cluster.remove(0, key).await.unwrap();
}

/// The sum of the keys' counters at `n2`, and the number of loads that reading them takes.
async fn read(cluster: &Cluster, keys: &[Key]) -> (u64, usize) {
    let loads = cluster.source.loads();
    let mut sum = 0;
    for key in keys {
        sum += counter(&cluster.get(2, key).await.unwrap());
    }
    (sum, cluster.source.loads() - loads)
}

/// Connects `n2` again, and returns how its suspension has ended.
async fn heal(cluster: &Cluster) -> SuspensionEnd {
    cluster.network.rejoin("n2");
    cluster.wait_until_serving().await;
    let mut ends = SuspensionEnd::ALL.to_vec();
    ends.retain(|end| cluster.nodes[2].leases().suspensions(*end) > 0);
    assert_eq!(ends.len(), 1, "{ends:?}");
    ends[0]
}

/// The memberships that a control plane publishes after the first one.
struct Publisher {
    sequence: u64,
    history: VoterHistory,
}

impl Publisher {
    fn new(cluster: &Cluster) -> Self {
        let first = cluster.nodes[0].view().unwrap();
        let mut history = VoterHistory::default();
        history.push(first.version(), first.snapshot().voters());
        Publisher { sequence: 1, history }
    }

    /// Lets `n0` and `n1` adopt a settled membership. `n2` gets the newest one with its next heartbeat.
    fn publish(&mut self, cluster: &Cluster, members: &[Member]) {
        self.sequence += 1;
        let snapshot = view("n0", self.sequence, members).snapshot().clone();
        self.history.push(snapshot.version(), snapshot.voters());
        let snapshot = Arc::new(snapshot.with_voter_history(self.history.clone()));
        for at in 0..2 {
            cluster.nodes[at].adopt(Arc::new(View::new(format!("n{at}"), snapshot.clone())));
        }
    }
}

/// Lets `n2` adopt the newest membership.
fn push_to_n2(cluster: &Cluster) {
    let snapshot = cluster.nodes[0].view().unwrap().snapshot().clone();
    cluster.nodes[2].adopt(Arc::new(View::new("n2", Arc::new(snapshot))));
}

#[tokio::test(start_paused = true)]
async fn isolated_nodes_keep_their_entries_and_serve_them_soon_after_they_return() {
    for isolated in [&["n2"][..], &["n1", "n2"], &["n0", "n1", "n2"]] {
        for outage in [OUTAGE, OUTAGE * 10] {
            let (cluster, keys) = start_with(settings()).await;
            isolated.iter().for_each(|node| cluster.network.isolate(node));
            sleep(outage).await;
            assert_eq!(read(&cluster, &keys).await, (0, KEYS), "suspended entries are not served");
            isolated.iter().for_each(|node| cluster.network.rejoin(node));
            let healed = Instant::now();
            assert_eq!(heal(&cluster).await, SuspensionEnd::Resumed);
            assert!(healed.elapsed() < Duration::from_millis(200), "{:?}", healed.elapsed());
            assert_eq!(read(&cluster, &keys).await, (0, 0), "{isolated:?} for {outage:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_catches_up_with_removes_sets_and_prefixes() {
    for on_quorum_loss in [settings().on_quorum_loss, QuorumLoss::ServeStale] {
        let (cluster, keys) = start_with(Settings { on_quorum_loss, ..settings() }).await;
        cluster.network.isolate("n2");
        update(&cluster, &keys[0]).await;
        cluster.source.bump(&keys[1]);
        let value = Bytes::copy_from_slice(&1u64.to_le_bytes());
        cluster.group(1).set(keys[1].clone(), value, long_deadline()).await.unwrap();
        // The longest key is the prefix of no other.
        cluster.source.bump(&keys[KEYS - 1]);
        let selector = Selector::new(Vec::new(), vec![keys[KEYS - 1].to_bytes()]).unwrap();
        cluster.group(0).remove_matching(selector, long_deadline()).await.unwrap();
        assert_eq!(heal(&cluster).await, SuspensionEnd::Resumed);
        assert_eq!(read(&cluster, &keys).await, (3, 3));
        sleep(DEFAULT_BOUND).await;
        assert_eq!(read(&cluster, &keys).await, (3, 0), "the second voter's records are not applied again");
        assert!(cluster.nodes.iter().all(|node| node.leases().log_bytes() == 0));
    }
}

/// Fails if a node resumes after the first page of a log, or if records are lost when a log overflows.
#[tokio::test(start_paused = true)]
async fn a_long_log_is_read_to_its_end_and_a_full_one_flushes_the_group() {
    for (removes, expected_loads) in [(4, 2), (40, KEYS)] {
        let (cluster, keys) = with_missed_remove().await;
        let group = cluster.group(0);
        let remove = |number: usize| {
            let others = (0..250).map(|n| key(&format!("{number}-{n:01000}"))).collect();
            group.remove(others, None, long_deadline())
        };
        assert!(join_all((0..removes).map(remove)).await.iter().all(Result::is_ok));
        update(&cluster, &keys[1]).await;
        assert_eq!(heal(&cluster).await, SuspensionEnd::Resumed);
        assert_eq!(read(&cluster, &keys).await, (2, expected_loads));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_needs_a_majority_of_voters_that_have_not_restarted() {
    let dropped = SuspensionEnd::Dropped(DropReason::LogsMissing);
    for (restarted, end, loads) in [(1, SuspensionEnd::Resumed, 1), (2, dropped, KEYS)] {
        let (mut cluster, keys) = with_missed_remove().await;
        for at in 0..restarted {
            cluster.replace_process(at, 1, &settings());
        }
        sleep(OUTAGE).await;
        assert_eq!(heal(&cluster).await, end);
        assert_eq!(read(&cluster, &keys).await, (1, loads));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_does_not_wait_long_for_a_witness() {
    let (mut cluster, keys) = with_missed_remove().await;
    cluster.replace_process(0, 1, &settings());
    sleep(OUTAGE).await;
    cluster.network.broken_links.lock().insert(("n2".to_owned(), "n1".to_owned()));
    let healed = Instant::now();
    assert_eq!(heal(&cluster).await, SuspensionEnd::Dropped(DropReason::LogsMissing));
    assert!(healed.elapsed() < Duration::from_secs(2), "{:?}", healed.elapsed());
    assert_eq!(read(&cluster, &keys).await, (1, KEYS));
}

/// While it is away, `n0` is the only voter.
#[tokio::test(start_paused = true)]
async fn a_node_that_was_demoted_or_removed_keeps_its_entries() {
    let members = [member(0, State::Active), member(1, State::Active), member(2, State::Joining)];
    for away in [&members[..], &members[..2]] {
        let (cluster, keys) = with_missed_remove().await;
        let mut publisher = Publisher::new(&cluster);
        publisher.publish(&cluster, away);
        update(&cluster, &keys[1]).await;
        publisher.publish(&cluster, &members);
        push_to_n2(&cluster);
        publisher.publish(&cluster, &cluster.members);
        push_to_n2(&cluster);
        assert_eq!(heal(&cluster).await, SuspensionEnd::Resumed);
        assert_eq!(read(&cluster, &keys).await, (2, 2), "{away:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stays_outside_the_membership_frees_its_entries() {
    let (cluster, _) = start_with(settings()).await;
    Publisher::new(&cluster).publish(&cluster, &cluster.members[..2]);
    push_to_n2(&cluster);
    sleep(OUTAGE).await;
    assert_eq!(cluster.group(2).sizes().main_entries, KEYS as u64);
    sleep(OUTAGE * 5).await;
    assert_eq!(cluster.group(2).sizes().main_entries, 0);
}

/// Fails if a node asks only the voters of the memberships that it has seen.
#[tokio::test(start_paused = true)]
async fn a_node_needs_the_voters_of_the_memberships_that_it_has_skipped() {
    let members = [member(0, State::Active), member(1, State::Active), member(2, State::Joining)];
    for (has_history, reason) in [(true, DropReason::LogsMissing), (false, DropReason::HistoryMissing)] {
        let (cluster, keys) = with_missed_remove().await;
        let mut publisher = Publisher::new(&cluster);
        publisher.publish(&cluster, &members);
        update(&cluster, &keys[1]).await;
        if !has_history {
            publisher.history = VoterHistory::default();
        }
        publisher.publish(&cluster, &cluster.members);
        cluster.network.block(Message::Heartbeat, "n0");
        assert_eq!(heal(&cluster).await, SuspensionEnd::Dropped(reason));
        assert_eq!(read(&cluster, &keys).await, (2, KEYS));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_name_another_process_has_had_drops_its_entries() {
    let (cluster, keys) = with_missed_remove().await;
    let own_view = cluster.nodes[2].view().unwrap();
    cluster.nodes[2].adopt(Arc::new(own_view.of_another_process()));
    Publisher::new(&cluster).publish(&cluster, &cluster.members);
    push_to_n2(&cluster);
    assert_eq!(heal(&cluster).await, SuspensionEnd::Dropped(DropReason::Replaced));
    assert_eq!(read(&cluster, &keys).await, (1, KEYS));
}

/// The first Remove reaches `n2` after the second one: from a log if it has succeeded, and otherwise as a repeat.
#[tokio::test(start_paused = true)]
async fn a_late_purge_does_not_clear_the_source_version_of_a_newer_remove() {
    for isolated in ["n2", "n0"] {
        let (cluster, keys) = start_with(settings()).await;
        let removed = &keys[..1];
        cluster.source.versioned.store(true, Ordering::Relaxed);
        cluster.network.isolate(isolated);
        assert_eq!(cluster.remove(0, &removed[0]).await.is_ok(), isolated == "n2");
        // Only heartbeats stay cut, so that the second Remove overtakes the first.
        let voters = ["n0", "n1", "n2"];
        voters.iter().for_each(|voter| cluster.network.block(Message::Heartbeat, voter));
        cluster.network.rejoin(isolated);
        cluster.group(1).remove(removed.to_vec(), Some(10), long_deadline()).await.unwrap();
        voters.iter().for_each(|voter| cluster.network.release(Message::Heartbeat, voter));
        sleep(OUTAGE).await;
        for _ in 0..2 {
            assert_eq!(
                read(&cluster, removed).await,
                (0, 1),
                "version 0 was cached after {isolated} was away"
            );
        }
    }
}
