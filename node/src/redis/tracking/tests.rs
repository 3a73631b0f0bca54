//! Tests that each client gets every invalidation that affects it.

use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::NoPeers;
use groupcache_cluster::settings::Settings;
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_store::value::Key;
use tokio::sync::broadcast::Sender;

use super::*;
use crate::access::Access;
use crate::calls::incoming::Incoming;
use crate::redis::database::DatabaseGroups;

const WINDOW: Duration = Duration::from_secs(1);

/// A running tracker for the group `g`, and the sender of its purges.
fn tracker(max_bytes: usize) -> (Sender<Arc<Purge>>, Arc<Tracker>) {
    let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::standalone()));
    let loader = FnLoader::new("source", |_| async { Ok(Loaded::not_found()) });
    groups.configure(vec![(Settings::new("g", 1 << 20), Loading::ByLoader(Arc::new(loader)))]);
    let calls = Calls::new(Arc::clone(&groups), Incoming::new(1 << 20), Access::open());
    let database = Database::new(groups, DatabaseGroups::default());
    let purges = Sender::new(4);
    let tracker = Arc::new(Tracker::new(calls, database, max_bytes, WorkingMemory::unlimited()));
    let receiver = purges.subscribe();
    let running = Arc::clone(&tracker);
    tokio::spawn(async move { running.run(receiver).await });
    (purges, tracker)
}

fn client(tracker: &Arc<Tracker>) -> Tracking {
    Tracking::begin(tracker, None, &[]).unwrap()
}

fn name(name: &str) -> TrackedName {
    TrackedName { group: name.split(':').next().unwrap().into(), name: name.to_owned().into() }
}

fn read(client: &Tracking, keys: &[&str]) {
    client.note_reads(&keys.iter().copied().map(name).collect::<Vec<_>>());
}

const IDLE: Delivery = Delivery { ahead: false, in_order: true };

fn in_order(push: Push) -> Reply {
    let Push::InOrder(message) = push else { panic!("{push:?}") };
    message
}

fn message(client: &mut Tracking) -> Option<Reply> {
    client.take_push(IDLE).map(in_order)
}

async fn next(client: &mut Tracking) -> Reply {
    in_order(client.next(IDLE).await)
}

fn invalidate(keys: Reply) -> Reply {
    Reply::Push(vec![Reply::text("invalidate"), keys])
}

fn purge(keys: &[&str]) -> Arc<Purge> {
    let keys: Vec<_> = keys.iter().map(|key| Key::new((*key).to_owned(), 100).unwrap()).collect();
    let what = if keys.is_empty() { PurgeTarget::Group } else { PurgeTarget::Keys(keys.into()) };
    Arc::new(Purge { names: [Arc::from("g")].into(), what, window: WINDOW })
}

fn forget(keys: &[&'static str]) -> Reply {
    invalidate(Reply::Array(keys.iter().map(|key| Reply::Bulk((*key).into())).collect()))
}

fn forget_all() -> Reply {
    invalidate(Reply::Nil)
}

/// Catches: a per-client limit without a global one, and keys evicted while a client still waits for their values.
#[tokio::test]
async fn with_too_many_keys_the_oldest_are_invalidated_and_the_last_stay_tracked() {
    let (purges, tracker) = tracker(500);
    let mut first = client(&tracker);
    let mut second = client(&tracker);
    read(&first, &["g:a", "g:b"]);
    read(&second, &["g:b", "g:c"]);
    assert_eq!((message(&mut first), message(&mut second)), (None, None));
    read(&second, &["g:d", "g:e"]);
    assert_eq!(
        (message(&mut first), message(&mut second)),
        (Some(forget(&["g:a", "g:b"])), Some(forget(&["g:b"])))
    );
    purges.send(purge(&["a", "b", "d"])).unwrap();
    assert_eq!((next(&mut second).await, message(&mut first)), (forget(&["g:d"]), None));
}

/// Catches: unbounded pending invalidations for a client that does not read.
#[tokio::test]
async fn a_client_that_falls_behind_on_many_keys_invalidates_all() {
    let (_purges, tracker) = tracker(0);
    let mut reader = client(&tracker);
    let keys: Vec<_> = (0..10_000).map(|n| name(&format!("g:{n}"))).collect();
    reader.note_reads(&keys);
    assert_eq!((message(&mut reader), message(&mut reader)), (Some(forget_all()), None));
    reader.note_reads(&keys[..1]);
    assert_eq!(message(&mut reader), Some(forget(&["g:0"])));
}

/// Catches: a client that keeps a value which another node still served after a Flush, and a Flush that swallows a
/// preceding Remove.
#[tokio::test(start_paused = true)]
async fn a_purge_is_repeated_when_its_window_is_over() {
    let (purges, tracker) = tracker(1 << 20);
    let mut client = client(&tracker);
    let started = Instant::now();
    read(&client, &["g:a"]);
    purges.send(purge(&["a"])).unwrap();
    assert_eq!(next(&mut client).await, forget(&["g:a"]));
    tokio::time::sleep(WINDOW / 2).await;
    purges.send(purge(&[])).unwrap();
    assert_eq!(next(&mut client).await, forget_all());
    read(&client, &["g:a"]);
    assert_eq!((next(&mut client).await, started.elapsed().as_millis() / 100), (forget(&["g:a"]), 10));
    read(&client, &["g:a"]);
    assert_eq!((next(&mut client).await, started.elapsed().as_millis() / 100), (forget_all(), 15));
}

/// Catches: purges that were missed, and with them the values that were read while their windows were open.
#[tokio::test(start_paused = true)]
async fn clients_forget_all_keys_after_missed_purges_and_when_their_windows_are_over() {
    let (purges, tracker) = tracker(1 << 20);
    let mut client = client(&tracker);
    let started = Instant::now();
    read(&client, &["g:a"]);
    for _ in 0..10 {
        purges.send(purge(&["x"])).unwrap();
    }
    assert_eq!((next(&mut client).await, started.elapsed()), (forget_all(), Duration::ZERO));
    read(&client, &["g:a"]);
    assert_eq!((next(&mut client).await, started.elapsed().as_millis() / 100), (forget_all(), 10));
}

/// Catches: an expiry that is noticed only when the one before it has passed.
#[tokio::test(start_paused = true)]
async fn keys_are_invalidated_when_they_expire_the_first_one_first() {
    let (_purges, tracker) = tracker(1 << 20);
    let mut reader = client(&tracker);
    let mut follower = Tracking::begin(&tracker, None, &["BCAST".into()]).unwrap();
    let started = Instant::now();
    read(&reader, &["g:a", "g:b"]);
    reader.note_expiry(&name("g:a"), started + 9 * WINDOW);
    // The tracker waits for this expiry from now on.
    tokio::time::sleep(WINDOW).await;
    reader.note_expiry(&name("g:b"), started + 3 * WINDOW);
    follower.note_expiry(&name("g:c"), started + 5 * WINDOW);
    for (key, seconds) in [("g:b", 3), ("g:c", 5), ("g:a", 9)] {
        let client = if key == "g:c" { &mut follower } else { &mut reader };
        assert_eq!((next(client).await, started.elapsed().as_millis() / 100), (forget(&[key]), seconds * 10));
    }
}

/// Catches: a Flush or a removal by tag that empties the caches of other groups' clients.
#[tokio::test(start_paused = true)]
async fn a_purge_of_one_group_leaves_the_keys_of_others() {
    let (purges, tracker) = tracker(1 << 20);
    let mut both = client(&tracker);
    let mut other = client(&tracker);
    read(&both, &["g:a", "h:a"]);
    read(&other, &["h:a"]);
    purges.send(purge(&[])).unwrap();
    assert_eq!((next(&mut both).await, message(&mut other)), (forget(&["g:a"]), None));
    purges.send(Arc::new(Purge { names: [Arc::from("h")].into(), ..Purge::clone(&purge(&["a"])) })).unwrap();
    assert_eq!((next(&mut both).await, next(&mut other).await), (forget(&["h:a"]), forget(&["h:a"])));
}

/// Catches: an unbounded queue, and a merged purge that replaces another group's.
#[tokio::test]
async fn too_many_repeats_are_merged_by_group() {
    let mut repeats = VecDeque::new();
    for group in ["g", "h"].repeat(MAX_PURGES) {
        let purge = Purge { names: [Arc::from(group)].into(), ..Purge::clone(&purge(&["a"])) };
        repeat_later(&mut repeats, Arc::new(purge), Vec::new());
    }
    let merged = repeats.iter().filter(|repeat| matches!(repeat.purge.what, PurgeTarget::Group));
    assert_eq!(merged.map(|repeat| &*repeat.purge.names[0]).collect::<Vec<_>>(), ["g", "h"]);
    assert_eq!(repeats.len(), MAX_PURGES + 2);
}

/// Catches: a client that caches nothing, and still makes the writes of key-value groups come to its node.
#[tokio::test]
async fn with_optin_the_node_listens_only_once_the_client_caches() {
    let (_purges, tracker) = tracker(1 << 20);
    let mut client = Tracking::begin(&tracker, None, &["OPTIN".into()]).unwrap();
    client.listen(tracker.calls.groups()).await;
    assert!(client.listening.is_none());
    client.selection.set_caching(Caching::Yes);
    client.listen(tracker.calls.groups()).await;
    assert!(client.listening.is_some());
}
