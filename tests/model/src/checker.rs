//! Checks P1: after a successful Remove, no later Get may return a value that was loaded before the call.

use crate::model::Model;
use crate::network::Reply;
use crate::world::{OldCopy, Phase, Stage, World, each};

/// A Get that violates the guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The node that receives the Get.
    pub node: usize,
    /// The source of the old value.
    pub from: Source,
}

/// The source of an old value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The node's own copy.
    Copy(OldCopy),
    /// A flight at the node that the Get joins.
    Flight,
    /// Another node, through a fetch or a peek.
    Peer(usize),
}

impl Model {
    /// A Get that could start now and would return an old value, although the Remove has succeeded.
    pub fn violation(&self, world: &World) -> Option<Violation> {
        if world.remove.phase != Phase::Done {
            return None;
        }
        (0..self.scenario.nodes).find_map(|node| {
            let from = self.old_answer(world, node)?;
            Some(Violation { node, from })
        })
    }

    fn old_answer(&self, world: &World, node: usize) -> Option<Source> {
        let copy = world.nodes[node].copy;
        if copy != OldCopy::Nothing && self.serves(world, node) {
            return Some(Source::Copy(copy));
        }
        let joins = world.flights.iter().any(|flight| {
            usize::from(flight.at) == node && flight.stage != Stage::Requested && self.joinable(world, flight)
        });
        if joins {
            return Some(Source::Flight);
        }
        if let Some(previous) = self.peek_target(world, node)
            && self.peek_reply(world, previous) == Reply::Old
        {
            return Some(Source::Peer(previous));
        }
        let targets = self.view(world.nodes[node].view).fetch_targets(node);
        each(targets).find(|&peer| self.fetch_reply(world, peer) == Reply::Old).map(Source::Peer)
    }

    /// Whether no old value is left that a Get could return, so that every later Get is correct.
    pub(crate) fn harmless(world: &World) -> bool {
        world.remove.phase != Phase::Before
            && world.nodes.iter().all(|node| node.copy == OldCopy::Nothing)
            && world.flights.iter().all(|flight| {
                // Free places have the stage Requested, too.
                flight.stage == Stage::Requested
            })
    }
}
