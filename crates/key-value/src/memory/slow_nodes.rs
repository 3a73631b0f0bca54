//! Finds the nodes that answer much later than the others, so that only the writes that need them wait for them (E6).

use std::time::Duration;

use crate::layout::placement::Nodes;
use crate::memory::context::Context;

/// A node is slow if its latency exceeds this time, and this multiple of the lowest one.
const MIN_LATENCY: Duration = Duration::from_millis(20);
const LATENCY_FACTOR: u32 = 4;

/// The slow participants. There are none if every write needs every node.
pub(super) fn find(context: &Context<'_>) -> Nodes {
    let placement = context.log.placement();
    let participants = placement.layout.participants.len();
    if placement.copies().is_none_or(|copies| copies >= participants) {
        return Nodes::new();
    }
    let latency = |node: usize| context.log.stream(node).latency(context.now);
    let Some(lowest) = (0..participants).filter_map(latency).min() else { return Nodes::new() };
    let limit = MIN_LATENCY.max(lowest * LATENCY_FACTOR);
    (0..participants).filter(|node| latency(*node) > Some(limit)).collect()
}
