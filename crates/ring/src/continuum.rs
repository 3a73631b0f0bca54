//! The consistent-hash rings of the Go libraries, so that nodes and Go processes compute the same owner for each key.
//!
//! All of them put 50 points per peer on a hash ring. A key belongs to the peer of the first point at or after the
//! key's hash. The libraries differ in the hash function and in the string that they hash for each peer.

use std::cmp::Reverse;

use crate::continuum::digests::{crc32, fnv1, md5_hex};
use crate::hash::{avalanche, xxh64};

mod digests;

/// Points on the ring for each peer: the default of all four libraries.
const POINTS_PER_PEER: usize = 50;

/// A Go library whose ring nodes can share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Library {
    /// golang/groupcache.
    Golang,
    /// mailgun/groupcache v2.
    Mailgun,
    /// groupcache/groupcache-go v3.
    GroupcacheGo,
    /// vimeo/galaxycache.
    Galaxycache,
}

impl Library {
    fn hash_key(self, key: &[u8]) -> u64 {
        match self {
            Library::Golang | Library::Galaxycache => crc32(key).into(),
            Library::Mailgun | Library::GroupcacheGo => fnv1(key),
        }
    }

    /// The hash of one of a peer's points.
    fn hash_point(self, number: usize, peer: &str) -> u64 {
        let text = format!("{number}{peer}");
        match self {
            Library::Golang | Library::Galaxycache => crc32(text.as_bytes()).into(),
            Library::Mailgun | Library::GroupcacheGo => fnv1(md5_hex(text.as_bytes()).as_bytes()),
        }
    }
}

/// A ring as the Go libraries build it: the points of all peers, sorted by hash.
#[derive(Clone, Debug)]
pub struct Continuum {
    library: Library,
    /// The hash of each point, and the index of its peer in the caller's list.
    points: Vec<(u64, usize)>,
    peers: usize,
    hash: u64,
}

impl Continuum {
    /// Builds the ring. `peers` has the text that the library hashes for each peer, and the peer's index in the
    /// caller's list.
    #[must_use]
    pub fn new(library: Library, mut peers: Vec<(String, usize)>) -> Self {
        // If two points have the same hash, Go keeps the peer that was added last. Here the order of the list must not
        // matter, so the peer whose text sorts last wins.
        peers.sort();
        let points_of = |(order, (peer, index)): (usize, &(String, usize))| {
            let index = *index;
            let peer = peer.clone();
            (0..POINTS_PER_PEER).map(move |number| (library.hash_point(number, &peer), Reverse(order), index))
        };
        let mut points: Vec<_> = peers.iter().enumerate().flat_map(points_of).collect();
        points.sort_unstable();
        points.dedup_by_key(|(hash, ..)| *hash);
        let start = avalanche(peers.len() as u64 ^ xxh64(format!("{library:?}").as_bytes()));
        let hash =
            peers.iter().fold(start, |h, (peer, _)| avalanche(h.rotate_left(5) ^ xxh64(peer.as_bytes())));
        let points = points.into_iter().map(|(hash, _, index)| (hash, index)).collect();
        Continuum { library, points, peers: peers.len(), hash }
    }

    /// The index of the key's owner; `None` without peers.
    #[must_use]
    pub fn owner(&self, key: &[u8]) -> Option<usize> {
        self.peers_after(key).next()
    }

    /// The indexes of all peers in the order in which they follow the key, the owner first.
    #[must_use]
    pub fn ranked(&self, key: &[u8]) -> Vec<usize> {
        let mut ranked = Vec::with_capacity(self.peers);
        for index in self.peers_after(key) {
            if !ranked.contains(&index) {
                ranked.push(index);
            }
            if ranked.len() == self.peers {
                break;
            }
        }
        ranked
    }

    /// A hash of the library and its peers. Like [`crate::Ring::hash`], it is equal on two nodes only if they agree on
    /// the owner of every key.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// The peer of each point at or after the key's hash, once around the circle. Peers occur several times.
    fn peers_after(&self, key: &[u8]) -> impl Iterator<Item = usize> {
        let hash = self.library.hash_key(key);
        let first = self.points.partition_point(|(point, _)| *point < hash);
        let (before, after) = self.points.split_at(first);
        after.iter().chain(before).map(|(_, index)| *index)
    }
}

#[cfg(test)]
mod tests;
