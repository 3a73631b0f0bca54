//! Removes while a group is being renamed, so that one node already knows it by other names than the rest.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::failure::RemoveError;
use groupcache_cluster::settings::Settings;
use groupcache_group::group::Group;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::network::{Cluster, WINDOW, default_deadline, settings};
use crate::source::counter;

/// The groups of a configuration: the name and the aliases of each.
type Names = &'static [(&'static str, &'static [&'static str])];

fn configure(cluster: &Cluster, at: usize, names: Names) {
    let group = |(name, aliases): &(&str, &[&str])| {
        let aliases = aliases.iter().map(ToString::to_string).collect();
        let settings = Settings { name: (*name).into(), aliases, hot_percent: 50, ..settings() };
        (settings, cluster.loading())
    };
    cluster.nodes[at].configure(names.iter().map(group).collect());
}

fn group_by_name(cluster: &Cluster, at: usize, name: &str) -> Arc<Group> {
    cluster.nodes[at].get(name).unwrap()
}

async fn get(cluster: &Cluster, at: usize, name: &str, key: &Key) -> (u64, Source) {
    let answer =
        group_by_name(cluster, at, name).get(key.clone(), Origin::Client, default_deadline()).await.unwrap();
    (counter(&answer), answer.source)
}

/// Gives the first of three nodes the new configuration, and lets all hold a key of `owner`. Then removes the key by
/// `name` at `remover`.
async fn remove_during_change(
    (before, after): (Names, Names),
    name: &str,
    owner: usize,
    remover: usize,
) -> (Cluster, Key, Result<(), RemoveError>) {
    let cluster = Cluster::start(3).await;
    (0..3).for_each(|at| configure(&cluster, at, before));
    tokio::time::sleep(WINDOW).await;
    let key = cluster.key_owned_by(&[owner]);
    for at in [0, 1, 2, 0, 1, 2, 0, 1, 2] {
        get(&cluster, at, name, &key).await;
    }
    configure(&cluster, 0, after);
    tokio::time::sleep(WINDOW).await;
    for at in [0, 1, 2, 0, 1, 2, 0, 1, 2] {
        get(&cluster, at, name, &key).await;
    }
    cluster.source.bump(&key);
    let result =
        group_by_name(&cluster, remover, name).remove(vec![key.clone()], None, default_deadline()).await;
    (cluster, key, result.map(drop))
}

/// The group gets another name, and keeps the previous one as an alias.
const RENAMED: (Names, Names) = (&[("users", &[])], &[("people", &["users"])]);
/// An alias moves from one group to another.
const MOVED: (Names, Names) = (&[("a", &["x"]), ("b", &[])], &[("a", &[]), ("b", &["x"])]);

/// Fails if a node acknowledges a Remove although it does not know the group by that name, or knows another group by
/// it.
#[tokio::test(start_paused = true)]
async fn p1_a_remove_that_succeeds_reaches_nodes_that_know_the_group_by_other_names() {
    for (change, name) in [(RENAMED, "users"), (MOVED, "x"), (MOVED, "b"), (MOVED, "a")] {
        let mut succeeded = 0;
        for owner in 0..3 {
            for remover in 0..3 {
                let (cluster, key, result) = remove_during_change(change, name, owner, remover).await;
                succeeded += usize::from(result.is_ok());
                for at in [2, 1, 0, 2, 1, 0].into_iter().filter(|_| result.is_ok()) {
                    let (value, source) = get(&cluster, at, name, &key).await;
                    assert_eq!(
                        value, 1,
                        "{name}, owned by {owner}, removed at {remover}: n{at} from {source:?}"
                    );
                }
            }
        }
        assert!(succeeded > 0, "{name}: no Remove succeeded");
    }
}

#[tokio::test(start_paused = true)]
async fn once_all_nodes_have_the_new_names_a_remove_takes_one_round() {
    let (cluster, key, _) = remove_during_change(RENAMED, "users", 1, 0).await;
    (1..3).for_each(|at| configure(&cluster, at, RENAMED.1));
    cluster.wait_until_serving().await;
    let started = Instant::now();
    group_by_name(&cluster, 2, "people").remove(vec![key], None, default_deadline()).await.unwrap();
    assert_eq!(started.elapsed(), Duration::ZERO);
}

/// The node is asked again, and the Remove does not wait for its lease to expire.
#[tokio::test(start_paused = true)]
async fn a_node_that_gets_the_new_names_a_moment_later_is_not_fenced() {
    let cluster = Cluster::start(3).await;
    configure(&cluster, 0, RENAMED.1);
    let key = cluster.key_owned_by(&[1]);
    let started = Instant::now();
    let group = group_by_name(&cluster, 0, "people");
    let remove = tokio::spawn(async move { group.remove(vec![key], None, default_deadline()).await });
    tokio::time::sleep(Duration::from_millis(120)).await;
    (1..3).for_each(|at| configure(&cluster, at, RENAMED.1));
    remove.await.unwrap().unwrap();
    assert!(started.elapsed() < WINDOW, "{:?}", started.elapsed());
    assert_eq!(group_by_name(&cluster, 0, "people").stats().removes_barred, 0);
}
