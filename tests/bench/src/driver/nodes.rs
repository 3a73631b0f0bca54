//! The driver for nodes of this cache.
//!
//! This process runs some of a ring's nodes. They serve other processes, and the first one gets keys that its peers
//! own.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant as Wall};

use anyhow::{Context, ensure};
use futures::future::try_join_all;
use groupcache_cluster::answer::{Origin, Source};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::Settings;
use groupcache_control::configuration::to_wire;
use groupcache_group::group::Group;
use groupcache_member::config as member;
use groupcache_member::peers::IdleTimeout;
use groupcache_member::program::OwnGroups;
use groupcache_node::node::Node;
use groupcache_node::start::config::Config;
use groupcache_node::start::members::snapshot;
use groupcache_node::traces::export::Export;
use groupcache_node::traces::flags::TraceArgs;
use groupcache_process::shutdown::Shutdown;
use groupcache_proto::cluster::Configuration;
use groupcache_ring::Member;
use groupcache_ring::rendezvous::Ring;
use groupcache_store::value::{Key, Outcome};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::driver::loader::BenchLoader;
use crate::driver::{Ready, serve, timed};
use crate::keys;

/// The memory for the entries of each node.
const MAX_BYTES: u64 = 256 << 20;

/// The number of keys of other nodes that are used.
const REMOTE_KEYS: usize = 10_000;

/// The idle timeout for peers. It is long because many nodes share this host, and none may be skipped.
const PEER_IDLE_TIMEOUT: IdleTimeout =
    IdleTimeout { first: Duration::from_secs(5), next: Duration::from_secs(5) };

/// How long the nodes may take to start.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The ring of these members, which has the owner of each key.
#[must_use]
pub fn ring(members: &[SocketAddr]) -> Ring {
    let members: Vec<Member> = members
        .iter()
        .enumerate()
        .map(|(at, address)| Member::active(name(at), address.to_string()))
        .collect();
    Ring::new(&members)
}

fn name(at: usize) -> String {
    format!("node-{at}")
}

pub(super) fn run(
    count: usize,
    mine: Range<usize>,
    members: &[SocketAddr],
    traces: &TraceArgs,
) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let _traces = runtime.block_on(async { Export::start(traces, "bench") });
    let loader = BenchLoader::default();
    let ring = ring(members);
    let nodes: Vec<Node> =
        runtime.block_on(async { try_join_all(mine.clone().map(|at| start(at, members, &loader))).await })?;
    runtime.block_on(fill(count, mine.start, &nodes, &ring))?;
    loader.end();
    let remote: Vec<Key> = (0..count)
        .map(keys::name)
        .filter(|key| ring.owner(key.as_bytes()) != Some(mine.start))
        .take(REMOTE_KEYS)
        .map(|key| Key::new(key, 1_024))
        .collect::<Result<_, _>>()?;
    let group = nodes[0].groups().get(keys::GROUP).context("the group is missing")?;
    let remote = Arc::new(remote);
    serve(&ready(&nodes), |callers, length| {
        timed(length, |stop| {
            let calls = (0..callers).map(|caller| {
                let group = Arc::clone(&group);
                let remote = Arc::clone(&remote);
                let stop = Arc::clone(stop);
                let first = remote.len() / callers * caller;
                // Each caller is a task, as in an application.
                runtime.spawn(async move { get_remote(&group, &remote, first, &stop).await })
            });
            let calls: Vec<_> = calls.collect();
            runtime.block_on(async { try_join_all(calls).await?.into_iter().sum() })
        })
    })
}

/// Runs all members with a key-value group: Owned if `copies` is set, else Replicated. Other processes make the calls.
pub(super) fn run_key_value(copies: Option<usize>, members: &[SocketAddr]) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let group = match copies {
        Some(copies) => json!({"name": keys::GROUP, "loader": "None", "copies": copies, "maxBytes": "64Mi"}),
        None => json!({"name": keys::GROUP, "mode": "Replicated", "maxBytes": "64Mi"}),
    };
    let redis = json!({"databases": [{"number": 0, "group": keys::GROUP}]});
    let settings = json!({"groups": [group], "redis": redis, "invalidation": {"stalenessBoundSeconds": 2}});
    let configuration = to_wire(&serde_json::from_value(settings)?);
    let nodes = (0..members.len()).map(|at| start_with(at, members, configuration.clone(), None));
    let nodes = runtime.block_on(try_join_all(nodes))?;
    let started = Wall::now();
    while let Some(missing) = nodes.iter().map(|node| node.readiness().missing()).find(|all| !all.is_empty())
    {
        ensure!(started.elapsed() < TIMEOUT, "a node is not ready: {missing:?}");
        std::thread::sleep(Duration::from_millis(5));
    }
    serve(&ready(&nodes), |_, _| anyhow::bail!("these nodes make no calls themselves"))
}

fn ready(nodes: &[Node]) -> Ready {
    Ready {
        data: nodes.iter().map(|node| node.data).collect(),
        redis: nodes.iter().filter_map(|node| node.redis).collect(),
        ..Ready::default()
    }
}

/// Gets keys from their owners, one at a time, until the time is up. Returns the number of Gets.
async fn get_remote(
    group: &Arc<Group>,
    remote: &[Key],
    first: usize,
    stop: &AtomicBool,
) -> anyhow::Result<u64> {
    let mut count = 0;
    for key in remote.iter().cycle().skip(first) {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let answer = group.get(key.clone(), Origin::Client, soon()).await?;
        let is_correct = match (&answer.entry.outcome, keys::index(key.as_bytes())) {
            (Outcome::Value(value), Some(index)) => keys::is_value_of(value, index),
            _ => false,
        };
        ensure!(is_correct, "the value of {key:?} is wrong");
        ensure!(matches!(answer.source, Source::Peer), "the value of {key:?} did not come from its owner");
        count += 1;
    }
    Ok(count)
}

fn soon() -> Instant {
    Instant::now() + TIMEOUT
}

/// Starts a member.
async fn start(at: usize, members: &[SocketAddr], loader: &BenchLoader) -> anyhow::Result<Node> {
    // Without hot copies, every Get of another member's key fetches the value from that member.
    let settings = Settings { hot_percent: 0, ..Settings::new(keys::GROUP, MAX_BYTES) };
    // A new node keeps no values for one staleness bound, so that a short one saves time. In large clusters it would
    // cause many heartbeats: there 0 selects the default.
    let staleness_bound_ms = if members.len() < 3 { 1_000 } else { 0 };
    let configuration = Configuration { staleness_bound_ms, ..Configuration::default() };
    start_with(
        at,
        members,
        configuration,
        Some(OwnGroups(Arc::new([(settings, Loading::ByLoader(loader.for_groups()))]))),
    )
    .await
}

/// Starts a member with the groups of this configuration, or with its own.
async fn start_with(
    at: usize,
    members: &[SocketAddr],
    configuration: Configuration,
    own_groups: Option<OwnGroups>,
) -> anyhow::Result<Node> {
    let listed: Vec<String> =
        members.iter().enumerate().map(|(at, address)| format!("{}={address}", name(at))).collect();
    let local = Config::local(&name(at));
    let member = member::Config {
        cluster_address: members[at],
        fixed: Some(snapshot(&name(at), &listed.join(","), configuration)?),
        idle_timeout: PEER_IDLE_TIMEOUT,
        ..local.member
    };
    let config = Config {
        member,
        redis_address: Some(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))),
        own_groups,
        ..local
    };
    Node::start(config, Shutdown::new(), None).await
}

/// Gets every key once at its owner, so that it is cached there.
async fn fill(count: usize, first: usize, nodes: &[Node], ring: &Ring) -> anyhow::Result<()> {
    for index in 0..count {
        let name = keys::name(index);
        let owner = ring.owner(name.as_bytes()).and_then(|owner| nodes.get(owner.checked_sub(first)?));
        let Some(owner) = owner else { continue };
        let group = owner.groups().get(keys::GROUP).context("the group is missing")?;
        let started = Wall::now();
        // A new node caches nothing until it holds a lease.
        while group.cached(name.as_bytes(), Origin::Client).is_none() {
            ensure!(
                started.elapsed() < TIMEOUT,
                "a node still keeps no values: {:?}",
                owner.readiness().missing()
            );
            if group.get(Key::new(name.clone(), 1_024)?, Origin::Client, soon()).await.is_err() || index == 0
            {
                sleep(Duration::from_millis(5)).await;
            }
        }
    }
    Ok(())
}
