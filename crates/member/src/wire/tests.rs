//! An entry never lives longer on other nodes than on the node it came from.

use proptest::prelude::*;

use super::*;

/// Ages are sent in whole milliseconds, so each hop may take off this much.
const ROUNDING: Duration = Duration::from_millis(1);

fn entry(now: Instant, ttl: Option<Duration>) -> Entry {
    let expires = ttl.map(|ttl| now + ttl);
    Entry { outcome: Outcome::Value("v".into()), loaded: now, expires, source_version: Some(7) }
}

/// The entry at the next node, after a message that took this long.
async fn passed_on(entry: &Entry, took: Duration) -> Entry {
    let wire = entry_to_wire(entry, Instant::now());
    tokio::time::advance(took).await;
    entry_from_wire(wire, Instant::now())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_hop_extends_the_remaining_time(
        ttl in 0..100_000_000u64, hops in prop::collection::vec((0..20_000_000u64, 0..3_000_000u64), 0..6)
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let (born, ttl) = (Instant::now(), Duration::from_nanos(ttl));
            let mut current = entry(born, Some(ttl));
            let mut in_transit = Duration::ZERO;
            for (count, (waiting, took)) in hops.iter().enumerate() {
                tokio::time::advance(Duration::from_nanos(*waiting)).await;
                let (left, took) = (current.remaining(Instant::now()).unwrap(), Duration::from_nanos(*took));
                current = passed_on(&current, took).await;
                in_transit += took;
                let now = Instant::now();
                // No node knows how long a message took: only that time may be missing.
                assert!(current.remaining(now).unwrap() <= left, "a hop has added to {left:?}");
                assert!(current.is_expired(now) || current.expires.unwrap() <= born + ttl + in_transit);
                let age = now.saturating_duration_since(current.loaded);
                let hidden = in_transit + ROUNDING * (count as u32 + 1);
                assert!(age + hidden >= now - born, "{age:?} old after {:?}", now - born);
                assert_eq!(current.source_version, Some(7));
            }
        });
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_without_expiry_has_none_at_the_next_node() {
    let current = passed_on(&entry(Instant::now(), None), ROUNDING).await;
    assert_eq!(current.expires, None);
}

/// Values that no correct node sends must not overflow the receiver's clock.
#[tokio::test(start_paused = true)]
async fn times_beyond_the_clock_are_accepted() {
    let wire = wire::Entry { ttl_remaining_ms: Some(u64::MAX), age_ms: u64::MAX, ..Default::default() };
    let entry = entry_from_wire(wire, Instant::now());
    assert!(!entry.is_expired(Instant::now()) && entry.loaded <= Instant::now());
}

/// Nodes of an older release do not say whether a purge belongs to a Set. Its record must stay until the value comes.
#[tokio::test(start_paused = true)]
async fn a_purge_of_one_key_by_an_older_node_may_belong_to_a_set() {
    let read = |keys: &[&'static str], store_follows| {
        let keys = keys.iter().map(|key| Bytes::from_static(key.as_bytes())).collect();
        let message = wire::PurgeRequest { keys, store_follows, ..Default::default() };
        message.into_request(Instant::now()).unwrap().1.store_follows
    };
    assert!(read(&["a"], None) && !read(&["a", "b"], None));
    assert!(read(&["a"], Some(true)) && !read(&["a"], Some(false)));
}
