//! Writes and reads the messages of one stream. Neither side ever waits for a caller or a getter.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::Fuse;
use groupcache_proto::{ZONE_HEADER, cache as wire};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, Sleep, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use crate::batcher::codec::SessionCodec;
use crate::batcher::heartbeats::Heartbeats;
use crate::batcher::liveness::UNRESPONSIVE;
use crate::batcher::stream_state::StreamState;
use crate::batcher::{Batcher, MAX_ANSWER_BYTES};
use crate::error::{is_connection_failure, root_cause};
use crate::getter::{Getter, KeyResult};
use crate::token::Token;
use crate::zone::Zone;

const SESSION_PATH: &str = "/groupcache.v1.SessionService/Session";

/// What to do when a stream has ended.
pub(super) enum StreamEnd {
    /// Open another stream on the same connection.
    Reopen,
    /// Close the connection, for the given reason.
    Reconnect(String),
}

/// One stream, shared by its writer, its reader and its getters.
pub(super) struct CallStream {
    batcher: Arc<Batcher>,
    pub(super) number: u64,
    token: Option<(Token, MetadataValue<Ascii>)>,
    codec: SessionCodec,
    /// Wakes the writer.
    wake: Arc<Notify>,
    /// Taken by the side that ends the stream first.
    end: Mutex<Option<oneshot::Sender<StreamEnd>>>,
}

impl CallStream {
    /// Creates the stream on which the batcher sends its calls from now on.
    pub(super) fn begin(
        batcher: Arc<Batcher>,
        token: Option<Token>,
    ) -> (Arc<Self>, oneshot::Receiver<StreamEnd>) {
        let (end, ended) = oneshot::channel();
        let header = token.as_ref().map(Token::header);
        let token = token.zip(header);
        let wake = Arc::new(Notify::new());
        let number = batcher.calls.lock().begin_stream(StreamState::new(wake.clone()));
        let codec = SessionCodec::default();
        let end = Mutex::new(Some(end));
        (Arc::new(CallStream { batcher, number, token, codec, wake, end }), ended)
    }

    /// Returns when the node has accepted the stream.
    pub(super) async fn open(self: &Arc<Self>, channel: Channel, zone: &Zone) -> Result<(), Status> {
        let mut request = Request::new(futures::stream::unfold(self.clone(), |stream| async move {
            let message = stream.next_request().await?;
            Some((message, stream))
        }));
        if let Some((_, header)) = &self.token {
            request.metadata_mut().insert("authorization", header.clone());
        }
        if let Some(header) = zone.header() {
            request.metadata_mut().insert(ZONE_HEADER, header);
        }
        let mut grpc = Grpc::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let path = PathAndQuery::from_static(SESSION_PATH);
        let responses = grpc.streaming(request, path, self.codec.clone()).await?;
        // Read in a separate task, because responses keep arriving after the next stream has been opened.
        tokio::spawn(self.clone().read(responses.into_inner()));
        Ok(())
    }

    fn end(&self, end: StreamEnd) {
        if let Some(sender) = self.end.lock().take() {
            let _ = sender.send(end);
        }
    }

    fn has_new_token(&self) -> bool {
        self.token.as_ref().is_some_and(|(token, sent)| token.header() != *sent)
    }

    /// Changes the stream's state unless it has ended, and sends what follows from that.
    fn update<T>(&self, change: impl FnOnce(&mut StreamState) -> T) -> Option<T> {
        let mut calls = self.batcher.calls.lock();
        let result = change(calls.streams.get_mut(&self.number)?);
        calls.wake_writer(self.number);
        Some(result)
    }

    /// Waits for the next message to send; `None` ends the stream. Calls that arrive while the connection is not
    /// writable are batched into one message.
    async fn next_request(&self) -> Option<wire::SessionRequest> {
        loop {
            self.wake.notified().await;
            // Callers whose responses arrived in one message issue their next calls together. Yield so that all of them
            // run first and those calls also share a message. That costs a system call, so a single caller skips it.
            if !self.batcher.calls.lock().has_single_caller() {
                tokio::task::yield_now().await;
            }
            let is_outdated =
                self.has_new_token() || self.batcher.body_limit.is_near(self.codec.sent_bytes());
            if is_outdated {
                self.update(StreamState::drain);
                self.end(StreamEnd::Reopen);
            }
            let mut calls = self.batcher.calls.lock();
            let message = calls.next_message(self.number);
            if message.is_some() || calls.streams.get(&self.number).is_none_or(StreamState::is_finished) {
                return message;
            }
        }
    }

    /// Handles responses in order (C3) until the stream ends.
    async fn read(self: Arc<Self>, mut responses: Streaming<wire::SessionResponse>) {
        let mut next_heartbeat = pin!(Fuse::<Sleep>::terminated());
        let mut unresponsive = pin!(self.batcher.liveness.unresponsive.cancelled());
        let mut lease = self.batcher.lease.as_ref();
        let mut is_reset = false;
        let reason = loop {
            let response = tokio::select! {
                biased;
                () = &mut next_heartbeat => {
                    self.update(|state| state.heartbeats.as_mut().map(Heartbeats::set_due));
                    continue;
                }
                response = responses.message() => response,
                () = &mut unresponsive => break UNRESPONSIVE.to_owned(),
            };
            let response = match response {
                Ok(Some(response)) => response,
                Ok(None) => break "stream closed by the node".to_owned(),
                Err(status) => {
                    is_reset = !is_connection_failure(&status);
                    break end_reason(&status);
                }
            };
            self.batcher.liveness.record_response();
            if let Some(lease) = lease.take() {
                self.batcher.calls.lock().move_lease(self.number, lease);
            }
            if let Some(owners) = response.owners {
                if let Some(time) = owners.time {
                    self.batcher.clocks.record(time, Instant::now());
                }
                self.batcher.calls.lock().open(self.number);
                self.batcher.owners.send_replace(Some(Arc::new(owners)));
            }
            if response.closing {
                self.end(StreamEnd::Reopen);
            }
            if let Some(delay) = response.lease.and_then(|lease| self.handle_lease(lease)) {
                next_heartbeat.set(sleep(delay).fuse());
            }
            for request in response.loads {
                self.start_getter(request);
            }
            for attempt in response.canceled_attempts {
                self.update(|state| state.loads.cancel_attempt(attempt));
            }
            for attempt in response.ready_attempts {
                self.update(|state| state.loads.set_ready(attempt));
            }
            self.deliver(response.answers);
        };
        self.close(reason, is_reset);
    }

    /// Fails the calls of a stream that has ended. Unless it was being replaced, its connection ends too.
    fn close(&self, reason: String, is_reset: bool) {
        let mut calls = self.batcher.calls.lock();
        let lost = calls.remove_lost(Some(self.number));
        // Before the calls fail, so that they are not resent on this connection.
        if calls.current == self.number && self.end.lock().is_some() {
            calls.retire();
        }
        drop(calls);
        if is_reset {
            let getters = lost.iter().filter_map(|call| call.getter.as_ref());
            let value_bytes = getters.map(Getter::largest_value_bytes).max().unwrap_or(0);
            self.batcher.body_limit.record_reset(self.codec.sent_bytes(), value_bytes);
        }
        self.batcher.fail(lost, &reason);
        self.end(StreamEnd::Reconnect(reason));
    }

    /// After a renewal, returns the time until the next heartbeat.
    fn handle_lease(&self, response: wire::LeaseResponse) -> Option<Duration> {
        let lease = self.update(|state| Some(state.heartbeats.as_mut()?.identify(&response)))??;
        // C4: before they are acknowledged.
        for invalidation in &response.invalidations {
            lease.invalidate(invalidation);
        }
        let delay = self.update(|state| state.heartbeats.as_mut()?.receive(&response))?;
        let mut calls = self.batcher.calls.lock();
        for loan in response.loans {
            calls.add_loan(loan);
        }
        delay
    }

    /// Runs a getter in its own task, so that it can outlive its call.
    fn start_getter(self: &Arc<Self>, request: wire::GetterRequest) {
        let getter = self.batcher.calls.lock().getter(request.call_id);
        let Some(getter) = getter.filter(|getter| getter.accept(&request.attempts)) else {
            self.update(|state| state.loads.decline(&request));
            return;
        };
        let running = getter.run(request.attempts.iter().map(|attempt| attempt.key.clone()).collect());
        let load = self.clone().send_results(getter, running, request.clone());
        // Spawned under the lock, so that it cannot finish before it is registered.
        self.update(move |state| state.loads.start(&request, AbortOnDropHandle::new(tokio::spawn(load))));
    }

    async fn send_results(
        self: Arc<Self>,
        getter: Getter,
        running: impl Future<Output = Vec<KeyResult>>,
        request: wire::GetterRequest,
    ) {
        let results = timeout(Duration::from_millis(request.timeout_ms), running).await;
        let attempts = request.attempts.iter().map(|attempt| attempt.id);
        let Ok(mut results) = results else {
            // The node fails the load by its own timer.
            self.update(|state| attempts.for_each(|id| state.loads.cancel_attempt(id)));
            return;
        };
        for result in &mut results {
            // A getter may have failed because its caller has left, which must not fail the others.
            let is_abandoned = matches!(result, KeyResult::Failed(_)) && getter.is_abandoned();
            if is_abandoned || !self.batcher.body_limit.allows(result.value_bytes()) {
                *result = KeyResult::Declined;
            }
        }
        self.update(|state| attempts.zip(results).for_each(|(id, result)| state.loads.finish(id, result)));
    }

    fn deliver(&self, answers: Vec<wire::BatchAnswer>) {
        let mut calls = self.batcher.calls.lock();
        let completed = calls.complete(answers);
        calls.wake_writer(self.number);
        drop(calls);
        for (call, answer) in completed {
            call.finish(Ok(answer));
        }
    }
}

pub(super) fn end_reason(status: &Status) -> String {
    let source = std::error::Error::source(status);
    source.map_or_else(|| format!("stream interrupted: {}", status.message()), root_cause)
}
