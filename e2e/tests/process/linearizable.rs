//! Clients write at all nodes through pauses, kills and partitions. Their histories are linearizable.
//!
//! Other callers give up on writes and retry elsewhere, and every node returns their last acknowledged write or delete.
//!
//! The simulation checks far more interleavings. This adds the Redis port, HTTP, the real transport and gossip.
//!
//! Guarantees: P3, P9.

use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::entries::Entries;
use groupcache_e2e::fault::Fault;
use groupcache_e2e::histories::Histories;
use groupcache_e2e::key_value::{Fullness, GROUPS, Group, Setup, data_ports, redis_ports, wait_until_healed};
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Discovery, Nodes};
use groupcache_e2e::{background, settings, wait};

mod full;
mod last_writes;
mod long;

const BOUND: Duration = Duration::from_secs(2);
/// Shorter than the timeout of a call between nodes.
const BRIEF: Duration = Duration::from_millis(700);
/// Long enough for callers to give up, but shorter than a lease.
const SHORT: Duration = Duration::from_millis(1500);
/// Longer than a lease.
const LONG: Duration = Duration::from_secs(3);
const FILLING_LIMIT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug)]
enum Disruption {
    Fault(Fault),
    /// A fault that lasts until the other nodes have accepted writes and deletes, which the node thus misses.
    Outage(Fault),
    /// The last node leaves the ring, and joins again.
    Scale,
}

/// The disruptions of the run in CI.
const BASIC: [Disruption; 7] = [
    Disruption::Fault(Fault::Pause(SHORT)),
    Disruption::Fault(Fault::Kill(Duration::ZERO)),
    Disruption::Outage(Fault::Pause(LONG)),
    Disruption::Fault(Fault::Cut(LONG)),
    Disruption::Fault(Fault::Pause(BRIEF)),
    Disruption::Outage(Fault::Kill(LONG)),
    Disruption::Outage(Fault::InboundCut(LONG)),
];

impl Disruption {
    fn inject(self, lan: &Lan, nodes: &mut Nodes, at: usize, entries: &mut Entries) -> Result<()> {
        match self {
            Disruption::Fault(fault) => fault.inject(lan, nodes, at),
            Disruption::Outage(fault) => {
                let mut others = data_ports(&nodes.nodes);
                others.remove(at);
                fault.inject_during(lan, nodes, at, || entries.write_batch(&others))
            }
            Disruption::Scale => {
                let last = nodes.nodes.len() - 1;
                nodes.stop(last)?;
                wait_until_healed(&nodes.nodes[..last])?;
                nodes.launch(last)
            }
        }
    }
}

fn wait_until_full(groups: &[Group], nodes: &Nodes, histories: &Histories) -> Result<()> {
    wait::until("the groups to fill", FILLING_LIMIT, || {
        for group in groups {
            match group.fullness {
                Fullness::Free => {}
                Fullness::Evicting => {
                    ensure!(group.evictions(&nodes.nodes)? > 0, "{} has not evicted", group.name);
                }
                Fullness::Refusing => {
                    ensure!(histories.has_refused(*group), "{} has not refused a write", group.name);
                }
            }
        }
        Ok(())
    })
}

/// Injects each disruption, and repeats them until `duration` has passed. The environment can set another duration.
fn run(
    name: &'static str,
    setup: Setup,
    groups: &'static [Group],
    disruptions: Vec<Disruption>,
    duration: Duration,
) {
    let duration = settings::number("SECONDS").map_or(duration, Duration::from_secs);
    let full = groups.iter().filter(|group| group.fullness != Fullness::Free);
    let full = full.map(|group| group.configuration(Histories::FULL_BYTES)).collect();
    setup.run_with(name, full, move |lan, nodes| {
        let data = nodes.data();
        let mut entries = Entries::of_groups(&GROUPS[1..]);
        entries.write_batch(&data_ports(&nodes.nodes))?;
        let histories = Histories::of_groups(redis_ports(&nodes.nodes), groups);
        let mut node_losses = Vec::new();
        let mut all_last_writes = Vec::new();
        let mut round = 0;
        histories.record(|| {
            wait_until_full(groups, nodes, &histories)?;
            while round < disruptions.len() || histories.now() < duration {
                let step = round % disruptions.len();
                let disruption = disruptions[step];
                // Each repetition of a disruption hits the next node.
                let at = (step + round / disruptions.len()) % setup.nodes;
                let disrupt = || {
                    histories.wait_for_writes()?;
                    let began = histories.now();
                    println!("{:9.4} {disruption:?} at n{at}", began.as_secs_f64());
                    disruption.inject(lan, nodes, at, &mut entries)?;
                    // Before it has healed: a node that reports ready must not answer from outdated entries.
                    entries.ensure_readable(&data_ports(&nodes.nodes[at..=at]), "after a fault")?;
                    wait_until_healed(&nodes.nodes)?;
                    if !matches!(disruption, Disruption::Scale) {
                        node_losses.push(began..histories.now());
                    }
                    Ok(())
                };
                let written =
                    background::during(|is_over| last_writes::write(&data, round, is_over), disrupt)?;
                written.iter().try_for_each(|write| write.check(&data))?;
                all_last_writes.extend(written);
                round += 1;
            }
            histories.wait_for_writes()
        })?;
        // Late effects of earlier rounds count, too.
        all_last_writes.iter().try_for_each(|write| write.check(&data))?;
        entries.ensure_readable(&data_ports(&nodes.nodes), "after all faults")?;
        Ok(format!(
            "{} nodes, {round} faults: {}; every node returns the last write of {} callers",
            setup.nodes,
            histories.check(&node_losses)?,
            all_last_writes.len()
        ))
    });
}

/// Catches: two holders of one lock; a lost or repeated write; a read that goes back in time; a failed write that
/// replaces a newer one; a node that keeps entries whose writes it has missed.
#[test]
fn histories_are_linearizable_with_a_static_member_list() {
    let setup = Setup { nodes: 3, discovery: Discovery::List, bound: BOUND };
    run("linearizable_static", setup, &Group::WITH_FREE_MEMORY, BASIC.into(), Duration::ZERO);
}
