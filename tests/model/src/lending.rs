//! The model of leased near caches (rules N1 to N8 and C1 to C8), and its scenarios.
//!
//! It has one node, one client and one key. The rules between nodes are replaced with what they guarantee: a node's
//! cache is current after its purge, and a Remove that fences it waits for its lease.

mod client;
mod lender;
pub mod rules;
mod system;

use crate::key_value::explorer::{Outcome, search};
use crate::lending::rules::Rule;
use crate::lending::system::{Bounds, Fault, Setup, System};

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
        search::<System>(&Setup { bounds: self.bounds, off: off.to_vec() }, limit)
    }
}

/// The scenario with this name.
#[must_use]
pub fn named(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}

/// All scenarios.
pub const ALL: &[Scenario] = &[
    Scenario {
        name: "lend-races",
        text: "2 loans and 3 concurrent Removes, within one lease",
        bounds: Bounds { loans: 2, removes: 3, heartbeats: 0, faults: &[] },
    },
    Scenario {
        name: "lend-expiry",
        text: "a loan, 2 concurrent Removes and a heartbeat",
        bounds: Bounds { loans: 1, removes: 2, heartbeats: 1, faults: &[] },
    },
    Scenario {
        name: "lend-renewals",
        text: "a loan, a Remove that may fence the node, and 2 heartbeats",
        bounds: Bounds { loans: 1, removes: 1, heartbeats: 2, faults: &[Fault::Fence] },
    },
    Scenario {
        name: "lend-recall",
        text: "2 loans, a Remove, an eviction and a recall, within one lease",
        bounds: Bounds { loans: 2, removes: 1, heartbeats: 0, faults: &[Fault::Evict, Fault::Recall] },
    },
    Scenario {
        name: "lend-late-recall",
        text: "a loan, a Remove, a heartbeat and a recall",
        bounds: Bounds { loans: 1, removes: 1, heartbeats: 1, faults: &[Fault::Recall] },
    },
    Scenario {
        name: "lend-streams",
        text: "a loan, a Remove, a heartbeat, a broken stream and a release",
        bounds: Bounds { loans: 1, removes: 1, heartbeats: 1, faults: &[Fault::Disconnect, Fault::Release] },
    },
    Scenario {
        name: "lend-restarts",
        text: "a loan, a Remove that may fence the node, a heartbeat, a stop and a restart",
        bounds: Bounds {
            loans: 1,
            removes: 1,
            heartbeats: 1,
            faults: &[Fault::Fence, Fault::Stop, Fault::Restart],
        },
    },
];
