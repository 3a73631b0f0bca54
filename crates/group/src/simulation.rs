//! Hooks for the simulation: a seed for all randomness, and a switch for each rule whose need it proves.
//!
//! It also replaces [`watch`], because the runtime's version wakes waiters in random order.
//!
//! Without the feature `simulation`, which no shipped program has, all rules are in force, and this compiles to
//! nothing.

use ahash::RandomState;
use tokio::time::Instant;

#[cfg(not(feature = "simulation"))]
pub(crate) use tokio::sync::watch;

#[cfg(feature = "simulation")]
pub mod watch;

/// Whether threads that may block free full caches and list their entries. In the simulation they would run at
/// unpredictable times.
pub(crate) const WORKS_ASIDE: bool = cfg!(not(feature = "simulation"));

/// A rule that the simulation can switch off, to check that its judges notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// K1: a result is kept only if its key was not purged meanwhile.
    GenerationCheck,
    /// K1: a purge raises the generation before it drops the copies, not after.
    RaiseAtOnce,
    /// K2: what was fetched in the window after a purge is not kept.
    Window,
    /// K2: what was fetched in the window after a purge is not joined.
    JoinInWindow,
    /// K2: a peek or a take-over counts as a fetch.
    WindowedPeeks,
    /// K3: the result of a load or fetch that started without grants is not kept.
    KeepWithout,
    /// K4: a process begins with open windows.
    FirstWindow,
    /// K5: a node drops its copies when its grants run out.
    LeaseExpiry,
    /// P2: a node that served stale copies while it was cut off drops them before it has grants again.
    DropMissed,
    /// K6: only the main cache answers peers.
    HotIsALeaf,
    /// K6: a peer's request is not forwarded.
    ForwardOnce,
    /// G1: copies are served only with grants.
    Leases,
    /// G1: grants are needed from a majority of every binding membership, not only of the newest one.
    EveryMajority,
    /// G3: a grant runs from the sending of the heartbeat.
    FromSending,
    /// G3: a barred node gets no grants.
    Barred,
    /// G4: a grantor that has just started grants nothing for one bound.
    Silence,
    /// G6: a Joining member keeps nothing.
    JoiningKeeps,
    /// R1: a Remove waits for the purges of all members, not only for the owner's.
    PurgeAll,
    /// R1: a newer membership that an acknowledgement shows extends the Remove.
    Learn,
    /// R2: a Remove waits until the grants of unreachable nodes have run out.
    WaitOut,
    /// R3: there is a second round.
    SecondRound,
    /// W1: the change with the higher number wins.
    LaterStays,
    /// W2: a change gets a higher number than any member knows.
    Renumber,
    /// W3: a change whose coordinator has died is finished by the nodes that made it.
    FinishForOthers,
    /// W4: only a node that holds the whole group answers by itself.
    WholeFirst,
    /// W5: a node that may have missed changes copies the group anew.
    CopyMissed,
    /// W6: one caller at a time fills a missing key in.
    OneTurn,
    /// S1: as many nodes store a value as the group has copies.
    AllCopies,
    /// S2: only a holder that has its whole share says that a key is missing.
    ShareFirst,
    /// S3: a holder that a Set has skipped fetches the value.
    FetchSkipped,
    /// S4: a former holder drops an entry only when the present ones have their shares.
    KeepSurplus,
    /// S6: a node that has missed changes drops the entries of their keys.
    DropChanged,
    /// Loads and fetches have separate tables of flights.
    TwoTables,
    /// A Get of a key that is being loaded joins that load.
    OneLoad,
    /// A flight does not end with the caller that started it.
    OwnDeadline,
    /// A node that cannot reach an owner asks the second one before it loads itself.
    SecondOwner,
}

/// A flight that calls the loader. The judges use it to decide which Gets could have joined it.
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

#[cfg(not(feature = "simulation"))]
mod inert {
    use tokio::time::Instant;

    use super::{FlightInfo, RandomState, Rule};

    /// Always false: all rules are in force.
    #[inline]
    pub(crate) const fn is_off(_: Rule) -> bool {
        false
    }

    /// Seeded by the operating system.
    pub(crate) fn random_state() -> RandomState {
        RandomState::new()
    }

    #[inline]
    pub(crate) const fn set_leader_deadline(_: Instant) {}

    #[inline]
    pub(crate) const fn record_flight(_: FlightInfo) {}

    #[inline]
    pub(crate) async fn limit_to_leader<T>(run: impl Future<Output = T>) -> Option<T> {
        Some(run.await)
    }
}

#[cfg(feature = "simulation")]
mod active {
    use std::cell::Cell;

    use tokio::time::{Instant, timeout_at};

    use super::{FlightInfo, RandomState, Rule};

    thread_local! {
        static OFF: Cell<u64> = const { Cell::new(0) };
        static SEED: Cell<u64> = const { Cell::new(0) };
        static LEADER: Cell<Option<Instant>> = const { Cell::new(None) };
        static FLYING: Cell<Option<FlightInfo>> = const { Cell::new(None) };
    }

    /// Switches rules off and seeds the randomness, for this thread from now on.
    pub fn begin(seed: u64, rules_off: &[Rule]) {
        SEED.set(seed);
        OFF.set(rules_off.iter().fold(0, |bits, rule| bits | 1 << *rule as u64));
    }

    #[inline]
    pub(crate) fn is_off(rule: Rule) -> bool {
        OFF.get() & (1 << rule as u64) != 0
    }

    pub(crate) fn random_state() -> RandomState {
        let seed = SEED.get().wrapping_add(0x9E37_79B9_7F4A_7C15);
        SEED.set(seed);
        RandomState::with_seeds(seed, !seed, seed.rotate_left(17), seed.rotate_left(43))
    }

    /// Notes the deadline of the Get that may start the next flight.
    pub(crate) fn set_leader_deadline(deadline: Instant) {
        LEADER.set(Some(deadline));
    }

    /// Notes the flight whose load begins next.
    pub(crate) fn record_flight(flying: FlightInfo) {
        FLYING.set(Some(flying));
    }

    /// The flight whose load begins: for a loader, when it is called.
    #[must_use]
    pub fn flying() -> Option<FlightInfo> {
        FLYING.take()
    }

    /// Runs a flight to its end; or, if [`Rule::OwnDeadline`] is off, only until its first caller's deadline.
    pub(crate) fn limit_to_leader<T>(run: impl Future<Output = T>) -> impl Future<Output = Option<T>> {
        let leader = LEADER.take().filter(|_| is_off(Rule::OwnDeadline));
        async move {
            match leader {
                Some(deadline) => timeout_at(deadline, run).await.ok(),
                None => Some(run.await),
            }
        }
    }
}

#[cfg(feature = "simulation")]
pub use active::{begin, flying};
#[cfg(feature = "simulation")]
pub(crate) use active::{is_off, limit_to_leader, random_state, record_flight, set_leader_deadline};
#[cfg(not(feature = "simulation"))]
pub(crate) use inert::{is_off, limit_to_leader, random_state, record_flight, set_leader_deadline};
