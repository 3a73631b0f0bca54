//! A separate model of writes to key-value groups (W1 to W3): three nodes, one key, two writes.
//!
//! The coordinator announces a write to all nodes, and then has them apply it. Messages can be delayed, duplicated or
//! lost, and a coordinator can fail or crash between any two steps. Two guarantees must hold:
//!
//! * After a write has succeeded, no node returns a value that it replaced: neither the initial value nor that of a
//!   write that ended before this one started.
//! * Once both writes are over, all nodes return the same value.
//!
//! Fencing and leases belong to the main model. They can be ignored here, as a node without a lease returns no value.

use std::collections::{HashMap, VecDeque};

const NODES: usize = 3;
const ALL: u8 = (1 << NODES) - 1;

/// The rules of the protocol for writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// How a node decides whether to apply a write.
    pub decision: Decision,
    /// W2: all nodes learn the version of a write before any node applies it.
    pub announced: bool,
    /// W3: if the coordinator dies, the nodes that have applied a write send it to the others.
    pub completed_by_others: bool,
}

/// How a node decides whether to apply a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// W1: the node keeps the write with the higher version.
    ByVersion,
    /// The node keeps the write that arrives last.
    ByArrival,
    /// The node applies a write unless another one has been announced since. This is how the owner of a key handles a
    /// Set in a read-through group.
    ByGeneration,
}

/// All rules enabled.
pub const ALL_RULES: Rules =
    Rules { decision: Decision::ByVersion, announced: true, completed_by_others: true };

/// The guarantee that was violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// A node returns a replaced value.
    Stale,
    /// Both writes are over, and nodes return different values.
    Diverged,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Node {
    /// The last write that the node applied, counting from 1; 0 for the initial value.
    value: u8,
    /// The version of that write.
    version: u8,
    /// The highest version that the node has seen.
    highest: u8,
    /// The number of announcements that the node has received.
    generation: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    NotCalled,
    Announcing,
    Applying,
    Succeeded,
    Failed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Write {
    phase: Phase,
    version: u8,
    /// The nodes that have answered in this phase.
    answered: u8,
    /// Whether the coordinator has sent the write to the nodes, so that it may arrive.
    sent: bool,
    /// The nodes that have received the write.
    received: u8,
    /// The generation of each node after the announcement.
    generations: [u8; NODES],
    /// Whether the other write had ended before this one started.
    follows_other: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct World {
    nodes: [Node; NODES],
    writes: [Write; 2],
}

impl World {
    /// The first node has seen a higher version than the others, from earlier writes.
    fn start() -> Self {
        let mut nodes = [Node::default(); NODES];
        nodes[0].highest = 4;
        World { nodes, writes: [Write::default(); 2] }
    }

    fn steps(&self, rules: Rules) -> Vec<World> {
        let mut next = Vec::new();
        for at in 0..2 {
            let write = self.writes[at];
            match write.phase {
                Phase::NotCalled => next.push(self.call(at, rules)),
                Phase::Announcing | Phase::Applying => {
                    let mut failed = *self;
                    failed.writes[at].phase = Phase::Failed;
                    next.push(failed);
                    if write.answered == ALL {
                        next.push(self.next_phase(at));
                    }
                }
                Phase::Succeeded | Phase::Failed => {}
            }
            for node in 0..NODES {
                if write.phase == Phase::Announcing && write.answered & (1 << node) == 0 {
                    next.push(self.announce(at, node));
                }
                // The write may also arrive late, or again, and other nodes may send it.
                if write.sent {
                    next.push(self.apply(at, node, rules));
                }
            }
        }
        next
    }

    /// A client starts a write. The first node coordinates the first write, the second node the second.
    fn call(&self, at: usize, rules: Rules) -> World {
        let mut world = *self;
        let other = self.writes[1 - at].phase;
        let version = (self.nodes[at].highest / 2 + 1) * 2 + u8::try_from(at).unwrap_or(0);
        world.nodes[at].highest = version;
        let phase = if rules.announced { Phase::Announcing } else { Phase::Applying };
        let follows_other = matches!(other, Phase::Succeeded | Phase::Failed);
        world.writes[at] =
            Write { phase, version, sent: !rules.announced, follows_other, ..Write::default() };
        world
    }

    fn next_phase(&self, at: usize) -> World {
        let mut world = *self;
        let write = &mut world.writes[at];
        if write.phase == Phase::Announcing {
            (write.phase, write.answered, write.sent) = (Phase::Applying, 0, true);
        } else {
            write.phase = Phase::Succeeded;
        }
        world
    }

    fn announce(&self, at: usize, node: usize) -> World {
        let mut world = *self;
        let (write, state) = (&mut world.writes[at], &mut world.nodes[node]);
        state.highest = state.highest.max(write.version);
        state.generation += 1;
        write.generations[node] = state.generation;
        write.answered |= 1 << node;
        world
    }

    fn apply(&self, at: usize, node: usize, rules: Rules) -> World {
        let mut world = *self;
        let (write, state) = (&mut world.writes[at], &mut world.nodes[node]);
        let applies = match rules.decision {
            Decision::ByVersion => write.version >= state.version,
            Decision::ByArrival => true,
            Decision::ByGeneration => write.generations[node] == state.generation,
        };
        if applies {
            (state.value, state.version) = (u8::try_from(at + 1).unwrap_or(0), write.version);
        }
        state.highest = state.highest.max(write.version);
        write.received |= 1 << node;
        if write.phase == Phase::Applying {
            write.answered |= 1 << node;
        }
        world
    }

    fn violation(&self, rules: Rules) -> Option<Violation> {
        let is_replaced = |value: u8| {
            (1..=2u8).any(|other| {
                let write = self.writes[usize::from(other) - 1];
                other != value && write.phase == Phase::Succeeded && (value == 0 || write.follows_other)
            })
        };
        if self.nodes.iter().any(|node| is_replaced(node.value)) {
            return Some(Violation::Stale);
        }
        let is_over = |write: &Write| {
            // W3: a write that one node has received will reach all nodes.
            let is_complete = write.received == 0 || write.received == ALL || !rules.completed_by_others;
            matches!(write.phase, Phase::Succeeded | Phase::Failed) && is_complete
        };
        let all_equal = self.nodes.iter().all(|node| node.value == self.nodes[0].value);
        (!all_equal && self.writes.iter().all(is_over)).then_some(Violation::Diverged)
    }
}

/// The result of a search of all states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The number of states found.
    pub states: usize,
    /// The first violation, and the number of steps to it.
    pub violation: Option<(Violation, usize)>,
}

/// Explores every ordering of events until a guarantee is violated.
#[must_use]
pub fn search(rules: Rules) -> Outcome {
    let first = World::start();
    let (mut seen, mut waiting) = (HashMap::from([(first, 0)]), VecDeque::from([first]));
    while let Some(world) = waiting.pop_front() {
        let steps = seen[&world];
        if let Some(violation) = world.violation(rules) {
            return Outcome { states: seen.len(), violation: Some((violation, steps)) };
        }
        for next in world.steps(rules) {
            seen.entry(next).or_insert_with(|| {
                waiting.push_back(next);
                steps + 1
            });
        }
    }
    Outcome { states: seen.len(), violation: None }
}
