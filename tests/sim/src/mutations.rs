//! Checks that the judge notices violations: with each rule switched off in turn, some seed must break a promise.

use groupcache_group::simulation::Rule;

use crate::world::{Options, Outcome, RunSeed};

/// The rules, each with a description of its mutation. Other rules are not listed: in 150 seeds the simulation does not
/// notice that they are off, but the model in `tests/model/` does.
pub const RULES: &[(Rule, &str)] = &[
    (Rule::GenerationCheck, "results are kept although their key was purged meanwhile"),
    (Rule::RaiseAtOnce, "a purge drops the copies before it raises the generation"),
    (Rule::Window, "there is no window after a purge"),
    (Rule::JoinInWindow, "Gets join fetches in the window after a purge"),
    (Rule::WindowedPeeks, "entries are taken over in the window after a purge"),
    (Rule::HotIsALeaf, "hot copies answer other nodes"),
    (Rule::Leases, "copies are served without grants"),
    (Rule::SecondRound, "a Remove that barred a member has no second round"),
    (Rule::JoiningKeeps, "joining nodes keep entries"),
    (Rule::ForwardOnce, "forwarded requests are forwarded again"),
    (Rule::TwoTables, "loads and fetches share a table of flights"),
    (Rule::OwnDeadline, "a flight ends at the deadline of the Get that started it"),
    (Rule::PurgeAll, "a Remove purges only the owners of its keys"),
    (Rule::OneLoad, "each Get loads by itself"),
    (Rule::SecondOwner, "the second owner is not asked if the first is unreachable"),
    (Rule::LeaseExpiry, "a node keeps its copies when its grants run out"),
    (Rule::DropMissed, "a node that was cut off keeps its stale copies"),
    (Rule::Barred, "barred nodes get grants"),
    (Rule::WaitOut, "a Remove does not wait for the last grants of unreachable members"),
];

/// The same for groups without a loader.
pub const REPLICATED_RULES: &[(Rule, &str)] = &[
    (Rule::LaterStays, "the change that arrives last wins"),
    (Rule::Renumber, "a change keeps its number although a member knows a higher one"),
    (Rule::FinishForOthers, "changes of a coordinator that died are not completed"),
    (Rule::WholeFirst, "nodes answer before they hold the whole group"),
    (Rule::CopyMissed, "a node that was barred does not copy the group anew"),
    (Rule::OneTurn, "every caller gets a turn to fill the key in"),
];

/// The same for Owned groups without a loader. The first seeds do not notice that rule S3 is off: its
/// test is in `crates/group/tests/cluster/shares.rs`.
pub const OWNED_RULES: &[(Rule, &str)] = &[
    (Rule::AllCopies, "a value is stored at one node only"),
    (Rule::ShareFirst, "a holder says that a key is missing before it has its share"),
    (Rule::KeepSurplus, "former holders drop entries before the present ones have them"),
    (Rule::DropChanged, "a node that was barred keeps the entries that have changed"),
];

/// The result of the runs with a rule switched off.
#[derive(Clone, Debug)]
pub struct MutationResult {
    /// The number of seeds that were run.
    pub seeds: u64,
    /// The run with a violation; `None` if there was none.
    pub outcome: Option<Outcome>,
}

/// Runs seeds from `first` on with a rule switched off, until there is a violation, or `max_seeds` had none.
#[must_use]
pub fn run_without(run: RunSeed, rule: Rule, first: u64, max_seeds: u64) -> MutationResult {
    let options = Options { rules_off: vec![rule], keep_journal: false };
    for seed in first..first + max_seeds {
        let outcome = run(seed, &options);
        if !outcome.violations.is_empty() {
            return MutationResult { seeds: seed - first + 1, outcome: Some(outcome) };
        }
    }
    MutationResult { seeds: max_seeds, outcome: None }
}
