//! The two streams to a peer: one for small calls, and one for calls that must not queue behind others.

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
    /// For fetches, peeks and stores. A second stream would reduce batching.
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
        // Connect eagerly: a thousand calls may arrive together, and a peer that is slow to respond counts as
        // unresponsive.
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

/// The error for a response of an unexpected type: either a failure that the peer reports, or an invalid response.
pub(super) fn unexpected_answer(answer: Answer) -> PeerError {
    match answer {
        Answer::Failure(failure) => peer_error(&Status::new(Code::from(failure.code), failure.message)),
        _ => PeerError::Refused("unexpected type of response".into()),
    }
}
