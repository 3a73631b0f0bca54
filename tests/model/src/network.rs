//! How a node replies to fetches and peeks from its peers (K6, and K2 for these requests).

use crate::model::Model;
use crate::rules::Rule;
use crate::world::{Flight, FlightKind, OldCopy, Phase, Stage, World};

/// The reply of a node to a request of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// An old value.
    Old,
    /// A new value, or none.
    New,
    /// No reply yet: the request waits for the node's own peek at this node.
    AwaitPeek(u8),
    /// No reply: the node forwards the request to this node (only with a rule disabled).
    Forward(u8),
}

impl Model {
    /// K6: whether the node now returns an old value from its main cache to other nodes.
    fn main_answers_old(&self, world: &World, node: usize) -> bool {
        let copy = world.nodes[node].copy;
        let answers = match copy {
            OldCopy::Nothing => false,
            OldCopy::Hot => !self.rules.has(Rule::K6Hot),
            OldCopy::Main | OldCopy::Untagged => true,
        };
        answers && (self.serves(world, node) || !self.rules.has(Rule::K6Serve))
    }

    /// The node at which a Get at this node may peek: the previous owner, if this node is the new owner.
    pub(crate) fn peek_target(&self, world: &World, node: usize) -> Option<usize> {
        let own = world.nodes[node].view;
        if !self.scenario.peeks || own == 0 || usize::from(self.view(own).owners[0]) != node {
            return None;
        }
        let previous = usize::from(self.view(own - 1).owners[0]);
        (previous != node).then_some(previous)
    }

    /// The reply of `target` to a peek, which is answered only from the main cache.
    pub(crate) fn peek_reply(&self, world: &World, target: usize) -> Reply {
        if self.main_answers_old(world, target) { Reply::Old } else { Reply::New }
    }

    /// The reply of `target` to a fetch: from its main cache, from a flight there, or from a new load.
    pub(crate) fn fetch_reply(&self, world: &World, target: usize) -> Reply {
        if self.main_answers_old(world, target) {
            return Reply::Old;
        }
        // The request of another node may join loads, and the peek before a load, but never a fetch.
        let runs_here = |flight: &&Flight| {
            usize::from(flight.at) == target
                && matches!(flight.kind, FlightKind::Load | FlightKind::Peek)
                && self.joinable(world, flight)
        };
        if let Some(flight) = world.flights.iter().find(runs_here) {
            return match flight.stage {
                Stage::Requested => Reply::AwaitPeek(flight.target),
                Stage::Answered | Stage::Checked => Reply::Old,
            };
        }
        let owner = self.view(world.nodes[target].view).owners[0];
        if !self.rules.has(Rule::K6Forward) && usize::from(owner) != target {
            return Reply::Forward(owner);
        }
        if world.remove.phase == Phase::Before { Reply::Old } else { Reply::New }
    }

    /// The request of a flight reaches its target.
    pub(crate) fn answer(&self, world: &mut World, slot: usize) {
        let flight = world.flights[slot];
        let target = usize::from(flight.target);
        let reply = match flight.kind {
            FlightKind::Fetch => self.fetch_reply(world, target),
            _ => self.peek_reply(world, target),
        };
        let flight = &mut world.flights[slot];
        match reply {
            Reply::Old => flight.stage = Stage::Answered,
            Reply::New => *flight = Flight::EMPTY,
            Reply::AwaitPeek(previous) => {
                flight.kind = FlightKind::Relay;
                flight.target = previous;
            }
            Reply::Forward(owner) => flight.target = owner,
        }
    }
}
