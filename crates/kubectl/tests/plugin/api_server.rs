//! A mock API server with canned responses, whose port-forwards lead to a real node. It is also a proxy
//! whose tunnels all lead to itself.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use anyhow::Context;
use futures::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

/// The response for each path. One with a `code` is an error; other paths return 404. One with `later` is
/// replaced by that after its first use, and a port-forward with `node` leads to that address.
pub(crate) type Answers = HashMap<String, Value>;

pub(crate) fn failure(code: u16, message: &str) -> Value {
    json!({"kind": "Status", "status": "Failure", "code": code, "message": message})
}

/// Starts the server. It runs until the test ends.
pub(crate) async fn start(answers: Answers, node: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let answers = Arc::new(Mutex::new(answers));
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(answer(BufReader::new(stream), Arc::clone(&answers), node));
        }
    });
    address
}

async fn answer(
    mut stream: BufReader<TcpStream>,
    answers: Arc<Mutex<Answers>>,
    node: SocketAddr,
) -> anyhow::Result<()> {
    let mut head = String::new();
    while stream.read_line(&mut head).await? > "\r\n".len() {}
    if head.starts_with("CONNECT ") {
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        head.clear();
        while stream.read_line(&mut head).await? > "\r\n".len() {}
    }
    let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    let path = head.split([' ', '?']).nth(1).context("no request")?;
    stream.read_exact(&mut vec![0; header("content-length").unwrap_or("0").parse()?]).await?;
    let prepared = answers.lock().unwrap().get(path).cloned();
    if let Some(later) = prepared.as_ref().and_then(|answer| answer.get("later")) {
        answers.lock().unwrap().insert(path.to_owned(), later.clone());
    }
    let node = match &prepared {
        None => Some(node),
        Some(answer) => answer["node"].as_str().map(str::parse).transpose()?,
    };
    if let Some((key, node)) = header("sec-websocket-key").zip(node) {
        let accepted = format!(
            "HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: websocket\r\n\
             sec-websocket-protocol: v4.channel.k8s.io\r\nsec-websocket-accept: {}\r\n\r\n",
            derive_accept_key(key.as_bytes())
        );
        stream.write_all(accepted.as_bytes()).await?;
        return forward(WebSocketStream::from_raw_socket(stream, Role::Server, None).await, node).await;
    }
    let body = prepared.unwrap_or_else(|| failure(404, "not found"));
    let code = body["code"].as_u64().unwrap_or(200);
    Ok(stream
        .write_all(format!("HTTP/1.1 {code} Prepared\r\nconnection: close\r\n\r\n{body}").as_bytes())
        .await?)
}

/// Each message begins with its channel: 0 for data, 1 for errors. The first one of each channel has the port.
async fn forward(mut socket: WebSocketStream<BufReader<TcpStream>>, node: SocketAddr) -> anyhow::Result<()> {
    let framed = |channel: u8, bytes: &[u8]| Message::binary([&[channel], bytes].concat());
    for channel in [0, 1] {
        socket.send(framed(channel, &8080_u16.to_le_bytes())).await?;
    }
    let mut node = TcpStream::connect(node).await?;
    let mut buffer = vec![0; 4096];
    loop {
        tokio::select! {
            message = socket.next() => {
                node.write_all(message.context("the plugin has closed")??.into_data().get(1..).unwrap_or_default()).await?;
            }
            read = node.read(&mut buffer) => match read? {
                0 => return Ok(()),
                read => socket.send(framed(0, &buffer[..read])).await?,
            },
        }
    }
}
