//! The scenarios of the key-value models.

use crate::key_value::explorer::{Outcome, search};
use crate::key_value::hot_copies::Loan;
use crate::key_value::late_writes::Callers;
use crate::key_value::nodes::Nodes;
use crate::key_value::replication::{self, Replicas};
use crate::key_value::reservations::Reservations;
use crate::key_value::rounds::{self, Cluster};
use crate::key_value::rules::{Rule, Rules};

/// A model with the bounds of its search.
pub struct Scenario {
    /// The name for `--scenario`.
    pub name: &'static str,
    /// What it covers.
    pub text: &'static str,
    subject: Subject,
}

enum Subject {
    Rounds(rounds::Bounds),
    Replication(replication::Bounds),
    HotCopies,
    LateWrites,
    Reservations,
}

impl Scenario {
    /// Searches without some rules, until `limit` states are found.
    #[must_use]
    pub fn search(&self, off: &[Rule], limit: usize) -> Outcome {
        let rules = Rules::without(off);
        match self.subject {
            Subject::Rounds(bounds) => search::<Cluster>(&(bounds, rules), limit),
            Subject::Replication(bounds) => search::<Replicas>(&(bounds, rules), limit),
            Subject::HotCopies => search::<Loan>(&rules, limit),
            Subject::LateWrites => search::<Callers>(&rules, limit),
            Subject::Reservations => search::<Reservations>(&rules, limit),
        }
    }
}

/// The scenario with this name.
#[must_use]
pub fn named(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}

const ROUNDS: rounds::Bounds = rounds::Bounds {
    members: Nodes::first(3),
    rounds: 2,
    restarts: 2,
    expiries: 2,
    exclusions: 1,
    has_leaseless: true,
};

const REPLICAS: replication::Bounds = replication::Bounds {
    nodes: Nodes::first(3),
    first: Nodes::first(3),
    copies: 2,
    writes: 2,
    has_increment: false,
    evictions: 0,
    failures: 1,
    migrations: 2,
};

/// All scenarios.
pub const ALL: &[Scenario] = &[
    Scenario {
        name: "two-rounds",
        text: "3 nodes, 2 rounds, 2 restarts, 2 lease expiries, and the exclusion of a node that answers",
        subject: Subject::Rounds(ROUNDS),
    },
    Scenario {
        name: "three-rounds",
        text: "3 nodes, 3 rounds, 2 restarts and a lease expiry",
        subject: Subject::Rounds(rounds::Bounds {
            rounds: 3,
            restarts: 2,
            expiries: 1,
            exclusions: 0,
            has_leaseless: false,
            ..ROUNDS
        }),
    },
    Scenario {
        name: "three-exclusions",
        text: "3 nodes, 3 rounds, of which 2 may exclude a node that answers",
        subject: Subject::Rounds(rounds::Bounds {
            rounds: 3,
            restarts: 0,
            expiries: 0,
            exclusions: 2,
            ..ROUNDS
        }),
    },
    Scenario {
        name: "two-members",
        text: "2 nodes, 3 rounds, 2 restarts, 2 lease expiries and an exclusion",
        subject: Subject::Rounds(rounds::Bounds { members: Nodes::first(2), rounds: 3, ..ROUNDS }),
    },
    Scenario {
        name: "two-copies",
        text: "2 replicas on 3 nodes, 2 writes, a failure and 2 migrations",
        subject: Subject::Replication(REPLICAS),
    },
    Scenario {
        name: "three-copies",
        text: "3 replicas on 4 nodes, 3 writes, 2 failures and a migration",
        subject: Subject::Replication(replication::Bounds {
            nodes: Nodes::first(4),
            copies: 3,
            writes: 3,
            failures: 2,
            migrations: 1,
            ..REPLICAS
        }),
    },
    Scenario {
        name: "lost-answer",
        text: "2 replicas on 3 nodes, an increment without an answer, 2 failures and 2 migrations",
        subject: Subject::Replication(replication::Bounds {
            writes: 0,
            has_increment: true,
            failures: 2,
            ..REPLICAS
        }),
    },
    Scenario {
        name: "lost-answer-write",
        text: "3 replicas, an increment without an answer, a write, 2 failures and a migration",
        subject: Subject::Replication(replication::Bounds {
            copies: 3,
            writes: 1,
            has_increment: true,
            failures: 2,
            migrations: 1,
            ..REPLICAS
        }),
    },
    Scenario {
        name: "hot-copies",
        text: "3 writes or evictions, 3 loans and 2 rounds",
        subject: Subject::HotCopies,
    },
    Scenario {
        name: "late-writes",
        text: "3 callers that may give up, and a change of the primary",
        subject: Subject::LateWrites,
    },
    Scenario {
        name: "eviction",
        text: "2 replicas on 3 nodes, 2 evictions, 2 writes or scripts, a failure and 2 migrations",
        subject: Subject::Replication(replication::Bounds { evictions: 2, ..REPLICAS }),
    },
    Scenario {
        name: "eviction-in-doubt",
        text: "3 replicas on 4 nodes, an eviction, a write or a script, 2 failures and a migration",
        subject: Subject::Replication(replication::Bounds {
            nodes: Nodes::first(4),
            copies: 3,
            writes: 1,
            evictions: 1,
            failures: 2,
            migrations: 1,
            ..REPLICAS
        }),
    },
    Scenario {
        name: "reservations",
        text: "2 primaries share a nearly full backup: 3 writes, a delete, 4 requests and a round",
        subject: Subject::Reservations,
    },
];
