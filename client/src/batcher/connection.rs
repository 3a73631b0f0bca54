//! Keeps a stream to one node open: a Session, or a Batch if the node or a proxy does not offer Sessions.
//!
//! The stream is replaced when the token changes or the node announces that it will close the connection. Calls and
//! getters that are in flight finish on the old one. A Batch is also replaced when Gets that wait for loads hold all of
//! its slots, which avoids head-of-line blocking.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tonic::Code;
use tonic::transport::Channel;

use crate::batcher::Batcher;
use crate::batcher::calls::lacks_method;
use crate::batcher::stream::{CallStream, StreamEnd, end_reason};
use crate::batcher::stream_state::Method;
use crate::leased::{Lease, LeasedCache};
use crate::token::Token;

/// The delay before retrying a stream that the node rejected. The node may not have been ready, or may not have known
/// the token yet.
const REJECTED_BACKOFF: Duration = Duration::from_secs(1);

/// The retry delay for a node whose release supports neither stream. A newer node may replace it at the same
/// address.
const UNIMPLEMENTED_BACKOFF: Duration = Duration::from_secs(60);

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

/// Keeps a stream to the node open until the connection breaks, and returns the reason.
pub(crate) async fn run(
    batcher: Arc<Batcher>,
    channel: Channel,
    token: Option<Token>,
    leased: Option<Arc<LeasedCache>>,
) -> String {
    let mut retire = RetireOnDrop { batcher: batcher.clone(), opening: None };
    let mut overdue = 0;
    let mut method = Method::Session;
    loop {
        let lease = leased.clone().filter(|_| method == Method::Session).map(Lease::new);
        let (stream, ended) = CallStream::begin(batcher.clone(), method, token.clone(), lease);
        retire.opening = Some(stream.number);
        match stream.open(channel.clone()).await {
            Ok(()) => {
                retire.opening = None;
                let end = tokio::select! {
                    biased;
                    end = ended => end,
                    () = batcher.wait_until_blocked(&mut overdue) => continue,
                };
                if let Ok(StreamEnd::Reconnect(reason)) = end {
                    batcher.fail_calls(None, &reason);
                    return reason;
                }
            }
            Err(status) if std::error::Error::source(&status).is_some() => {
                let reason = end_reason(&status);
                batcher.fail_calls(Some(stream.number), &reason);
                batcher.fail_calls(None, &reason);
                return reason;
            }
            Err(status) => {
                let is_old_release = status.code() == Code::Unimplemented;
                let tries_batch = method == Method::Session && lacks_method(&status);
                // The unary calls will return the node's own error to the application.
                batcher.calls.lock().reject(status);
                if tries_batch {
                    method = Method::Batch;
                    continue;
                }
                batcher.give_up_on_owners();
                sleep(if is_old_release { UNIMPLEMENTED_BACKOFF } else { REJECTED_BACKOFF }).await;
            }
        }
        // The next stream may reach a newer node.
        method = Method::Session;
    }
}
