//! Tables of cases for what a donor lists, in which order, and in which pages.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::settings::Settings;
use groupcache_ring::{Member, Snapshot, Version};
use groupcache_store::cache::Caches;
use groupcache_store::freshness::AgingPolicy;
use groupcache_store::metadata::Item;
use groupcache_store::timestamp::Timestamp;
use groupcache_store::value::{Entry, Outcome};

use super::*;

/// The second at which handoffs start. Entries were last used before it.
const STARTED: u32 = 1;

struct Donor {
    caches: Caches,
    view: View,
}

impl Donor {
    /// While it is Draining, the receiver owns all keys.
    fn new(state: State) -> Self {
        let members =
            vec![Member { state, ..Member::active("donor", "d:1") }, Member::active("receiver", "r:1")];
        let version = Version::new(1, 1);
        let snapshot = Snapshot::new("u", version, version, Vec::new(), members).unwrap();
        Donor {
            caches: Settings::new("g", 64 << 20).new_caches(false),
            view: View::new("donor", Arc::new(snapshot)),
        }
    }

    fn keys_of(&self, owner: &str, count: usize) -> Vec<Key> {
        let keys = (0..).map(|n| Key::new(format!("key-{n}"), 100).unwrap());
        keys.filter(|key| is_owner(&self.view, owner, key.as_bytes())).take(count).collect()
    }

    fn insert(&self, key: &Key, item: &Item, usage: u8) {
        let now = Instant::now();
        let prepared = self.caches.main.prepare(key, item, AgingPolicy::default(), 0, now).unwrap();
        assert!(self.caches.main.insert(prepared.with_usage(usage.into()), now));
    }

    async fn page(&self, cursor: Cursor) -> Page {
        Listing { main: &self.caches.main, view: &self.view, receiver: "receiver", now: Instant::now() }
            .page(cursor)
            .await
    }

    async fn pages_from(&self, cursor: Cursor) -> Vec<Page> {
        let mut pages = Vec::new();
        let mut next = Some(cursor);
        while let Some(cursor) = next {
            let page = self.page(cursor).await;
            next = page.next.clone();
            pages.push(page);
        }
        pages
    }

    async fn pages(&self) -> Vec<Page> {
        self.pages_from(first_cursor()).await
    }
}

fn first_cursor() -> Cursor {
    Cursor { started: STARTED, ..Cursor::default() }
}

fn item(outcome: Outcome, ttl_seconds: u64) -> Item {
    let now = Instant::now();
    let expires = Some(now + Duration::from_secs(ttl_seconds));
    Entry { outcome, loaded: now, expires, source_version: None }.into()
}

fn value(bytes: usize) -> Outcome {
    Outcome::Value(vec![b'v'; bytes].into())
}

fn listed(pages: &[Page]) -> Vec<Key> {
    pages.iter().flat_map(|page| &page.keys).map(|offered| offered.key.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn only_fresh_values_of_the_receiver_are_counted_and_listed() {
    for (case, owner, outcome, ttl_seconds, expected) in [
        ("a value", "receiver", value(1), 60, 1),
        ("an empty value", "receiver", value(0), 60, 1),
        ("an expired value", "receiver", value(1), 1, 0),
        ("not found", "receiver", Outcome::NotFound, 60, 0),
        ("a key of another node", "donor", value(1), 60, 0),
    ] {
        let donor = Donor::new(State::Active);
        donor.insert(&donor.keys_of(owner, 1)[0], &item(outcome, ttl_seconds), 0);
        tokio::time::advance(Duration::from_secs(2)).await;
        let pages = donor.pages().await;
        assert_eq!(listed(&pages).len(), expected, "{case}");
        assert_eq!(pages.last().unwrap().total, expected as u64, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn pages_are_bounded_and_list_each_key_once_after_the_total() {
    // The number of entries, the size of their values, and the fewest pages with keys.
    for (entries, bytes, min_pages) in
        [(0, 1, 0), (1, 1, 1), (5_000, 1, 3), (100, 100_000, 10), (3, BYTES_PER_PAGE, 3)]
    {
        let donor = Donor::new(State::Draining);
        let mut keys = donor.keys_of("receiver", entries);
        keys.iter().for_each(|key| donor.insert(key, &item(value(bytes), 60), 0));
        let mut pages = donor.pages().await;
        assert!(pages[0].keys.is_empty(), "the total comes first");
        pages.retain(|page| !page.keys.is_empty());
        assert!(pages.len() >= min_pages, "{} pages for {entries} entries", pages.len());
        for page in &pages {
            assert_eq!(page.total, entries as u64);
            assert!(page.keys.len() < 2 * KEYS_PER_PAGE, "{} keys", page.keys.len());
            assert!(page.keys.len() == 1 || size_of_all(&page.keys) <= BYTES_PER_PAGE, "{entries} entries");
        }
        let mut listed = listed(&pages);
        listed.sort();
        keys.sort();
        assert!(listed == keys, "{} of {entries} keys", listed.len());
    }
}

#[tokio::test(start_paused = true)]
async fn the_most_used_keys_come_first() {
    let cases: [(&[u8], &[u8]); 3] =
        [(&[0, 1, 2, 3, 4, 5], &[5, 4, 3, 2, 1, 0]), (&[2, 0, 2, 5], &[5, 2, 2, 0]), (&[0, 0], &[0, 0])];
    for (usages, expected) in cases {
        let donor = Donor::new(State::Draining);
        for (key, usage) in donor.keys_of("receiver", usages.len()).iter().zip(usages) {
            donor.insert(key, &item(value(1), 60), *usage);
        }
        let pages = donor.pages().await;
        let listed: Vec<u8> =
            pages.iter().flat_map(|page| &page.keys).map(|offered| offered.usage.into()).collect();
        assert_eq!(listed, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_page_can_be_requested_again() {
    let donor = Donor::new(State::Draining);
    donor.keys_of("receiver", 100).iter().for_each(|key| donor.insert(key, &item(value(100_000), 60), 0));
    let pages = donor.pages().await;
    for pair in pages.windows(2) {
        assert_eq!(donor.page(pair[0].next.clone().unwrap()).await, pair[1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_is_listed_even_if_it_rises_to_a_class_whose_scan_is_over() {
    // The hits on an unused key once the class 3 is listed. Eight take it to the class 4.
    for hits in [0, 1, 8, 100] {
        let donor = Donor::new(State::Draining);
        let keys = donor.keys_of("receiver", 2);
        donor.insert(&keys[0], &item(value(1), 60), 3);
        donor.insert(&keys[1], &item(value(1), 60), 0);
        let pages = donor.pages().await;
        let first = pages.iter().find(|page| !page.keys.is_empty()).unwrap();
        for _ in 0..hits {
            donor.caches.main.get(keys[1].as_bytes(), STARTED, || Timestamp::of(Instant::now())).unwrap();
        }
        let rest = donor.pages_from(first.next.clone().unwrap()).await;
        assert!(listed(&rest).contains(&keys[1]), "{hits} hits");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_donor_that_stays_demotes_what_it_has_handed_off() {
    for (state, owner, usage_afterwards) in
        [(State::Active, "receiver", 0), (State::Active, "donor", 4), (State::Draining, "receiver", 4)]
    {
        let donor = Donor::new(state);
        donor.insert(&donor.keys_of("receiver", 2)[1], &item(value(1), 60), 0);
        let key = &donor.keys_of(owner, 1)[0];
        donor.insert(key, &item(value(1), 60), 4);
        donor.pages().await;
        let usage = donor.caches.main.read(key.as_bytes(), |entry| Some(entry.usage(STARTED)));
        assert_eq!(usage, Some(usage_afterwards.into()), "{state:?}, a key of the {owner}");
    }
}
