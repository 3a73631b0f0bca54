//! The streams to one node: one for small calls, and one for those that must not wait behind others.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use groupcache_group::peer::PeerError;
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::exchange_request::Call;
use groupcache_proto::cluster::exchange_response::Answer;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::peers::IdleTimeout;
use crate::peers::breaker::Breaker;
use crate::peers::lane::{Connector, Lane};
use crate::ports::dialing::Dialer;
use crate::wire::peer_error;

/// Calls over streams.
#[derive(Debug)]
pub(super) struct Exchange {
    /// For fetches, peeks and stores. A second stream would mean fewer calls in each message.
    small: Lane,
    /// For heartbeats and purges only.
    urgent: Lane,
    next: AtomicU64,
}

impl Exchange {
    pub(super) fn new(
        client: &ClusterServiceClient<Channel>,
        address: &str,
        dialer: &Dialer,
        breaker: &Arc<Breaker>,
    ) -> Self {
        let connector =
            Connector { address: address.to_owned(), dialer: dialer.clone(), client: client.clone() };
        let lane = || Lane::new(connector.clone(), Arc::clone(breaker));
        let small = lane();
        // Connects in advance: a thousand calls may come at once, and a node that does not answer soon counts as
        // silent.
        small.prepare();
        Exchange { small, urgent: lane(), next: AtomicU64::new(1) }
    }

    /// Makes a call over a stream. Without `idle_timeout` only the deadline ends the wait.
    pub(super) async fn ask(
        &self,
        call: Call,
        idle_timeout: Option<IdleTimeout>,
        deadline: Instant,
    ) -> Result<Answer, PeerError> {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let lane = match call {
            Call::Beat(_) | Call::Purge(_) => {
                self.small.prepare();
                &self.urgent
            }
            _ => &self.small,
        };
        lane.call(id, call, idle_timeout, deadline).await
    }
}

/// The error for an answer of another kind than expected: the node reports a failure, or the answer is invalid.
pub(super) fn unexpected_answer(answer: Answer) -> PeerError {
    match answer {
        Answer::Failure(failure) => peer_error(&Status::new(Code::from(failure.code), failure.message)),
        _ => PeerError::Refused("unexpected type of response".into()),
    }
}
