//! The named scenarios, with their views, faults and limits.

use crate::scenario::Scenario;
use crate::view::View;

const A: u8 = 0;
const B: u8 = 1;
const C: u8 = 2;
const D: u8 = 3;

const AB: View = View::of(0b011, [A, B]);
const ABC: View = View::of(0b111, [A, B]);

/// Three nodes in one settled view.
pub const ONE_VIEW: Scenario = Scenario {
    name: "one-view",
    text: "three nodes in one settled view",
    views: &[ABC],
    restarts: 1,
    ..Scenario::BASE
};

/// One view, two flights, one restart of any node.
pub const ONE_VIEW_FLIGHTS: Scenario =
    Scenario { name: "one-view-flights", text: "the same, two flights", flights: 2, ..ONE_VIEW };

/// One view in which every node sends heartbeats at any time.
pub const ONE_VIEW_FREE: Scenario = Scenario {
    name: "one-view-free",
    text: "the same, every node sends heartbeats at any time",
    free: 0b111,
    ..ONE_VIEW
};

/// One view, a wider window.
pub const ONE_VIEW_WIDE: Scenario =
    Scenario { name: "one-view-wide", text: "one view, B = 2, W = 2", window: 2, ..ONE_VIEW };

/// One view, a wider window and a longer bound.
pub const ONE_VIEW_LONG: Scenario =
    Scenario { name: "one-view-long", text: "one view, B = 3, W = 3", bound: 3, window: 3, ..ONE_VIEW };

/// Two nodes.
pub const TWO_NODES: Scenario = Scenario {
    name: "two-nodes",
    text: "two nodes in one view, all free, three flights, one restart",
    nodes: 2,
    views: &[AB],
    free: 0b11,
    flights: 3,
    restarts: 1,
    ..Scenario::BASE
};

/// The key's owner changes from A to B.
pub const OWNER_CHANGE: Scenario = Scenario {
    name: "owner-change",
    text: "the owner changes from A to B, the new one peeks",
    views: &[ABC, View::of(0b111, [B, A])],
    peeks: true,
    ..Scenario::BASE
};

/// The key's owner has just changed from C to B.
pub const PEEKS: Scenario = Scenario {
    name: "peeks",
    text: "the owner has just changed from C to B, which peeks",
    views: &[View::of(0b111, [C, A]), View::of(0b111, [B, A])],
    start: 1,
    peeks: true,
    ..Scenario::BASE
};

/// Like [`ONE_VIEW`], by tag.
pub const TAG: Scenario =
    Scenario { name: "tag", text: "one view, the Remove names a tag", by_tag: true, ..ONE_VIEW };

/// Like [`PEEKS`], by tag.
pub const TAG_PEEKS: Scenario =
    Scenario { name: "tag-peeks", text: "the same as peeks, the Remove names a tag", by_tag: true, ..PEEKS };

/// Four nodes and a bound below the window.
pub const FOUR_SHORT: Scenario =
    Scenario { name: "four-short", text: "peeks-four with B = 2 below W = 3", window: 3, ..PEEKS_FOUR };

/// Four nodes, B = W.
pub const FOUR_EQUAL: Scenario =
    Scenario { name: "four-equal", text: "peeks-four with B = W = 2", window: 2, ..PEEKS_FOUR };

/// Like [`PEEKS`], with a restart.
pub const PEEKS_RESTART: Scenario =
    Scenario { name: "peeks-restart", text: "the same, one restart", restarts: 1, ..PEEKS };

/// Like [`PEEKS`], with fences that expire.
pub const PEEKS_EXPIRY: Scenario = Scenario {
    name: "peeks-expiry",
    text: "the same as peeks with W = 2, A removes, fences expire after D = B + W",
    window: 2,
    coordinators: 0b1,
    fence_expiry: 4,
    ..PEEKS
};

/// Four nodes.
pub const PEEKS_FOUR: Scenario = Scenario {
    name: "peeks-four",
    text: "the owner has just changed from C to D, which peeks; A removes, B restarts",
    nodes: 4,
    views: &[
        View { voters: 0b111, ..View::of(0b1111, [C, A]) },
        View { voters: 0b111, ..View::of(0b1111, [D, A]) },
    ],
    start: 1,
    peeks: true,
    coordinators: 0b1,
    called_first: true,
    unreliable: 0b100,
    restarts: 1,
    restarting: 0b10,
    ..Scenario::BASE
};

/// C joins in two steps and becomes the owner.
pub const JOIN: Scenario = Scenario {
    name: "join",
    text: "C joins in two steps and becomes the owner",
    views: &[AB, View { joining: 0b100, ..AB }, View::of(0b111, [C, A])],
    peeks: true,
    ..Scenario::BASE
};

/// C leaves without draining.
pub const LEAVE: Scenario = Scenario {
    name: "leave",
    text: "C, the owner, leaves in one step",
    views: &[View::of(0b111, [C, A]), AB],
    peeks: true,
    ..Scenario::BASE
};

/// C drains, then leaves.
pub const DRAIN: Scenario = Scenario {
    name: "drain",
    text: "C, the owner, drains and then leaves",
    views: &[View::of(0b111, [C, A]), View { draining: 0b100, ..AB }, AB],
    peeks: true,
    ..Scenario::BASE
};

/// The voters change from all three to C alone.
pub const VOTERS_IN: Scenario = Scenario {
    name: "voter-c",
    text: "the voters change from A, B and C to C alone",
    views: &[ABC, View { voters: 0b100, ..ABC }],
    ..Scenario::BASE
};

/// The voters change from all three to A alone.
pub const VOTERS_OUT: Scenario = Scenario {
    name: "voter-a",
    text: "the voters change from A, B and C to A alone",
    views: &[ABC, View { voters: 0b001, ..ABC }],
    ..Scenario::BASE
};

/// Three nodes become one over four views.
pub const SHRINK: Scenario = Scenario {
    name: "shrink",
    text: "three nodes become one over four views",
    views: &[
        ABC,
        View { voters: 0b100, ..ABC },
        View { voters: 0b100, ..View::of(0b110, [B, C]) },
        View::of(0b100, [C, C]),
    ],
    ..Scenario::BASE
};

/// C leaves without draining and rejoins.
pub const REJOIN: Scenario = Scenario {
    name: "rejoin",
    text: "C, the owner, leaves in one step and joins again in two",
    views: &[View::of(0b111, [C, A]), AB, View { joining: 0b100, ..AB }, View::of(0b111, [C, A])],
    ..Scenario::BASE
};

/// C leaves without draining and B restarts.
pub const LEAVE_RESTART: Scenario = Scenario {
    name: "leave-restart",
    text: "the same, B may restart",
    restarts: 1,
    restarting: 0b10,
    ..LEAVE
};

/// C joins, and B is the only voter.
pub const JOIN_ONE_VOTER: Scenario = Scenario {
    name: "join-one-voter",
    text: "C joins in two steps, B is the only voter",
    views: &[
        View { voters: 0b010, ..AB },
        View { voters: 0b010, joining: 0b100, ..AB },
        View { voters: 0b010, ..View::of(0b111, [C, A]) },
    ],
    peeks: true,
    ..Scenario::BASE
};

/// Lease renewals that arrive late.
pub const LATE_LEASES: Scenario = Scenario {
    name: "late-leases",
    text: "one view, lease renewals for C arrive late",
    late_leases: true,
    restarts: 0,
    ..ONE_VIEW
};

/// A graceful stop, whose release may arrive after the restart.
pub const RELEASE: Scenario = Scenario {
    name: "release",
    text: "one view, C stops gracefully and restarts, its renewals and releases arrive late; A removes",
    stopping: Some(C as usize),
    restarting: 0b100,
    coordinators: 0b1,
    late_leases: true,
    ..ONE_VIEW
};

/// Fences that expire.
pub const FENCE_EXPIRY: Scenario = Scenario {
    name: "fence-expiry",
    text: "one view, fences expire after D = B + W",
    fence_expiry: 3,
    ..ONE_VIEW
};

/// C joins three others, A is the only voter, D removes.
pub const JOIN_FOUR: Scenario = Scenario {
    name: "join-four",
    text: "C joins A, B and D in two steps; A is the only voter, B owns, D removes",
    nodes: 4,
    views: &[
        View { voters: 0b1, ..View::of(0b1011, [B, D]) },
        View { voters: 0b1, joining: 0b100, ..View::of(0b1011, [B, D]) },
        View { voters: 0b1, ..View::of(0b1111, [B, D]) },
    ],
    coordinators: 0b1000,
    ..Scenario::BASE
};

/// The third node of a ring without an operator becomes an owner without waiting for a view to settle.
pub const JOIN_EARLY: Scenario = Scenario {
    name: "join-early",
    text: "C joins, and becomes the owner as soon as all members know it",
    early_owners: true,
    ..JOIN
};

/// Like [`JOIN_EARLY`], for a member whose earlier view is still in effect.
pub const REJOIN_EARLY: Scenario = Scenario {
    name: "rejoin-early",
    text: "C, the owner, joins again in the next view, and is the owner as soon as all members know it",
    views: &[View::of(0b111, [C, A]), View { joining: 0b100, ..AB }, View::of(0b111, [C, A])],
    early_owners: true,
    ..Scenario::BASE
};

/// A new cluster: all members join, then all are active.
pub const FIRST: Scenario = Scenario {
    name: "first",
    text: "a new cluster: all join in a view without voters, then all are active",
    views: &[View { joining: 0b111, ..View::of(0, [A, B]) }, View::of(0b111, [C, A])],
    peeks: true,
    restarts: 1,
    ..Scenario::BASE
};

/// All members drain and join again.
pub const ALL_DRAIN: Scenario = Scenario {
    name: "all-drain",
    text: "all drain in a view without voters, join again, and are active",
    views: &[
        View::of(0b111, [C, A]),
        View { draining: 0b111, ..View::of(0, [C, A]) },
        View { joining: 0b111, ..View::of(0, [C, A]) },
        View::of(0b111, [C, A]),
    ],
    ..Scenario::BASE
};

/// All scenarios.
pub const ALL: &[Scenario] = &[
    ONE_VIEW,
    ONE_VIEW_FLIGHTS,
    ONE_VIEW_FREE,
    TWO_NODES,
    LATE_LEASES,
    RELEASE,
    FENCE_EXPIRY,
    OWNER_CHANGE,
    PEEKS,
    PEEKS_RESTART,
    PEEKS_EXPIRY,
    PEEKS_FOUR,
    TAG,
    TAG_PEEKS,
    FOUR_SHORT,
    FOUR_EQUAL,
    ONE_VIEW_WIDE,
    ONE_VIEW_LONG,
    REJOIN,
    JOIN,
    JOIN_ONE_VOTER,
    JOIN_FOUR,
    JOIN_EARLY,
    REJOIN_EARLY,
    LEAVE,
    LEAVE_RESTART,
    DRAIN,
    VOTERS_IN,
    VOTERS_OUT,
    SHRINK,
    FIRST,
    ALL_DRAIN,
];

/// The scenario with this name.
#[must_use]
pub fn named(name: &str) -> Option<Scenario> {
    ALL.iter().find(|scenario| scenario.name == name).copied()
}
