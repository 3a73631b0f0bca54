//! Applies the current faults to the links of the simulated network.

use std::time::Duration;

use turmoil::Sim;

use crate::faults::{Fault, Faults, Link};
use crate::plan::{OPERATOR, Plan};
use crate::shared::name;

/// The longest time that a message takes without a fault.
pub const NORMAL_LATENCY: Duration = Duration::from_millis(4);

/// The name of the operator's host.
pub const OPERATOR_HOST: &str = "operator";

/// The state of a link between two hosts, in both directions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LinkState {
    #[default]
    Open,
    /// Messages wait until the link is open again.
    Held,
    /// Messages from the first host are lost.
    FirstBlackholed,
    /// Messages from the second host are lost.
    SecondBlackholed,
    Cut,
}

/// A link with its current settings.
#[derive(Debug)]
struct HostLink {
    one: usize,
    other: usize,
    state: LinkState,
    max_latency: Duration,
    /// True if connections break now and then.
    lossy: bool,
}

/// All links with their current settings.
#[derive(Debug, Default)]
pub struct Links(Vec<HostLink>);

impl Links {
    /// Adds a host, with links to all others and to the operator.
    pub fn add_host(&mut self, slot: usize) {
        let operators = self.0.iter().filter(|link| link.other == OPERATOR);
        let others: Vec<usize> = operators.map(|link| link.one).chain([OPERATOR]).collect();
        let link = |other| HostLink {
            one: slot,
            other,
            state: LinkState::Open,
            max_latency: NORMAL_LATENCY,
            lossy: false,
        };
        self.0.extend(others.into_iter().map(link));
    }

    /// Changes every link as the current faults require.
    pub fn apply_faults(&mut self, net: &mut Sim<'_>, faults: &Faults, plan: &Plan) {
        for link in &mut self.0 {
            let state = link_state(faults, link.one, link.other);
            let one = host(link.one);
            let other = host(link.other);
            if state != link.state {
                change(net, (&one, link.state), (&other, state));
                link.state = state;
            }
            let max_latency = max_latency(faults, link.one, link.other, plan);
            if max_latency != link.max_latency {
                net.set_link_max_message_latency(one.as_str(), other.as_str(), max_latency);
                link.max_latency = max_latency;
            }
            let rate = loss(faults, link.one, link.other);
            if (rate > 0.0) != link.lossy {
                net.set_link_fail_rate(one.as_str(), other.as_str(), rate);
                link.lossy = rate > 0.0;
                if !link.lossy && state == LinkState::Open {
                    net.repair(one.as_str(), other.as_str());
                }
            }
        }
    }
}

/// The name of a host.
fn host(slot: usize) -> String {
    if slot == OPERATOR { OPERATOR_HOST.to_owned() } else { name(slot) }
}

fn link_state(faults: &Faults, one: usize, other: usize) -> LinkState {
    // turmoil cannot pause a process. Holding its links looks the same from outside: it answers nothing, and later
    // everything.
    let stopped = faults.present().any(|fault| match fault {
        Fault::Frozen(node) | Fault::Suspended(node) => node == one || node == other,
        _ => false,
    });
    let drops = |state| matches!(state, Link::Blackholed | Link::Refusing);
    match (faults.link(one, other), faults.link(other, one)) {
        (there, back) if drops(there) && drops(back) => LinkState::Cut,
        (there, _) if drops(there) => LinkState::FirstBlackholed,
        (_, back) if drops(back) => LinkState::SecondBlackholed,
        (there, back) if there == Link::Held || back == Link::Held || stopped => LinkState::Held,
        _ => LinkState::Open,
    }
}

fn change(net: &Sim<'_>, (one, from): (&str, LinkState), (other, to): (&str, LinkState)) {
    match from {
        LinkState::Open => {}
        LinkState::Held => net.release(one, other),
        LinkState::FirstBlackholed | LinkState::SecondBlackholed | LinkState::Cut => net.repair(one, other),
    }
    match to {
        LinkState::Open => {}
        LinkState::Held => net.hold(one, other),
        LinkState::FirstBlackholed => net.partition_oneway(one, other),
        LinkState::SecondBlackholed => net.partition_oneway(other, one),
        LinkState::Cut => net.partition(one, other),
    }
}

fn max_latency(faults: &Faults, one: usize, other: usize, plan: &Plan) -> Duration {
    let slow = faults.present().map(|fault| match fault {
        Fault::SlowNode(node, by) if node == one || node == other => Duration::from_millis(by),
        Fault::Stragglers => Duration::from_millis(plan.window * 2),
        _ => Duration::ZERO,
    });
    slow.fold(NORMAL_LATENCY, Duration::max)
}

/// The probability that a message breaks its link for a moment. All messages on the link are lost then, and its
/// connections break.
fn loss(faults: &Faults, one: usize, other: usize) -> f64 {
    let lost = faults.present().map(|fault| match fault {
        Fault::MessageLoss(node, of) if node == one || node == other => of as f64 / 40_000.0,
        _ => 0.0,
    });
    lost.fold(0.0, f64::max)
}
