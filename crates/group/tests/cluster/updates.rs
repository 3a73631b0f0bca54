//! Atomic updates in a key-value group: none is lost or applied twice, whatever else writes the key.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use groupcache_cluster::operation::{Action, Expiry, Operation, Update};
use groupcache_cluster::settings::Settings;
use groupcache_key_value::program::Decided;
use groupcache_key_value::results::UpdateError;
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::{Instant, sleep};

use crate::network::{Cluster, Message, WINDOW, default_deadline, key};
use crate::partitioned::owned;
use crate::random::{random_below, seed_random};
use crate::replicated::{replicated, wait_until_in_sync};

fn text(entry: Option<&Entry>) -> String {
    match entry.map(|entry| &entry.outcome) {
        Some(Outcome::Value(value)) => String::from_utf8(value.to_vec()).unwrap(),
        _ => String::new(),
    }
}

impl Cluster {
    /// Appends a word to the value of a key.
    pub(crate) async fn append(&self, at: usize, key: &Key, word: &str) -> Result<(), UpdateError> {
        let append = |present: Option<&Entry>| {
            let value = Bytes::from(text(present) + word + " ");
            (Update::Store(value, Expiry::After(None)), ())
        };
        self.update(at, key, append, default_deadline()).await
    }

    async fn update<T>(
        &self,
        at: usize,
        key: &Key,
        decide: impl FnMut(Option<&Entry>) -> (Update, T),
        deadline: Instant,
    ) -> Result<T, UpdateError> {
        match self.key_value(at).update(key, None, decide, deadline).await? {
            Decided::Here(result) => Ok(result),
            Decided::AtPrimary(_) => unreachable!("there is no program"),
        }
    }

    /// The words of a key, which must be the same at all nodes.
    async fn words(&self, key: &Key) -> Vec<String> {
        let mut values = Vec::new();
        for at in 0..self.nodes.len() {
            values.push(text(Some(&self.get(at, key).await.unwrap().entry)));
        }
        values.dedup();
        assert_eq!(values.len(), 1, "{values:?}");
        values[0].split_whitespace().map(str::to_owned).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn updates_at_all_nodes_are_applied_exactly_once() {
    for settings in [replicated(), owned(1), owned(2)] {
        apply_updates(settings).await;
    }
}

async fn apply_updates(settings: Settings) {
    let cluster = Cluster::key_value_cluster(3, settings).await;
    cluster.network.random_delays.store(true, Ordering::Relaxed);
    let keys = [key("a"), key("b")];
    let words: Vec<String> = (0..60).map(|n| n.to_string()).collect();
    let updates = words.iter().enumerate().map(|(n, word)| cluster.append(n % 3, &keys[n % 2], word));
    assert!(join_all(updates).await.iter().all(Result::is_ok));
    for (parity, key) in keys.iter().enumerate() {
        let mut found: Vec<usize> =
            cluster.words(key).await.iter().map(|word| word.parse().unwrap()).collect();
        found.sort_unstable();
        assert_eq!(found, (parity..60).step_by(2).collect::<Vec<_>>());
    }
}

/// Fails if an acknowledged Set is ordered neither before a later update, which would contain it, nor after it.
#[tokio::test(start_paused = true)]
async fn an_update_and_a_set_of_a_key_are_serialized() {
    for settings in [replicated(), owned(1), owned(2)] {
        update_and_set(settings).await;
    }
}

async fn update_and_set(settings: Settings) {
    let cluster = Cluster::key_value_cluster(3, settings).await;
    cluster.network.delay_up_to(Message::KeyValue, 50);
    for round in 0..40 {
        let key = key(&format!("key-{}", round % 3));
        assert!(cluster.put(0, &key, "first ").await);
        let late = async || {
            sleep(Duration::from_millis(random_below(60))).await;
            cluster.put(1, &key, "set ").await
        };
        let (is_set, updated, again) =
            futures::join!(late(), cluster.append(2, &key, "a"), cluster.append(0, &key, "b"));
        assert!(is_set && updated.is_ok() && again.is_ok());
        cluster.append(1, &key, "last").await.unwrap();
        let words = cluster.words(&key).await;
        // The Set removes what came before it, and nothing else does.
        assert!(words[0] == "set" && words.last().unwrap() == "last", "round {round}: {words:?}");
        let mut distinct = words.clone();
        distinct.sort();
        distinct.dedup();
        assert_eq!(distinct.len(), words.len(), "round {round}: {words:?}");
    }
}

/// Fails if a Set is applied twice, or if the callers on the primary keep the others waiting.
#[tokio::test(start_paused = true)]
async fn the_value_of_a_set_is_taken_at_most_once() {
    for (seed, settings) in (0..9).zip([replicated(), owned(1), owned(2)].into_iter().cycle()) {
        seed_random(seed);
        let cluster = &Cluster::key_value_cluster(3, settings).await;
        let key = &key("taken");
        cluster.network.delay_up_to(Message::KeyValue, 20);
        let sets = async |at: usize| {
            for number in 0..300 {
                let value = Bytes::from(format!("{at}-{number}"));
                let began = Instant::now();
                cluster.group(at).set(key.clone(), value, default_deadline()).await.unwrap();
                assert!(began.elapsed() < WINDOW, "a Set took {:?}", began.elapsed());
                sleep(Duration::from_millis(random_below(150))).await;
            }
        };
        let takes = async |at: usize| {
            let mut taken = Vec::new();
            for _ in 0..200 {
                let take = |present: Option<&Entry>| (Update::Remove, text(present));
                let began = Instant::now();
                let value = cluster.update(at, key, take, default_deadline()).await;
                taken.push(
                    value.unwrap_or_else(|error| panic!("seed {seed}, after {:?}: {error}", began.elapsed())),
                );
            }
            taken
        };
        let (_, taken) = futures::join!(join_all([0, 1].map(sets)), join_all([0, 1, 2].map(takes)));
        let mut taken: Vec<String> = taken.into_iter().flatten().filter(|value| !value.is_empty()).collect();
        taken.sort();
        let twice: Vec<&[String]> = taken.windows(2).filter(|pair| pair[0] == pair[1]).collect();
        assert!(twice.is_empty() && taken.len() > 50, "of {} values these twice: {twice:?}", taken.len());
    }
}

/// Fails if a value comes back with its frozen owner because it was missing when a caller tried to take it.
#[tokio::test(start_paused = true)]
async fn a_key_that_is_taken_while_its_only_replica_is_away_stays_removed() {
    let cluster = Cluster::key_value_cluster(3, owned(1)).await;
    let key = cluster.key_owned_by(&[2]);
    let take = Operation::from(Action::Remove);
    assert!(cluster.put(0, &key, "old").await);
    cluster.network.isolate("n2");
    let deadline = Instant::now() + WINDOW * 30;
    let taken = cluster.update(0, &key, |present| take.decide(present), deadline).await;
    assert_eq!(taken.unwrap().unwrap().former, None);
    cluster.network.rejoin("n2");
    cluster.wait_until_serving().await;
    wait_until_in_sync(&cluster, 2).await;
    assert_eq!(cluster.words(&key).await, Vec::<String>::new());
}

/// Fails if an update is lost or applied twice when its caller's node, the primary or a backup is lost.
#[tokio::test(start_paused = true)]
async fn updates_continue_while_nodes_are_lost_one_by_one() {
    for settings in [replicated(), owned(2)] {
        update_while_nodes_are_lost(settings).await;
    }
}

async fn update_while_nodes_are_lost(settings: Settings) {
    let cluster = Cluster::key_value_cluster(3, settings).await;
    cluster.network.random_delays.store(true, Ordering::Relaxed);
    let key = key("counter");
    let mut made = Vec::new();
    let mut unknown = Vec::new();
    for round in 0..9 {
        let lost = format!("n{}", round % 3);
        let updates = (0..6).map(|n| {
            let cluster = &cluster;
            let key = &key;
            let word = format!("{round}-{n}");
            async move {
                sleep(Duration::from_millis(random_below(200))).await;
                (cluster.append(n % 3, key, &word).await.is_ok(), word)
            }
        });
        let loses = async {
            sleep(Duration::from_millis(random_below(200))).await;
            cluster.network.isolate(&lost);
        };
        let (updated, ()) = futures::join!(join_all(updates), loses);
        for (is_made, word) in updated {
            if is_made { &mut made } else { &mut unknown }.push(word);
        }
        cluster.network.rejoin(&lost);
        cluster.wait_until_serving().await;
        for at in 0..3 {
            wait_until_in_sync(&cluster, at).await;
        }
    }
    cluster.wait_for_partitions().await;
    let words = cluster.words(&key).await;
    assert!(made.iter().all(|word| words.contains(word)), "{made:?} were applied, and there are {words:?}");
    assert!(words.iter().all(|word| made.contains(word) || unknown.contains(word)));
    let mut distinct = words.clone();
    distinct.sort();
    distinct.dedup();
    assert_eq!(distinct.len(), words.len(), "{words:?}");
    assert!(made.len() > 25, "{} were applied", made.len());
}
