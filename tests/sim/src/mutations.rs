//! Mutation testing of the checker: with any one rule disabled, some seed must violate a guarantee.

use groupcache_cluster::simulation::Rule;

use crate::plan::NearMutation;
use crate::world::{Options, Outcome, RunSeed};

/// The rules, each with a description of its mutation. The simulation does not detect the absence of the other rules
/// within 150 seeds, but the model in `tests/model/` does.
pub const RULES: &[(Rule, &str)] = &[
    (Rule::GenerationCheck, "results are kept although their key was purged meanwhile"),
    (Rule::RaiseAtOnce, "a purge drops the copies before it raises the generation"),
    (Rule::Window, "there is no window after a purge"),
    (Rule::JoinInWindow, "Gets join fetches in the window after a purge"),
    (Rule::WindowedPeeks, "entries are handed off in the window after a purge"),
    (Rule::PeersReadMainCache, "hot copies answer other nodes"),
    (Rule::ReadLeases, "copies are served without a lease"),
    (Rule::SecondRound, "a Remove that fenced a member has no second round"),
    (Rule::JoiningKeeps, "joining nodes keep entries"),
    (Rule::ForwardOnce, "forwarded requests are forwarded again"),
    (Rule::TwoTables, "loads and fetches share a table of flights"),
    (Rule::OwnDeadline, "a flight ends at the deadline of the Get that started it"),
    (Rule::PurgeAll, "a Remove purges only the owners of its keys"),
    (Rule::OneLoad, "each Get loads by itself"),
    (Rule::SecondOwner, "the second owner is not asked if the first is unreachable"),
    (Rule::CatchUp, "a suspended node does not apply the purges that it has missed"),
    (Rule::KeepWithProof, "a suspended node always drops its entries"),
    (Rule::Fencing, "fenced nodes get lease renewals"),
    (Rule::SkipOnlyExpired, "a round skips an absent member that still has a lease"),
    (Rule::WaitOut, "a Remove does not wait for the leases of unreachable members to expire"),
];

/// The mutations for removal by tag and by prefix.
pub const TAG_RULES: &[(Rule, &str)] = &[
    (Rule::TaggedLoad, "the result of a load is kept although its tag was purged meanwhile"),
    (Rule::TaggedJoin, "a Get that joins a flight after the purge of a tag gets the old result"),
    (Rule::TaggedHotCopy, "a hot copy is kept although it was fetched in the window of its tag"),
    (Rule::TaggedHandoff, "entries lose their tags when they are handed off"),
];

/// The mutations for leased near caches. The model in `tests/model/` covers the other rules.
pub const NEAR_MUTATIONS: &[(NearMutation, &str)] = &[
    (NearMutation::ClockStops, "a client's clock does not count sleep"),
    (NearMutation::ViewBeginsLate, "a late result counts as read when its function has ended"),
    (NearMutation::Node(Rule::LendOnlyCached), "a node lends results that it may not cache"),
    (NearMutation::Node(Rule::BroadcastTags), "the purge of a tag does not reach clients"),
    (NearMutation::Node(Rule::OutliveStream), "a holder is forgotten when its stream closes"),
    (NearMutation::Node(Rule::AwaitHolders), "a Remove does not wait for clients"),
    (NearMutation::Node(Rule::NestedLease), "a client's lease outlasts that of its node"),
    (NearMutation::Node(Rule::InvalidateExpired), "an expired lease misses invalidations, and is renewed"),
    (NearMutation::Node(Rule::ReplayOnResume), "invalidations are lost with a cut stream"),
];

/// The mutations for the writes of clients.
pub const WRITE_RULES: &[(Rule, &str)] = &[
    (Rule::ExpireAttempts, "an attempt of a write is applied however late it arrives"),
    (Rule::ApplyOnce, "a write whose reply was lost is applied again"),
];

/// The mutations for replicated key-value groups.
pub const REPLICATED_RULES: &[(Rule, &str)] = &[(Rule::ExclusiveFillLock, "every caller gets the fill lock")];

/// The mutations for partitioned key-value groups.
pub const OWNED_RULES: &[(Rule, &str)] = &[(Rule::RecallCopies, "a write leaves the hot copies in place")];

/// The mutations for the linearizability of key-value groups.
pub const LINEARIZABLE_RULES: &[(Rule, &str)] = &[
    (Rule::AwaitBackups, "a write succeeds before its backups have it"),
    (Rule::ShowCommitted, "a primary shows values that are not committed"),
    (Rule::RecallCopies, "a write leaves the hot copies in place"),
    (Rule::OvertakenCopies, "a hot copy is kept although an invalidation has overtaken it"),
    (Rule::ConfirmLateWrites, "a late write is applied although its caller has given up"),
    (Rule::AtMostOnce, "a write whose outcome is unknown is sent again"),
    (Rule::FenceSilent, "a round does not wait for the leases of silent members"),
    (Rule::ConfirmAfterExpiry, "a node serves its old layout when it regains a lease"),
    (Rule::RewriteDoubts, "the writes of a failed primary are not replicated again"),
    (Rule::ProveLatest, "a round continues a layout that may not be the latest"),
    (Rule::TransferFirst, "a migration completes before its entries have arrived"),
    (Rule::SweepFormerReplicas, "a former replica keeps its entries"),
    (Rule::OrderExpiry, "entries expire by the clock of each node"),
];

/// The mutations for groups that evict all the time.
pub const EVICTING_RULES: &[(Rule, &str)] = &[
    (Rule::OrderEvictions, "each node evicts on its own"),
    (Rule::RecallCopies, "a write or an eviction leaves the hot copies in place"),
    (Rule::AwaitBackups, "a write or an eviction commits before its backups have it"),
];

/// The mutations for full groups that forbid eviction.
pub const NO_EVICTION_RULES: &[(Rule, &str)] = &[(Rule::OrderEvictions, "each node evicts on its own")];

/// The result of the runs with a rule disabled.
#[derive(Clone, Debug)]
pub struct MutationResult {
    /// The number of seeds that were run.
    pub seeds: u64,
    /// The run with a violation; `None` if there was none.
    pub outcome: Option<Outcome>,
}

/// Runs seeds from `first` on with a rule disabled, until there is a violation, or `max_seeds` had none.
#[must_use]
pub fn run_without(run: RunSeed, rule: Rule, first: u64, max_seeds: u64) -> MutationResult {
    let options = Options { rule_off: Some(rule), keep_journal: false };
    find_violation(|seed| run(seed, &options), first, max_seeds)
}

/// Runs seeds from `first` on, until there is a violation, or `max_seeds` had none.
#[must_use]
pub fn find_violation(run: impl Fn(u64) -> Outcome, first: u64, max_seeds: u64) -> MutationResult {
    for seed in first..first + max_seeds {
        let outcome = run(seed);
        if !outcome.violations.is_empty() {
            return MutationResult { seeds: seed - first + 1, outcome: Some(outcome) };
        }
    }
    MutationResult { seeds: max_seeds, outcome: None }
}
