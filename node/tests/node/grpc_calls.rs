//! Requests for every gRPC method of the data port, and a client that sends them as bytes.

use std::net::SocketAddr;

use axum::body::Body;
use bytes::{Buf, Bytes};
use groupcache_proto::cache::{
    self as wire, batch_call::Wanted, stream_request::Call, update_request::Action,
};
use http::{HeaderMap, Request};
use http_body_util::BodyExt;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use prost_types::{FileDescriptorProto, FileDescriptorSet};
use tokio::net::TcpStream;
use tonic::{Code, Status};

/// What a method gives access to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// The group that its request names.
    OneGroup,
    /// A report on all groups.
    AllGroups,
    /// The data port does not serve it.
    Nothing,
}

/// A call with one message.
#[derive(Debug)]
pub(crate) struct GrpcCall {
    pub(crate) path: String,
    pub(crate) message: Vec<u8>,
    pub(crate) subject: Subject,
}

fn files() -> Vec<FileDescriptorProto> {
    FileDescriptorSet::decode(groupcache_proto::DESCRIPTORS).unwrap().file
}

/// The names of the fields of a message in `groupcache.v1`.
pub(crate) fn fields(message: &str) -> Vec<String> {
    let files = files().into_iter().filter(|file| file.package() == "groupcache.v1");
    let found = files.flat_map(|file| file.message_type).find(|found| found.name() == message);
    found.unwrap().field.iter().map(|field| field.name().to_owned()).collect()
}

/// Calls of all methods in the `.proto` files, for this group and key.
pub(crate) fn every_call(group: &str, key: &str) -> Vec<GrpcCall> {
    let get = wire::GetRequest { group: group.into(), key: key.to_owned().into(), ..Default::default() };
    let mut calls = Vec::new();
    for file in files() {
        for service in &file.service {
            for method in &service.method {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                let requests = requests(service.name(), method.name(), &get).into_iter();
                calls.extend(requests.map(|(subject, message)| GrpcCall {
                    path: path.clone(),
                    message,
                    subject,
                }));
            }
        }
    }
    calls
}

fn requests(service: &str, method: &str, get: &wire::GetRequest) -> Vec<(Subject, Vec<u8>)> {
    // Most requests begin like a Get: with the group, and a key or a tag.
    let plain = get.encode_to_vec();
    let wire::GetRequest { group, key, .. } = get.clone();
    let messages = match (service, method) {
        ("CacheService", "Get") => vec![
            plain,
            wire::GetRequest { only_if_cached: true, ..get.clone() }.encode_to_vec(),
            wire::GetRequest { fill_token_wanted: true, ..get.clone() }.encode_to_vec(),
        ],
        ("CacheService", "GetMany" | "Set" | "Remove" | "RemoveMany" | "RemoveMatching" | "Fill")
        | ("LoadTokenService", "CompleteLoad" | "RenewLoad")
        | ("InspectService", "Explain")
        | ("KeyService", "ListKeys")
        | ("GroupCache", "Get")
        | ("GalaxyCache", "GetFromPeer" | "PeekPeer") => vec![plain],
        ("LoadTokenService", "GetOrLoad") => {
            vec![wire::GetOrLoadRequest { group, key, load_ms: 1, renew_ms: 0 }.encode_to_vec()]
        }
        ("CacheService", "Flush") => vec![wire::FlushRequest { group, attempt: None }.encode_to_vec()],
        ("CacheService", "Update") => {
            vec![
                wire::UpdateRequest { group, key, action: Some(Action::Add(1)), ..Default::default() }
                    .encode_to_vec(),
            ]
        }
        ("CacheService", "Stream") => {
            let request =
                |call| wire::StreamRequest { id: 1, deadline_ms: 0, call: Some(call) }.encode_to_vec();
            fields("StreamRequest")
                .iter()
                .filter_map(|field| stream_call(field, &plain))
                .map(request)
                .collect()
        }
        // The messages of a session extend those of a batch.
        ("CacheService", "Batch") | ("SessionService", "Session") => {
            assert_eq!(
                fields("BatchCall"),
                ["id", "deadline_ms", "key", "keys"],
                "list the new kind of call"
            );
            let request = |wanted| {
                let calls = vec![wire::BatchCall { id: 1, deadline_ms: 0, wanted: Some(wanted) }];
                let groups = vec![wire::GroupCalls { group: group.clone(), calls }];
                wire::BatchRequest { groups, withdrawn: Vec::new() }.encode_to_vec()
            };
            [Wanted::Key(key.clone()), Wanted::Keys(wire::Keys { keys: vec![key], packed: true })]
                .map(request)
                .into()
        }
        ("InspectService", "HotKeys") => {
            return vec![(Subject::OneGroup, plain), (Subject::AllGroups, Vec::new())];
        }
        ("InspectService", "Status")
        | ("SizingService", "Predict")
        | ("ReplicationService", "Replicas")
        | ("ClusterService", "Describe") => {
            return vec![(Subject::AllGroups, Vec::new())];
        }
        ("ClusterService" | "HandoffService" | "MembersService" | "RelayService" | "LoaderService", _) => {
            return vec![(Subject::Nothing, Vec::new())];
        }
        _ => panic!("list the new method {service}/{method}"),
    };
    messages.into_iter().map(|message| (Subject::OneGroup, message)).collect()
}

fn stream_call(field: &str, request: &[u8]) -> Option<Call> {
    Some(match field {
        "id" | "deadline_ms" => return None,
        "get" => Call::Get(Message::decode(request).unwrap()),
        "get_many" => Call::GetMany(Message::decode(request).unwrap()),
        "set" => Call::Set(Message::decode(request).unwrap()),
        "remove" => Call::Remove(Message::decode(request).unwrap()),
        "remove_many" => Call::RemoveMany(Message::decode(request).unwrap()),
        _ => panic!("list the new call {field}"),
    })
}

/// A message with its prefix.
pub(crate) fn framed(is_compressed: bool, message: &[u8]) -> Vec<u8> {
    [&[is_compressed.into()], &u32::try_from(message.len()).unwrap().to_be_bytes()[..], message].concat()
}

/// All that a node has sent for a call.
#[derive(Debug)]
pub(crate) struct Received {
    /// The call's code or, on a stream, that of the last failure.
    pub(crate) code: Code,
    /// With the trailers.
    pub(crate) headers: HeaderMap,
    pub(crate) messages: Vec<Bytes>,
}

/// Makes one call on a new connection. Headers without a value are left out.
pub(crate) async fn send(
    address: SocketAddr,
    path: &str,
    header: (&str, &str),
    body: impl Into<Body>,
) -> Received {
    let stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let (mut sender, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    let mut request =
        Request::post(format!("http://{address}{path}")).header("content-type", "application/grpc");
    if !header.1.is_empty() {
        request = request.header(header.0, header.1);
    }
    let (head, body) = sender.send_request(request.body(body.into()).unwrap()).await.unwrap().into_parts();
    let body = body.collect().await.unwrap();
    let mut headers = head.headers;
    headers.extend(body.trailers().cloned().unwrap_or_default());
    let mut data = body.to_bytes();
    let mut messages = Vec::new();
    while data.try_get_u8().is_ok() {
        let length = data.get_u32() as usize;
        messages.push(data.split_to(length));
    }
    let failure = messages.iter().rev().find_map(|message| failure(path, message));
    let code =
        failure.map_or(Status::from_header_map(&headers).unwrap().code(), |failure| failure.code.into());
    Received { code, headers, messages }
}

fn failure(path: &str, message: &[u8]) -> Option<wire::Failure> {
    if path.ends_with("/Stream")
        && let wire::stream_response::Answer::Failure(failure) =
            wire::StreamResponse::decode(message).unwrap().answer?
    {
        return Some(failure);
    }
    if (path.ends_with("/Batch") || path.ends_with("/Session"))
        && let wire::batch_answer::Answer::Failure(failure) =
            wire::BatchResponse::decode(message).unwrap().answers.pop()?.answer?
    {
        return Some(failure);
    }
    None
}
