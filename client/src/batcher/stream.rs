//! Writes and reads the messages of one stream. Neither side ever waits for a caller or a getter.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::Fuse;
use groupcache_proto::cache as wire;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, Sleep, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::batcher::heartbeats::Heartbeats;
use crate::batcher::stream_state::{Method, StreamState};
use crate::batcher::{Batcher, MAX_ANSWER_BYTES};
use crate::error::root_cause;
use crate::getter::Getter;
use crate::leased::Lease;
use crate::token::Token;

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
    method: Method,
    token: Option<(Token, MetadataValue<Ascii>)>,
    lease: Option<Lease>,
    /// Wakes the writer.
    wake: Arc<Notify>,
    /// Taken by the side that ends the stream first.
    end: Mutex<Option<oneshot::Sender<StreamEnd>>>,
}

impl CallStream {
    /// Creates the stream on which the batcher sends its calls from now on.
    pub(super) fn begin(
        batcher: Arc<Batcher>,
        method: Method,
        token: Option<Token>,
        lease: Option<Lease>,
    ) -> (Arc<Self>, oneshot::Receiver<StreamEnd>) {
        let (end, ended) = oneshot::channel();
        let header = token.as_ref().map(Token::header);
        let token = token.zip(header);
        let wake = Arc::new(Notify::new());
        let number = batcher.calls.lock().begin_stream(StreamState::new(method, lease.clone(), wake.clone()));
        (
            Arc::new(CallStream { batcher, number, method, token, lease, wake, end: Mutex::new(Some(end)) }),
            ended,
        )
    }

    /// Returns when the node has accepted the stream.
    pub(super) async fn open(self: &Arc<Self>, channel: Channel) -> Result<(), Status> {
        let mut request = Request::new(futures::stream::unfold(self.clone(), |stream| async move {
            let message = stream.next_request().await?;
            Some((message, stream))
        }));
        if let Some((_, header)) = &self.token {
            request.metadata_mut().insert("authorization", header.clone());
        }
        let mut grpc = Grpc::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let path = PathAndQuery::from_static(self.method.path());
        let responses = grpc.streaming(request, path, ProstCodec::default()).await?;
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
            // run first and those calls also share a message.
            tokio::task::yield_now().await;
            if self.has_new_token() {
                self.update(StreamState::drain);
                self.end(StreamEnd::Reopen);
            }
            let mut calls = self.batcher.calls.lock();
            let message = calls.next_message(self.number);
            self.batcher.signal_if_full(&calls);
            if message.is_some() || calls.streams.get(&self.number).is_none_or(StreamState::is_finished) {
                return message;
            }
        }
    }

    /// Handles responses in order (C3) until the stream ends.
    async fn read(self: Arc<Self>, mut responses: Streaming<wire::SessionResponse>) {
        let mut next_heartbeat = pin!(Fuse::<Sleep>::terminated());
        let reason = loop {
            let response = tokio::select! {
                biased;
                () = &mut next_heartbeat => {
                    self.update(|state| state.heartbeats.as_mut().map(Heartbeats::set_due));
                    continue;
                }
                response = responses.message() => response,
            };
            let response = match response {
                Ok(Some(response)) => response,
                Ok(None) => break "stream closed by the node".to_owned(),
                Err(status) => break end_reason(&status),
            };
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
            for request in &response.loads {
                self.start_getter(request);
            }
            for attempt in response.canceled_attempts {
                self.update(|state| state.loads.cancel_attempt(attempt));
            }
            self.deliver(response.answers);
        };
        self.batcher.fail_calls(Some(self.number), &reason);
        self.end(StreamEnd::Reconnect(reason));
    }

    /// After a renewal, returns the time until the next heartbeat.
    fn handle_lease(&self, response: wire::LeaseResponse) -> Option<Duration> {
        let lease = self.lease.as_ref()?;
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

    /// Runs a getter in its own task, so that a refresh continues after its call has been answered.
    fn start_getter(self: &Arc<Self>, request: &wire::GetterRequest) {
        let mut calls = self.batcher.calls.lock();
        let getter = calls.getter(request.call_id);
        let Some(state) = calls.streams.get_mut(&self.number) else { return };
        match getter {
            Some(getter) => {
                let task = tokio::spawn(self.clone().run_getter(getter, request.clone()));
                state.loads.start(request, AbortOnDropHandle::new(task));
            }
            None => state.loads.decline(request),
        }
    }

    async fn run_getter(self: Arc<Self>, getter: Getter, request: wire::GetterRequest) {
        let keys = request.attempts.iter().map(|attempt| attempt.key.clone()).collect();
        let results = timeout(Duration::from_millis(request.timeout_ms), getter.run(keys)).await;
        let attempts = request.attempts.iter().map(|attempt| attempt.id);
        self.update(|state| match results {
            Ok(results) => attempts.zip(results).for_each(|(id, result)| state.loads.finish(id, result)),
            // The node fails the load by its own timer.
            Err(_) => attempts.for_each(|id| state.loads.cancel_attempt(id)),
        });
    }

    fn deliver(&self, answers: Vec<wire::BatchAnswer>) {
        let mut calls = self.batcher.calls.lock();
        let completed = calls.complete(answers);
        calls.wake_writer(self.number);
        self.batcher.signal_if_full(&calls);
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
