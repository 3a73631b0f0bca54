//! Serves, as the owner, fetches whose keys the sender's clients can load. Also receives forwarded load tokens.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, Stream, StreamExt};
use groupcache_cluster::caller::{
    self, Attempts, GetterCall, GetterResult, Offer, TokenAction, TokenError, TokenRequest,
};
use groupcache_cluster::peer::{self, Call};
use groupcache_ports::connection::Connection;
use groupcache_ports::outgoing::AttachedPermits;
use groupcache_proto::cluster::relay_service_server::RelayService;
use groupcache_proto::cluster::{self as wire, relay_request, relay_response};
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use crate::cluster::many::Batch;
use crate::cluster::{Answers, ClusterServer, streaming_response};
use crate::wire::relay::{
    load_to_wire, result_from_wire, status_from_wire, token_error_to_wire, token_request_from_wire,
};

#[tonic::async_trait]
impl RelayService for ClusterServer {
    type RelayStream = Answers<wire::RelayResponse>;

    async fn relay(
        &self,
        request: Request<Streaming<wire::RelayRequest>>,
    ) -> Result<Response<Self::RelayStream>, Status> {
        let unsent = Connection::of(request.extensions()).unsent;
        let mut requests = request.into_inner();
        let first = requests.message().await?.and_then(|request| request.message);
        let Some(relay_request::Message::Fetch(fetch)) = first else {
            return Err(Status::invalid_argument("the first message of a relay must be its fetch"));
        };
        let timeout = Duration::from_millis(fetch.deadline_ms);
        let (caller, mut call) = self.receive(fetch)?;
        if let Some(group) = self.groups.get(&call.group) {
            call.deadline =
                call.deadline.max(Instant::now() + timeout.min(caller::time_for_load(&group.settings())));
        }
        let attempts = Attempts::default();
        let offer = offer(self, &call, &attempts);
        let permits = AttachedPermits::default();
        let fetch = Some(Batch::new(self.clone(), &call, 0, unsent).answers(caller, call, permits.clone()));
        let relay = Relay {
            offer,
            attempts,
            fetch,
            requests,
            in_use: FuturesUnordered::new(),
            to_send: VecDeque::new(),
        };
        Ok(streaming_response(Box::pin(relay), permits))
    }

    async fn complete_load(
        &self,
        request: Request<wire::CompleteLoadRequest>,
    ) -> Result<Response<wire::CompleteLoadResponse>, Status> {
        let request = request.into_inner();
        self.check_caller(request.caller.as_ref())?;
        let action = TokenAction::Complete(request.result.and_then(result_from_wire));
        let token = token_request_from_wire(&request.token_id, request.key, action)?;
        handle_token(self, &request.group, token).await?;
        Ok(Response::new(wire::CompleteLoadResponse {}))
    }

    async fn renew_load(
        &self,
        request: Request<wire::RenewLoadRequest>,
    ) -> Result<Response<wire::RenewLoadResponse>, Status> {
        let request = request.into_inner();
        self.check_caller(request.caller.as_ref())?;
        let token = token_request_from_wire(&request.token_id, request.key, TokenAction::Renew)?;
        handle_token(self, &request.group, token).await?;
        Ok(Response::new(wire::RenewLoadResponse {}))
    }
}

async fn handle_token(server: &ClusterServer, group: &str, request: TokenRequest) -> Result<(), Status> {
    let loader = server.groups.get(group).and_then(|group| group.caller_loader());
    let loader = loader.ok_or_else(|| token_error_to_wire(TokenError::Expired))?;
    loader.tokens().handle(request).await.map_err(token_error_to_wire)
}

/// Offers the sender as a getter, unless the group has another loader here.
fn offer(server: &ClusterServer, call: &Call, attempts: &Attempts) -> Option<Offer> {
    let peer::Request::FetchMany(request) = &call.request else { return None };
    let group = server.groups.get(&call.group)?;
    let getter = attempts.getter(GetterCall::only(group.settings().name.clone()));
    Some(group.caller_loader()?.offer(&getter, request.keys.clone()))
}

/// The responses of one relay. It outlives its fetch during a refresh.
struct Relay {
    offer: Option<Offer>,
    attempts: Attempts,
    /// `None` once it is answered.
    fetch: Option<Answers<wire::FetchManyResponse>>,
    requests: Streaming<wire::RelayRequest>,
    /// Each yields the id of an attempt when its load is done with the result. Only then is that confirmed.
    in_use: FuturesUnordered<BoxFuture<'static, u64>>,
    to_send: VecDeque<relay_response::Message>,
}

impl Relay {
    /// Passes on the results that have arrived. Ready when the sender has left.
    fn poll_results(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Some(Ok(request)) = std::task::ready!(self.requests.poll_next_unpin(cx)) {
            match request.message {
                Some(relay_request::Message::Result(relayed)) => self.receive_result(relayed),
                Some(relay_request::Message::Status(relayed)) => {
                    self.attempts.set_status(relayed.attempt_id, status_from_wire(relayed.status()));
                }
                Some(relay_request::Message::Fetch(_)) | None => {}
            }
        }
        Poll::Ready(())
    }

    fn receive_result(&mut self, relayed: wire::RelayedResult) {
        let id = relayed.attempt_id;
        let (in_use, released) = oneshot::channel::<()>();
        self.in_use.push(released.map(move |_| id).boxed());
        match result_from_wire(relayed) {
            Some(answer) => {
                self.attempts.finish(id, GetterResult { answer, reservation: Some(Box::new(in_use)) });
            }
            None => self.attempts.decline(id),
        }
    }

    /// Queues the next message of the fetch, behind the loads that it has caused.
    fn queue_messages(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        let next = match self.fetch.as_mut().map_or(Poll::Pending, |fetch| fetch.poll_next_unpin(cx)) {
            Poll::Pending => None,
            Poll::Ready(Some(part)) => Some(relay_response::Message::Fetched(part?)),
            Poll::Ready(None) => {
                self.fetch = None;
                self.offer = None;
                Some(relay_response::Message::End(wire::EndOfFetch {}))
            }
        };
        let loads = self.attempts.take_events(cx).requests;
        self.to_send.extend(loads.iter().map(load_to_wire).map(relay_response::Message::Load).chain(next));
        Ok(())
    }
}

impl Stream for Relay {
    type Item = Result<wire::RelayResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.poll_results(cx).is_ready() {
            return Poll::Ready(None);
        }
        while let Poll::Ready(Some(id)) = self.in_use.poll_next_unpin(cx) {
            self.to_send.push_back(relay_response::Message::ReceivedAttemptId(id));
        }
        if self.to_send.is_empty() {
            self.queue_messages(cx)?;
        }
        match self.to_send.pop_front() {
            Some(message) => Poll::Ready(Some(Ok(wire::RelayResponse { message: Some(message) }))),
            None if self.fetch.is_none() && self.attempts.is_empty() && self.in_use.is_empty() => {
                Poll::Ready(None)
            }
            None => Poll::Pending,
        }
    }
}
