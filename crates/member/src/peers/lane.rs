//! A long-lived stream to a peer, multiplexing many calls.
//!
//! Batching adds no delay: whichever calls are queued when the connection is writable are written together.

use std::io::ErrorKind;
use std::sync::Arc;

use groupcache_group::peer::PeerError;
use groupcache_process::causes::causes;
use groupcache_proto::cluster as wire;
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::exchange_request::Call;
use groupcache_proto::cluster::exchange_response::Answer;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::peers::IdleTimeout;
use crate::peers::breaker::Breaker;
use crate::peers::failure_detector;
use crate::peers::framed;
use crate::peers::stream_calls::{RegisteredCall, StreamCalls};
use groupcache_ports::dialing::Dialer;

/// How the error of calls begins that were not sent, because the stream could not be opened.
pub(super) const NOT_CONNECTED: &str = "cannot connect: ";

/// That error if nothing listens at the peer's address.
pub(super) const NOT_LISTENING: &str = "cannot connect: connection refused";

/// How to connect to a node.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub(super) address: String,
    pub(super) dialer: Dialer,
    /// For a node of the previous release, which supports streams over HTTP/2 only.
    pub(super) client: ClusterServiceClient<Channel>,
}

/// A stream that is opened when it is needed.
#[derive(Debug)]
pub(super) struct Lane {
    connector: Connector,
    breaker: Arc<Breaker>,
    calls: Mutex<Option<Arc<StreamCalls>>>,
}

impl Lane {
    pub(super) fn new(connector: Connector, breaker: Arc<Breaker>) -> Self {
        Lane { connector, breaker, calls: Mutex::default() }
    }

    /// Sends a call and waits for its response, until the idle timeout or the deadline.
    pub(super) async fn call(
        &self,
        id: u64,
        call: Call,
        idle_timeout: Option<IdleTimeout>,
        deadline: Instant,
    ) -> Result<Answer, PeerError> {
        let RegisteredCall { guard, queue, mut answer } = self.register(id)?;
        let mut until = idle_timeout.map_or(deadline, |idle_timeout| Instant::now() + idle_timeout.first);
        let request = wire::ExchangeRequest { id, call: Some(call) };
        if let Err(mpsc::error::TrySendError::Full(request)) = queue.try_send(request) {
            tokio::select! {
                biased;
                // If the stream has ended, the reason arrives as the response below. Boxed, because the queue is seldom
                // full, and the future holds the request twice.
                _ = Box::pin(queue.send(request)) => {}
                () = failure_detector::wait(until, deadline) => return Err(timeout_error(deadline <= until)),
            }
        }
        guard.write().await;
        loop {
            tokio::select! {
                // The response first: it may have arrived at the same moment.
                biased;
                answer = &mut answer => {
                    let stream_ended = || PeerError::Unreachable("the stream was dropped".into());
                    return answer.unwrap_or_else(|_| Err(stream_ended()));
                }
                () = failure_detector::wait(until, deadline) => {}
            }
            let next_keepalive =
                guard.last_keepalive().zip(idle_timeout).map(|(last, idle_timeout)| last + idle_timeout.next);
            match next_keepalive {
                Some(next) if until < deadline && next > until => until = next,
                _ => return Err(timeout_error(deadline <= until)),
            }
        }
    }

    /// Opens the stream if there is none, so that the first calls do not wait for its connection.
    pub(super) fn prepare(&self) {
        let mut calls = self.calls.lock();
        if calls.as_ref().is_none_or(|calls| calls.is_closed()) {
            *calls = Some(self.open_stream());
        }
    }

    fn open_stream(&self) -> Arc<StreamCalls> {
        let (calls, requests) = StreamCalls::new();
        tokio::spawn(run(self.connector.clone(), requests, Arc::clone(&calls), Arc::clone(&self.breaker)));
        calls
    }

    /// Registers a call with the stream, and opens the stream if there is none.
    fn register(&self, id: u64) -> Result<RegisteredCall, PeerError> {
        let mut calls = self.calls.lock();
        if let Some(registered) = calls.as_ref().and_then(|calls| calls.register(id)) {
            return Ok(registered);
        }
        let registered = calls.insert(self.open_stream()).register(id);
        registered.ok_or_else(|| PeerError::Unreachable("the stream has ended".into()))
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        // The peer completes the calls that it has received, and ends the stream.
        if let Some(calls) = self.calls.get_mut() {
            calls.close();
        }
    }
}

/// Runs a stream to its end.
async fn run(
    mut connector: Connector,
    requests: mpsc::Receiver<wire::ExchangeRequest>,
    calls: Arc<StreamCalls>,
    breaker: Arc<Breaker>,
) {
    let why = match framed::connect(&connector.dialer, &connector.address).await {
        Ok(Some(io)) => framed::run(io, requests, &calls, &breaker).await,
        Ok(None) => match connector.client.exchange(ReceiverStream::new(requests)).await {
            Ok(answers) => read_answers(answers.into_inner(), &calls, &breaker).await,
            Err(status) => stream_error(&status),
        },
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            PeerError::Unreachable(NOT_LISTENING.into())
        }
        Err(error) => PeerError::Unreachable(format!("{NOT_CONNECTED}{}", causes(&error)).into()),
    };
    calls.fail_all(&why);
}

async fn read_answers(
    mut answers: Streaming<wire::ExchangeResponse>,
    calls: &StreamCalls,
    breaker: &Breaker,
) -> PeerError {
    loop {
        match answers.message().await {
            Ok(Some(answer)) => {
                breaker.note_alive();
                calls.deliver(answer);
            }
            Ok(None) => return PeerError::Unreachable("the peer ended the stream without a response".into()),
            Err(status) => return stream_error(&status),
        }
    }
}

fn stream_error(status: &Status) -> PeerError {
    let why = match std::error::Error::source(status) {
        Some(cause) => causes(cause),
        None => format!("{:?}: {}", status.code(), status.message()),
    };
    PeerError::Unreachable(why.into())
}

fn timeout_error(deadline: bool) -> PeerError {
    if deadline { PeerError::DeadlineExceeded } else { PeerError::Unreachable("peer timed out".into()) }
}
