//! One function for each decoder, which decodes any bytes and checks what must be true of the result.
//!
//! Each function panics if a check fails, and returns whether the decoder accepted the bytes. The tests beside this
//! file and libFuzzer (`tests/fuzz/`) call the same functions.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::view::View;
use groupcache_member::configuration::{
    self, AccessPolicy, MAX_GROUPS, MAX_KEY_BYTES, MAX_PURGE_TIMEOUT, MAX_TOKENS, MAX_VALUE_BYTES,
    UrlTemplate,
};
use groupcache_member::membership::{Membership, Outcome, ThisProcess};
use groupcache_member::metrics::SnapshotMetrics;
use groupcache_member::wire;
use groupcache_member::wire::fetches::fetched;
use groupcache_node::http::request::{TIMEOUT_HEADER, Target, parse};
use groupcache_node::start::config_file;
use groupcache_ports::deadlines::MAX_DEADLINE;
use groupcache_proto::cluster::{self, SignedSnapshot};
use groupcache_proto::{cache, convert, family, loader};
use groupcache_sources::loaders::freshness;
use groupcache_sources::loaders::grpc;
use groupcache_store::value::Key;
use http::header::CACHE_CONTROL;
use http::{HeaderMap, HeaderValue, Request, Uri};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use prost::Message;
use tokio::time::Instant;

use crate::{gossip, key_value, pgoutput, resp};

/// Decodes bytes and checks the result. Returns true if the decoder accepted them.
pub(crate) type Decode = fn(&[u8]) -> bool;

/// Every decoder with the name of its directory of seeds.
pub(crate) const DECODERS: &[(&str, Decode)] = &[
    ("snapshot", snapshot),
    ("frames", frames),
    ("http-path", http_path),
    ("configuration", fixed_configuration),
    ("loader-answer", loader_answer),
    ("template", template),
    ("resp", resp::decode),
    ("pgoutput", pgoutput::decode),
    ("gossip", gossip::decode),
    ("key-value", key_value::decode),
];

/// The memory for groups at the node that decodes.
const GROUP_BYTES: u64 = 1 << 30;

/// Maximum number of errors in a response, with a last line that counts the others.
const MAX_ERRORS: usize = 65;

/// The longest text of an error, with the sign that it was cut.
const MAX_ERROR_CHARS: usize = 513;

/// A pushed snapshot. It is adopted, or rejected with a bounded list of errors and without any effect.
fn snapshot(bytes: &[u8]) -> bool {
    let Ok(signed) = SignedSnapshot::decode(bytes) else { return false };
    if let Ok(content) = convert::open(&signed) {
        let configuration = content.configuration.clone().unwrap_or_default();
        check_configuration(&configuration);
        if let Ok(membership) = convert::membership(&content) {
            let again = convert::snapshot_to_wire(&membership, configuration);
            assert_eq!(
                convert::membership(&again).as_ref(),
                Ok(&membership),
                "encoding and decoding must not change a membership"
            );
            let view = View::new("a", std::sync::Arc::new(membership));
            let owners = view.ranked(b"key", 3);
            assert_eq!(view.owner(b"key"), owners.first().copied());
            assert!(view.unsettled().len() <= groupcache_ring::previous::MAX_PREVIOUS_MEMBERSHIPS + 1);
        }
    }
    let membership = Membership::new(
        ThisProcess::new("a", ""),
        GROUP_BYTES,
        SnapshotMetrics::default(),
        Box::new(|_, _| ()),
    );
    match membership.offer(signed.clone()) {
        Outcome::Adopted => {
            assert_eq!(
                membership.offer(signed),
                Outcome::Unchanged,
                "the same snapshot again changes nothing"
            );
            true
        }
        Outcome::Refused(faults) => {
            assert!(
                !faults.is_empty() && faults.len() <= MAX_ERRORS,
                "{} faults in the response",
                faults.len()
            );
            assert!(faults.iter().all(|fault| fault.chars().count() <= MAX_ERROR_CHARS), "{faults:?}");
            assert!(membership.in_force().is_none(), "a refused snapshot must not be in force");
            false
        }
        outcome => panic!("a first snapshot must be adopted or refused: {outcome:?}"),
    }
}

/// A configuration that a node accepts respects every limit.
fn check_configuration(wire: &cluster::Configuration) -> bool {
    let Ok(checked) = configuration::check(wire, GROUP_BYTES) else { return false };
    assert!(checked.groups.len() <= MAX_GROUPS);
    assert!(checked.groups.iter().map(|(group, _)| group.max_bytes).sum::<u64>() <= GROUP_BYTES);
    for (group, loader) in &checked.groups {
        assert!(configuration::is_group_name(&group.name), "{:?}", group.name);
        assert!((1..=MAX_KEY_BYTES as usize).contains(&group.max_key_bytes));
        assert!((1..=MAX_VALUE_BYTES as usize).contains(&group.max_value_bytes));
        assert!(group.max_bytes > 0 && group.hot_percent <= 50);
        assert!(group.purge_timeout <= MAX_PURGE_TIMEOUT && group.purge_timeout <= checked.staleness_bound);
        let Some(loader) = loader else { continue };
        assert!(loader.max_in_flight > 0 && !loader.timeout.is_zero());
        assert_eq!(group.load_timeout, loader.timeout + loader.queue_timeout.unwrap_or_default());
    }
    let AccessPolicy::Rules(rules) = &checked.access else { return true };
    assert!(rules.len() <= MAX_TOKENS);
    for rule in rules {
        assert!(!rule.verbs.is_empty() && !rule.name.starts_with('.') && !rule.name.contains('/'));
        let exists = |name: &String| checked.groups.iter().any(|(group, _)| *group.name == **name);
        assert!(rule.groups.as_ref().is_none_or(|groups| !groups.is_empty() && groups.iter().all(exists)));
    }
    true
}

/// Messages between nodes and from applications. Encoding a decoded message gives the same message, and times of
/// entries stay within bounds.
fn frames(bytes: &[u8]) -> bool {
    let call = reencoded::<cluster::ExchangeRequest>(bytes);
    let stream = reencoded::<cache::StreamRequest>(bytes);
    let family = reencoded::<family::GetRequest>(bytes);
    let answer = reencoded::<cluster::ExchangeResponse>(bytes);
    let mut answers = Vec::from_iter(reencoded::<cluster::FetchResponse>(bytes));
    if let Some(cluster::exchange_response::Answer::Fetch(fetch)) =
        answer.as_ref().and_then(|a| a.answer.clone())
    {
        answers.push(fetch);
    }
    let now = Instant::now();
    for fetch in answers.iter().cloned() {
        drop(fetched(fetch, now));
    }
    for entry in
        [call.as_ref().and_then(stored_entry), reencoded::<cluster::Entry>(bytes)].into_iter().flatten()
    {
        let ttl = entry.ttl_remaining_ms;
        let entry = wire::entry_from_wire(entry, now);
        assert_eq!(ttl.is_some(), entry.expires.is_some());
        assert!(entry.loaded <= now, "an entry must not be from the future");
        let forwarded = wire::entry_to_wire(&entry, now);
        assert!(forwarded.ttl_remaining_ms <= ttl, "forwarding an entry must not extend its ttl");
    }
    let batch = reencoded::<cache::BatchRequest>(bytes);
    let packed = reencoded::<cache::Packed>(bytes).map(check_packed);
    [call.is_some(), stream.is_some(), family.is_some(), answer.is_some(), batch.is_some(), packed.is_some()]
        .contains(&true)
        || !answers.is_empty()
}

/// Packed results: unpacking gives one result for each length, and uses no byte twice.
fn check_packed(packed: cache::Packed) {
    let count = packed.lengths.len();
    let bytes = packed.values.len();
    let outcomes: Vec<_> = packed.unpack().map(|answer| answer.outcome).collect();
    let value = |outcome: &Option<cache::get_response::Outcome>| match outcome {
        Some(cache::get_response::Outcome::Value(value)) => value.len(),
        _ => 0,
    };
    assert_eq!(outcomes.len(), count);
    assert!(outcomes.iter().map(value).sum::<usize>() <= bytes);
}

/// The entry of a Store.
fn stored_entry(call: &cluster::ExchangeRequest) -> Option<cluster::Entry> {
    match &call.call {
        Some(cluster::exchange_request::Call::Store(store)) => store.value.clone(),
        _ => None,
    }
}

/// Decodes a message, and checks that it stays the same when it is encoded and decoded again.
fn reencoded<M: Message + Default + PartialEq + std::fmt::Debug>(bytes: &[u8]) -> Option<M> {
    let message = M::decode(bytes).ok()?;
    let again = message.encode_to_vec();
    assert_eq!(M::decode(again.as_slice()).as_ref(), Ok(&message));
    Some(message)
}

/// The path of an HTTP request. The same bytes are also encoded as a key in a path, because every key can be requested.
fn http_path(bytes: &[u8]) -> bool {
    let encoded = percent_encode(bytes, NON_ALPHANUMERIC);
    let parsed = parse_path(format!("/v1/groups/g/keys/{encoded}").as_bytes());
    // A URI has at most 65,534 bytes. A key has at most 8,192, of which each may need three in the URI.
    if bytes.len() <= MAX_KEY_BYTES as usize {
        let (group, key) = parsed.expect("a fully percent-encoded key is always accepted");
        assert!(group == "g" && key.as_deref() == Some(bytes), "the path gives another key: {key:?}");
    }
    let Some((group, key)) = parse_path(bytes) else { return false };
    let group = percent_encode(group.as_bytes(), NON_ALPHANUMERIC);
    let rewritten = match &key {
        Some(key) => format!("/v1/groups/{group}/keys/{}", percent_encode(key, NON_ALPHANUMERIC)),
        None => format!("/v1/groups/{group}/all-keys"),
    };
    if rewritten.len() < usize::from(u16::MAX) - 1 {
        let (_, again) =
            parse_path(rewritten.as_bytes()).expect("another encoding of the same path is accepted");
        assert_eq!(again, key);
    }
    true
}

/// Parses a request with this path. Returns its group and key; no key for a request that means several.
fn parse_path(bytes: &[u8]) -> Option<(String, Option<Bytes>)> {
    let uri = Uri::try_from(bytes).ok()?;
    let timeout = HeaderValue::from_bytes(&bytes[..bytes.len().min(8)]);
    let mut request = Request::new(());
    *request.uri_mut() = uri;
    let parsed = parse(&request).ok();
    if let Ok(timeout) = timeout {
        request.headers_mut().insert(TIMEOUT_HEADER, timeout);
        if let Ok(with_timeout) = parse(&request) {
            assert!(
                with_timeout.timing.deadline() <= Instant::now() + MAX_DEADLINE,
                "a caller cannot exceed the longest deadline"
            );
        }
    }
    parsed.map(|request| match request.target {
        Target::Key(key) => (request.group, Some(key)),
        Target::All | Target::Matching { .. } => (request.group, None),
    })
}

/// The configuration file of a node with a fixed membership.
fn fixed_configuration(bytes: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(bytes) else { return false };
    let Ok(config_file::ConfigFile { configuration: wire, .. }) = config_file::parse(text) else {
        return false;
    };
    let again = cluster::Configuration::decode(wire.encode_to_vec().as_slice());
    assert_eq!(again.as_ref(), Ok(&wire), "encoding and decoding must not change it");
    check_configuration(&wire)
}

/// A loader's response: a message of a gRPC loader, or the `Cache-Control` headers of an HTTP loader.
fn loader_answer(bytes: &[u8]) -> bool {
    let message = reencoded::<loader::LoadResponse>(bytes);
    let loaded = message.map(|answer| {
        let ttl = answer.ttl_ms.map(Duration::from_millis);
        (ttl, grpc::loaded("l", answer))
    });
    if let Some((ttl, Ok(loaded))) = &loaded {
        assert_eq!(loaded.ttl, *ttl);
    }
    let mut headers = HeaderMap::new();
    // Each line is one header.
    for line in bytes.split(|byte| *byte == b'\n') {
        headers.extend(HeaderValue::from_bytes(line).ok().map(|value| (CACHE_CONTROL, value)));
    }
    let ttl = freshness::ttl(&headers, None);
    let before = headers.len();
    headers.append(CACHE_CONTROL, HeaderValue::from_static("s-maxage=1"));
    assert!(
        before == 0 || freshness::ttl(&headers, None) <= Some(Duration::from_secs(1)),
        "the shortest time counts"
    );
    headers.append(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    assert_eq!(freshness::ttl(&headers, None), Some(Duration::ZERO), "no-store prevents caching");
    ttl.is_some() || matches!(loaded, Some((_, Ok(_))))
}

/// The first line is a URL template, the rest a key. No key can change the host, the path or the parameters.
fn template(bytes: &[u8]) -> bool {
    let (url, key) = match bytes.iter().position(|byte| *byte == b'\n') {
        Some(end) => (&bytes[..end], &bytes[end + 1..]),
        None => (bytes, &b"k"[..]),
    };
    let Ok(template) =
        std::str::from_utf8(url).map_err(drop).and_then(|url| UrlTemplate::parse(url).map_err(drop))
    else {
        return false;
    };
    let key = Key::new(key.to_vec(), MAX_KEY_BYTES as usize);
    let (Ok(key), Ok(plain)) = (key, Key::new("k", 1)) else { return true };
    if template.has_reserved_key() {
        let Ok(filled) = template.of("g", key.as_bytes()) else { return true };
        let text = String::from_utf8_lossy(url).replace("{group}", "g");
        let prefix = text.split(['{', '?']).next().unwrap_or_default();
        assert!(filled.to_string().starts_with(prefix), "{filled} is not below {prefix}");
        let path: Vec<u8> = percent_decode_str(filled.path()).collect();
        assert!(
            path.split(|byte| *byte == b'/').all(|segment| segment != b".."),
            "{filled} changes the path"
        );
        return true;
    }
    let plain = template.of("g", plain.as_bytes()).expect("a valid template makes a URL of a short key");
    // A template that repeats the key many times can exceed the length of a URL.
    let Ok(filled) = template.of("g", key.as_bytes()) else { return true };
    assert_eq!(filled.scheme(), plain.scheme());
    assert_eq!(filled.authority(), plain.authority(), "{filled}");
    assert_eq!(shape(&filled), shape(&plain), "{filled}");
    let text = std::str::from_utf8(url).unwrap_or_default();
    let text = text.split('?').next().unwrap_or_default();
    for (placeholder, segment) in text.split('/').skip(3).zip(filled.path().split('/').skip(1)) {
        assert!(segment != "." && segment != ".." || !placeholder.contains('{'), "{filled} changes the path");
        if placeholder == "{key}" {
            let decoded: Vec<u8> = percent_decode_str(segment).collect();
            assert_eq!(decoded, key.as_bytes());
        }
    }
    true
}

/// The number of path segments of a URL, and the names of its parameters.
fn shape(url: &Uri) -> (usize, Vec<String>) {
    let pairs = url.query().unwrap_or_default().split('&');
    let names = pairs.map(|pair| pair.split('=').next().unwrap_or_default().to_owned());
    (url.path().split('/').count(), names.collect())
}
