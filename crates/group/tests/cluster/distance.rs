//! Key-value groups with large values, or nodes that are far apart: what is sent, and how long it takes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::operation::{Action, Condition, ETag, Expiry, Update, parse_number};
use groupcache_cluster::settings::Settings;
use groupcache_group::handoff::finish_migrations;
use groupcache_key_value::program::{Decided, Interpreter, Program};
use groupcache_key_value::results::{Returning, Summary, UpdateError};
use groupcache_store::value::{Entry, Key};
use tokio::time::{Instant, sleep};

use crate::network::{Cluster, Message, default_deadline};
use crate::partitioned::{keys, owned};
use crate::replicated::replicated;

const FAR: Duration = Duration::from_millis(100);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Option<Duration> = Some(Duration::from_secs(60));

/// In bytes per second.
const FAST: u32 = 1_000_000_000;
const SLOW: u32 = 1_000_000;

async fn store(cluster: &Cluster, at: usize, key: &Key, value: &Bytes, ttl: Option<Duration>) {
    cluster
        .group(at)
        .set(key.clone(), NewValue { ttl, ..value.clone().into() }, default_deadline())
        .await
        .unwrap();
}

/// A group with one copy, of which the node 2 has so many entries of 15 kB.
async fn cluster_with_entries(count: usize) -> Cluster {
    let cluster = Cluster::key_value_cluster(3, Settings { max_bytes: 96 << 20, ..owned(1) }).await;
    let value = Bytes::from(vec![7; 15_000]);
    for key in cluster.keys_owned_by(&[2], count) {
        store(&cluster, 2, &key, &value, None).await;
    }
    cluster
}

async fn time_to_leave(cluster: &Cluster) -> Duration {
    let began = Instant::now();
    cluster.nodes[2].roles().leave();
    cluster.key_value(2).wait_until_handed_over().await;
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_handoff_is_not_limited_by_round_trips() {
    let cluster = cluster_with_entries(2400).await;
    cluster.network.wire.set(FAR, FAST);
    let time = time_to_leave(&cluster).await;
    assert!(time < SECOND * 5, "36 MB took {time:?}");
    assert_eq!(cluster.entries()[..2].iter().sum::<u64>(), 2400);
    assert_eq!(finish_migrations(&cluster.nodes[2], default_deadline()).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_handoff_fills_a_slow_link_without_holding_writes_up() {
    let cluster = cluster_with_entries(600).await;
    let key = cluster.key_owned_by(&[1]);
    cluster.network.wire.set(FAR, SLOW);
    let write = async {
        sleep(SECOND * 2).await;
        for count in 1..10 {
            let began = Instant::now();
            assert_eq!(cluster.increment(0, &key).await, Ok(count));
            assert!(began.elapsed() < SECOND, "{:?}", began.elapsed());
        }
    };
    let (time, ()) = futures::join!(time_to_leave(&cluster), write);
    assert!(time < SECOND * 13, "9 MB took {time:?}");
    assert_eq!(cluster.entries()[..2].iter().sum::<u64>(), 601);
}

#[tokio::test(start_paused = true)]
async fn a_handoff_that_runs_out_of_time_is_reported() {
    let cluster = cluster_with_entries(400).await;
    cluster.network.wire.set(FAR, SLOW);
    cluster.nodes[2].roles().leave();
    sleep(SECOND * 2).await;
    assert_eq!(finish_migrations(&cluster.nodes[2], Instant::now() + SECOND).await, 400);
    assert_eq!(finish_migrations(&cluster.nodes[2], default_deadline()).await, 0);
    assert_eq!(cluster.entries()[..2].iter().sum::<u64>(), 400);
}

#[tokio::test(start_paused = true)]
async fn o8_batches_that_overtake_each_other_or_get_lost_are_applied_in_order() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let keys = cluster.keys_owned_by(&[0, 1], 50);
    cluster.network.wire.set(FAR, FAST);
    cluster.network.delay_up_to(Message::KeyValue, 80);
    let count = keys.iter().map(async |key| {
        for count in 1..=10 {
            assert_eq!(cluster.increment(0, key).await, Ok(count));
            assert_eq!(number(cluster.group(1).held(key.as_bytes()).as_ref()), count);
            sleep(Duration::from_millis(crate::random::random_below(50))).await;
        }
    });
    let lose = async {
        for message in [Message::KeyValue, Message::KeyValueReply] {
            sleep(FAR * 6).await;
            cluster.network.block(message, "n1");
            sleep(FAR / 5).await;
            cluster.network.release(message, "n1");
        }
    };
    futures::join!(join_all(count), lose);
}

#[tokio::test(start_paused = true)]
async fn o9_operations_that_do_not_need_a_value_do_not_move_it() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let key = cluster.key_owned_by(&[1, 2]);
    let value = Bytes::from(vec![7; 100_000]);
    store(&cluster, 0, &key, &value, None).await;
    assert!(cluster.network.wire.take_bytes() > 2 * value.len());

    let group = cluster.key_value(0);
    let set_if_missing = Action::Store("x".into(), Expiry::Keep).only_if([Condition::Missing]);
    for (operation, holds) in [(set_if_missing, false), (Action::Expire(MINUTE).into(), true)] {
        let applied = group.apply(&key, operation, None, Returning::ETag, default_deadline().into());
        let applied = applied.await.unwrap().unwrap();
        assert_eq!((applied.conditions_hold, applied.former.unwrap().etag()), (holds, ETag::of(&value)));
    }
    // Often enough for the key to become hot.
    for _ in 0..5 {
        let summary = group.summarize(&key, default_deadline()).await;
        assert_eq!(summary, Ok(Some(Summary { bytes: value.len(), ttl: MINUTE })));
    }
    let longer = Bytes::from([&value[..], b"appended"].concat());
    let append = Action::Store(longer.clone(), Expiry::Keep);
    cluster.apply(1, &key, append.into()).await.unwrap();

    assert!(cluster.network.wire.take_bytes() < 2_000);
    assert_eq!(cluster.network.count(Message::Fetch, "n1"), 0);
    let backup = cluster.group(2).held(key.as_bytes()).unwrap();
    assert!(backup.value() == Some(&longer[..]));
    assert_eq!(backup.remaining(Instant::now()), MINUTE);
}

#[tokio::test(start_paused = true)]
async fn o9_a_backup_whose_entry_has_just_expired_gets_the_value_with_its_new_ttl() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let key = cluster.key_owned_by(&[0, 1]);
    let value = Bytes::from(vec![7; 100_000]);
    store(&cluster, 0, &key, &value, Some(SECOND)).await;
    cluster.network.wire.set(FAR, FAST);
    sleep(SECOND - FAR / 4).await;
    cluster.apply(0, &key, Action::Expire(MINUTE).into()).await.unwrap();
    assert!(cluster.group(1).held(key.as_bytes()).unwrap().value() == Some(&value[..]));
}

#[tokio::test(start_paused = true)]
async fn o5_a_ttl_does_not_run_at_one_backup_while_the_write_waits_for_another() {
    let cluster = Cluster::key_value_cluster(3, replicated()).await;
    let key = cluster.key_owned_by(&[0]);
    let ttl = Some(SECOND * 2);
    let value = Bytes::from("value");
    cluster.network.hold(Message::KeyValue, "n2");
    let resume = async {
        sleep(SECOND * 5 / 2).await;
        cluster.network.release(Message::KeyValue, "n2");
    };
    futures::join!(store(&cluster, 0, &key, &value, ttl), resume);
    for at in 0..3 {
        assert_eq!(cluster.get(at, &key).await.unwrap().entry.remaining(Instant::now()), ttl, "n{at}");
    }
}

#[tokio::test(start_paused = true)]
async fn o10_a_write_beside_a_flush_is_ordered_before_or_after_it() {
    for settings in [owned(2), replicated()] {
        let cluster = Cluster::key_value_cluster(3, settings).await;
        cluster.network.delay_up_to(Message::KeyValue, 40);
        let end = Instant::now() + SECOND * 5;
        let count = keys(9).into_iter().enumerate().map(async |(n, key)| {
            let mut last = 0;
            while Instant::now() < end {
                let sum = cluster.increment(n % 3, &key).await.unwrap();
                assert!(sum == last + 1 || sum == 1, "{sum} after {last}");
                last = sum;
            }
        });
        let flush = async {
            while Instant::now() < end {
                cluster.group(1).flush(None, default_deadline()).await.unwrap();
            }
        };
        futures::join!(join_all(count), flush);
    }
}

fn number(entry: Option<&Entry>) -> i64 {
    entry.map_or(0, |entry| parse_number(entry.value().unwrap()).unwrap())
}

fn add_one(present: Option<&Entry>) -> (Update, Bytes) {
    let sum = Bytes::from((number(present) + 1).to_string());
    (Update::Store(sum.clone(), Expiry::Keep), sum)
}

/// Understands only the program `add`.
struct Adder;

impl Interpreter for Adder {
    fn run(&self, code: &Bytes, _: &str, _: &Key, present: Option<&Entry>) -> Option<(Update, Bytes)> {
        (code == "add").then(|| add_one(present))
    }
}

fn install_adder(cluster: &Cluster) -> Arc<dyn Interpreter> {
    let adder: Arc<dyn Interpreter> = Arc::new(Adder);
    cluster.nodes.iter().for_each(|node| node.roles().set_interpreter(&adder));
    adder
}

async fn run(
    cluster: &Cluster,
    at: usize,
    key: &Key,
    code: &'static str,
) -> Result<Decided<Bytes>, UpdateError> {
    let program = Program { code: code.into(), is_read_only: false };
    cluster.key_value(at).update(key, Some(program), add_one, default_deadline()).await
}

#[tokio::test(start_paused = true)]
async fn a_program_runs_at_the_primary_if_that_can_run_it() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let key = cluster.key_owned_by(&[1]);
    assert_eq!(run(&cluster, 0, &key, "add").await, Ok(Decided::Here("1".into())));
    let _adder = install_adder(&cluster);
    assert_eq!(run(&cluster, 0, &key, "add").await, Ok(Decided::AtPrimary("2".into())));
    assert_eq!(run(&cluster, 0, &key, "unknown").await, Ok(Decided::Here("3".into())));
    assert_eq!(run(&cluster, 1, &key, "add").await, Ok(Decided::Here("4".into())));
}

#[tokio::test(start_paused = true)]
async fn o7_a_program_whose_answer_is_lost_does_not_run_again() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let key = cluster.key_owned_by(&[1, 2]);
    let _adder = install_adder(&cluster);
    cluster.network.block(Message::KeyValueReply, "n1");
    let mend = async {
        sleep(FAR).await;
        cluster.network.release(Message::KeyValueReply, "n1");
    };
    let (result, ()) = futures::join!(run(&cluster, 0, &key, "add"), mend);
    assert!(result.is_err(), "{result:?}");
    assert_eq!(cluster.value(0, &key).await, Some("1".into()));
}

/// How many calls four callers on each of three nodes complete in three seconds.
async fn throughput(call: impl AsyncFn(usize)) -> i64 {
    let end = Instant::now() + SECOND * 3;
    let caller = async |n: usize| {
        let mut calls = 0;
        sleep(FAR / 12 * n as u32).await;
        while Instant::now() < end {
            call(n % 3).await;
            calls += 1;
        }
        calls
    };
    join_all((0..12).map(caller)).await.into_iter().sum()
}

#[tokio::test(start_paused = true)]
async fn a_program_on_one_key_has_the_throughput_of_an_addition() {
    let cluster = Cluster::key_value_cluster(3, owned(2)).await;
    let key = cluster.key_owned_by(&[1]);
    let _adder = install_adder(&cluster);
    cluster.network.wire.set(FAR, FAST);
    let additions = throughput(async |at| assert!(cluster.increment(at, &key).await.is_ok())).await;
    let programs = throughput(async |at| assert!(run(&cluster, at, &key, "add").await.is_ok())).await;
    // The limit is 240: one round trip for a caller at the primary, and two for the others.
    assert!(additions > 220 && programs > 220, "{additions} additions, {programs} programs");
    assert_eq!(cluster.increment(0, &key).await, Ok(additions + programs + 1));
}

/// Catches: a Get that finds a key expired, although an update that has read it in time is about to renew it.
#[tokio::test(start_paused = true)]
async fn a_key_does_not_expire_between_the_read_and_the_write_of_an_update() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let key = cluster.key_owned_by(&[1]);
    let value = Bytes::from("holder");
    store(&cluster, 1, &key, &value, Some(FAR)).await;
    cluster.network.wire.set(FAR, FAST);
    let origin = cluster.key_value(0);
    let renew =
        |present: Option<&Entry>| (Update::Store(value.clone(), Expiry::After(MINUTE)), present.is_some());
    let read = async {
        sleep(FAR * 5 / 4).await;
        cluster.value(1, &key).await
    };
    let (was_present, read) = futures::join!(origin.update(&key, None, renew, default_deadline()), read);
    assert_eq!(was_present, Ok(Decided::Here(true)));
    assert_eq!(read, Some(value));
}
