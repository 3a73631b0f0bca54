//! Multiplexes concurrent Gets to one node over a single stream, many per message.
//!
//! The stream is replaced when the token changes or the node announces that it will close the connection. Calls already
//! sent on the old stream still receive their responses there. If a node does not support the stream, each Get falls
//! back to a unary call.
//!
//! A new stream is also opened when all slots of the current one are held by Gets waiting for loads, which avoids
//! head-of-line blocking.

use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use groupcache_proto::cache as wire;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::batcher::calls::Calls;
pub(crate) use crate::batcher::calls::{CallAnswer, CallError};
use crate::error::{Failure, root_cause};
use crate::token::Token;

mod calls;

/// The maximum response size in bytes: eight times the largest value that a group can allow.
pub(crate) const MAX_ANSWER_BYTES: usize = 64 << 20;

/// The delay before retrying a stream that the node rejected. The node may not have been ready, or may not have known
/// the token yet.
const REJECTED_BACKOFF: Duration = Duration::from_secs(1);

/// The retry delay for a node whose release does not support the stream. A newer node may replace it at the same
/// address.
const UNIMPLEMENTED_BACKOFF: Duration = Duration::from_secs(60);

/// How long a call waits for a slot before another stream is opened. Cache hits complete faster than this, so the calls
/// holding the slots must be waiting for loads.
const SLOT_WAIT_TIMEOUT: Duration = Duration::from_millis(20);

/// Batches the calls to one node.
#[derive(Debug, Default)]
pub(crate) struct Batcher {
    calls: Mutex<Calls>,
    /// Wakes the writer of the stream when there is something to send.
    wake: Notify,
    /// Signals that calls are queued but the stream has no free slot.
    full: Notify,
    /// The key owners that the node last reported, or `None` until its first response.
    owners: watch::Sender<Option<Arc<wire::Owners>>>,
}

impl Batcher {
    /// Sends a call and waits for its response until the deadline.
    pub(crate) async fn call(
        &self,
        group: &str,
        wanted: Wanted,
        deadline: Instant,
    ) -> Result<CallAnswer, CallError> {
        let left = deadline.saturating_duration_since(Instant::now());
        // A deadline of 0 would mean the longest time that the node allows.
        let left = u64::try_from(left.as_millis()).unwrap_or(u64::MAX).max(1);
        let (id, answer) = {
            let mut calls = self.calls.lock();
            let queued = calls.enqueue(group, wanted, left).ok_or(CallError::NoStream)?;
            self.wake_writer(&mut calls);
            queued
        };
        let mut guard = WithdrawOnDrop { batcher: self, id, is_answered: false };
        let Ok(answer) = timeout_at(deadline, answer).await else {
            return Err(CallError::Failed(Failure::Deadline));
        };
        guard.is_answered = true;
        answer.unwrap_or_else(|_| Err(CallError::Failed(Failure::ConnectionLost("stream closed".to_owned()))))
    }

    /// Subscribes to the owners that the node reports.
    pub(crate) fn watch_owners(&self) -> watch::Receiver<Option<Arc<wire::Owners>>> {
        self.owners.subscribe()
    }

    /// Wakes the writer if there is something to send, at most once per message.
    fn wake_writer(&self, calls: &mut Calls) {
        if !calls.is_writer_awake && calls.can_send() {
            self.force_wake_writer(calls);
        } else if calls.is_full() {
            self.full.notify_one();
        }
    }

    /// Returns once a call has waited too long for a slot. `overdue` is the ID of the last such call. If there are
    /// many, the next stream fills up immediately and another is opened without delay.
    async fn wait_until_blocked(&self, overdue: &mut u64) {
        loop {
            self.full.notified().await;
            if !self.calls.lock().is_blocked(*overdue) {
                let last = self.calls.lock().last_id;
                sleep(SLOT_WAIT_TIMEOUT).await;
                *overdue = last;
            }
            if self.calls.lock().is_blocked(*overdue) {
                return;
            }
        }
    }

    fn force_wake_writer(&self, calls: &mut Calls) {
        calls.is_writer_awake = true;
        self.wake.notify_one();
    }

    fn deliver(&self, answers: Vec<wire::BatchAnswer>) {
        let mut calls = self.calls.lock();
        let completed = calls.complete(answers);
        self.wake_writer(&mut calls);
        drop(calls);
        for (caller, answer) in completed {
            // Sending fails if the caller has just stopped waiting.
            let _ = caller.send(Ok(answer));
        }
    }

    /// Fails the calls sent on `stream`, or the unsent calls if it is `None`.
    fn fail_calls(&self, stream: Option<u64>, reason: &str) {
        let mut calls = self.calls.lock();
        if stream.is_none() {
            calls.retire();
        }
        let lost = calls.remove_lost(stream);
        drop(calls);
        for (index, caller) in lost.into_iter().enumerate() {
            let reason = reason.to_owned();
            let failure =
                if index == 0 { Failure::ConnectionLost(reason) } else { Failure::LostWithOthers(reason) };
            let _ = caller.send(Err(CallError::Failed(failure)));
        }
    }

    /// Falls back to unary calls, for both pending and future calls.
    fn use_unary_calls(&self) {
        let mut calls = self.calls.lock();
        calls.close();
        let stream = calls.stream;
        let refused = [None, Some(stream)].map(|stream| calls.remove_lost(stream));
        drop(calls);
        for caller in refused.into_iter().flatten() {
            let _ = caller.send(Err(CallError::NoStream));
        }
        self.owners.send_if_modified(|owners| {
            let is_first = owners.is_none();
            owners.get_or_insert_default();
            is_first
        });
    }
}

/// Cancels a call if its caller stops waiting before the response arrives.
struct WithdrawOnDrop<'a> {
    batcher: &'a Batcher,
    id: u64,
    is_answered: bool,
}

impl Drop for WithdrawOnDrop<'_> {
    fn drop(&mut self) {
        if !self.is_answered {
            let mut calls = self.batcher.calls.lock();
            calls.withdraw(self.id);
            self.batcher.wake_writer(&mut calls);
        }
    }
}

/// What to do when a stream has ended.
enum StreamEnd {
    /// Open another stream on the same connection.
    Reopen,
    /// Close the connection, for the given reason.
    Reconnect(String),
}

/// One stream, shared by its writer and its reader.
struct BatchStream {
    batcher: Arc<Batcher>,
    number: u64,
    token: Option<(Token, MetadataValue<Ascii>)>,
    /// Taken by the side that ends the stream first.
    end: Mutex<Option<oneshot::Sender<StreamEnd>>>,
}

impl BatchStream {
    fn end(&self, end: StreamEnd) {
        if let Some(sender) = self.end.lock().take() {
            let _ = sender.send(end);
        }
    }

    fn has_new_token(&self) -> bool {
        self.token.as_ref().is_some_and(|(token, sent)| token.header() != *sent)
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
        let mut calls = self.batcher.calls.lock();
        calls.retire();
        self.batcher.force_wake_writer(&mut calls);
        drop(calls);
        if let Some(opening) = self.opening {
            self.batcher.fail_calls(Some(opening), "connection dropped by the client");
        }
    }
}

/// Keeps a stream to the node open until the connection breaks, and returns the reason.
pub(crate) async fn run(batcher: Arc<Batcher>, channel: Channel, token: Option<Token>) -> String {
    let mut client = CacheServiceClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
    let mut retire = RetireOnDrop { batcher: batcher.clone(), opening: None };
    let mut overdue = 0;
    loop {
        let (end, ended) = oneshot::channel();
        let token = token.as_ref().map(|token| (token.clone(), token.header()));
        let number = {
            let mut calls = batcher.calls.lock();
            let number = calls.begin_stream();
            // Wake the previous stream's writer so that it exits, and make the new writer check for calls immediately.
            batcher.wake.notify_waiters();
            batcher.force_wake_writer(&mut calls);
            number
        };
        retire.opening = Some(number);
        let stream =
            Arc::new(BatchStream { batcher: batcher.clone(), number, token, end: Mutex::new(Some(end)) });
        let mut request = Request::new(requests(stream.clone()));
        if let Some((_, header)) = &stream.token {
            request.metadata_mut().insert("authorization", header.clone());
        }
        match client.batch(request).await {
            Ok(answers) => {
                retire.opening = None;
                // Read in a separate task, because responses keep arriving after the next stream has been opened.
                tokio::spawn(read_answers(stream, answers.into_inner()));
                let end = tokio::select! {
                    end = ended => end,
                    () = batcher.wait_until_blocked(&mut overdue) => Ok(StreamEnd::Reopen),
                };
                if let Ok(StreamEnd::Reconnect(reason)) = end {
                    batcher.fail_calls(None, &reason);
                    return reason;
                }
            }
            Err(status) if std::error::Error::source(&status).is_some() => {
                let reason = end_reason(&status);
                batcher.fail_calls(Some(number), &reason);
                batcher.fail_calls(None, &reason);
                return reason;
            }
            Err(status) => {
                // The unary calls will return the node's own error to the application.
                batcher.use_unary_calls();
                let is_old_release = status.code() == Code::Unimplemented;
                sleep(if is_old_release { UNIMPLEMENTED_BACKOFF } else { REJECTED_BACKOFF }).await;
            }
        }
    }
}

/// Produces the request messages of a stream. Calls that arrive while the connection is not writable are batched into
/// the next message.
fn requests(stream: Arc<BatchStream>) -> impl Stream<Item = wire::BatchRequest> + Send + 'static {
    futures::stream::unfold(stream, async |stream| {
        let batcher = &stream.batcher;
        loop {
            batcher.wake.notified().await;
            // Callers whose responses arrived in one message issue their next calls together. Yield so that all of them
            // run first and those calls also share a message.
            tokio::task::yield_now().await;
            if stream.has_new_token() {
                stream.end(StreamEnd::Reopen);
                return None;
            }
            let mut calls = batcher.calls.lock();
            if calls.stream != stream.number {
                // This signal was meant for the writer of the next stream: pass it on.
                batcher.force_wake_writer(&mut calls);
                return None;
            }
            calls.is_writer_awake = false;
            if calls.can_send() {
                let message = calls.next_message();
                batcher.wake_writer(&mut calls);
                drop(calls);
                return Some((message, stream));
            }
            if calls.is_finished() {
                return None;
            }
        }
    })
}

/// Delivers the responses of a stream until it ends.
async fn read_answers(stream: Arc<BatchStream>, mut answers: Streaming<wire::BatchResponse>) {
    let reason = loop {
        match answers.message().await {
            Ok(Some(response)) => {
                if let Some(owners) = response.owners {
                    stream.batcher.calls.lock().open();
                    stream.batcher.owners.send_replace(Some(Arc::new(owners)));
                }
                if response.closing {
                    stream.end(StreamEnd::Reopen);
                }
                stream.batcher.deliver(response.answers);
            }
            Ok(None) => break "stream closed by the node".to_owned(),
            Err(status) => break end_reason(&status),
        }
    };
    stream.batcher.fail_calls(Some(stream.number), &reason);
    stream.end(StreamEnd::Reconnect(reason));
}

fn end_reason(status: &Status) -> String {
    let source = std::error::Error::source(status);
    source.map_or_else(|| format!("stream interrupted: {}", status.message()), root_cause)
}

#[cfg(test)]
mod tests;
