//! Code that was written against earlier releases still compiles, and gets the same results.
#![allow(deprecated, reason = "these tests call the deprecated aliases")]
#![allow(clippy::unwrap_used, reason = "a test should stop at the first unexpected result")]

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_group::clock::Clock;
use groupcache_group::grants::grantee::Grantee;
use groupcache_group::grants::grantor::Grantor;
use groupcache_group::grants::{DEFAULT_BOUND, Grants, beats};
use groupcache_group::group::{
    Answer, FillTurn, GetError, GetOrTurn, Group, Mode, Origin, Settings, ValueRoom,
};
use groupcache_group::groups::Groups;
use groupcache_group::loader::{FnLoader, LoadRequest, Loaded, NoLoader};
use groupcache_group::peer::{NoPeers, RemoveId};
use groupcache_group::value::Key;
use groupcache_group::view::View;
use groupcache_ring::prior::MAX_PRIORS;
use groupcache_ring::snapshot::MAX_GRANTORS;
use groupcache_ring::{Fault, Member, Prior, Snapshot, Version};
use tokio::time::Instant;

/// A group whose values are its keys in upper case.
fn upper_case() -> Arc<Group> {
    let loader = FnLoader::new("upper", |request: LoadRequest| async move {
        Ok(Loaded::value(request.key.as_bytes().to_ascii_uppercase()))
    });
    Group::alone(Settings::new("upper", 1 << 20), Arc::new(loader))
}

fn keys(names: &[&'static str]) -> Vec<Key> {
    names.iter().map(|name| Key::new(*name, 100).unwrap()).collect()
}

fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

fn text(answer: &Answer) -> String {
    String::from_utf8(answer.entry.value().unwrap().to_vec()).unwrap()
}

fn texts(results: Vec<Result<Answer, GetError>>) -> Vec<String> {
    results.into_iter().map(|result| text(&result.unwrap())).collect()
}

/// A callback for `cached_first` that collects up to `limit` values.
fn collect(hits: &mut Vec<String>, limit: usize) -> impl FnMut(Answer) -> bool {
    move |answer| {
        hits.push(text(&answer));
        hits.len() < limit
    }
}

struct TwoBytes;

impl ValueRoom for TwoBytes {
    fn holds(&mut self, bytes: usize) -> bool {
        bytes <= 2
    }
}

#[tokio::test]
async fn get_many_accepts_a_vec_and_a_slice() {
    let group = upper_case();
    let abc = keys(&["a", "b", "c"]);
    let shared = group.clone();
    let owned = abc.clone();
    let by_value =
        tokio::spawn(async move { shared.get_many(owned, Origin::Client, deadline(), usize::MAX).await });
    assert_eq!(texts(by_value.await.unwrap()), ["A", "B", "C"]);
    assert_eq!(texts(group.get_many(&abc, Origin::Client, deadline(), TwoBytes).await), ["A", "B"]);
    assert_eq!(texts(group.get_many(&abc[1..], Origin::Client, deadline(), usize::MAX).await), ["B", "C"]);
    let bytes = [Bytes::from("c"), Bytes::from("d")];
    assert_eq!(texts(group.get_many(&bytes[..], Origin::Client, deadline(), usize::MAX).await), ["C", "D"]);
    assert_eq!((group.stats().get_manys, group.stats().loads), (4, 4));
}

#[tokio::test]
async fn cached_first_accepts_an_iterator_and_a_slice() {
    let group = upper_case();
    let abc = keys(&["a", "b", "c"]);
    group.get_many(&abc[..2], Origin::Client, deadline(), usize::MAX).await;

    let mut hits = Vec::new();
    group.cached_first(abc.iter().map(Key::as_bytes), Origin::Client, collect(&mut hits, 9));
    assert_eq!(hits, ["A", "B"]);
    let mut hits = Vec::new();
    group.cached_first(&abc, Origin::Client, collect(&mut hits, 1));
    assert_eq!(hits, ["A"]);
    assert_eq!(group.stats().get_manys, 1, "a call that leaves keys is not a GetMany");

    let mut hits = Vec::new();
    group.cached_first(&abc[..2], Origin::Client, collect(&mut hits, 2));
    group.cached_first(["b", "a"].iter().map(AsRef::as_ref), Origin::Client, collect(&mut hits, 9));
    group.cached_first([&b"a"[..]], Origin::Client, collect(&mut hits, 9));
    assert_eq!(hits, ["A", "B", "B", "A", "A"]);
    assert_eq!(group.stats().get_manys, 4);
}

#[tokio::test]
async fn cached_first_does_not_read_an_iterator_past_the_first_miss() {
    let group = upper_case();
    let abc = keys(&["a", "b", "c"]);
    group.get(&abc[0], Origin::Client, deadline()).await.unwrap();
    let mut rest = abc.iter().map(Key::as_bytes);
    group.cached_first(rest.by_ref(), Origin::Client, |_| true);
    assert_eq!(rest.next(), Some(&b"c"[..]));
}

#[tokio::test]
async fn fill_locks_keep_their_old_names() {
    let settings = Settings { mode: Mode::Replicated, ..Settings::new("values", 1 << 20) };
    let group = Group::alone(settings, Arc::new(NoLoader));
    assert!(group.has_no_loader() && !upper_case().has_no_loader());
    let key = Key::new("a", 100).unwrap();
    let GetOrTurn::Turn(FillTurn { token, .. }) = group.get_or_turn(key.clone(), deadline()).await.unwrap()
    else {
        panic!("the key is missing");
    };
    assert_eq!(group.extend_turn(key, token, deadline()).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn leases_keep_their_old_names() {
    let groups = Arc::new(Groups::new(Arc::new(NoPeers), Grants::new(Clock::runtime())));
    let view = Arc::new(View::alone("a").unwrap());
    groups.adopt(view.clone());
    assert!(view.binds_like(&view) && !groups.grants().serves_now());
    tokio::spawn(beats::keep_up(groups.clone()));
    tokio::time::sleep(DEFAULT_BOUND * 2).await;
    groups.lapse_if_due();
    assert!(groups.grants().serves_now());

    let id = RemoveId(1);
    let nodes = ["b".to_owned()];
    let now = Instant::now();
    groups.grants().bar(id, &nodes, false);
    assert_eq!((groups.grants().barred(), groups.grants().confirm_bars(id)), (1, nodes.to_vec()));

    let mut grantor = Grantor::new(now, DEFAULT_BOUND);
    grantor.bar(id, &nodes, now);
    assert_eq!((grantor.count_barred(now), grantor.last_barred("b", now)), (1, Some(Duration::ZERO)));
    grantor.lift(id, &nodes, now);
    assert_eq!(grantor.count_barred(now), 0);

    let mut grantee = Grantee::new(DEFAULT_BOUND);
    grantee.adopt(&view);
    grantee.add_grant("a", grantee.heartbeat_plan().unwrap().term, now, DEFAULT_BOUND);
    assert_eq!(grantee.update_coverage(), Some(now + DEFAULT_BOUND));
    assert!(grantee.lapse_if_due(now + DEFAULT_BOUND));
}

#[test]
fn memberships_keep_their_old_names() {
    let snapshot = |sequence, grantor: &str| {
        let members = vec![Member::active("a", "a:1")];
        Snapshot::new("uid", Version::new(1, sequence), Version::new(1, 1), vec![grantor.to_owned()], members)
    };
    let prior: Prior = snapshot(1, "a").unwrap().as_prior();
    let second = snapshot(2, "a").unwrap().with_priors(vec![prior.clone()]).unwrap();
    assert_eq!(second.grantors(), ["a"]);
    assert!(second.priors()[0].binds_like(&prior));
    assert_eq!(snapshot(1, "b"), Err(vec![Fault::BadGrantor("b".to_owned())]));
    assert_eq!((MAX_GRANTORS, MAX_PRIORS), (7, 16));
}
