//! Calls over HTTP/1.1.

use std::net::SocketAddr;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use rand::{random, random_bool};

use crate::call::{Call, Operation};
use crate::connection::socket;
use crate::security::Security;

pub(crate) struct Http {
    sender: SendRequest<Full<Bytes>>,
    authorization: Option<String>,
}

impl Http {
    pub(super) async fn open(address: SocketAddr, security: Option<&Security>) -> Result<Self> {
        let socket = socket::connect(address, security).await?;
        let (sender, connection) = http1::handshake(TokioIo::new(socket)).await?;
        tokio::spawn(connection);
        Ok(Self { sender, authorization: security.map(|security| format!("Bearer {}", security.token)) })
    }

    pub(super) async fn send(&mut self, call: &Call) -> Result<()> {
        let group = format!("/v1/groups/{}", call.group.name);
        let key = format!("{group}/keys/{}", call.key);
        let (mut request, body) = match call.operation {
            Operation::Get => (Request::get(key), Bytes::new()),
            Operation::Set => (Request::put(key).header("content-type", "application/json"), call.value()),
            Operation::Remove => (Request::delete(key), Bytes::new()),
            Operation::RemoveTag => (Request::delete(format!("{group}/tags/{}", call.tag())), Bytes::new()),
            Operation::RemovePrefix => {
                (Request::delete(format!("{group}/prefixes/{}:", call.tag())), Bytes::new())
            }
            Operation::Add => (Request::post(key).header("groupcache-operation", "add"), "1".into()),
            Operation::Lock => (Request::put(key).header("if-none-match", "*"), call.value()),
            other => bail!("HTTP has no {other:?}"),
        };
        request =
            request.header("host", "localhost").header("user-agent", "training").header("accept", "*/*");
        if let Some(authorization) = &self.authorization {
            request = request.header("authorization", authorization);
        }
        if random_bool(0.5) {
            request = request.header("groupcache-timeout-ms", call.timeout.as_millis().to_string());
        }
        if random_bool(0.05) {
            let parent = format!("00-{:032x}-{:016x}-01", random::<u128>(), random::<u64>());
            request = request.header("traceparent", parent);
        }
        self.sender.ready().await?;
        let response = self.sender.send_request(request.body(Full::new(body))?).await?;
        let status = response.status();
        let body = response.into_body().collect().await?.to_bytes();
        let is_answer = matches!(status, StatusCode::NOT_FOUND | StatusCode::PRECONDITION_FAILED);
        ensure!(status.is_success() || is_answer, "{status}: {}", body.escape_ascii());
        Ok(())
    }
}
