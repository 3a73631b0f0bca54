//! Maps a key to the connections to its owner and its zone replica, using the membership that the nodes report.

use std::sync::Arc;

use groupcache_proto::cache as wire;
use groupcache_ring::Member;
use groupcache_ring::hash::xxh64;
use groupcache_ring::zones::ZonedRing;

/// The ring of the newest membership that a node reports. Connections are identified by their indexes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Owners {
    ring: ZonedRing,
    members: Vec<Member>,
    /// The connections of each member.
    connections: Vec<Vec<usize>>,
    /// The client's zone.
    zone: String,
    /// The hashes of the names of the groups that have a copy in each zone.
    zone_groups: Vec<u64>,
    all: NodeSet,
    /// The members in the client's zone. Empty if they are too few to take all of its reads.
    local: NodeSet,
}

/// Some connected members.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeSet {
    pub(crate) nodes: usize,
    pub(crate) connections: Vec<usize>,
}

impl NodeSet {
    fn add(&mut self, connections: &[usize]) {
        self.nodes += usize::from(!connections.is_empty());
        self.connections.extend(connections);
    }
}

impl Owners {
    /// Builds the mapping from one report per connection, in connection order.
    pub(crate) fn new(reports: &[Option<Arc<wire::Owners>>], zone: &str) -> Self {
        let newest = reports.iter().flatten().max_by_key(|report| (report.epoch, report.sequence));
        let Some(newest) = newest else {
            return Owners::default();
        };
        let mut members: Vec<_> = newest.owners.iter().map(|name| Member::active(name, "")).collect();
        for (member, zone) in members.iter_mut().zip(&newest.zones) {
            member.zone.clone_from(zone);
        }
        let ring = ZonedRing::new(&members);
        let leads_to =
            |name: &str, index: usize| reports[index].as_ref().is_some_and(|report| report.node == name);
        let mut connections = Vec::new();
        let mut all = NodeSet::default();
        let mut local = NodeSet::default();
        for member in &members {
            let indexes: Vec<_> = (0..reports.len()).filter(|index| leads_to(&member.name, *index)).collect();
            all.add(&indexes);
            if member.zone == zone && ring.copies_all_keys(zone) {
                local.add(&indexes);
            }
            connections.push(indexes);
        }
        let zone_groups = newest.zone_groups.clone();
        Owners { ring, members, connections, zone: zone.to_owned(), zone_groups, all, local }
    }

    /// Returns the connections to the key's owner, which are empty if it is unknown or not connected.
    pub(crate) fn of(&self, key: &[u8]) -> &[usize] {
        self.ring.ring().owner(key).map_or(&[], |owner| &self.connections[owner])
    }

    /// Returns the connections to the key's zone replica if there are any, or else those to its owner.
    pub(crate) fn for_read(&self, group: &str, key: &[u8]) -> &[usize] {
        if self.has_zone_copies(group)
            && let Some(replica) = self.ring.zone_replica(key, &self.zone)
            && !self.connections[replica].is_empty()
        {
            return &self.connections[replica];
        }
        self.of(key)
    }

    /// The nodes that share the reads of a hot key.
    pub(crate) fn for_hot_key(&self, group: &str) -> &NodeSet {
        if self.local.nodes > 0 && self.has_zone_copies(group) { &self.local } else { &self.all }
    }

    pub(crate) fn connected_nodes(&self) -> usize {
        self.all.nodes
    }

    /// The connections to all members in the zone of this one; none if it has no zone.
    pub(crate) fn in_zone_of(&self, name: &str) -> Vec<usize> {
        let named = self.members.iter().find(|member| member.name == name && !member.zone.is_empty());
        let Some(named) = named else { return Vec::new() };
        let in_zone =
            self.members.iter().zip(&self.connections).filter(|(member, _)| member.zone == named.zone);
        in_zone.flat_map(|(_, connections)| connections).copied().collect()
    }

    /// The distinct zones of the members, sorted.
    pub(crate) fn zones(&self) -> Vec<String> {
        let mut zones: Vec<_> = self.members.iter().map(|member| member.zone.clone()).collect();
        zones.retain(|zone| !zone.is_empty());
        zones.sort();
        zones.dedup();
        zones
    }

    fn has_zone_copies(&self, group: &str) -> bool {
        !self.zone_groups.is_empty() && self.zone_groups.contains(&xxh64(group.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use groupcache_ring::Ring;

    use super::*;

    fn report(node: &str, sequence: u64, owners: &[&str]) -> Option<Arc<wire::Owners>> {
        let owners = owners.iter().map(ToString::to_string).collect();
        Some(Arc::new(wire::Owners {
            node: node.to_owned(),
            epoch: 1,
            sequence,
            owners,
            ..Default::default()
        }))
    }

    #[test]
    fn owners_follow_the_newest_membership() {
        let newest = report("a", 2, &["a", "b", "c"]);
        let owners = Owners::new(&[newest.clone(), report("b", 1, &["b"]), None, newest], "");
        let members = ["a", "b", "c"].map(|name| Member::active(name, ""));
        let ring = Ring::new(&members);
        let mut seen = [false; 3];
        for n in 0..100_u32 {
            let key = n.to_le_bytes();
            let owner = ring.owner(&key).unwrap();
            seen[owner] = true;
            assert_eq!(owners.of(&key), [&[0, 3][..], &[1], &[]][owner]);
        }
        assert_eq!(seen, [true; 3]);
    }

    /// One node for each letter, which is its zone. The group `copied` has a copy in each zone.
    fn zoned_reports(zones: &str) -> Vec<Option<Arc<wire::Owners>>> {
        let shared = wire::Owners {
            owners: (0..zones.len()).map(|node| format!("n{node}")).collect(),
            zones: zones.chars().map(String::from).collect(),
            zone_groups: vec![xxh64(b"copied")],
            ..Default::default()
        };
        let report_of = |node: &String| Some(Arc::new(wire::Owners { node: node.clone(), ..shared.clone() }));
        shared.owners.iter().map(report_of).collect()
    }

    #[test]
    fn a_group_with_zone_copies_is_read_in_the_zone_while_its_replica_is_connected() {
        let mut reports = zoned_reports("aabbcc");
        let owners = Owners::new(&reports, "b");
        let elsewhere = Owners::new(&reports, "d");
        reports[2] = None;
        let degraded = Owners::new(&reports, "b");
        for key in (0..100_u32).map(u32::to_le_bytes) {
            let replica = owners.for_read("copied", &key);
            assert!(matches!(replica, [2 | 3]));
            assert_eq!(owners.for_read("other", &key), owners.of(&key));
            assert_eq!(elsewhere.for_read("copied", &key), owners.of(&key));
            let expected = if replica == [2] { degraded.of(&key) } else { replica };
            assert_eq!(degraded.for_read("copied", &key), expected);
        }
        assert_eq!(degraded.in_zone_of("n2"), [3]);
        assert_eq!(degraded.zones(), ["a", "b", "c"]);
    }

    #[test]
    fn hot_keys_stay_in_a_zone_that_has_copies_and_is_not_small() {
        let reports = zoned_reports("abbccccc");
        assert_eq!(Owners::new(&reports, "b").for_hot_key("copied").connections, [1, 2]);
        for (zone, group) in [("b", "other"), ("a", "copied"), ("d", "copied"), ("", "copied")] {
            assert_eq!(Owners::new(&reports, zone).for_hot_key(group).nodes, 8);
        }
    }

    #[test]
    fn without_a_ring_there_is_no_owner() {
        for reports in [&[][..], &[None, report("a", 1, &[])]] {
            assert!(Owners::new(reports, "").of(b"k").is_empty());
        }
    }
}
