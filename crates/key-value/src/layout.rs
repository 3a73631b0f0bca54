//! A layout: which processes hold the entries of a group. Nodes agree on one layout after another.
//!
//! The `monitor` has the steps. A `poll` gives it the `cluster_status`. From that, `recovery` finds the latest layout
//! or an `obstacle`, and `plan` the next one; `grace_periods` delays what would cost entries. A `round` puts it into
//! effect, after a `fence` if a node is silent. A `flush` is a round, too. The `target` of a migration depends on the
//! nodes' memory and failure `domains`.
//!
//! Each node answers as a `participant`, from its `agreement` and `local_status`. `placement` finds a key's replicas.

use groupcache_ring::Version;
use serde::{Deserialize, Serialize};

use crate::layout::domains::Domain;
use crate::wire::codec;

pub(crate) mod agreement;
pub(crate) mod cluster_status;
pub(crate) mod domains;
mod fence;
#[cfg(test)]
pub(crate) mod fixtures;
pub(crate) mod flush;
mod grace_periods;
pub(crate) mod history;
pub(crate) mod local_status;
pub(crate) mod monitor;
pub(crate) mod obstacle;
pub(crate) mod participant;
pub(crate) mod placement;
mod plan;
pub(crate) mod poll;
mod recovery;
mod round;
pub(crate) mod target;

/// Identifies a group's state in one process. It is random, and changes whenever that state is lost.
pub(crate) type Instance = u64;

/// Identifies a round and the layout that it installs. A later round has a higher epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Epoch {
    pub(crate) number: u64,
    pub(crate) coordinator: Instance,
}

/// The layout that a step belongs to is not the active one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LayoutChanged;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(crate) epoch: Epoch,
    /// The layout that this one continues.
    pub(crate) parent: Option<Epoch>,
    /// The epoch in which the group was last emptied.
    pub(crate) generation: Epoch,
    /// Unused. It keeps its position in the encoding.
    pub(crate) inherits: bool,
    /// The coordinator's membership.
    #[serde(with = "codec")]
    pub(crate) view: Version,
    /// The hash of the member list of all nodes; `None` while their static member lists differ.
    pub(crate) roster: Option<u64>,
    /// The nodes that may serve, in order of their names.
    pub(crate) participants: Vec<Participant>,
    /// The nodes over which the entries are distributed, in order of their names.
    pub(crate) current: Vec<Slot>,
    /// The nodes to which they are being copied; empty if there is no migration.
    pub(crate) target: Vec<Slot>,
    /// It is encoded in the trailer of the message.
    #[serde(skip)]
    pub(crate) shortage: Option<Shortage>,
}

/// Why a layout keeps slots vacant: the other nodes have no memory for the missing copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shortage {
    /// The number of nodes that last held all copies.
    pub(crate) nodes: usize,
    pub(crate) cause: Absence,
}

/// How nodes have left their slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Absence {
    /// All have stopped gracefully.
    Stop,
    Failure,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Participant {
    pub(crate) name: String,
    pub(crate) instance: Instance,
    /// For nodes whose member list lacks this one.
    pub(crate) address: String,
    /// True if it has clients that track keys.
    pub(crate) listens: bool,
}

/// A node's place in the distribution of keys. It remains after a failure, so that no other key changes its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Slot {
    pub(crate) name: String,
    pub(crate) zone: Domain,
    pub(crate) machine: Domain,
    /// Also set for a slot that stays vacant after its node has stopped.
    pub(crate) has_failed: bool,
}

impl Layout {
    /// An empty group on the epoch's coordinator alone.
    pub(crate) fn alone(name: &str, epoch: Epoch) -> Self {
        let name = name.to_owned();
        let instance = epoch.coordinator;
        Layout {
            epoch,
            generation: epoch,
            current: vec![Slot { name: name.clone(), ..Slot::default() }],
            participants: vec![Participant { name, instance, address: String::new(), listens: true }],
            ..Layout::default()
        }
    }

    /// True while some keys have fewer copies than configured, because more would not fit.
    pub(crate) fn is_short_of_memory(&self) -> bool {
        self.shortage.is_some()
    }

    /// The index of the participant with this name.
    pub(crate) fn index_of(&self, name: &str) -> Option<usize> {
        self.participants.binary_search_by(|participant| participant.name.as_str().cmp(name)).ok()
    }

    pub(crate) fn includes(&self, instance: Instance) -> bool {
        self.participants.iter().any(|participant| participant.instance == instance)
    }

    /// The names of the nodes that are primaries or backups.
    pub(crate) fn holders(&self) -> impl Iterator<Item = &str> {
        self.current.iter().filter(|slot| !slot.has_failed).map(|slot| slot.name.as_str())
    }

    /// True if the node has or receives entries.
    pub(crate) fn uses(&self, name: &str) -> bool {
        self.holders().any(|holder| holder == name)
            || self.target.iter().any(|slot| slot.name == name && !slot.has_failed)
    }

    /// True if the writes that this instance has not committed are abandoned.
    pub(crate) fn has_lost(&self, instance: Instance) -> bool {
        let participant = self.participants.iter().find(|participant| participant.instance == instance);
        let Some(participant) = participant else { return true };
        self.current.iter().any(|slot| slot.has_failed && slot.name == participant.name)
    }
}
