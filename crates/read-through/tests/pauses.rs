//! Removes and Sets whose coordinator is paused.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::clock::Clock;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::peer::{
    Call, PeerAnswer, PeerError, Peers, PurgeOutcome, PurgeReport, PurgeTarget, Reply, Request, with_deadline,
};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_memory::account::MemoryAccount;
use groupcache_read_through::ReadThrough;
use groupcache_ring::{Member, Snapshot, Version};
use groupcache_store::scale::Scale;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use tokio::time::{Instant, advance, sleep};

/// Longer than the window, and shorter than the lease.
const PAUSE: Duration = Duration::from_secs(2);
const LONG: Duration = Duration::from_secs(60);

/// Peers that acknowledge every purge after a moment.
#[derive(Default)]
struct HealthyPeers {
    purges: AtomicUsize,
}

impl Peers for HealthyPeers {
    fn call<'a>(&'a self, _: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        with_deadline(call.deadline, async move {
            assert!(matches!(call.request, Request::Purge(_)), "{call:?}");
            self.purges.fetch_add(1, Ordering::SeqCst);
            sleep(Duration::from_millis(10)).await;
            Ok(Reply {
                version: call.version,
                answer: PeerAnswer::Purge(PurgeOutcome::Purged(PurgeReport::default()).into()),
            })
        })
    }
}

fn key() -> Key {
    Key::new("k", 8).expect("a valid key")
}

/// The group on the first of these members, all of which are voters.
fn start(names: &[&str], peers: Arc<HealthyPeers>, clock: Clock) -> (Arc<ReadThrough>, Arc<Leases>) {
    let version = Version::new(1, 1);
    let members = names.iter().map(|name| Member::active(*name, format!("{name}:1"))).collect();
    let voters = names.iter().map(ToString::to_string).collect();
    let snapshot = Snapshot::new("u", version, version, voters, members).expect("a valid snapshot");
    let view = Arc::new(View::new(names[0], Arc::new(snapshot)));
    let leases = Leases::new(clock);
    leases.adopt(&view, || ());
    let term = leases.heartbeat_plan().expect("there are voters").term;
    for voter in names {
        leases.add_lease(voter, term, leases.clock().now(), LONG, || (), |_| ());
    }
    let loader = Arc::new(FnLoader::new("none", |_| async { Ok(Loaded::not_found()) }));
    let group = ReadThrough::new(
        Settings::new("g", 1 << 20),
        loader,
        None,
        peers,
        leases.clone(),
        Scale::FULL,
        &MemoryAccount::unlimited(),
    );
    group.adopt(view);
    (group, leases)
}

#[tokio::test(start_paused = true)]
async fn a_remove_that_was_paused_repeats_its_round_and_fences_nobody() {
    let peers = Arc::new(HealthyPeers::default());
    let (group, leases) = start(&["a", "b", "c"], peers.clone(), Clock::runtime());
    let remove = tokio::spawn(async move { group.remove(vec![key()], None, Instant::now() + LONG).await });
    while peers.purges.load(Ordering::SeqCst) < 2 {
        tokio::task::yield_now().await;
    }
    advance(PAUSE).await;
    assert_eq!(remove.await.unwrap(), Ok(()));
    assert_eq!(peers.purges.load(Ordering::SeqCst), 4, "late acknowledgements do not count");
    assert_eq!(leases.last_fenced("b"), None);
}

/// Pauses a Set on a single node when it reads the clock for the `nth` time after its call, and removes the key
/// meanwhile if `removes`. Returns whether the value is stored; `None` if the Set does not read the clock that often.
async fn set_with_pause(nth: usize, removes: bool) -> Option<bool> {
    let paused = Arc::new(Mutex::new((Duration::ZERO, None::<(usize, Arc<ReadThrough>)>)));
    let state = paused.clone();
    let clock = Clock::new(move || {
        let due = state.lock().1.take_if(|(left, _)| {
            *left -= 1;
            *left == 0
        });
        if let Some((_, group)) = due {
            state.lock().0 = PAUSE;
            if removes {
                group.purge(&PurgeTarget::Keys([key()].into()), Duration::ZERO, None, false);
            }
        }
        Instant::now() + state.lock().0
    });
    let (group, _) = start(&["a"], Arc::default(), clock);
    paused.lock().1 = Some((1 + nth, group.clone()));
    let set = group.set(key(), Bytes::from("old").into(), (Instant::now() + LONG).into());
    assert_eq!(set.await, Ok(()));
    let was_paused = paused.lock().1.take().is_none();
    was_paused.then(|| group.cached(key().as_bytes(), Origin::Client).is_some())
}

#[tokio::test(start_paused = true)]
async fn a_late_set_on_a_single_node_is_stored_only_if_no_remove_overtook_it() {
    let mut nth = 1;
    let mut stored = 0;
    while let Some(is_stored) = set_with_pause(nth, true).await {
        assert!(!is_stored, "paused at reading {nth} of the clock");
        stored += usize::from(set_with_pause(nth, false).await == Some(true));
        nth += 1;
    }
    assert!(stored >= 3, "{stored} of {nth}");
}
