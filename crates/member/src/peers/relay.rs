//! Fetches keys that this node's clients can load, and relays the owner's loads to them.

use std::any::Any;
use std::sync::atomic::Ordering;

use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use groupcache_group::caller::{CallerLoader, GetterResult};
use groupcache_group::peer::{Answer, FetchOutcome, FetchRequest, PeerError, RelayRequest};
use groupcache_proto::cluster::{self as wire, relay_request, relay_response};
use tokio::time::{Instant, timeout_at};
use tonic::{Status, Streaming};

use crate::peers::target::Target;
use crate::peers::{MARGIN, acquire, fetch};
use crate::wire::RequestMessage;
use crate::wire::relay::{load_from_wire, result_to_wire};

/// Returns the outcomes of the first keys. Fails immediately while the breaker is open.
pub(super) async fn fetch_or_relay(
    to: &Target<'_>,
    request: RelayRequest,
) -> Result<Vec<FetchOutcome>, PeerError> {
    // Most keys are hits, for which a plain fetch is much cheaper. But an older owner has no loader for the group, and
    // its failure would look like a getter's.
    if let [key] = &request.fetch.keys[..]
        && to.link.has_relayed.load(Ordering::Relaxed)
    {
        let reply = fetch::fetch(to, &FetchRequest { key: key.clone() }).await;
        to.local.count("fetch", &reply);
        if let Answer::Fetch(outcome) = reply?.answer
            && !request.needs_getter(&outcome, to.local.clock.now())
        {
            return Ok(vec![outcome]);
        }
    }
    let permit = to.link.breaker.ask()?;
    let outcomes = Box::pin(relay(to, request)).await;
    permit.ended(&outcomes);
    to.local.count("relay", &outcomes);
    outcomes
}

async fn relay(to: &Target<'_>, request: RelayRequest) -> Result<Vec<FetchOutcome>, PeerError> {
    let _permit = acquire(&to.link.call_permits, to.deadline).await?;
    // The connection may have to be opened first, and carries large values, so allow the longer timeout.
    let idle_timeout = || Instant::now() + to.local.idle_timeout.next;
    let fetch = relay_request::Message::Fetch(to.message(MARGIN, &request.fetch));
    // It holds at most one result for each attempt of the owner.
    let (results, to_send) = mpsc::unbounded();
    let messages = stream::iter([wire::RelayRequest { message: Some(fetch) }]).chain(to_send);
    let mut client = to.link.relay.clone();
    let responses =
        to.link.detector.receive(client.relay(messages), idle_timeout(), to.deadline).await?.into_inner();
    to.link.has_relayed.store(true, Ordering::Relaxed);
    let mut stream = RelayStream {
        loader: request.loader,
        responses,
        results,
        loads: FuturesUnordered::new(),
        reservations: Vec::new(),
        last_deadline: idle_timeout(),
    };
    let mut outcomes = Vec::new();
    while let Some(part) = to.link.detector.receive(stream.next_part(), idle_timeout(), to.deadline).await? {
        let invalid = || PeerError::Refused("invalid response to a relayed fetch".into());
        let part = wire::FetchManyRequest::read_answer(part, to.local.clock.now()).ok_or_else(invalid)?;
        to.note_answer(part.version);
        outcomes.extend(part.answer);
    }
    // A refresh continues after the stale value was returned, until the owner ends the stream.
    tokio::spawn(async move { drop(timeout_at(stream.last_deadline, stream.next_part()).await) });
    Ok(outcomes)
}

/// The ids of a load's attempts, and their results.
type FinishedLoad = (Vec<u64>, Vec<Option<GetterResult>>);

/// An open relay. Dropping it cancels its getters, and lets the owner choose other callers.
struct RelayStream {
    loader: CallerLoader,
    responses: Streaming<wire::RelayResponse>,
    results: mpsc::UnboundedSender<wire::RelayRequest>,
    loads: FuturesUnordered<BoxFuture<'static, FinishedLoad>>,
    /// The memory of the results that were sent. They may be in a buffer until the stream ends.
    reservations: Vec<Box<dyn Any + Send>>,
    /// When all loads have timed out.
    last_deadline: Instant,
}

impl RelayStream {
    /// Relays loads until the next part of the fetch arrives; `None` after the last one.
    async fn next_part(&mut self) -> Result<Option<wire::FetchManyResponse>, Status> {
        loop {
            let response = tokio::select! {
                biased;
                Some(load) = self.loads.next() => {
                    self.send_results(load);
                    continue;
                }
                response = self.responses.message() => response?,
            };
            match response.ok_or_else(|| Status::unavailable("the peer ended the relay"))?.message {
                Some(relay_response::Message::Fetched(part)) => return Ok(Some(part)),
                Some(relay_response::Message::End(_)) => return Ok(None),
                Some(relay_response::Message::Load(load)) => {
                    let (keys, deadline) = load_from_wire(&load)?;
                    self.last_deadline = self.last_deadline.max(deadline);
                    let results = self.loader.ask(keys, deadline);
                    self.loads.push(results.map(|results| (load.attempt_ids, results)).boxed());
                }
                None => {}
            }
        }
    }

    fn send_results(&mut self, (ids, results): FinishedLoad) {
        for (attempt_id, result) in ids.into_iter().zip(results) {
            let result = match result {
                Some(GetterResult { answer, reservation }) => {
                    self.reservations.extend(reservation);
                    result_to_wire(attempt_id, answer)
                }
                None => wire::RelayedResult { attempt_id, ..wire::RelayedResult::default() },
            };
            let message = Some(relay_request::Message::Result(result));
            // If the stream is broken, reading it reports that.
            self.results.unbounded_send(wire::RelayRequest { message }).ok();
        }
    }
}
