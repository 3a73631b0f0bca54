//! Test hooks for deterministic simulation: a seed for all randomness, and a switch to disable each rule.
//!
//! They exist in builds with debug assertions, so that the simulation shares the build of the other tests, and do
//! nothing until a thread calls [`begin`]. In a release build they compile to nothing, unless it has the feature
//! `simulation`, which no released binary enables.
//!
//! Internal: for this project's tests, with no stable API.

use std::cell::Cell;

use ahash::RandomState;
use tokio::time::{Instant, timeout_at};

const HAS_HOOKS: bool = cfg!(any(debug_assertions, feature = "simulation"));

thread_local! {
    static IS_SIMULATING: Cell<bool> = const { Cell::new(false) };
    /// One bit for each [`Rule`] that is off.
    static OFF: Cell<u128> = const { Cell::new(0) };
    static SEED: Cell<Option<u64>> = const { Cell::new(None) };
    static LEADER_DEADLINE: Cell<Option<Instant>> = const { Cell::new(None) };
    static FLYING: Cell<Option<FlightInfo>> = const { Cell::new(None) };
}

/// A rule that the simulation can disable, to verify that its checkers notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// K1: a result is cached only if its key was not purged meanwhile.
    GenerationCheck,
    /// K1: a purge raises the generation before it drops the copies, not after.
    RaiseAtOnce,
    /// K2: what was fetched in the window after a purge is not cached.
    Window,
    /// K2: what was fetched in the window after a purge is not joined.
    JoinInWindow,
    /// K2: a peek or a handoff counts as a fetch.
    WindowedPeeks,
    /// K3: the result of a load or fetch that started without a lease is not cached.
    CacheOnlyUnderLease,
    /// K4: a process begins with open windows.
    FirstWindow,
    /// S2: a voter logs every purge for the nodes that its membership does not list.
    LogUnlisted,
    /// S4: a suspended node applies the purges in a voter's log.
    CatchUp,
    /// S5: a suspended node that cannot prove what it has missed drops its entries.
    DropWithoutProof,
    /// P14: one that can prove it keeps them.
    KeepWithProof,
    /// K6: only the main cache answers peers.
    PeersReadMainCache,
    /// K6: a peer's request is not forwarded.
    ForwardOnce,
    /// G1: copies are served only under a lease.
    ReadLeases,
    /// G1: a lease needs a majority of every membership in effect, not only of the newest one.
    EveryMajority,
    /// G3: a renewal counts from when the heartbeat was sent.
    FromSending,
    /// G3: a fenced node gets no renewals.
    Fencing,
    /// G4: a voter grants no renewals for one staleness bound after it starts.
    VoterStartupDelay,
    /// G6: a Joining member caches nothing.
    JoiningKeeps,
    /// R1: a Remove waits for the purges of all members, not only for the owner's.
    PurgeAll,
    /// R1: a newer membership that an acknowledgement shows extends the Remove.
    Learn,
    /// R2: a Remove waits for the leases of unreachable nodes to expire.
    WaitOut,
    /// R3: there is a second round.
    SecondRound,
    /// One caller at a time holds a key's fill lock.
    ExclusiveFillLock,
    /// Loads and fetches have separate tables of flights.
    TwoTables,
    /// A Get of a key that is being loaded joins that load.
    OneLoad,
    /// A flight does not end with the caller that started it.
    OwnDeadline,
    /// A node that cannot reach an owner asks the second one before it loads itself.
    SecondOwner,
    /// T2: the result of a load is checked against the tags and prefixes purged since it was sent.
    TaggedLoad,
    /// T3: a Get that joined a flight after such a purge does not get a result that the purge matches.
    TaggedJoin,
    /// T4: a fetched entry that matches a purge in its window gets no hot copy.
    TaggedHotCopy,
    /// T5: an entry keeps its tags when it is handed off.
    TaggedHandoff,
    /// O1: a write succeeds only when its backups and borrowers have acknowledged it.
    AwaitBackups,
    /// O1: a primary shows only committed values.
    ShowCommitted,
    /// O3: a write invalidates the hot copies that are lent.
    RecallCopies,
    /// O3: a hot copy that an invalidation has overtaken is not kept.
    OvertakenCopies,
    /// O4: a write that others have overtaken is applied only if its caller still waits.
    ConfirmLateWrites,
    /// O6: what a failed primary may have replicated only partly is replicated again.
    RewriteDoubts,
    /// O7: a write whose outcome is unknown is not sent again.
    AtMostOnce,
    /// A1: an attempt of a client's write is not applied after it has expired.
    ExpireAttempts,
    /// A2: a client's write is not applied again if an earlier attempt may have been.
    ApplyOnce,
    /// L1: a round waits for the leases of silent members to expire.
    FenceSilent,
    /// L2: a node whose lease has expired serves nothing until another round.
    ConfirmAfterExpiry,
    /// L3: a layout is continued only if it is known to be the latest.
    ProveLatest,
    /// L4: a migration completes only when all entries are transferred.
    TransferFirst,
    /// L5: a node drops the entries of which it has not been a replica throughout.
    SweepFormerReplicas,
    /// E1 and E2: only a key's primary evicts it.
    OrderEvictions,
    /// O11: an entry is missing only when the delete that follows its expiry has committed.
    OrderExpiry,
    /// N1: a node lends only what it has cached itself.
    LendOnlyCached,
    /// N2: purges of tags, prefixes and groups go to their holders.
    BroadcastTags,
    /// N3: a holder stays recorded until it acknowledges an invalidation or recall.
    KeepRecords,
    /// N3: a holder stays recorded after its stream has closed.
    OutliveStream,
    /// N4: a Remove waits for the holders.
    AwaitHolders,
    /// N5: a client's lease ends before the node's own.
    NestedLease,
    /// N7: a node that stops waits for its holders before it releases its lease.
    AwaitBeforeRelease,
    /// N8: a process assumes that its predecessor's leases are still valid.
    AwaitPredecessor,
    /// N10: a lease gets its invalidations after it has expired.
    InvalidateExpired,
    /// N11: a resumed lease starts with the unacknowledged invalidations.
    ReplayOnResume,
    /// D2: a node drops the entries for which it is no replica before it reports its restriction.
    DropForeign,
    /// D2: a restricted node neither caches nor shares what it loads for other replicas.
    RestrictLoads,
    /// D2: a copy ends with its grant.
    EndGrants,
    /// D3: a direct write purges all replicas, not only the owner.
    PurgeReplicas,
    /// D3: a write of a marked key goes to all members.
    WidenOnMark,
    /// D3: a zone replica passes a mark on while the key's window is open.
    ForwardMarks,
    /// D4: an unrestricted node gets no renewal while direct writes are allowed.
    WithholdUnrestricted,
    /// D6: direct writes wait for a node that may resume with entries of another placement.
    AwaitSuspended,
    /// R8: a round skips an absent member only if its renewals have expired.
    SkipOnlyExpired,
    /// A hit on a zone copy that is due for a refresh reaches the owner.
    RefreshZoneCopies,
    /// A peek does not bring back a value that the source has withdrawn.
    KeepWithdrawn,
}

/// A flight that calls the loader. The checkers use it to decide which Gets could have joined it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlightInfo {
    /// The key's generation when the flight started.
    pub generation: u64,
    /// The key's last purge at that time: flights of older generations must not be joined.
    pub purged: u64,
    /// True if other Gets may join the flight after it was sent.
    pub shared: bool,
    /// When the flight started.
    pub started: Instant,
}

/// Switches rules off and seeds the randomness, for this thread from now on.
///
/// # Panics
/// In a build without hooks, where no seed would replay.
pub fn begin(seed: u64, rules_off: &[Rule]) {
    IS_SIMULATING.set(true);
    assert!(is_simulating(), "this build has no test hooks: use `cargo xtask sim`");
    seed_hashers(seed);
    OFF.set(0);
    for rule in rules_off {
        switch_off(*rule);
    }
}

#[inline]
fn is_simulating() -> bool {
    HAS_HOOKS && IS_SIMULATING.get()
}

/// Whether blocking threads are used to free full caches and list their entries. In the simulation they would run at
/// unpredictable times.
#[inline]
pub fn uses_blocking_threads() -> bool {
    !is_simulating()
}

/// Switches a rule off for this thread, until the next [`begin`].
pub fn switch_off(rule: Rule) {
    OFF.set(OFF.get() | 1 << rule as u32);
}

/// True if this thread has switched the rule off.
#[inline]
pub fn is_off(rule: Rule) -> bool {
    HAS_HOOKS && OFF.get() & (1 << rule as u32) != 0
}

/// Seeds this thread's hashers from now on.
pub fn seed_hashers(seed: u64) {
    SEED.set(Some(seed));
}

/// Seeded by the operating system, unless a test has called [`seed_hashers`] or [`begin`].
pub fn random_state() -> RandomState {
    if HAS_HOOKS && let Some(previous) = SEED.get() {
        let seed = previous.wrapping_add(0x9E37_79B9_7F4A_7C15);
        SEED.set(Some(seed));
        return RandomState::with_seeds(seed, !seed, seed.rotate_left(17), seed.rotate_left(43));
    }
    RandomState::new()
}

/// Records the deadline of the Get that may start the next flight.
#[inline]
pub fn set_leader_deadline(deadline: Instant) {
    if is_off(Rule::OwnDeadline) {
        LEADER_DEADLINE.set(Some(deadline));
    }
}

/// Records the flight whose load begins next.
#[inline]
pub fn record_flight(flying: FlightInfo) {
    if is_simulating() {
        FLYING.set(Some(flying));
    }
}

/// The flight whose load begins: for a loader, when it is called.
#[must_use]
pub fn flying() -> Option<FlightInfo> {
    FLYING.take()
}

/// Runs a flight to its end; or, if [`Rule::OwnDeadline`] is off, only until its first caller's deadline.
pub fn limit_to_leader<T>(run: impl Future<Output = T>) -> impl Future<Output = Option<T>> {
    let deadline = if is_off(Rule::OwnDeadline) { LEADER_DEADLINE.take() } else { None };
    async move {
        if HAS_HOOKS && let Some(deadline) = deadline {
            // Boxed, so that the timer does not enlarge every flight.
            return Box::pin(timeout_at(deadline, run)).await.ok();
        }
        Some(run.await)
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    /// Catches: hooks that leak from a simulation into the other tests of its process.
    #[test]
    fn the_hooks_apply_only_to_a_thread_that_has_begun() {
        let state = || (is_off(Rule::Window), uses_blocking_threads(), random_state().hash_one(0));
        let simulate = move || {
            begin(7, &[Rule::Window]);
            state()
        };
        let first = thread::spawn(simulate).join().unwrap();
        let replayed = thread::spawn(simulate).join().unwrap();
        let other = thread::spawn(state).join().unwrap();

        assert!(matches!(first, (true, false, _)));
        assert_eq!(replayed, first);
        assert!(matches!(other, (false, true, hash) if hash != first.2));
    }
}
