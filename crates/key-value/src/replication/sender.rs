//! Delivers a primary's streams to the other nodes.

use std::convert::Infallible;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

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

/// One batch is in flight at a time, so that records arrive in order, and those queued meanwhile share a message.
async fn send_stream(node: &Node, placement: &Placement, to: usize) -> Result<Infallible, LayoutChanged> {
    let active = node.in_layout(placement.layout.epoch);
    let name = &placement.layout.participants[to].name;
    let has_records = active.stream_signal(to)?;
    let mut timeouts = MIN_BATCH_TIMEOUTS;
    loop {
        let batch = active.next_batch(to)?;
        let records = batch.records.len();
        if records == 0 {
            has_records.notified().await;
        } else if deliver(node, name, batch, timeouts).await {
            timeouts = MIN_BATCH_TIMEOUTS;
            active.acknowledge(to, records)?;
        } else {
            // A node that answers no polls is away, not slow.
            let is_away = node.router.is_unreachable(name);
            timeouts = if is_away { MIN_BATCH_TIMEOUTS } else { MAX_BATCH_TIMEOUTS.min(timeouts * 2) };
            active.note_failure(to)?;
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Returns true if the node has acknowledged the batch.
async fn deliver(node: &Node, name: &str, batch: Batch, timeouts: u32) -> bool {
    let routes = node.router.routes();
    let Some(member) = routes.participant(name) else { return false };
    node.ask(member, &Request::Replicate(batch), node.timeout() * timeouts).await == Ok(Response::Yes)
}
