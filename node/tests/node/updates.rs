//! Atomic operations by the Rust client, over gRPC and over HTTP.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use groupcache_client::client::{Client, ETag, Expiring, UpdateError};
use groupcache_client::error::GetError;
use groupcache_proto::cache::update_request::Action;
use groupcache_proto::cache::{Condition, NoArguments, UpdateRequest};
use tonic::Code;

use crate::redis_commands::start_key_value;
use crate::support::{Cluster, Source, client, http, send_raw, users};

const GROUP: &str = "sessions";
const HOUR: Duration = Duration::from_secs(3600);

/// A client of one node, whose near cache would hide every change that it does not notice.
async fn connect(cluster: &Cluster, node: usize) -> Client {
    let builder = Client::builder().near_cache(1 << 20, HOUR).change_deadline(Duration::from_secs(30));
    builder.connect(&cluster.nodes[node].data.to_string()).await.unwrap()
}

/// The value of a key, and the whole hours of its TTL, rounded up.
async fn read(client: &Client, key: &'static str) -> Option<(String, Option<u64>)> {
    let value = client.get(GROUP, key).await.unwrap()?;
    let hours = value.ttl.map(|ttl| ttl.as_secs().div_ceil(HOUR.as_secs()));
    Some((String::from_utf8_lossy(&value.bytes).into_owned(), hours))
}

#[tokio::test(flavor = "multi_thread")]
async fn each_operation_of_the_client_changes_what_it_reads_next() {
    let cluster = start_key_value(2).await;
    let client = connect(&cluster, 0).await;
    assert_eq!(client.set_if_present(GROUP, "k", "0", None).await, Ok(false));
    assert_eq!(client.expire(GROUP, "k", Some(HOUR)).await, Ok(false));
    assert_eq!(client.set_if_missing(GROUP, "k", "a", Some(HOUR)).await, Ok(true));
    assert_eq!(client.set_if_missing(GROUP, "k", "b", None).await, Ok(false));
    assert_eq!(read(&client, "k").await, Some(("a".into(), Some(1))));
    assert_eq!(client.set_if_present(GROUP, "k", "c", None).await, Ok(true));
    assert_eq!(read(&client, "k").await, Some(("c".into(), None)));
    assert_eq!(client.expire(GROUP, "k", Some(HOUR * 2)).await, Ok(true));
    assert_eq!(read(&client, "k").await, Some(("c".into(), Some(2))));
    assert!(matches!(client.add(GROUP, "k", 1, None).await, Err(UpdateError::NotANumber(_))));
    assert_eq!(client.swap(GROUP, "k", "", None).await, Ok(Some("c".into())));
    assert_eq!(client.compare_and_remove(GROUP, "k", ETag::of(b"c")).await, Ok(false));
    assert_eq!(client.take(GROUP, "k").await, Ok(Some("".into())), "an empty value is a value");
    assert_eq!(client.take(GROUP, "k").await, Ok(None));
    assert_eq!(client.add(GROUP, "k", 44, Some(HOUR)).await, Ok(44));
    assert_eq!(client.add(GROUP, "k", -2, Some(HOUR * 5)).await, Ok(42));
    assert_eq!(read(&client, "k").await, Some(("42".into(), Some(1))));
    assert_eq!(client.compare_and_remove(GROUP, "k", ETag::of(b"42")).await, Ok(true));
    assert_eq!(read(&client, "k").await, None);

    let fill = || async { Ok::<_, Infallible>(Some(Expiring { value: "f".into(), ttl: Some(HOUR) })) };
    client.get_or_fill_expiring(GROUP, "filled", fill).await.unwrap();
    assert_eq!(read(&connect(&cluster, 1).await, "filled").await, Some(("f".into(), Some(1))));
}

/// Catches: a comparison that is not atomic, and a near cache that repeats the value of a comparison that has failed.
#[tokio::test(flavor = "multi_thread")]
async fn callers_that_compare_and_set_through_all_nodes_lose_no_write() {
    let cluster = start_key_value(3).await;
    let clients = join_all((0..3).map(|node| connect(&cluster, node))).await;
    clients[0].swap(GROUP, "list", "", None).await.unwrap();
    let append = async |client: &Client| {
        let mut appended = 0;
        // Each failure is the success of another caller.
        for _ in 0..30 {
            let list = client.get(GROUP, "list").await.unwrap().unwrap();
            let longer = [&list.bytes[..], b"x"].concat();
            appended +=
                u32::from(client.compare_and_set(GROUP, "list", list.etag(), longer, None).await.unwrap());
            if appended == 10 {
                break;
            }
        }
        appended
    };
    assert_eq!(join_all(clients.iter().map(append)).await, [10; 3]);
    assert_eq!(clients[1].take(GROUP, "list").await.unwrap().unwrap().len(), 30);
}

/// Sends a request for the key `k`, and returns the status and the body.
async fn call(cluster: &Cluster, group: &str, request: &str, body: &str) -> (u16, String) {
    let (method, headers) = request.split_once(' ').unwrap_or((request, "x: y"));
    let headers = headers.replace("; ", "\r\n");
    let length = body.len();
    let request = format!(
        "{method} /v1/groups/{group}/keys/k HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\
         content-length: {length}\r\n{headers}\r\n\r\n{body}"
    );
    let response = String::from_utf8(send_raw(cluster.nodes[0].data, request.as_bytes()).await).unwrap();
    (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
}

#[tokio::test]
async fn a_post_applies_the_operation_that_its_header_names() {
    let cluster = start_key_value(1).await;
    let take_if = |value: &str| {
        format!("POST groupcache-operation: take; if-match: \"{}\"", ETag::of(value.as_bytes()))
    };
    for (request, body, status, answer) in [
        ("POST groupcache-operation: take", "", 404, "no-such-key"),
        ("POST groupcache-operation: expire", "", 404, "no-such-key"),
        ("PUT if-match: *", "a", 412, "condition"),
        ("POST groupcache-operation: swap", "a", 204, ""),
        ("POST groupcache-operation: add", "1", 409, "not-a-number"),
        ("POST groupcache-operation: swap; if-none-match: *", "b", 412, "condition"),
        ("POST groupcache-operation: swap", "44", 200, "a"),
        ("POST groupcache-operation: add", "-2\n", 200, "42"),
        ("POST groupcache-operation: add", "two", 400, "must be an integer"),
        ("POST groupcache-operation: expire", "60", 400, "have no body"),
        ("POST groupcache-operation: double", "", 400, "swap, add, expire or take"),
        ("POST", "a", 400, "needs the header groupcache-operation"),
        ("PUT groupcache-operation: add", "1", 400, "needs the method POST"),
        (&take_if("44"), "", 412, "condition"),
        (&take_if("42"), "", 200, "42"),
        ("PUT if-none-match: *", "c", 204, ""),
        ("POST groupcache-operation: expire; groupcache-ttl-ms: 0", "", 204, ""),
        ("GET", "", 404, "no-such-key"),
    ] {
        let (found, text) = call(&cluster, GROUP, request, body).await;
        let is_expected = if status < 300 { text == answer } else { text.contains(answer) };
        assert!(found == status && is_expected, "{request} with {body:?}: {found} {text}");
    }
}

#[tokio::test]
async fn grpc_shows_the_etag_of_http_and_rejects_what_would_have_no_effect() {
    let cluster = start_key_value(1).await;
    let mut grpc = client(&cluster.nodes[0]).await;
    let nothing = NoArguments {};
    let with = |action| UpdateRequest { group: GROUP.into(), key: "k".into(), action, ..Default::default() };
    grpc.update(with(Some(Action::Set("a".into())))).await.unwrap();
    let found = grpc.update(with(Some(Action::Read(nothing)))).await.unwrap().into_inner();
    let page = http(cluster.nodes[0].data, "GET", "/v1/groups/sessions/keys/k", "").await;
    assert!(page.contains(&format!("etag: \"{}\"", found.former_etag.unwrap())), "{page}");
    assert_eq!(found.former_value, None, "it was not wanted");
    let remove = with(Some(Action::Remove(nothing)));
    for (request, message) in [
        (with(None), "needs an action"),
        (UpdateRequest { condition: 9, ..remove.clone() }, "unknown condition"),
        (UpdateRequest { condition: Condition::Etag.into(), ..remove.clone() }, "16 hexadecimal digits"),
        (UpdateRequest { etag: ETag::of(b"b").to_string(), ..remove.clone() }, "needs the condition"),
        (UpdateRequest { ttl_ms: Some(5), ..remove.clone() }, "ttl_ms needs"),
        (with(Some(Action::Set(vec![0; 3 << 20].into()))), "maxValueBytes"),
    ] {
        let status = grpc.update(request).await.unwrap_err();
        assert!(status.code() == Code::InvalidArgument && status.message().contains(message), "{status:?}");
    }
    assert_eq!(call(&cluster, GROUP, "GET", "").await, (200, "a".into()));
}

#[tokio::test]
async fn a_read_through_group_rejects_operations_and_says_why() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let refused = connect(&cluster, 0).await.add("users", "k", 1, None).await;
    let Err(UpdateError::Refused(GetError::InvalidArgument(message))) = refused else {
        panic!("{refused:?}")
    };
    assert!(message.starts_with("the group users has a loader"), "{message}");
    let (status, text) = call(&cluster, "users", "POST groupcache-operation: take", "").await;
    assert!(status == 400 && text.contains(&message), "{text}");
}
