//! An entry never lives longer on other nodes than on the node it came from, and keeps what the source said.

use groupcache_group::group::{Served, Source};
use groupcache_group::loader::{LoadError, SourceError, SourceStatus};
use groupcache_group::metadata::{Metadata, TimeLimits};
use groupcache_group::named::GroupName;
use groupcache_group::peer::{
    ClientCopies, ClientCopiesRequest, FetchOutcome, HeartbeatOutcome, HeartbeatReply, KeyPositions,
    LogCursor, LogPage, LoggedPurge, PurgeOutcome, PurgeReport, PurgeTarget, RemoveId,
};
use groupcache_group::selector::Selector;
use groupcache_group::value::Key;
use groupcache_ring::Version;
use proptest::prelude::*;

use super::*;
use crate::wire::invalidation::{PurgeAnswer, PurgeCall};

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
            let born = Instant::now();
            let ttl = Duration::from_nanos(ttl);
            let mut current = entry(born, Some(ttl));
            let mut in_transit = Duration::ZERO;
            for (count, (waiting, took)) in hops.iter().enumerate() {
                tokio::time::advance(Duration::from_nanos(*waiting)).await;
                let left = current.remaining(Instant::now()).unwrap();
                let took = Duration::from_nanos(*took);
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
        let PurgeCall::Purge(purge) = message.into_request(Instant::now()).unwrap().1 else {
            panic!("not a purge");
        };
        purge.store_follows
    };
    assert!(read(&["a"], None) && !read(&["a", "b"], None));
    assert!(read(&["a"], Some(true)) && !read(&["a"], Some(false)));
}

/// Nodes of release 0.4 send and expect exactly these fields.
#[tokio::test(start_paused = true)]
async fn answers_to_purges_keep_their_encoding() {
    let time = Duration::from_millis(40);
    let purged = |clients| {
        let report = PurgeReport { clients, ..PurgeReport::default() };
        PurgeAnswer::Purge(PurgeOutcome::Purged(report).into())
    };
    // The answer, and the fields `refused`, `holds`, `highest` and `knows_tags`.
    let cases = [
        (purged(ClientCopies::Dropped), (false, false, 0, true)),
        (purged(ClientCopies::Held(time, KeyPositions::ALL)), (true, true, 41, true)),
        (purged(ClientCopies::OfPredecessor(time)), (false, false, 41, true)),
        (PurgeAnswer::Purge(PurgeOutcome::UnknownGroup.into()), (true, false, 0, false)),
        (PurgeAnswer::ClientCopies(ClientCopies::Dropped), (false, false, 0, false)),
        (PurgeAnswer::ClientCopies(ClientCopies::Held(time, KeyPositions::ALL)), (true, true, 41, false)),
    ];
    for (answer, expected) in cases {
        let reply = Reply { version: Version::new(1, 1), answer };
        let sent = wire::PurgeRequest::new_answer(reply, Instant::now());
        assert_eq!((sent.refused, sent.holds, sent.highest, sent.knows_tags), expected);
        assert_eq!((sent.checks_basis, sent.is_latest), (sent.knows_tags, Some(false)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_of_a_release_that_is_too_old_is_refused_with_advice() {
    let sent = wire::PurgeRequest { change: Some(wire::Change::default()), ..Default::default() };
    let Err(status) = sent.into_request(Instant::now()) else { panic!("it was taken for a purge") };
    assert!(status.message().contains("upgrade one release at a time"), "{status}");
}

#[tokio::test(start_paused = true)]
async fn a_query_about_clients_is_a_third_round_without_keys() {
    let head = Head { caller: None, group: "g".into(), deadline_ms: None };
    let query = PurgeCall::ClientCopies(ClientCopiesRequest { id: RemoveId(7) });
    let sent = wire::PurgeRequest::new(head, &query, Instant::now());
    assert_eq!((sent.round, sent.purge_id, sent.keys.len(), sent.whole_group), (3, 7, 0, false));
    assert!(matches!(sent.into_request(Instant::now()).unwrap().1, PurgeCall::ClientCopies(_)));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_name_the_held_keys_may_hold_all() {
    for (held_keys, expected) in [(vec![], KeyPositions::ALL), (vec![5, 0, 0, 1], KeyPositions([5, 0, 0, 1]))]
    {
        let sent =
            wire::PurgeResponse { refused: true, holds: true, highest: 40, held_keys, ..Default::default() };
        let answer = wire::PurgeRequest::read_answer(sent, Instant::now()).unwrap().answer;
        let PurgeAnswer::Purge(ack) = answer else { panic!("not the answer to a purge") };
        let clients = ClientCopies::Held(Duration::from_millis(40), expected);
        assert_eq!(ack.outcome, PurgeOutcome::Purged(PurgeReport { clients, ..PurgeReport::default() }));
    }
}

/// Catches: a Remove that succeeds early beside a release that sends only one of the two forms.
#[tokio::test(start_paused = true)]
async fn the_copies_of_clients_are_read_from_the_old_fields_or_the_new_ones() {
    let time = Duration::from_millis(40);
    let read = |sent| match wire::PurgeRequest::read_answer(sent, Instant::now()).unwrap().answer {
        PurgeAnswer::Purge(ack) => ack.outcome,
        _ => panic!("not the answer to a purge"),
    };
    for copies in [ClientCopies::Held(time, KeyPositions([5, 0, 0, 1])), ClientCopies::OfPredecessor(time)] {
        let reply = Reply { version: Version::new(1, 1), answer: PurgeAnswer::ClientCopies(copies) };
        let both = wire::PurgeRequest::new_answer(reply, Instant::now());
        let old = wire::PurgeResponse { client_copies: None, ..both.clone() };
        let new = wire::PurgeResponse { refused: false, holds: false, highest: 0, ..both };
        assert_eq!(read(old), read(new));
    }
}

/// The answer to a request of this type, as the caller reads it.
fn answered<M: RequestMessage>(answer: AnswerTo<M>) -> AnswerTo<M> {
    let message = M::new_answer(Reply { version: Version::new(1, 1), answer }, Instant::now());
    M::read_answer(message, Instant::now()).unwrap().answer
}

#[tokio::test(start_paused = true)]
async fn a_page_of_a_log_keeps_every_kind_of_purge() {
    let keys = PurgeTarget::Keys([Key::new("k", 10).unwrap()].into());
    let selector = Selector::new(vec!["tag".into()], vec!["prefix".into()]).unwrap();
    let purges = [keys, PurgeTarget::Group, PurgeTarget::Matching(selector)].map(|what| LoggedPurge {
        group: GroupName::received("g", 9),
        what,
        window: Duration::from_secs(1),
        source_version: Some(3),
    });
    let page = LogPage { purges: purges.to_vec(), end: LogCursor { log: 5, position: 6 }, latest: 7 };
    for log in [Some(page), None] {
        let reply = HeartbeatReply {
            confirms_restriction: true,
            outcome: HeartbeatOutcome::Granted(Duration::from_secs(5)),
            uptime: None,
            rules_out_predecessor: log.is_some(),
            log,
        };
        assert_eq!(answered::<wire::BeatRequest>(reply.clone()), reply);
    }
}

#[tokio::test(start_paused = true)]
async fn values_and_negative_entries_keep_their_metadata() {
    let mut metadata = Metadata::default();
    metadata.set_content_type("text/plain").unwrap();
    metadata.set_etag("\"1\"").unwrap();
    metadata.set_last_modified("Sat, 26 Dec 2026 18:00:00 GMT").unwrap();
    metadata.set_http_status(410);
    metadata.set_max_age(Some(Duration::from_secs(1)));
    metadata.set_stale_while_revalidate(Some(Duration::ZERO));
    metadata.set_stale_if_error(Some(Duration::from_secs(3)));
    let [max_age, stale_while_revalidate, stale_if_error] = [4, 0, 5].map(|it| Some(Duration::from_secs(it)));
    metadata.set_cdn_limits(TimeLimits { max_age, stale_while_revalidate, stale_if_error });
    metadata.set_surrogate_limits(TimeLimits { max_age, ..TimeLimits::default() });
    metadata.set_private(true);
    metadata.set_vary("accept,cookie").unwrap();
    metadata.set_tags(["product:1", "país"]).unwrap();
    let value = entry(Instant::now(), Some(Duration::from_secs(1)));
    let absent = Entry { outcome: Outcome::NotFound, source_version: None, ..value.clone() };
    for (entry, is_hit) in [(value, true), (absent, false)] {
        let item = Item { entry, metadata: metadata.clone() };
        assert_eq!(answered::<wire::PeekRequest>(Some(item.clone())), Some(item.clone()));
        let mut served = Served::new(item, Source::Peer, true);
        served.is_hit = is_hit;
        let found = FetchOutcome::Found(served);
        assert_eq!(answered::<wire::FetchRequest>(found.clone()), found);
        assert_eq!(answered::<wire::FetchManyRequest>(vec![found.clone()]), [found]);
    }
}

/// An older node drops the tags of the entries that it loads or passes on.
#[tokio::test(start_paused = true)]
async fn the_tags_of_an_entry_from_an_older_node_are_unknown_at_every_later_node() {
    let now = Instant::now();
    for item in [item_from_wire(wire::Entry::default(), now), not_found_from_wire(Default::default(), now)] {
        let passed_on = answered::<wire::PeekRequest>(Some(item)).unwrap();
        assert!(passed_on.metadata.has_unknown_tags());
    }
    let untagged = answered::<wire::PeekRequest>(Some(entry(now, None).into())).unwrap();
    assert_eq!(untagged.metadata, Metadata::NONE);
}

#[tokio::test(start_paused = true)]
async fn errors_keep_what_the_source_said() {
    let mut said = SourceStatus::default();
    (said.is_about_key, said.http_status, said.location) = (true, Some(301), Some("/new".into()));
    said.retry_after = Some(Duration::from_secs(7));
    said.is_private = true;
    let overloaded = LoadError::Overloaded { message: "full".into(), retry_after: Duration::from_secs(1) };
    for error in [LoadError::Failed { code: 9, message: "moved".into() }, overloaded] {
        for status in [said.clone(), SourceStatus::default()] {
            let failed = FetchOutcome::LoadError(SourceError::new(error.clone(), status));
            assert_eq!(answered::<wire::FetchManyRequest>(vec![failed.clone()]), [failed]);
        }
    }
}

#[test]
fn texts_and_statuses_that_are_invalid_in_http_are_left_out() {
    let injected = "a\r\nset-cookie: b".to_owned();
    let http_status = 70_000;
    let metadata = wire::Metadata {
        content_type: injected.clone(),
        etag: "a".repeat(256),
        http_status,
        ..Default::default()
    };
    assert_eq!(metadata_from_wire(Some(Box::new(metadata)), true), Metadata::NONE);
    for location in [injected, "a".repeat(SourceStatus::MAX_LOCATION_BYTES + 1)] {
        let status = wire::SourceStatus { location, http_status, ..Default::default() };
        assert_eq!(metadata::status_from_wire(Some(Box::new(status))), SourceStatus::default());
    }
}
