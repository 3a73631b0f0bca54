//! The model of leased near caches (rules N1 to N12 and C1 to C12), and its scenarios.
//!
//! It has one node, one client and one key. The rules between nodes are replaced with what they guarantee: a node's
//! cache is current after its purge, and a Remove that fences it waits for its lease.

mod client;
mod lender;
mod resumable;
pub mod rules;
mod system;

use crate::key_value::explorer::{Outcome, search};
use crate::lending::resumable::{Resumable, ResumeBounds};
use crate::lending::rules::Rule;
use crate::lending::system::{Bounds, Fault, Setup, System};

/// The bounds of a search.
pub struct Scenario {
    /// The name for `--scenario`.
    pub name: &'static str,
    /// What it covers.
    pub text: &'static str,
    model: Model,
}

enum Model {
    OneStream(Bounds),
    Resumable(ResumeBounds),
}

impl Scenario {
    /// Searches without some rules, until `limit` states are found.
    #[must_use]
    pub fn search(&self, off: &[Rule], limit: usize) -> Outcome {
        match self.model {
            Model::OneStream(bounds) => search::<System>(&Setup { bounds, off: off.to_vec() }, limit),
            Model::Resumable(bounds) => search::<Resumable>(&(bounds, off.to_vec()), limit),
        }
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
        model: Model::OneStream(Bounds { loans: 2, removes: 3, heartbeats: 0, faults: &[] }),
    },
    Scenario {
        name: "lend-expiry",
        text: "a loan, 2 concurrent Removes and a heartbeat",
        model: Model::OneStream(Bounds { loans: 1, removes: 2, heartbeats: 1, faults: &[] }),
    },
    Scenario {
        name: "lend-renewals",
        text: "a loan, a Remove that may fence the node, and 2 heartbeats",
        model: Model::OneStream(Bounds { loans: 1, removes: 1, heartbeats: 2, faults: &[Fault::Fence] }),
    },
    Scenario {
        name: "lend-recall",
        text: "2 loans, a Remove, an eviction and a recall, within one lease",
        model: Model::OneStream(Bounds {
            loans: 2,
            removes: 1,
            heartbeats: 0,
            faults: &[Fault::Evict, Fault::Recall],
        }),
    },
    Scenario {
        name: "lend-late-recall",
        text: "a loan, a Remove, a heartbeat and a recall",
        model: Model::OneStream(Bounds { loans: 1, removes: 1, heartbeats: 1, faults: &[Fault::Recall] }),
    },
    Scenario {
        name: "lend-streams",
        text: "a loan, a Remove, a heartbeat, a broken stream and a release",
        model: Model::OneStream(Bounds {
            loans: 1,
            removes: 1,
            heartbeats: 1,
            faults: &[Fault::Disconnect, Fault::Release],
        }),
    },
    Scenario {
        name: "lend-restarts",
        text: "a loan, a Remove that may fence the node, a heartbeat, a stop and a restart",
        model: Model::OneStream(Bounds {
            loans: 1,
            removes: 1,
            heartbeats: 1,
            faults: &[Fault::Fence, Fault::Stop, Fault::Restart],
        }),
    },
    Scenario {
        name: "lend-moves",
        text: "a resumable lease: 2 loans, 2 Removes, a heartbeat, and 2 moves to any node",
        model: Model::Resumable(ResumeBounds {
            loans: 1,
            removes: 2,
            heartbeats: 1,
            moves: 2,
            fences: false,
        }),
    },
    Scenario {
        name: "lend-idle",
        text: "a resumable lease: 2 loans, a Remove that may fence the node, 2 heartbeats and a move",
        model: Model::Resumable(ResumeBounds { loans: 1, removes: 1, heartbeats: 2, moves: 1, fences: true }),
    },
];
