//! Redis clients use hot keys at all nodes through one failure after another, and their histories satisfy P9.
//!
//! The simulation checks far more interleavings. This adds the Redis port, the real transport and gossip.

use std::thread;
use std::time::Duration;

use anyhow::Result;
use groupcache_e2e::histories::Histories;
use groupcache_e2e::key_value::{Setup, redis_ports, wait_until_healed};
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Discovery, Nodes};
use groupcache_e2e::settings;

use crate::changes_stay::Fault;

mod long;

const BOUND: Duration = Duration::from_secs(2);
/// A run has this many faults even on a slow machine.
const MIN_FAULTS: usize = 2;
/// Fault durations: shorter than a lease, longer than a lease, and long enough for gossip to remove the node.
const BRIEF: Duration = Duration::from_millis(700);
const LONG: Duration = Duration::from_secs(3);
const VERY_LONG: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
enum Disruption {
    Fault(Fault),
    KillFor(Duration),
    BrokenLink(Duration),
    GracefulRestart,
    /// The last node leaves the ring, and joins again.
    Scale,
}

/// A short run gets through only the first few, so the two lists begin differently.
const WITH_LIST: [Disruption; 7] = [
    Disruption::KillFor(LONG),
    Disruption::Fault(Fault::Pause(LONG)),
    Disruption::BrokenLink(LONG),
    Disruption::Fault(Fault::Kill),
    Disruption::GracefulRestart,
    Disruption::Fault(Fault::Cut(LONG)),
    Disruption::Fault(Fault::Pause(BRIEF)),
];
const WITH_GOSSIP: [Disruption; 9] = [
    Disruption::Fault(Fault::Kill),
    Disruption::Scale,
    Disruption::Fault(Fault::Cut(LONG)),
    Disruption::Fault(Fault::Pause(LONG)),
    Disruption::KillFor(VERY_LONG),
    Disruption::BrokenLink(VERY_LONG),
    Disruption::GracefulRestart,
    Disruption::Fault(Fault::Pause(VERY_LONG)),
    Disruption::Fault(Fault::Cut(VERY_LONG)),
];

impl Disruption {
    fn inject(self, lan: &Lan, nodes: &mut Nodes, at: usize) -> Result<()> {
        let last = nodes.nodes.len() - 1;
        match self {
            Disruption::Fault(fault) => fault.inject(lan, nodes, at),
            Disruption::KillFor(time) => {
                nodes.nodes[at].process()?.signal("KILL")?;
                thread::sleep(time);
                nodes.launch(at)
            }
            Disruption::BrokenLink(time) => {
                lan.cut_link(at, (at + 1) % nodes.nodes.len())?;
                thread::sleep(time);
                lan.restore(at)
            }
            Disruption::GracefulRestart => nodes.stop(at).and_then(|()| nodes.launch(at)),
            Disruption::Scale => {
                nodes.stop(last)?;
                wait_until_healed(&nodes.nodes[..last])?;
                nodes.launch(last)
            }
        }
    }
}

/// Injects faults for this many seconds, unless the environment sets another duration.
fn run(name: &'static str, discovery: Discovery, seconds: u64) {
    let duration = Duration::from_secs(settings::number("SECONDS").unwrap_or(seconds));
    // The lengths of the lists and the numbers of nodes are coprime, so every fault hits every node in turn.
    let (count, disruptions) = match discovery {
        Discovery::List => (3, &WITH_LIST[..]),
        Discovery::Gossip => (4, &WITH_GOSSIP[..]),
    };
    Setup { nodes: count, discovery, bound: BOUND }.run(name, move |lan, nodes| {
        let histories = Histories::new(redis_ports(&nodes.nodes));
        let mut node_losses = Vec::new();
        let mut rounds = 0;
        histories.record(|| {
            histories.wait_for_writes()?;
            while rounds < MIN_FAULTS || histories.now() < duration {
                let disruption = disruptions[rounds % disruptions.len()];
                let began = histories.now();
                println!("{:9.4} {disruption:?} at n{}", began.as_secs_f64(), rounds % count);
                disruption.inject(lan, nodes, rounds % count)?;
                wait_until_healed(&nodes.nodes)?;
                if !matches!(disruption, Disruption::Scale) {
                    node_losses.push(began..histories.now());
                }
                histories.wait_for_writes()?;
                rounds += 1;
            }
            Ok(())
        })?;
        Ok(format!("{count} nodes, {rounds} faults: {}", histories.check(&node_losses)?))
    });
}

/// Catches: two holders of one lock, a lost or repeated write, and a read that goes back in time.
#[test]
fn histories_are_linearizable_with_a_static_member_list() {
    run("linearizable_static", Discovery::List, 12);
}

/// Catches: the same while the ring changes.
#[test]
fn histories_are_linearizable_with_gossip() {
    run("linearizable_gossip", Discovery::Gossip, 12);
}
