//! What an operator needs to know about a group on one node: its replicas, its balance and how full it is.

use std::sync::Arc;

use groupcache_cluster::settings::{Eviction, Settings};
use groupcache_ring::shares::{self, Location};

use crate::layout::Layout;
use crate::layout::history::LayoutChanges;
use crate::layout::placement::Placement;
use crate::node::Node;

/// The state of a key-value group on one node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Health {
    /// The group's settings.
    pub settings: Arc<Settings>,
    /// What it is configured to do when it is full.
    pub eviction: Eviction,
    /// The size of this node's entries, without hot copies.
    pub bytes: u64,
    /// Their number.
    pub entries: u64,
    /// What has happened since the group was created on this node.
    pub changes: LayoutChanges,
    /// `None` while this node is not in sync.
    pub replication: Option<Replication>,
}

impl Health {
    /// How much of `maxBytes` or of `maxKeys` this node's entries take, whichever is more.
    #[must_use]
    pub fn utilization_percent(&self) -> u64 {
        let of_bytes = self.bytes * 100 / self.settings.max_bytes.max(1);
        let of_keys = self.settings.max_keys.map_or(0, |max_keys| self.entries * 100 / max_keys.max(1));
        of_bytes.max(of_keys)
    }
}

/// How the entries are replicated under the active layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replication {
    /// Whether all entries have all of their replicas.
    pub redundancy: Redundancy,
    /// How many replicas the least replicated entries lack.
    pub missing_replicas: usize,
    /// True while entries are copied to their new nodes.
    pub is_migrating: bool,
    /// This node's part if all backups are in other failure domains, in percent of an even part. `None` if it is not a
    /// replica.
    pub share_percent: Option<u32>,
}

/// Whether all entries have as many replicas as configured, or why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redundancy {
    /// They have.
    Complete,
    /// A node has failed, and its replicas have not been restored yet.
    NodeFailed,
    /// There are fewer nodes than copies.
    TooFewNodes,
    /// All copies would not fit into the nodes.
    ShortOfMemory,
}

pub(crate) fn of(node: &Node) -> Health {
    let placement = node.replica.confirmed_placement();
    let contents = node.table.contents();
    Health {
        settings: contents.settings.clone(),
        eviction: node.table.eviction(),
        bytes: contents.caches.main.bytes(),
        entries: contents.caches.main.entries(),
        changes: node.replica.history.changes(),
        replication: placement.map(|placement| replication(&placement, &contents.settings)),
    }
}

fn replication(placement: &Placement, settings: &Settings) -> Replication {
    let layout = &placement.layout;
    let holders = layout.holders().count();
    let failed = layout.current.len() - holders;
    let wanted = if settings.is_replicated() { layout.current.len() } else { settings.copies };
    let placed = wanted.min(layout.current.len());
    // An entry that has lost all of its replicas is gone, and lacks none.
    let missing_replicas = wanted.saturating_sub(placed.saturating_sub(failed).max(1));
    let redundancy = if missing_replicas == 0 {
        Redundancy::Complete
    } else if layout.is_short_of_memory() {
        Redundancy::ShortOfMemory
    } else if failed > 0 {
        Redundancy::NodeFailed
    } else {
        Redundancy::TooFewNodes
    };
    Replication {
        redundancy,
        missing_replicas,
        is_migrating: !layout.target.is_empty(),
        share_percent: placement
            .me
            .and_then(|me| share_percent(layout, &layout.participants[me].name, settings)),
    }
}

fn share_percent(layout: &Layout, name: &str, settings: &Settings) -> Option<u32> {
    let at = layout.current.iter().position(|slot| slot.name == name && !slot.has_failed)?;
    if settings.is_replicated() || settings.copies < 2 {
        return Some(100);
    }
    let locations =
        layout.current.iter().map(|slot| Location { zone: &slot.zone.name, machine: &slot.machine.name });
    let shares = shares::with_backups(&locations.collect::<Vec<_>>());
    let even = shares.iter().sum::<f64>() / shares.len() as f64;
    Some((shares[at] / even * 100.0).round() as u32)
}
