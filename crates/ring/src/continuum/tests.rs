//! The ring gives each key the owner that the Go libraries compute.

use super::*;

/// The output of the program `e2e/go-fleet/rings`, which asks the real libraries for the owners of the keys that
/// [`key`] makes.
const OWNERS: &str = include_str!("owners.txt");

const KEYS: u64 = 10_000;

fn library(name: &str) -> Library {
    let all = [Library::Golang, Library::Mailgun, Library::GroupcacheGo];
    all.into_iter().find(|library| format!("{library:?}") == name).expect("a library")
}

fn key(number: u64) -> Vec<u8> {
    let mixed = (number + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let mixed = (mixed ^ (mixed >> 32)).wrapping_mul(0xD6E8_FEB8_6659_FD93);
    let mixed = mixed ^ (mixed >> 32);
    match number % 5 {
        _ if number == 0 => Vec::new(),
        0 => format!("user:{number}").into_bytes(),
        1 => format!("{mixed:016x}").into_bytes(),
        2 => mixed.to_le_bytes().to_vec(),
        3 => format!("/a/{}//{number}/", number % 7).into_bytes(),
        _ => format!("ключ {number} é 鍵").into_bytes(),
    }
}

fn peers(library: Library, count: usize) -> Vec<(String, usize)> {
    let scheme = if library == Library::GroupcacheGo { "" } else { "http://" };
    (0..count).map(|at| (format!("{scheme}10.0.0.{}:8080", at + 1), at)).collect()
}

#[test]
fn ten_thousand_keys_have_the_owners_of_the_go_libraries() {
    let mut checked = 0;
    for line in OWNERS.lines() {
        let [name, count, digest] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let library = library(name);
        let ring = Continuum::new(library, peers(library, count.parse().unwrap()));
        let owners: Vec<u8> = (0..KEYS).map(|number| ring.owner(&key(number)).unwrap() as u8).collect();
        assert_eq!(format!("{:016x}", fnv1(&owners)), digest, "{line}");
        checked += 1;
    }
    assert_eq!(checked, 12);
}

/// Owners that galaxycache v1.4 computes.
#[test]
fn galaxycache_hashes_the_names_of_its_peers() {
    let peers = (0..3).map(|at| (format!("cache-{at}"), at)).collect();
    let ring = Continuum::new(Library::Galaxycache, peers);
    let keys: [&[u8]; 11] = [
        b"",
        b"a",
        b"foo",
        b"user:1",
        b"user:2",
        b"user:3",
        b"a b",
        b"a/b",
        b"key-0001",
        b"key-0002",
        b"\xFF\x00",
    ];
    assert_eq!(keys.map(|key| ring.owner(key).unwrap()), [2, 0, 0, 1, 2, 1, 1, 1, 1, 2, 2]);
}

#[test]
fn the_order_of_the_list_does_not_matter() {
    for library in [Library::Golang, Library::Mailgun] {
        let forward = peers(library, 20);
        let mut backward = forward.clone();
        backward.reverse();
        let one = Continuum::new(library, forward);
        let other = Continuum::new(library, backward);
        assert_eq!(one.hash(), other.hash());
        assert!((0..KEYS).all(|number| one.ranked(&key(number)) == other.ranked(&key(number))));
    }
}

#[test]
fn every_peer_is_ranked_once_and_an_empty_ring_has_no_owner() {
    let ring = Continuum::new(Library::Mailgun, peers(Library::Mailgun, 5));
    for number in 0..100 {
        let mut ranked = ring.ranked(&key(number));
        assert_eq!(Some(ranked[0]), ring.owner(&key(number)));
        ranked.sort_unstable();
        assert_eq!(ranked, [0, 1, 2, 3, 4]);
    }
    assert_eq!(Continuum::new(Library::Golang, Vec::new()).owner(b"k"), None);
}
