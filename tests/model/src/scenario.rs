//! The initial state and the bounds of a search: views, timers, and the faults that may occur.

use crate::view::View;

/// The bounds of one search. The listed events can happen at any time and in any order.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The name on the command line.
    pub name: &'static str,
    /// The description for `--list`.
    pub text: &'static str,
    /// The number of nodes, beginning with A.
    pub nodes: usize,
    /// The views, oldest first.
    pub views: &'static [View],
    /// The view that all nodes have at the start, from 0.
    pub start: u8,
    /// The newest settled view at the start, from 0.
    pub settled: u8,
    /// B, the staleness bound, in ticks. With 1, leases would expire on every tick.
    pub bound: u8,
    /// W, the window, in ticks.
    pub window: u8,
    /// D, the lifetime of a fence in ticks; 0 means unlimited.
    pub fence_expiry: u8,
    /// Nodes that send heartbeats to any voter at any time. The others renew with all voters together.
    pub free: u8,
    /// Nodes that can be the coordinator of the Remove.
    pub coordinators: u8,
    /// Nodes that purges may reach late, and whose acknowledgements may be delayed or lost.
    pub unreliable: u8,
    /// Whether the Remove is called before all other steps.
    pub called_first: bool,
    /// The number of concurrent flights.
    pub flights: usize,
    /// The number of restarts in total.
    pub restarts: u8,
    /// The nodes that may restart.
    pub restarting: u8,
    /// The node whose process may stop gracefully, once, before a restart.
    pub stopping: Option<usize>,
    /// Whether the Remove names a tag of the old value instead of its key.
    pub by_tag: bool,
    /// Whether a new owner peeks at the previous one.
    pub peeks: bool,
    /// Whether lease renewals for the nodes in `free` may arrive late.
    pub late_leases: bool,
    /// Whether a Joining member may also become Active once all members know it, before a view has settled.
    pub early_owners: bool,
}

impl Scenario {
    /// Whether the scenario meets the protocol's only precondition, B >= W.
    #[must_use]
    pub const fn is_valid(&self) -> bool {
        self.bound >= self.window
    }

    /// The defaults of scenarios: B = 2, W = 1, three nodes, C free, one flight, no restart.
    pub const BASE: Scenario = Scenario {
        name: "",
        text: "",
        nodes: 3,
        views: &[],
        start: 0,
        settled: 0,
        bound: 2,
        window: 1,
        fence_expiry: 0,
        free: 0b100,
        coordinators: 0b111,
        unreliable: 0b1111,
        called_first: false,
        flights: 1,
        restarts: 0,
        restarting: 0b1111,
        stopping: None,
        by_tag: false,
        peeks: false,
        late_leases: false,
        early_owners: false,
    };
}
