//! Fetches a key over a stream, or with a separate call if the value is large.

use groupcache_group::peer::{Answer, FetchOutcome, FetchRequest, PeerError, Reply};
use groupcache_proto::cluster as wire;
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::exchange_response::Answer as StreamAnswer;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::peers::exchange::unexpected_answer;
use crate::peers::failure_detector::with_idle_timeout;
use crate::peers::{MARGIN, Target, TonicPeers, acquire};
use crate::wire::StreamMessage;
use crate::wire::fetches::fetched;

type Fetched = Reply<FetchOutcome>;

impl TonicPeers {
    /// Fetches a key. Fails immediately while the breaker is open.
    pub(super) async fn fetch(&self, to: Target, request: FetchRequest) -> Result<Reply, PeerError> {
        let fetched = self.fetch_if_alive(&to, &request).await;
        match &fetched {
            Ok(fetched) => {
                self.fetched.inc();
                self.report_version(&to, fetched.version);
            }
            Err(_) => self.count("fetch", &fetched),
        }
        let Reply { version, answer } = fetched?;
        Ok(Reply { version, answer: Answer::Fetch(answer) })
    }

    async fn fetch_if_alive(&self, to: &Target, request: &FetchRequest) -> Result<Fetched, PeerError> {
        let permit = to.link.breaker.ask()?;
        let fetched = self.fetch_over(to, request).await;
        permit.ended(&fetched);
        fetched
    }

    async fn fetch_over(&self, to: &Target, request: &FetchRequest) -> Result<Fetched, PeerError> {
        let slot = to.link.exchange.reserve_fetch(to.deadline).await?;
        let message: wire::FetchRequest = self.message(to, MARGIN, request);
        match to.link.exchange.fetch(&slot, message.into_call(), self.idle_timeout, to.deadline).await? {
            StreamAnswer::Fetch(answer) => fetched(answer, self.clock.now())
                .ok_or_else(|| PeerError::Refused("empty response to a fetch".into())),
            StreamAnswer::Large(wire::Large { ticket, hit }) => {
                let _permit = acquire(&to.link.call_permits, to.deadline).await?;
                // The connection may have to be opened first, so allow the longer timeout.
                let idle_timeout = Instant::now() + self.idle_timeout.next;
                let message = wire::FetchRequest { ticket, ..self.message(to, MARGIN, request) };
                // Boxed, so that the future of a small fetch is small: it is moved several times.
                let call = self.fetch_by_call(to.link.bulk.clone(), message, idle_timeout, to.deadline);
                let mut fetched = Box::pin(call).await?;
                // The second call is a hit even if the first one has loaded the value.
                if let FetchOutcome::Found(answer) = &mut fetched.answer {
                    answer.is_hit &= hit;
                }
                Ok(fetched)
            }
            other => Err(unexpected_answer(other)),
        }
    }

    async fn fetch_by_call(
        &self,
        mut client: ClusterServiceClient<Channel>,
        call: wire::FetchRequest,
        mut idle_timeout: Instant,
        deadline: Instant,
    ) -> Result<Fetched, PeerError> {
        let mut answers = with_idle_timeout(client.fetch(call), idle_timeout, deadline).await?.into_inner();
        loop {
            let Some(answer) = with_idle_timeout(answers.message(), idle_timeout, deadline).await? else {
                return Err(PeerError::Unreachable("the peer ended the call without a response".into()));
            };
            if let Some(fetched) = fetched(answer, self.clock.now()) {
                return Ok(fetched);
            }
            idle_timeout = Instant::now() + self.idle_timeout.next;
        }
    }
}
