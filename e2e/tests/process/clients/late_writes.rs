//! No write of a client undoes a later one, while routes stall, lose replies and deliver late.
//!
//! The clients write to every kind of group, and their histories must pass the check of `tests/history`.
//!
//! Guarantees: P3, P9.

mod long;

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use groupcache_e2e::client_histories::ClientHistories;
use groupcache_e2e::contract::{LATE_WRITES, Language};
use groupcache_e2e::fault::Fault;
use groupcache_e2e::key_value::wait_until_healed;
use groupcache_e2e::lan::Lan;
use groupcache_e2e::node::{Discovery, Nodes};
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;
use groupcache_proxy::late::{Delays, LateProxy};

const NODES: usize = 3;
const BOUND_SECONDS: u64 = 3;

/// Long enough for several calls of each client.
const BEFORE_DISCONNECT: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, Debug)]
enum Disruption {
    /// A route delays requests by this time, for as long.
    Stall(Duration),
    /// Clients lose their connections, and their last requests arrive this much later.
    LateRequests(Duration),
    /// Clients lose their connections, and the replies to their last requests.
    LostReplies,
    Node(Fault),
}

/// The disruptions of the run in CI.
const BASIC: [Disruption; 3] = [
    Disruption::LateRequests(Duration::from_secs(2)),
    Disruption::LostReplies,
    Disruption::LateRequests(Duration::from_millis(600)),
];

fn inject(disruption: Disruption, proxy: &LateProxy, lan: &Lan, nodes: &mut Nodes, at: usize) -> Result<()> {
    match disruption {
        Disruption::Stall(time) => {
            proxy.set_delays(Delays { requests: time, ..Delays::default() });
            thread::sleep(time);
            proxy.set_delays(Delays::default());
        }
        Disruption::LateRequests(time) => {
            disconnect_with(proxy, Delays { requests: time, ..Delays::default() });
            thread::sleep(time);
        }
        Disruption::LostReplies => {
            disconnect_with(proxy, Delays { replies: 2 * BEFORE_DISCONNECT, ..Delays::default() });
        }
        Disruption::Node(fault) => fault.inject(lan, nodes, at)?,
    }
    wait_until_healed(&nodes.nodes)
}

fn disconnect_with(proxy: &LateProxy, delays: Delays) {
    proxy.set_delays(delays);
    thread::sleep(BEFORE_DISCONNECT);
    proxy.disconnect_clients();
    proxy.set_delays(Delays::default());
}

/// Injects each disruption, and repeats them until `duration` has passed.
fn record(
    name: &str,
    languages: &[Language],
    disruptions: &[Disruption],
    duration: Duration,
) -> Result<String> {
    let lan = Lan::create(name, NODES)?;
    lan.enter()?;
    let binary = settings::path("GROUPCACHE_NODE")?;
    let configuration = ClientHistories::configuration(BOUND_SECONDS);
    let mut nodes = Nodes::start_binary(&binary, &lan.nodes, name, &configuration, Discovery::List)?;
    wait_until_healed(&nodes.nodes)?;
    let proxies: Vec<LateProxy> = nodes.data().into_iter().map(LateProxy::to).collect::<Result<_, _>>()?;
    let addresses: Vec<String> = proxies.iter().map(|proxy| proxy.address.to_string()).collect();
    let histories = ClientHistories::start(name, &addresses.join(","), languages)?;
    let started = Instant::now();
    let mut round = 0;
    histories.record(|| {
        while round < disruptions.len() || started.elapsed() < duration {
            let step = round % disruptions.len();
            // Each repetition of a disruption hits the next node.
            let at = (step + round / disruptions.len()) % NODES;
            println!("{:7.2} {:?} at n{at}", started.elapsed().as_secs_f64(), disruptions[step]);
            inject(disruptions[step], &proxies[at], &lan, &mut nodes, at)?;
            histories.wait_for_writes()?;
            round += 1;
        }
        Ok(())
    })?;
    Ok(format!("{round} faults: {}", histories.check()?))
}

/// The environment can set another duration.
fn run(name: &'static str, languages: Vec<Language>, disruptions: Vec<Disruption>, duration: Duration) {
    let scenario = Scenario::begin(name);
    let duration = settings::number("SECONDS").map_or(duration, Duration::from_secs);
    // Runs on its own thread, because a thread cannot leave a network namespace that it has entered.
    let thread = thread::spawn(move || record(name, &languages, &disruptions, duration));
    scenario.end(&thread.join().expect("the scenario's thread panicked").expect("the scenario failed"));
}

/// Catches: a first attempt that is applied after its retry and a later write; a retry of a write that was applied.
#[test]
fn no_write_undoes_a_later_one() {
    run("clients_late_writes", LATE_WRITES.selected(), BASIC.into(), Duration::ZERO);
}
