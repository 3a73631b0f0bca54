//! Delivers a primary's streams to the other nodes.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep};

use crate::layout::LayoutChanged;
use crate::layout::placement::Placement;
use crate::node::{Node, RETRY_INTERVAL};
use crate::wire::message::{Batch, Request, Response};

/// How many timeouts a batch may take. Each failure doubles that, so that a large value gets through a slow link.
const MIN_BATCH_TIMEOUTS: u32 = 1;
const MAX_BATCH_TIMEOUTS: u32 = 16;

pub(super) async fn send_streams(node: &Node, placement: &Placement) {
    let others = (0..placement.layout.participants.len()).filter(|to| Some(*to) != placement.me);
    let streams: FuturesUnordered<_> = others.map(|to| send_stream(node, placement, to)).collect();
    streams.count().await;
}

/// What has become of a batch.
enum Delivery {
    /// The receiver has applied all records before the position `end`.
    Acknowledged {
        end: u64,
        round_trip: Duration,
    },
    /// The receiver needs a value that was left out (O9).
    LacksPrefix,
    Failed,
}

/// Keeps as many batches in flight as the stream's window allows. After a failure it sends them all again (go-back-N).
async fn send_stream(node: &Node, placement: &Placement, to: usize) -> Result<Infallible, LayoutChanged> {
    let active = node.in_layout(placement.layout.epoch);
    let name = &placement.layout.participants[to].name;
    let batch_due = active.stream_signal(to)?;
    let mut timeouts = MIN_BATCH_TIMEOUTS;
    let mut in_flight = VecDeque::new();
    loop {
        while let Some(batch) = active.next_batch(to)? {
            in_flight.push_back(Box::pin(deliver(node, name, batch, timeouts)));
        }
        let delivery = tokio::select! {
            biased;
            delivery = poll_fn(|cx| poll_deliveries(&mut in_flight, cx)) => delivery,
            () = batch_due.notified() => continue,
        };
        match delivery {
            Delivery::Acknowledged { end, round_trip } => {
                timeouts = MIN_BATCH_TIMEOUTS;
                active.acknowledge(to, end, round_trip)?;
            }
            Delivery::LacksPrefix => {
                in_flight.clear();
                active.resend_complete_values(to)?;
            }
            Delivery::Failed => {
                in_flight.clear();
                // A node that answers no polls is away, not slow.
                let is_away = node.router.is_unreachable(name);
                timeouts = if is_away { MIN_BATCH_TIMEOUTS } else { MAX_BATCH_TIMEOUTS.min(timeouts * 2) };
                active.note_failure(to)?;
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// The result of any batch. Those before it are dropped: they are acknowledged with it, or sent again with it.
fn poll_deliveries(
    in_flight: &mut VecDeque<impl Future<Output = Delivery> + Unpin>,
    cx: &mut Context<'_>,
) -> Poll<Delivery> {
    for at in 0..in_flight.len() {
        if let Poll::Ready(delivery) = in_flight[at].poll_unpin(cx) {
            in_flight.drain(..=at);
            return Poll::Ready(delivery);
        }
    }
    Poll::Pending
}

async fn deliver(node: &Node, name: &str, batch: Batch, timeouts: u32) -> Delivery {
    let routes = node.router.routes();
    let Some(member) = routes.participant(name) else { return Delivery::Failed };
    let end = batch.first + batch.records.len() as u64;
    let sent = Instant::now();
    match node.ask(member, &Request::Replicate(batch), node.timeout() * timeouts).await {
        Ok(Response::Yes) => Delivery::Acknowledged { end, round_trip: sent.elapsed() },
        Ok(Response::LacksPrefix) => Delivery::LacksPrefix,
        Ok(_) | Err(_) => Delivery::Failed,
    }
}
