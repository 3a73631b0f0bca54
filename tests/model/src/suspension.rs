//! The model of suspension (rules S1 to S5), and its scenarios.
//!
//! One or two nodes have an old copy, and up to three voters renew their leases. The timing rules of
//! [the main model](crate::model) are replaced with what they guarantee: a renewal may expire at any time, and a Remove
//! that fences a node waits until it has.

mod node;
pub mod rules;
mod setup;
mod system;
mod voter;

use crate::key_value::explorer::{Outcome, search};
use crate::suspension::rules::Rule;
use crate::suspension::setup::{Bounds, Fault, Role, Setup, View};
use crate::suspension::system::System;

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

const fn view(voters: u8, role: Role) -> View {
    View { voters, role, has_history: true }
}

const THREE_VOTERS: View = view(0b111, Role::Active);
const ONE_VOTER: View = view(0b001, Role::Active);

const BASE: Bounds = Bounds { nodes: 1, views: &[THREE_VOTERS], attempts: 1, faults: &[] };

/// All scenarios.
pub const ALL: &[Scenario] = &[
    Scenario {
        name: "suspend-pause",
        text: "3 voters, a load or Set in progress, a leased copy, and a coordinator that may crash or try again",
        bounds: Bounds { attempts: 2, faults: &[Fault::SlowReplies, Fault::Flight, Fault::Loan], ..BASE },
    },
    Scenario {
        name: "suspend-restart",
        text: "3 voters, of which one restarts or forgets a log",
        bounds: Bounds { faults: &[Fault::SlowReplies, Fault::Restart, Fault::Forget], ..BASE },
    },
    Scenario {
        name: "suspend-overflow",
        text: "3 voters whose logs overflow, and are read in pages",
        bounds: Bounds { faults: &[Fault::SlowReplies, Fault::Overflow], ..BASE },
    },
    Scenario {
        name: "suspend-two",
        text: "2 nodes that copy from each other, a voter that may restart, and 2 attempts",
        bounds: Bounds {
            nodes: 2,
            views: &[ONE_VOTER],
            attempts: 2,
            faults: &[Fault::SlowReplies, Fault::Restart],
        },
    },
    Scenario {
        name: "suspend-voters",
        text: "the voters change and change back",
        bounds: Bounds { views: &[THREE_VOTERS, ONE_VOTER, THREE_VOTERS], ..BASE },
    },
    Scenario {
        name: "suspend-gap",
        text: "the same, and the last snapshot has no history",
        bounds: Bounds {
            views: &[THREE_VOTERS, ONE_VOTER, View { has_history: false, ..THREE_VOTERS }],
            ..BASE
        },
    },
    Scenario {
        name: "suspend-demoted",
        text: "the node is demoted, which leaves one voter, and is promoted again",
        bounds: Bounds { views: &[THREE_VOTERS, view(0b001, Role::Joining), THREE_VOTERS], ..BASE },
    },
    Scenario {
        name: "suspend-removed",
        text: "the node is removed from the membership, and joins again",
        bounds: Bounds {
            views: &[THREE_VOTERS, view(0b111, Role::Absent), view(0b111, Role::Joining), THREE_VOTERS],
            ..BASE
        },
    },
];
