//! Tests that each client gets every invalidation that affects it.

use std::time::Duration;

use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_group::peer::NoPeers;
use groupcache_group::value::Key;
use tokio::sync::broadcast::Sender;

use super::*;
use crate::redis::database::DatabaseGroups;

const WINDOW: Duration = Duration::from_secs(1);

/// A running tracker for the group `g`, and the sender of its purges.
fn tracker(max_bytes: usize) -> (Sender<Arc<Purge>>, Arc<Tracker>) {
    let groups = Arc::new(Groups::new(Arc::new(NoPeers), Leases::standalone()));
    let database = Database::new(groups, DatabaseGroups::default());
    let purges = Sender::new(4);
    let tracker = Arc::new(Tracker::new(database, max_bytes));
    let receiver = purges.subscribe();
    let running = Arc::clone(&tracker);
    tokio::spawn(async move { running.run(receiver).await });
    (purges, tracker)
}

fn client(tracker: &Arc<Tracker>) -> Tracking {
    Tracking::begin(tracker, &[]).unwrap()
}

fn read(client: &Tracking, keys: &[&'static str]) {
    let keys: Vec<Bytes> = keys.iter().map(|key| Bytes::from_static(key.as_bytes())).collect();
    client.note_reads(keys.iter());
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
    let first = client(&tracker);
    let second = client(&tracker);
    read(&first, &["g:a", "g:b"]);
    read(&second, &["g:b", "g:c"]);
    assert_eq!((first.message(), second.message()), (None, None));
    read(&second, &["g:d", "g:e"]);
    assert_eq!((first.message(), second.message()), (Some(forget(&["g:a", "g:b"])), Some(forget(&["g:b"]))));
    purges.send(purge(&["a", "b", "d"])).unwrap();
    assert_eq!((second.next().await, first.message()), (forget(&["g:d"]), None));
}

/// Catches: unbounded pending invalidations for a client that does not read.
#[tokio::test]
async fn a_client_that_falls_behind_on_many_keys_invalidates_all() {
    let (_purges, tracker) = tracker(0);
    let reader = client(&tracker);
    let keys: Vec<Bytes> = (0..10_000).map(|n| format!("g:{n}").into()).collect();
    reader.note_reads(keys.iter());
    assert_eq!((reader.message(), reader.message()), (Some(forget_all()), None));
    reader.note_reads(keys[..1].iter());
    assert_eq!(reader.message(), Some(forget(&["g:0"])));
}

/// Catches: a client that keeps a value which another node still served after a Flush, and a Flush that swallows a
/// preceding Remove.
#[tokio::test(start_paused = true)]
async fn a_purge_is_repeated_when_its_window_is_over() {
    let (purges, tracker) = tracker(1 << 20);
    let client = client(&tracker);
    let started = Instant::now();
    read(&client, &["g:a"]);
    purges.send(purge(&["a"])).unwrap();
    assert_eq!(client.next().await, forget(&["g:a"]));
    tokio::time::sleep(WINDOW / 2).await;
    purges.send(purge(&[])).unwrap();
    assert_eq!(client.next().await, forget_all());
    read(&client, &["g:a"]);
    assert_eq!((client.next().await, started.elapsed().as_millis() / 100), (forget(&["g:a"]), 10));
    read(&client, &["g:a"]);
    assert_eq!((client.next().await, started.elapsed().as_millis() / 100), (forget_all(), 15));
}

/// Catches: purges that were missed, and with them the values that were read while their windows were open.
#[tokio::test(start_paused = true)]
async fn clients_forget_all_keys_after_missed_purges_and_when_their_windows_are_over() {
    let (purges, tracker) = tracker(1 << 20);
    let client = client(&tracker);
    let started = Instant::now();
    for _ in 0..10 {
        purges.send(purge(&["x"])).unwrap();
    }
    assert_eq!((client.next().await, started.elapsed()), (forget_all(), Duration::ZERO));
    assert_eq!((client.next().await, started.elapsed().as_millis() / 100), (forget_all(), 10));
}

/// Catches: an expiry that is noticed only when the one before it has passed.
#[tokio::test(start_paused = true)]
async fn keys_are_invalidated_when_they_expire_the_first_one_first() {
    let (_purges, tracker) = tracker(1 << 20);
    let reader = client(&tracker);
    let follower = Tracking::begin(&tracker, &["BCAST".into()]).unwrap();
    let started = Instant::now();
    read(&reader, &["g:a", "g:b"]);
    reader.note_expiry(&"g:a".into(), started + 9 * WINDOW);
    // The tracker waits for this expiry from now on.
    tokio::time::sleep(WINDOW).await;
    reader.note_expiry(&"g:b".into(), started + 3 * WINDOW);
    follower.note_expiry(&"g:c".into(), started + 5 * WINDOW);
    for (client, key, seconds) in [(&reader, "g:b", 3), (&follower, "g:c", 5), (&reader, "g:a", 9)] {
        assert_eq!(
            (client.next().await, started.elapsed().as_millis() / 100),
            (forget(&[key]), seconds * 10)
        );
    }
}
