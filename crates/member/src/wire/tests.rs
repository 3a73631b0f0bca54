//! An entry never lives longer on other nodes than on the node it came from, and keeps what the source said.

use groupcache_cluster::answer::{Answer, Source};
use groupcache_cluster::loader::{LoadError, SourceError, SourceStatus};
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{
    ClientCopies, ClientCopiesRequest, FetchOutcome, HeartbeatOutcome, HeartbeatReply, KeyPositions,
    LogCursor, LogPage, LoggedPurge, PurgeOutcome, PurgeReport, PurgeRequest, PurgeRound, PurgeTarget,
    RemoveId,
};
use groupcache_cluster::selector::Selector;
use groupcache_proto::cluster::purge_response::ClientCopies::{ClientsMs, PredecessorClientsMs};
use groupcache_ring::Version;
use groupcache_store::metadata::{Metadata, TimeLimits};
use groupcache_store::value::Key;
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

/// Without the field, release 0.8 assumes that the purge of a single key belongs to a Set.
#[tokio::test(start_paused = true)]
async fn a_purge_says_whether_a_store_follows() {
    for store_follows in [false, true] {
        let purge = PurgeRequest {
            what: PurgeTarget::Keys([Key::new("k", 10).unwrap()].into()),
            window: Duration::from_secs(1),
            source_version: None,
            id: RemoveId(7),
            round: PurgeRound::First,
            store_follows,
            placement: None,
            absent: None,
        };
        let head = Head { caller: None, group: "g".into(), deadline_ms: None };
        let sent = wire::PurgeRequest::new(head, &PurgeCall::Purge(purge), Instant::now());
        assert_eq!(sent.store_follows, Some(store_follows));
        let PurgeCall::Purge(received) = sent.into_request(Instant::now()).unwrap().1 else {
            panic!("not a purge");
        };
        assert_eq!(received.store_follows, store_follows);
    }
}

fn outcome_of(response: wire::PurgeResponse) -> PurgeOutcome {
    match wire::PurgeRequest::read_answer(response, Instant::now()).unwrap().answer {
        PurgeAnswer::Purge(ack) => ack.outcome,
        _ => panic!("not the answer to a purge"),
    }
}

fn purged(clients: ClientCopies) -> PurgeOutcome {
    PurgeOutcome::Purged(PurgeReport { clients, ..PurgeReport::default() })
}

#[tokio::test(start_paused = true)]
async fn answers_to_purges_keep_their_encoding() {
    let time = Duration::from_millis(40);
    let held = ClientCopies::Held(time, KeyPositions::ALL);
    let ack = |outcome: PurgeOutcome| PurgeAnswer::Purge(outcome.into());
    // The answer, and the fields `refused` and `client_copies`.
    let cases = [
        (ack(purged(ClientCopies::Dropped)), (false, None)),
        (ack(purged(held)), (false, Some(ClientsMs(41)))),
        (ack(purged(ClientCopies::OfPredecessor(time))), (false, Some(PredecessorClientsMs(41)))),
        (ack(PurgeOutcome::UnknownGroup), (true, None)),
        (PurgeAnswer::ClientCopies(ClientCopies::Dropped), (false, None)),
        (PurgeAnswer::ClientCopies(held), (false, Some(ClientsMs(41)))),
    ];
    for (answer, expected) in cases {
        let reply = Reply { version: Version::new(1, 1), answer };
        let sent = wire::PurgeRequest::new_answer(reply, Instant::now());
        assert_eq!((sent.refused, sent.client_copies), expected);
    }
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
            wire::PurgeResponse { client_copies: Some(ClientsMs(40)), held_keys, ..Default::default() };
        assert_eq!(outcome_of(sent), purged(ClientCopies::Held(Duration::from_millis(40), expected)));
    }
}

/// Catches: a Remove that fails while the clients of a node of release 0.8 hold copies.
#[tokio::test(start_paused = true)]
async fn a_purge_counts_as_refused_only_without_copies_of_clients() {
    let time = Duration::from_millis(40);
    let cases = [
        (true, None, PurgeOutcome::UnknownGroup),
        (true, Some(ClientsMs(40)), purged(ClientCopies::Held(time, KeyPositions::ALL))),
        (false, Some(PredecessorClientsMs(40)), purged(ClientCopies::OfPredecessor(time))),
        (false, None, purged(ClientCopies::Dropped)),
    ];
    for (refused, client_copies, expected) in cases {
        assert_eq!(
            outcome_of(wire::PurgeResponse { refused, client_copies, ..Default::default() }),
            expected
        );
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
        let mut served = Answer::new(item, Source::Peer, true);
        served.is_hit = is_hit;
        let found = FetchOutcome::Found(served);
        assert_eq!(answered::<wire::FetchRequest>(found.clone()), found);
        assert_eq!(answered::<wire::FetchManyRequest>(vec![found.clone()]), [found]);
    }
}

/// The entries of Go processes have no known tags.
#[tokio::test(start_paused = true)]
async fn unknown_tags_stay_unknown_at_every_later_node() {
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
