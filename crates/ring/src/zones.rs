//! The replicas of a key in a read-through group: its first two owners, and the best owner in other zones.

use crate::member::{Member, State};
use crate::rendezvous::Ring;

/// No node gets more than this many even shares of the reads, if each zone has equally many callers.
const MAX_SHARES: usize = 2;

/// A ring with the zones of its owners. Results are indexes into the list of members.
#[derive(Clone, Debug, Default)]
pub struct ZonedRing {
    ring: Ring,
    zones: Vec<Zone>,
    /// The index in `zones` for each member; `None` unless it is Active and its zone is known.
    zone_of: Vec<Option<usize>>,
}

#[derive(Clone, Debug)]
struct Zone {
    name: String,
    owners: usize,
}

impl ZonedRing {
    /// The ring of the Active members.
    #[must_use]
    pub fn new(members: &[Member]) -> Self {
        let mut zones: Vec<Zone> = Vec::new();
        let mut zone_of = vec![None; members.len()];
        for (at, member) in members.iter().enumerate() {
            if member.state != State::Active || member.zone.is_empty() {
                continue;
            }
            let zone = zones.iter().position(|zone| zone.name == member.zone).unwrap_or(zones.len());
            if zone == zones.len() {
                zones.push(Zone { name: member.zone.clone(), owners: 0 });
            }
            zones[zone].owners += 1;
            zone_of[at] = Some(zone);
        }
        ZonedRing { ring: Ring::new(members), zones, zone_of }
    }

    /// The ring without zones.
    #[must_use]
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// The members that may load the key, in the order in which they are asked: the first two owners and, if these
    /// share a zone, the best owner outside it. All nodes thus agree on a failover node when a zone is lost.
    #[must_use]
    pub fn failover_order(&self, key: &[u8]) -> Vec<usize> {
        let mut order = self.ring.ranked(key, 2);
        if let [first, second] = order[..]
            && self.zones.len() > 1
            && self.zone_of[first] == self.zone_of[second]
        {
            order.extend(self.ring.best_of(key, |at| self.zone_of[at] != self.zone_of[first]));
        }
        order
    }

    /// The member that keeps the key's copy for a zone, if there is one.
    #[must_use]
    pub fn zone_replica(&self, key: &[u8], zone: &str) -> Option<usize> {
        self.replica_in(key, self.zones.iter().position(|known| known.name == zone)?)
    }

    /// The members of [`ZonedRing::failover_order`], followed by the other zone replicas.
    #[must_use]
    pub fn with_zone_replicas(&self, key: &[u8]) -> Vec<usize> {
        let mut replicas = self.failover_order(key);
        for replica in (0..self.zones.len()).filter_map(|zone| self.replica_in(key, zone)) {
            if !replicas.contains(&replica) {
                replicas.push(replica);
            }
        }
        replicas
    }

    /// True if the zone has enough nodes to keep a copy of every key.
    #[must_use]
    pub fn copies_all_keys(&self, zone: &str) -> bool {
        self.zones.iter().any(|known| known.name == zone && !self.is_small(known))
    }

    fn is_small(&self, zone: &Zone) -> bool {
        zone.owners * MAX_SHARES * self.zones.len() < self.ring.len()
    }

    /// A zone with few nodes copies only the keys for which they rank high, because all keys would overload them.
    fn replica_in(&self, key: &[u8], zone: usize) -> Option<usize> {
        let best = self.ring.best_of(key, |at| self.zone_of[at] == Some(zone))?;
        let max_rank = MAX_SHARES * self.zones.len();
        let is_small = self.is_small(&self.zones[zone]);
        if is_small && !self.ring.ranked(key, max_rank).contains(&best) { None } else { Some(best) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: u32 = 4000;

    /// One member for each letter, which is its zone.
    fn members(zones: &str) -> Vec<Member> {
        let member = |(at, zone): (usize, char)| Member {
            zone: zone.to_string(),
            ..Member::active(format!("n{at}"), "host:1")
        };
        zones.chars().enumerate().map(member).collect()
    }

    #[test]
    fn every_key_has_a_failover_node_outside_its_zone_and_a_replica_in_each() {
        let members = members("aaaabbbbcccc");
        let ring = ZonedRing::new(&members);
        for key in (0..KEYS).map(u32::to_le_bytes) {
            let order = ring.failover_order(&key);
            assert_eq!(order[..2], ring.ring().ranked(&key, 2));
            assert_ne!(members[order[0]].zone, members[order[order.len() - 1]].zone);
            let replicas = ring.with_zone_replicas(&key);
            assert!(replicas.len() <= 4);
            for zone in ["a", "b", "c"] {
                let replica = ring.zone_replica(&key, zone).unwrap();
                assert!(members[replica].zone == zone && replicas.contains(&replica));
            }
            assert_eq!(ring.zone_replica(&key, "d"), None);
        }
    }

    #[test]
    fn the_node_of_a_small_zone_gets_at_most_two_even_shares() {
        for zones in ["abbccccc", "abbbbbbbbbbccccccccccccc"] {
            let ring = ZonedRing::new(&members(zones));
            let local = (0..KEYS).filter(|key| ring.zone_replica(&key.to_le_bytes(), "a").is_some()).count();
            let shares = local as f64 / f64::from(KEYS) / 3.0 * zones.len() as f64;
            assert!((1.8..2.2).contains(&shares), "{zones}: {shares}");
        }
    }
}
