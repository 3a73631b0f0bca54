//! The start and the limits of a search: views, clocks, and nodes that are free.

use crate::view::View;

/// The limits of one search. All listed events can happen in every order and at every time.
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
    /// B, the staleness bound, in ticks. With 1, nodes would lapse in every tick.
    pub bound: u8,
    /// W, the window, in ticks.
    pub window: u8,
    /// D, the life of a bar in ticks; 0 means for ever.
    pub fence_expiry: u8,
    /// Nodes that send heartbeats to any grantor at any time. The others renew all grants at once.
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
    /// Whether a new owner peeks at the previous one.
    pub peeks: bool,
    /// Whether a grant of a free node may arrive late.
    pub late_leases: bool,
    /// Whether a Joining member may also become Active once all members know it, before a view has settled.
    pub early_owners: bool,
}

impl Scenario {
    /// Whether the scenario keeps the only condition of the protocol: B must not be below W.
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
        peeks: false,
        late_leases: false,
        early_owners: false,
    };
}
