//! The model of leased near caches (rules N1 to N12 and C1 to C12), and its scenarios.
//!
//! It has one node, one client and one key. The rules between nodes are replaced with what they guarantee: a node's
//! cache is current after its purge, and a Remove that fences it waits for its lease.

mod client;
mod lender;
mod resumable;
pub mod rules;
mod stream;

use crate::key_value::explorer::{Outcome, search};
use crate::lending::resumable::{Bounds, Fault, Resumable, Setup};
use crate::lending::rules::Rule;

/// The bounds of a search.
pub struct Scenario {
    /// The name for `--scenario`.
    pub name: &'static str,
    /// What it covers.
    pub text: &'static str,
    bounds: Bounds,
}

impl Scenario {
    /// Searches without some rules, until `limit` states are found.
    #[must_use]
    pub fn search(&self, off: &[Rule], limit: usize) -> Outcome {
        search::<Resumable>(&Setup { bounds: self.bounds, off: off.to_vec() }, limit)
    }
}

/// The scenario with this name.
#[must_use]
pub fn named(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}

/// What a scenario has unless it says otherwise.
const BASE: Bounds =
    Bounds { starts_with_copy: false, loans: 1, removes: 1, heartbeats: 1, moves: 0, faults: &[] };

/// All scenarios.
pub const ALL: &[Scenario] = &[
    Scenario {
        name: "lend-races",
        text: "2 loans and 3 concurrent Removes, within one lease",
        bounds: Bounds { loans: 2, removes: 3, heartbeats: 0, ..BASE },
    },
    Scenario {
        name: "lend-expiry",
        text: "a loan, 2 concurrent Removes and a heartbeat",
        bounds: Bounds { removes: 2, ..BASE },
    },
    Scenario {
        name: "lend-renewals",
        text: "a loan, a Remove that may fence the node, and 2 heartbeats",
        bounds: Bounds { heartbeats: 2, faults: &[Fault::Fence], ..BASE },
    },
    Scenario {
        name: "lend-recall",
        text: "2 loans, a Remove, an eviction and a recall, within one lease",
        bounds: Bounds { loans: 2, heartbeats: 0, faults: &[Fault::Evict, Fault::Recall], ..BASE },
    },
    Scenario {
        name: "lend-late-recall",
        text: "a loan, a Remove, a heartbeat and a recall",
        bounds: Bounds { faults: &[Fault::Recall], ..BASE },
    },
    Scenario {
        name: "lend-streams",
        text: "a loan, a Remove, a heartbeat, a broken stream and a release",
        bounds: Bounds { faults: &[Fault::Disconnect, Fault::Release], ..BASE },
    },
    Scenario {
        name: "lend-restarts",
        text: "a loan, a Remove that may fence the node, a heartbeat, a stop and a restart",
        bounds: Bounds { faults: &[Fault::Fence, Fault::Stop, Fault::Restart], ..BASE },
    },
    Scenario {
        name: "lend-moves",
        text: "2 loans, 2 Removes, a heartbeat, and 2 moves to any node",
        bounds: Bounds { starts_with_copy: true, removes: 2, moves: 2, ..BASE },
    },
    Scenario {
        name: "lend-idle",
        text: "2 loans, a Remove that may fence the node, 2 heartbeats and a move",
        bounds: Bounds { starts_with_copy: true, heartbeats: 2, moves: 1, faults: &[Fault::Fence], ..BASE },
    },
];
