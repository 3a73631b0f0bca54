//! The state of the whole cluster: nodes, flights and the Remove. All times are remaining ticks.
//!
//! Only *old* values are part of the state: copies and flights whose value was loaded before the Remove was called. A
//! new value can be returned at any time without breaking the promise, so a node without an old copy has the same state
//! with and without a new one.

/// The maximum of nodes in a scenario.
pub const NODES: usize = 4;
/// The maximum of concurrent flights.
pub const FLIGHTS: usize = 3;
/// The maximum of views in a scenario.
pub const VIEWS: usize = 4;

/// The maximum of remaining ticks of a grant, a window or a wait; a bar may have twice as many.
pub const MAX_TICKS: u8 = 3;

/// The old copy of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OldCopy {
    /// The node has no copy, or a new one.
    Nothing,
    /// A copy from an owner, in the hot cache: it answers Gets at this node.
    Hot,
    /// A copy from a load or a peek, in the main cache: it also answers other nodes.
    Main,
}

/// One node, as a cache and as a grantor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    /// The view that the node has adopted, counted from 0.
    pub view: u8,
    /// The old copy.
    pub copy: OldCopy,
    /// The remaining ticks of the window after the last purge.
    pub window: u8,
    /// The ticks until the node lapses, because its grants have run out.
    pub lease_expires_in: u8,
    /// The remaining ticks of the grant from each grantor, under the node's own view.
    pub leases: [u8; NODES],
    /// The remaining ticks of a grant from each grantor whose reply is in transit; 0 for none.
    pub delayed_leases: [u8; NODES],
    /// The view in the node's acknowledgement of this round's purge, counted from 1, while the acknowledgement is in
    /// transit; 0 for none.
    pub delayed_ack: u8,
    /// As a grantor: the remaining ticks of the last grant to each node.
    pub last_leases: [u8; NODES],
    /// As a grantor: the remaining ticks after a restart in which the node gives no grants.
    pub restart_wait: u8,
    /// As a grantor: the barred nodes, one bit per node.
    pub fences: u8,
    /// As a grantor: the ticks until the bars expire (only in scenarios where they do).
    pub fences_left: u8,
}

impl Node {
    /// A new process, which knows only its view.
    pub const fn new(view: u8) -> Node {
        Node {
            view,
            copy: OldCopy::Nothing,
            window: 0,
            lease_expires_in: 0,
            delayed_ack: 0,
            leases: [0; NODES],
            delayed_leases: [0; NODES],
            last_leases: [0; NODES],
            restart_wait: 0,
            fences: 0,
            fences_left: 0,
        }
    }
}

/// The kind of a flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FlightKind {
    /// No flight: the place is free.
    Empty,
    /// A load that started before the Remove was called, so that its value is old.
    Load,
    /// A fetch from an owner.
    Fetch,
    /// A peek at the previous owner's main cache.
    Peek,
    /// A fetch that waits for the result of a peek at the owner.
    Relay,
}

/// The stage of a flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The request is in transit.
    Requested,
    /// The answer, an old value, is in transit.
    Answered,
    /// The generation was checked, and the value is about to be stored.
    Checked,
}

/// Whether Gets may join a flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Joinable {
    /// No Get may join.
    Never,
    /// Every Get at the node may join. Requests of other nodes may join unless the flight is a fetch.
    Always,
    /// Gets may join after the node's window (only with a rule switched off).
    AfterWindow,
    /// Gets may join until the flight, a load at a node without grants, is as old as a window (only with a rule
    /// switched off).
    WhileYoung,
}

/// A running fetch, peek or old load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flight {
    /// The kind of the flight.
    pub kind: FlightKind,
    /// The node at which the flight runs.
    pub at: u8,
    /// The node that is asked; for a load the node itself.
    pub target: u8,
    /// The stage of the flight.
    pub stage: Stage,
    /// Whether the result may still be kept.
    pub keep: bool,
    /// Whether Gets may join.
    pub join: Joinable,
    /// The remaining ticks in which Gets may join (only for `Joinable::WhileYoung`).
    pub young: u8,
}

impl Flight {
    /// A free place.
    pub const EMPTY: Flight = Flight {
        kind: FlightKind::Empty,
        at: 0,
        target: 0,
        stage: Stage::Requested,
        keep: false,
        join: Joinable::Never,
        young: 0,
    };
}

/// The phase of the Remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The Remove has not been called yet: values that are loaded now are old.
    Before,
    /// The coordinator purges all members.
    Round1,
    /// The coordinator collects bars and waits for grants to run out.
    Fencing,
    /// The coordinator purges all members again.
    Round2,
    /// The Remove has returned success.
    Done,
}

/// The Remove from its coordinator's point of view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remove {
    /// The phase.
    pub phase: Phase,
    /// The coordinator.
    pub at: u8,
    /// The settled view at the time of the call.
    pub settled: u8,
    /// The newest view that the coordinator knows.
    pub view: u8,
    /// Ticks left of the round's window.
    pub timer: u8,
    /// The members that have acknowledged this round.
    pub acked: u8,
    /// The members that did not acknowledge round 1.
    pub unreached: u8,
    /// The grantors that have set bars.
    pub fencing: u8,
    /// The grantors that have confirmed their bars in round 2.
    pub confirmed: u8,
    /// The ticks until the last grant to an unreached member has run out.
    pub wait: u8,
    /// The ticks until the first bar may expire (only in scenarios where bars do).
    pub deadline: u8,
}

impl Remove {
    /// The Remove before it is called.
    pub const BEFORE: Remove = Remove {
        phase: Phase::Before,
        at: 0,
        settled: 0,
        view: 0,
        timer: 0,
        acked: 0,
        unreached: 0,
        fencing: 0,
        confirmed: 0,
        wait: 0,
        deadline: 0,
    };
}

/// The state of the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct World {
    /// The nodes. Those that the scenario does not use never change.
    pub nodes: [Node; NODES],
    /// The flights, sorted; free places come first.
    pub flights: [Flight; FLIGHTS],
    /// The Remove.
    pub remove: Remove,
    /// The newest settled view.
    pub settled: u8,
    /// For each view, the ticks since a majority of the previous view's grantors has adopted it, up to the staleness
    /// bound.
    pub adopted: [u8; VIEWS],
    /// The remaining number of restarts.
    pub restarts: u8,
}

/// The bit of a node in a set of nodes.
#[inline]
#[must_use]
pub const fn bit(node: usize) -> u8 {
    1 << node
}

/// The nodes of a set, lowest first.
#[inline]
pub fn each(set: u8) -> impl Iterator<Item = usize> {
    (0..NODES).filter(move |&node| set & bit(node) != 0)
}
