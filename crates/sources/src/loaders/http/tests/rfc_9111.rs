//! The rules of RFC 9111 that apply to a read-through cache, each with its section.

use super::*;

const DATE: &str = "date: Sun, 06 Nov 1994 08:49:37 GMT";
const EARLIER: &str = "Sat, 05 Nov 1994 08:49:37 GMT";

/// What becomes of a response, in a group with a TTL of a minute.
#[derive(Clone, Copy, Debug)]
enum Use {
    /// It is fresh for these seconds.
    Fresh(u64),
    /// The group's TTL applies.
    Default,
    /// It is neither a value nor "not found".
    Error,
}

#[tokio::test]
async fn a_response_is_fresh_for_as_long_as_it_says() {
    let expires = |time: &str| format!("200 OK\n{DATE}\nexpires: {time}");
    let in_30_seconds = expires("Sun, 06 Nov 1994 08:50:07 GMT");
    for (section, response, expected) in [
        ("1.2.2", "200 OK\ncache-control: max-age=5\nage: 99999999999999999999", Use::Fresh(0)),
        ("3", "203 OK\ncache-control: max-age=5", Use::Fresh(5)),
        ("3", "404 Not Found\ncache-control: max-age=5", Use::Fresh(5)),
        ("3", "302 Found\nlocation: /other", Use::Error),
        ("3", "500 Error", Use::Error),
        ("3.3", "206 Partial\ncontent-range: bytes 0-0/9\ncache-control: max-age=5", Use::Error),
        ("3.3", "200 OK\ntransfer-encoding: chunked\ncache-control: max-age=5", Use::Error),
        ("4.2.1", "200 OK\ncache-control: max-age=5, s-maxage=9", Use::Fresh(9)),
        ("4.2.1", &format!("{in_30_seconds}\ncache-control: max-age=50"), Use::Fresh(50)),
        ("4.2.1", &in_30_seconds, Use::Fresh(30)),
        ("4.2.1", "200 OK\ncache-control: max-age=9\ncache-control: max-age=5", Use::Fresh(5)),
        ("4.2.1", "200 OK\ncache-control: max-age=9, no-cache", Use::Fresh(0)),
        ("4.2.1", "200 OK\ncache-control: max-age=soon", Use::Fresh(0)),
        ("4.2.2", &format!("200 OK\nlast-modified: {EARLIER}"), Use::Default),
        ("4.2.3", "200 OK\ncache-control: max-age=9\nage: 4", Use::Fresh(5)),
        ("4.2.3", &format!("{in_30_seconds}\nage: 4"), Use::Fresh(26)),
        ("4.2.3", "404 Not Found\nage: 4", Use::Fresh(56)),
        ("5.1", "200 OK\ncache-control: max-age=9\nage: 4, 8", Use::Fresh(5)),
        ("5.1", "200 OK\ncache-control: max-age=9\nage: -4", Use::Fresh(9)),
        ("5.2", "200 OK\ncache-control: MAX-AGE=\"5\"", Use::Fresh(5)),
        ("5.2.2.3", "200 OK\ncache-control: must-understand, no-store", Use::Fresh(0)),
        ("5.2.2.4", "200 OK\ncache-control: no-cache", Use::Fresh(0)),
        ("5.2.2.4", "200 OK\ncache-control: no-cache=\"x-id\", max-age=5", Use::Fresh(5)),
        ("5.2.2.5", "404 Not Found\ncache-control: no-store", Use::Fresh(0)),
        ("5.2.2.7", "200 OK\ncache-control: private, max-age=5", Use::Fresh(0)),
        ("5.2.2.9", "200 OK\ncache-control: public", Use::Default),
        ("5.2.3", "200 OK\ncache-control: x-max-age=9, community=\"no-store\"", Use::Default),
        ("5.3", &expires("0"), Use::Fresh(0)),
        ("5.3", &expires(EARLIER), Use::Fresh(0)),
        ("5.3", &expires("Sunday, 06-Nov-94 08:50:07 GMT"), Use::Fresh(30)),
        ("5.3", &expires("Sun Nov  6 08:50:07 1994"), Use::Fresh(30)),
        ("5.4", "200 OK\npragma: no-cache", Use::Default),
    ] {
        let began = Instant::now();
        let result = Api::start(&[response]).await.get("k").await;
        let is_right = match (&result, expected) {
            (Ok(answer), Use::Fresh(seconds)) => is_ttl(answer.ttl, seconds, began),
            (Ok(answer), Use::Default) => answer.ttl.is_none(),
            (Err(_), Use::Error) => true,
            _ => false,
        };
        assert!(is_right, "{section}: {response:?} is not {expected:?}: {result:?}");
    }
}

/// Section 4.2.3.
#[tokio::test]
async fn the_time_of_a_slow_load_counts_against_the_stated_lifetime_and_is_not_stored() {
    let api = Api::start(&["200 OK\nslow: yes\ncache-control: max-age=50", "200 OK\nslow: yes"]).await;
    let began = Instant::now();
    let stated = api.get("k").await.unwrap();
    assert!(is_ttl(stated.ttl, 50, began) && stated.ttl < Some(Duration::from_secs(50)), "{stated:?}");
    assert_eq!(stated.metadata, Metadata::NONE);
    assert_eq!(api.get("k").await.unwrap().ttl, None);
}

/// Loads a value with the first headers, and revalidates it with a 304 for each of the others. Returns the last answer.
async fn revalidate(headers: &[&str]) -> SourceAnswer {
    let mut answer =
        Api::start(&[&format!("200 OK\netag: \"1\"\n{}", headers[0])]).await.get("k").await.unwrap();
    for headers in &headers[1..] {
        let api = Api::start(&[&format!("304 Not Modified\n{headers}")]).await;
        answer = api.load("k", &answer.metadata).await.unwrap();
        assert_eq!(answer.outcome, None, "{headers}");
    }
    answer
}

/// Sections 3.2 and 4.3.4.
#[tokio::test]
async fn a_304_replaces_only_the_headers_that_it_has() {
    let long = "cache-control: max-age=600";
    let with = |header: &str| format!("{long}\n{header}");
    let cdn = with("cdn-cache-control: max-age=5");
    let both = format!("{cdn}\nsurrogate-control: max-age=9");
    let rows: [(&[&str], u64); 11] = [
        (&["cache-control: max-age=5", "etag: \"1\""], 5),
        (&["cache-control: max-age=5", long], 600),
        (&[long, "cache-control: max-age=5", "age: 2"], 3),
        (&["cache-control: max-age=5\nage: 4", "etag: \"1\""], 5),
        (&[&cdn, long, long], 5),
        (&[&with("surrogate-control: max-age=5"), long], 5),
        (&[&with("cdn-cache-control: no-cache"), long], 0),
        (&[long, &cdn, long], 5),
        (&["cache-control: max-age=1\ncdn-cache-control: max-age=5", long], 5),
        (&[&cdn, &with("cdn-cache-control: max-age=50"), long], 50),
        (&[&both, &with("cdn-cache-control: max-age=50")], 9),
    ];
    for (headers, expected) in rows {
        let began = Instant::now();
        let answer = revalidate(headers).await;
        assert!(is_ttl(answer.ttl, expected, began), "{headers:?}: {answer:?}");
    }
}

/// Sections 4.2.4, 5.2.2.2, 5.2.2.8 and 5.2.2.10.
#[tokio::test]
async fn a_ban_on_stale_use_lasts_until_a_304_replaces_its_header() {
    for directive in ["must-revalidate", "proxy-revalidate", "s-maxage=5", "no-cache"] {
        for (header, not_modified, is_banned) in [
            ("cache-control", "etag: \"1\"", true),
            ("cache-control", "cache-control: max-age=5", false),
            ("cdn-cache-control", "cache-control: max-age=5", true),
            ("cdn-cache-control", "cache-control: max-age=5\ncdn-cache-control: max-age=5", false),
        ] {
            let metadata = revalidate(&[&format!("{header}: {directive}"), not_modified]).await.metadata;
            let limits = [metadata.stale_while_revalidate(), metadata.stale_if_error()];
            assert_eq!(
                limits,
                [is_banned.then_some(Duration::ZERO); 2],
                "{header}: {directive}, {not_modified}"
            );
        }
    }
}

/// Sections 4.3.3 and 4.3.4.
#[tokio::test]
async fn a_304_for_another_value_leads_to_a_full_load() {
    let modified = format!("last-modified: {EARLIER}");
    for (cached, named, is_renewed) in [
        ("etag: \"1\"", "etag: \"1\"", true),
        ("etag: \"1\"", DATE, true),
        ("etag: W/\"1\"", "etag: \"1\"", true),
        ("etag: \"1-gzip\"", "etag: \"1\"", true),
        ("etag: \"1\"", "etag: \"2\"", false),
        ("etag: W/\"1\"", "etag: W/\"2\"", false),
        (&modified, &modified, true),
        (&modified, "last-modified: Fri, 04 Nov 1994 08:49:37 GMT", false),
    ] {
        let responses: [&str; 3] =
            [&format!("200 OK\n{cached}"), &format!("304 Not Modified\n{named}"), "200 OK\netag: \"3\""];
        let api = Api::start(&responses).await;
        let first = api.get("k").await.unwrap();
        let second = api.load("k", &first.metadata).await.unwrap();
        assert_eq!(second.outcome.is_none(), is_renewed, "{cached}, {named}");
        assert_eq!(second.metadata.etag() == Some("\"3\""), !is_renewed, "{cached}, {named}");
        assert_eq!(api.requests.lock().iter().filter(|head| head.contains("\nif-")).count(), 1);
    }

    let api = Api::start(&["200 OK\netag: \"1\"", "304 Not Modified\netag: \"2\""]).await;
    let first = api.get("k").await.unwrap();
    let error = api.load("k", &first.metadata).await.unwrap_err();
    assert!(error.to_string().contains("304") && api.requests.lock().len() == 3, "{error}");
}
