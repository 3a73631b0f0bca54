//! Health watches and reflection, as proxies and grpcurl use them.

use groupcache_node::node::Node;
use groupcache_process::shutdown::{Shutdown, ShutdownResult};
use prost::Message;
use prost_types::FileDescriptorProto;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use crate::support::{channel, config, start};

#[tokio::test]
async fn open_health_watches_and_reflection_streams_end_at_shutdown() {
    let shutdown = Shutdown::new();
    let node = Node::start(config("a"), shutdown.clone(), None).await.unwrap();
    let channel = channel(node.data).await;
    let mut watch =
        HealthClient::new(channel.clone()).watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    let reflection =
        ServerReflectionClient::new(channel).server_reflection_info(tokio_stream::pending()).await;
    shutdown.drain();
    assert_eq!(node.run().await, ShutdownResult::Clean);
    let end = loop {
        if let Err(status) = watch.message().await.transpose().unwrap() {
            break status;
        }
    };
    assert_eq!(end.code(), Code::Unavailable);
    assert_eq!(reflection.unwrap().into_inner().message().await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn reflection_describes_the_details_of_errors_with_their_imports() {
    let node = start(config("a")).await;
    let (requests, sent) = mpsc::channel(1);
    let mut client = ServerReflectionClient::new(channel(node.data).await);
    let mut responses = client.server_reflection_info(ReceiverStream::new(sent)).await.unwrap().into_inner();
    let details = ["google.rpc.ErrorInfo", "google.rpc.RetryInfo", "groupcache.v1.PartialDetail"];
    let mut wanted = details.map(|symbol| MessageRequest::FileContainingSymbol(symbol.into())).to_vec();
    while let Some(next) = wanted.pop() {
        requests
            .send(ServerReflectionRequest { host: String::new(), message_request: Some(next) })
            .await
            .unwrap();
        let response = responses.message().await.unwrap().unwrap().message_response;
        let Some(MessageResponse::FileDescriptorResponse(files)) = response else { panic!("{response:?}") };
        let file = FileDescriptorProto::decode(&*files.file_descriptor_proto[0]).unwrap();
        wanted.extend(file.dependency.into_iter().map(MessageRequest::FileByFilename));
    }
}
