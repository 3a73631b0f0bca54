//! A gRPC loader that writes its HTTP/2 frames itself, so that tests choose how its connections and calls end.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const PREFACE_BYTES: usize = 24;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// The loader's reaction to a call.
#[derive(Clone, Debug)]
pub(crate) enum Reaction {
    /// Answers with this value.
    Answer(&'static str),
    /// Rejects this call and all later ones on the connection with a GOAWAY, as nginx does after a thousand calls.
    GoAway,
    /// Announces a later end of the connection with a GOAWAY, as Java does, and then closes the connection without
    /// having read this call. The OS drops all that was not sent yet.
    AnnounceGoAway,
    /// Ends only the call, with this error code of HTTP/2.
    Reset(u32),
    /// Closes the connection without a GOAWAY.
    Close,
    /// Resets the connection, as the OS does for a killed process that had not read all bytes.
    Abort,
    /// Never answers this call, nor any later one on the connection.
    Hang,
}

/// Chooses the reaction to a call, by the number of its connection and its number on that connection, both from 1.
type Script = dyn Fn(usize, usize) -> Reaction + Send + Sync;

/// A running loader that follows a script.
pub(crate) struct ScriptedLoader {
    pub(crate) address: SocketAddr,
    /// The connection's number and the call's number on it, for each call that has arrived.
    pub(crate) calls: Arc<Mutex<Vec<(usize, usize)>>>,
}

impl ScriptedLoader {
    pub(crate) async fn start(script: impl Fn(usize, usize) -> Reaction + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let calls: Arc<Mutex<Vec<_>>> = Arc::default();
        let script: Arc<Script> = Arc::new(script);
        let log = Arc::clone(&calls);
        tokio::spawn(async move {
            for number in 1.. {
                let Ok((stream, _)) = listener.accept().await else { return };
                let script = Arc::clone(&script);
                let log = Arc::clone(&log);
                tokio::spawn(async move {
                    // An error means that the connection has ended.
                    let _ = serve(stream, number, &*script, &log).await;
                });
            }
        });
        ScriptedLoader { address, calls }
    }
}

async fn serve(
    mut stream: TcpStream,
    connection: usize,
    script: &Script,
    log: &Mutex<Vec<(usize, usize)>>,
) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    stream.read_exact(&mut [0; PREFACE_BYTES]).await?;
    stream.write_all(&frame(SETTINGS, 0, 0, &[])).await?;
    let mut number = 0;
    let mut last_answered = 0;
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await?;
        let [a, b, c, kind, flags, id @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        stream.read_exact(&mut payload).await?;
        match kind {
            SETTINGS if flags & ACK == 0 => stream.write_all(&frame(SETTINGS, ACK, 0, &[])).await?,
            PING if flags & ACK == 0 => stream.write_all(&frame(PING, ACK, 0, &payload)).await?,
            DATA if flags & END_STREAM != 0 => {
                number += 1;
                log.lock().push((connection, number));
                let id = u32::from_be_bytes(id);
                match script(connection, number) {
                    Reaction::Answer(value) => stream.write_all(&answer(id, value)).await?,
                    Reaction::GoAway => {
                        let payload = [u32::to_be_bytes(last_answered), [0; 4]].concat();
                        stream.write_all(&frame(GOAWAY, 0, 0, &payload)).await?;
                        // Waits until the client closes the connection. Closing it here with unread bytes could discard
                        // the GOAWAY.
                        while stream.read(&mut [0; 1024]).await? > 0 {}
                        return Ok(());
                    }
                    Reaction::AnnounceGoAway => {
                        let payload = [(u32::MAX >> 1).to_be_bytes(), [0; 4]].concat();
                        stream.write_all(&frame(GOAWAY, 0, 0, &payload)).await?;
                        // The answer to a PING shows that the client has read the GOAWAY.
                        stream.write_all(&frame(PING, 0, 0, &[0; 8])).await?;
                        stream.read_exact(&mut [0; 17]).await?;
                        return stream.set_zero_linger();
                    }
                    Reaction::Reset(code) => {
                        stream.write_all(&frame(RST_STREAM, 0, id, &code.to_be_bytes())).await?;
                    }
                    Reaction::Close => return Ok(()),
                    Reaction::Abort => return stream.set_zero_linger(),
                    Reaction::Hang => std::future::pending().await,
                }
                last_answered = id;
            }
            _ => {}
        }
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let [_, a, b, c] = (payload.len() as u32).to_be_bytes();
    [&[a, b, c, kind, flags][..], &stream.to_be_bytes(), payload].concat()
}

/// Encodes a header without HPACK's tables.
fn header(name: &str, value: &str) -> Vec<u8> {
    [&[0, name.len() as u8][..], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
}

fn answer(stream: u32, value: &str) -> Vec<u8> {
    // 0x88 is ":status: 200" in HPACK's static table. Field 1 of the message is the value.
    let head = [&[0x88][..], &header("content-type", "application/grpc")].concat();
    let length = value.len() as u8;
    let message = [&[0, 0, 0, 0, length + 2, 10, length][..], value.as_bytes()].concat();
    [
        frame(HEADERS, END_HEADERS, stream, &head),
        frame(DATA, 0, stream, &message),
        frame(HEADERS, END_HEADERS | END_STREAM, stream, &header("grpc-status", "0")),
    ]
    .concat()
}
