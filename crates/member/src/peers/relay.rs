//! Fetches keys that this node's clients can load, and relays the owner's loads to them.

use std::time::Duration;

use futures::StreamExt;
use futures::channel::mpsc;
use groupcache_cluster::caller::{TokenAction, TokenError, TokenRequest};
use groupcache_cluster::peer::{FetchOutcome, FetchRequest, PeerAnswer, PeerError, RelayRequest, Reply};
use groupcache_proto::cluster::{self as wire, relay_request};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::peers::relay::stream::{FetchParts, RelayStream};
use crate::peers::target::Target;
use crate::peers::{MARGIN, acquire, fetch};
use crate::wire::RequestMessage;
use crate::wire::relay::{result_to_wire, token_error_from_wire};

pub(super) mod permits;
mod stream;

/// A plain fetch that takes longer is waiting for another caller's getter, and the owner may need a backup for that.
const PLAIN_FETCH_TIME: Duration = Duration::from_millis(300);

/// Returns the outcomes of the first keys. Fails immediately while the breaker is open.
pub(super) async fn fetch_or_relay(
    to: &Target<'_>,
    request: RelayRequest,
) -> Result<Vec<FetchOutcome>, PeerError> {
    // Most keys are hits, for which a plain fetch is much cheaper.
    if let [key] = &request.fetch.keys[..]
        && let Some(reply) =
            quick_fetch(to, &FetchRequest { key: key.clone(), options: request.fetch.options }).await
    {
        to.local.count("fetch", &reply);
        if let PeerAnswer::Fetch(outcome) = reply?.answer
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

/// `None` if it takes too long. That time grows while either node is short of CPU, because a relay costs more of it.
async fn quick_fetch(to: &Target<'_>, request: &FetchRequest) -> Option<Result<Reply, PeerError>> {
    tokio::select! {
        biased;
        reply = fetch::fetch(to, request) => Some(reply),
        _ = to.link.detector.wait(Instant::now() + PLAIN_FETCH_TIME, to.deadline) => None,
    }
}

async fn relay(to: &Target<'_>, request: RelayRequest) -> Result<Vec<FetchOutcome>, PeerError> {
    let permit = to.link.relay_permits.acquire(|| request.loader.depth(&request.fetch.keys));
    let permit = timeout_at(to.deadline, permit).await.map_err(|_| PeerError::DeadlineExceeded)?;
    let _call_permit = acquire(&to.link.call_permits, to.deadline).await?;
    // The connection may have to be opened first, and carries large values, so allow the longer timeout.
    let idle_timeout = Instant::now() + to.local.idle_timeout.next;
    let fetch = relay_request::Message::Fetch(to.message(MARGIN, &request.fetch));
    // It holds only the result and the status changes of each attempt of the owner.
    let (results, to_send) = mpsc::unbounded();
    let messages = futures::stream::iter([wire::RelayRequest { message: Some(fetch) }]).chain(to_send);
    let mut client = to.link.relay.clone();
    let responses =
        to.link.detector.receive(client.relay(messages), idle_timeout, to.deadline).await?.into_inner();
    let mut parts = RelayStream::spawn(request.loader, responses, results, permit);
    let outcomes = read_outcomes(to, &mut parts).await;
    if outcomes.is_err() {
        parts.abort();
    }
    outcomes
}

async fn read_outcomes(to: &Target<'_>, parts: &mut FetchParts) -> Result<Vec<FetchOutcome>, PeerError> {
    let mut outcomes = Vec::new();
    loop {
        let idle_timeout = Instant::now() + to.local.idle_timeout.next;
        let Some(part) = to.link.detector.receive(parts.next(), idle_timeout, to.deadline).await? else {
            return Ok(outcomes);
        };
        let Some(part) = wire::FetchManyRequest::read_answer(part, to.local.clock.now()) else {
            return Err(PeerError::Refused("invalid response to a relayed fetch".into()));
        };
        to.note_answer(part.version);
        outcomes.extend(part.answer);
    }
}

/// Forwards a result or a renewal to the node that has issued its token. It takes no permit: the relays that hold them
/// wait for it.
pub(super) async fn forward_token(to: &Target<'_>, request: TokenRequest) -> Result<(), TokenError> {
    match timeout_at(to.deadline, send_token(to, request)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(status)) => Err(token_error_from_wire(&status)),
        Err(_) => Err(TokenError::IssuerUnreachable),
    }
}

async fn send_token(
    to: &Target<'_>,
    TokenRequest { token, key, action }: TokenRequest,
) -> Result<(), Status> {
    let caller = Some(to.local.caller(to.peer, to.version));
    let group = to.group.to_string();
    let key = key.to_bytes();
    let token_id = token.to_vec().into();
    let mut client = to.link.relay.clone();
    match action {
        TokenAction::Complete(answer) => {
            let result = Some(result_to_wire(0, answer));
            client.complete_load(wire::CompleteLoadRequest { caller, group, key, token_id, result }).await?;
        }
        TokenAction::Renew => {
            client.renew_load(wire::RenewLoadRequest { caller, group, key, token_id }).await?;
        }
    }
    Ok(())
}
