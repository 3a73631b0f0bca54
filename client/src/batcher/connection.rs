//! Keeps a Session stream to one node open. While that is rejected, Gets are unary calls.
//!
//! The stream is replaced when the token changes, or the node or a proxy announces that it will close the connection.
//! Calls and getters that are in flight finish on the old one.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

use crate::batcher::Batcher;
use crate::batcher::calls::lacks_method;
use crate::batcher::liveness::{self, UNRESPONSIVE};
use crate::batcher::stream::{CallStream, StreamEnd, end_reason};
use crate::config::Builder;
use crate::error::is_not_started;

/// The delay before retrying a stream that the node rejected. The node may not have been ready, or may not have known
/// the token yet.
const REJECTED_BACKOFF: Duration = Duration::from_secs(1);

/// The retry delay for an address that does not offer Sessions, as behind a proxy whose routes may change.
const NOT_OFFERED_BACKOFF: Duration = Duration::from_secs(60);

/// A connection that ends sooner, without having carried a call, has not worked.
const MIN_LIFETIME: Duration = Duration::from_millis(100);

/// A proxy that allows one request per connection sends a GOAWAY for every new stream.
const MIN_AGE_AT_GOAWAY: Duration = Duration::from_secs(1);

/// Why a connection has ended.
#[derive(Debug)]
pub(crate) enum Disconnect {
    /// Its stream was working. A proxy may have cut it, so the node is not suspected yet.
    Cut(String),
    Unresponsive,
    Failed(String),
}

impl Disconnect {
    pub(crate) fn reason(&self) -> &str {
        match self {
            Disconnect::Cut(reason) | Disconnect::Failed(reason) => reason,
            Disconnect::Unresponsive => UNRESPONSIVE,
        }
    }
}

/// Stops the batcher from accepting calls when dropped. Calls accepted earlier still complete, provided that the node
/// has accepted a stream.
struct RetireOnDrop {
    batcher: Arc<Batcher>,
    /// The stream that the node has not accepted yet. Dropping the guard ends it and fails the calls waiting for it.
    opening: Option<u64>,
}

impl Drop for RetireOnDrop {
    fn drop(&mut self) {
        self.batcher.calls.lock().retire();
        if let Some(opening) = self.opening {
            self.batcher.fail_calls(Some(opening), "connection dropped by the client");
        }
    }
}

/// Keeps a stream to the node open until the connection breaks.
pub(crate) async fn run(batcher: Arc<Batcher>, channel: Channel, config: Builder) -> Disconnect {
    let mut retire = RetireOnDrop { batcher: batcher.clone(), opening: None };
    let disconnect = replace_streams(&batcher, &channel, &config, &mut retire.opening).await;
    batcher.fail_calls(None, disconnect.reason());
    if let Some(opening) = retire.opening.take() {
        batcher.fail_calls(Some(opening), disconnect.reason());
    }
    if let Disconnect::Unresponsive = disconnect {
        batcher.liveness.unresponsive.cancel();
    }
    disconnect
}

async fn replace_streams(
    batcher: &Arc<Batcher>,
    channel: &Channel,
    config: &Builder,
    opening: &mut Option<u64>,
) -> Disconnect {
    let connected = Instant::now();
    let mut may_retry = false;
    loop {
        let (stream, ended) = CallStream::begin(batcher.clone(), config.token.clone());
        *opening = Some(stream.number);
        // The last stream can break just when it is replaced.
        if batcher.is_retired() {
            return Disconnect::Cut("stream closed".to_owned());
        }
        let time_limit = config.connect_timeout.saturating_add(config.keepalive_timeout);
        let Ok(opened) = timeout(time_limit, stream.open(channel.clone(), &config.zone)).await else {
            return Disconnect::Unresponsive;
        };
        match opened {
            Ok(()) => {
                *opening = None;
                may_retry = true;
                let end = tokio::select! {
                    biased;
                    end = ended => end,
                    _ = join(batcher.goaway.next(), sleep(MIN_AGE_AT_GOAWAY)) => Ok(StreamEnd::Reopen),
                    () = liveness::monitor(batcher, channel, config) => return Disconnect::Unresponsive,
                };
                if let Ok(StreamEnd::Reconnect(reason)) = end {
                    let has_worked = connected.elapsed() >= MIN_LIFETIME || batcher.calls.lock().last_id > 0;
                    return if has_worked { Disconnect::Cut(reason) } else { Disconnect::Failed(reason) };
                }
            }
            // The channel replaces a connection that is closing only after a request has failed on it.
            Err(status) if may_retry && is_not_started(&status) => {
                may_retry = false;
                batcher.fail_calls(Some(stream.number), &end_reason(&status));
            }
            Err(status) if std::error::Error::source(&status).is_some() => {
                return Disconnect::Failed(end_reason(&status));
            }
            Err(status) => {
                let backoff = if lacks_method(&status) { NOT_OFFERED_BACKOFF } else { REJECTED_BACKOFF };
                // The unary calls will return the node's own error to the application.
                batcher.calls.lock().reject(status);
                batcher.give_up_on_owners();
                sleep(backoff).await;
            }
        }
    }
}
