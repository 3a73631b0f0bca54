//! Go processes that own keys alongside the nodes, and Gets of keys whose owner misbehaves.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use groupcache_control::configuration::{settings, to_wire};
use groupcache_proto::cache::{GetRequest, RemoveRequest, SetRequest};
use groupcache_proto::family::{self, GetResponse};
use groupcache_settings::go_peers::Library;
use http::header::DATE;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use prost::Message;
use tokio::net::TcpListener;
use tonic::Code;

use crate::edit_settings::EditSettings;
use crate::go_peers::with_go_peers;
use crate::support::{Cluster, Source, client, get, http, http_put, metric, remove, set, text, users};

/// The response of a process to a GET.
#[derive(Clone, Debug)]
enum ProcessResponse {
    Value {
        expire: Option<i64>,
        date: Option<SystemTime>,
    },
    /// This status with a text as the body.
    Status(StatusCode, &'static str),
    /// No response at all.
    None,
    /// A body that exceeds every limit.
    Huge,
}

/// A server that stands for a Go process. Tests choose its responses.
#[derive(Clone)]
struct Process {
    url: String,
    answer: Arc<Mutex<ProcessResponse>>,
    /// The method, path and body of each request.
    requests: Arc<Mutex<Vec<(Method, String, Bytes)>>>,
}

impl Process {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let process = Process {
            url: format!("http://{}", listener.local_addr().unwrap()),
            answer: Arc::new(Mutex::new(ProcessResponse::Value { expire: None, date: None })),
            requests: Arc::default(),
        };
        let router = Router::new().fallback(respond).with_state(process.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        process
    }

    /// The method and path of each request since the last call.
    fn take_requests(&self) -> Vec<String> {
        let requests = std::mem::take(&mut *self.requests.lock());
        requests.into_iter().map(|(method, path, _)| format!("{method} {path}")).collect()
    }
}

async fn respond(State(process): State<Process>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    process.requests.lock().push((head.method.clone(), head.uri.path().to_owned(), body));
    let mut response = Response::new(Body::empty());
    if head.method != Method::GET {
        return response;
    }
    let answer = process.answer.lock().clone();
    match answer {
        ProcessResponse::Value { expire, date } => {
            let value = Some(Bytes::from_static(b"theirs"));
            *response.body_mut() = GetResponse { value, minute_qps: None, expire }.encode_to_vec().into();
            if let Some(date) = date {
                let date = httpdate::fmt_http_date(date).parse().unwrap();
                response.headers_mut().insert(DATE, date);
            }
        }
        ProcessResponse::Status(status, text) => {
            *response.status_mut() = status;
            *response.body_mut() = text.into();
        }
        ProcessResponse::None => std::future::pending().await,
        ProcessResponse::Huge => *response.body_mut() = vec![0; 9 << 20].into(),
    }
    response
}

/// Starts a node that shares its ring with a Go process. Also returns a key that the process owns.
async fn start_beside(library: Library, process: &Process, source: SocketAddr) -> (Cluster, String) {
    let mut configuration = users(source);
    configuration.set_loader("timeoutMilliseconds", 1_000);
    configuration.set_group("ttlSeconds", 3600);
    let cluster = Cluster::start(1, with_go_peers(library, vec![process.url.clone()], &configuration)).await;
    let view = cluster.nodes[0].groups().view().unwrap();
    let is_theirs = |key: &String| match view.owner(key.as_bytes()) {
        Some(groupcache_cluster::view::Place::Peer(owner)) => owner.is_go_process(),
        _ => false,
    };
    let key = (0..).map(|n| format!("key-{n}")).find(is_theirs).unwrap();
    (cluster, key)
}

#[tokio::test]
async fn a_go_process_gets_requests_for_its_keys_and_all_removes() {
    let source = Source::start().await;
    let process = Process::start().await;
    let (cluster, key) = start_beside(Library::Mailgun, &process, source.address).await;
    let node = &cluster.nodes[0];
    let answer = client(node).await.get(get(key.clone())).await.unwrap().into_inner();
    assert_eq!((text(&answer).as_str(), source.loads_of(&key)), ("theirs", 0));
    // The process sends no TTL, so the group's own applies.
    assert!(answer.ttl_remaining_ms.is_some_and(|ms| ms <= 3_600_000), "{answer:?}");
    let path = format!("/_groupcache/users/{key}");
    assert_eq!(process.take_requests(), [format!("GET {path}")]);
    client(node).await.remove(remove(&key)).await.unwrap();
    assert_eq!(process.take_requests(), [format!("DELETE {path}")]);
    client(node).await.set(set(&key, "new")).await.unwrap();
    let stored = process.requests.lock().last().cloned().unwrap();
    assert_eq!(stored.0, Method::PUT);
    assert_eq!(family::SetRequest::decode(stored.2).unwrap().value.as_deref(), Some(&b"new"[..]));
    // The process may also have a copy of a key that the node owns.
    process.take_requests();
    client(node).await.remove(remove("0")).await.unwrap();
    assert_eq!(process.take_requests(), ["DELETE /_groupcache/users/0"]);
}

#[tokio::test]
async fn a_process_whose_library_has_no_remove_gets_none_and_makes_sets_fail() {
    let source = Source::start().await;
    let process = Process::start().await;
    let (cluster, key) = start_beside(Library::Golang, &process, source.address).await;
    client(&cluster.nodes[0]).await.remove(remove(&key)).await.unwrap();
    let refused = client(&cluster.nodes[0]).await.set(set(&key, "new")).await.unwrap_err();
    // Clients repeat a call that ends with UNAVAILABLE, but this one can never succeed.
    assert_eq!(refused.code(), Code::Unimplemented, "{refused:?}");
    assert!(refused.message().contains("can never be Set") && refused.message().contains(&process.url));
    assert_eq!(process.take_requests(), [] as [&str; 0]);
}

#[tokio::test]
async fn a_process_that_misbehaves_fails_no_get_and_is_counted_by_its_problem() {
    let source = Source::start().await;
    let process = Process::start().await;
    let (cluster, key) = start_beside(Library::Mailgun, &process, source.address).await;
    let node = &cluster.nodes[0];
    let status = |status, text| ProcessResponse::Status(status, text);
    let value_at = |expire, date| ProcessResponse::Value { expire, date };
    let now = SystemTime::now();
    let hour = Duration::from_secs(3_600);
    let nanos = |time: SystemTime| {
        Some(i64::try_from(time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_nanos()).unwrap())
    };
    for (answer, expected, fault) in [
        (status(StatusCode::OK, "\u{7}hello"), key.as_str(), "no_groupcache"),
        (status(StatusCode::FOUND, "over there"), &key, "no_groupcache"),
        (status(StatusCode::NOT_FOUND, "no such group: users\n"), &key, "unknown_group"),
        (ProcessResponse::Huge, &key, "too_large"),
        (value_at(nanos(now - hour), None), "theirs", "expired"),
        // The clock of the process is an hour behind. By that clock the value lives for another minute.
        (value_at(nanos(now - hour + Duration::from_secs(60)), Some(now - hour)), "theirs", "clock"),
        (ProcessResponse::None, &key, "unreachable"),
    ] {
        *process.answer.lock() = answer.clone();
        let series = format!("groupcache_go_faults_total{{fault=\"{fault}\"}}");
        let before = metric(node, &series).await;
        // The node briefly keeps a value that it has loaded in place of the process, so it must be removed first.
        http(node.data, "DELETE", &format!("/_groupcache/users/{key}"), "").await;
        let answer_to_client = client(node).await.get(get(key.clone())).await.unwrap().into_inner();
        assert_eq!(text(&answer_to_client), *expected, "{answer:?}");
        if fault == "clock" {
            assert!(
                answer_to_client.ttl_remaining_ms.is_some_and(|ms| (1..=61_000).contains(&ms)),
                "{answer_to_client:?}"
            );
        }
        assert_eq!(metric(node, &series).await, before + 1, "{answer:?}");
    }
}

#[tokio::test]
async fn an_error_of_the_processs_loader_is_returned_and_not_retried() {
    let source = Source::start().await;
    let process = Process::start().await;
    let (cluster, key) = start_beside(Library::GroupcacheGo, &process, source.address).await;
    let path = format!("/v1/groups/users/keys/{key}");
    *process.answer.lock() = ProcessResponse::Status(StatusCode::SERVICE_UNAVAILABLE, "the disk is full\n");
    let answer = http(cluster.nodes[0].data, "GET", &path, "").await;
    assert!(answer.starts_with("HTTP/1.1 502 ") && answer.contains("the disk is full"), "{answer}");
    *process.answer.lock() = ProcessResponse::Status(StatusCode::NOT_FOUND, "no row\n");
    let answer = http(cluster.nodes[0].data, "GET", &path, "").await;
    assert!(answer.starts_with("HTTP/1.1 404 "), "{answer}");
    assert_eq!(source.loads_of(&key), 0);
}

/// Fails if Go processes must acknowledge writes to a group that they do not know.
#[tokio::test]
async fn a_key_value_group_is_not_shared_with_go_processes() {
    let source = Source::start().await;
    let process = Process::start().await;
    let mut settings = settings(&users(source.address)).unwrap();
    let sessions = "{ name: sessions, mode: Replicated, maxBytes: 1Mi }";
    settings.groups.push(serde_yaml::from_str(sessions).unwrap());
    let configuration = with_go_peers(Library::Mailgun, vec![process.url.clone()], &to_wire(&settings));
    let cluster = Cluster::start(1, configuration).await;
    cluster.nodes[0].readiness().ready().await;
    let mut client = client(&cluster.nodes[0]).await;
    for key in ["1", "2", "3", "4", "5", "6", "7", "8"] {
        let group = "sessions".to_owned();
        client.set(SetRequest { group: group.clone(), ..set(key, "new") }).await.unwrap();
        let answer = client.get(GetRequest { group: group.clone(), ..get(key.to_owned()) }).await.unwrap();
        assert_eq!(text(answer.get_ref()), "new");
        client.remove(RemoveRequest { group, ..remove(key) }).await.unwrap();
    }
    assert_eq!(process.take_requests(), Vec::<String>::new());
    // A Go process sends a write to each node separately, so concurrent writes could leave the nodes with different
    // values.
    let node = cluster.nodes[0].data;
    let path = "/_groupcache/sessions/1";
    let group = "sessions".to_owned();
    let ours = set("1", "ours");
    client.set(SetRequest { group: group.clone(), ..ours }).await.unwrap();
    let key = Bytes::from_static(b"1");
    let value = Some(Bytes::from_static(b"theirs"));
    let theirs = family::SetRequest { key, value, ..family::SetRequest::default() };
    for answer in
        [http_put(node, path, "", &theirs.encode_to_vec()).await, http(node, "DELETE", path, "").await]
    {
        assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains("is a key-value group"), "{answer}");
    }
    assert_eq!(
        text(client.get(GetRequest { group, ..get("1".to_owned()) }).await.unwrap().get_ref()),
        "ours"
    );
}
