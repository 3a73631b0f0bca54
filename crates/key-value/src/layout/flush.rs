//! Flush: a round whose layout starts empty, which makes it atomic across keys.

use std::sync::Arc;

use groupcache_cluster::failure::{NodeFailure, RemoveError};
use groupcache_cluster::simulation::random_state;
use groupcache_cluster::write_deadlines::WriteDeadlines;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout_at};

use crate::layout::monitor::MIN_INTERVAL;
use crate::layout::plan::Intent;
use crate::layout::poll;
use crate::layout::recovery::{self, Base};
use crate::layout::round::{self, RoundError};
use crate::node::Node;

pub(crate) async fn run(node: &Arc<Node>, deadlines: WriteDeadlines) -> Result<(), RemoveError> {
    let failed = |reason: &str| {
        let node = node.router.view().map(|view| view.me().to_owned()).unwrap_or_default();
        RemoveError::Partial(vec![NodeFailure { node, reason: reason.to_owned() }])
    };
    // In a task, because a round that is dropped would hold up writes until it times out.
    let (result, done) = oneshot::channel();
    tokio::spawn(flush_until_done(node.clone(), deadlines, result));
    match timeout_at(deadlines.call, done).await {
        Ok(Ok(Ok(()))) => Ok(()),
        Ok(Ok(Err(RoundError::Aborted))) => Err(RemoveError::NotReady),
        Ok(_) => Err(failed("outcome unknown: the group may have been flushed")),
        Err(_) => Err(failed("timed out waiting for all nodes: the group may have been flushed")),
    }
}

async fn flush_until_done(
    node: Arc<Node>,
    deadlines: WriteDeadlines,
    result: oneshot::Sender<Result<(), RoundError>>,
) {
    // A caller that has given up may have written again, and a late Flush would drop those values.
    let is_wanted = || !result.is_closed() && !deadlines.has_attempt_expired(node.now());
    let outcome = loop {
        let coordinating = node.coordinating.lock().await;
        if !is_wanted() || !node.is_worth_waiting() {
            break Err(RoundError::Aborted);
        }
        let Some(cluster) = poll::refresh(&node).await else { break Err(RoundError::Aborted) };
        let base = recovery::base(&cluster);
        if matches!(base, Base::Layout(_)) && recovery::obstacle(&cluster, base).is_none() {
            match round::run(&node, &cluster, Intent::Flush, is_wanted).await {
                Err(RoundError::Aborted) => {}
                outcome => break outcome,
            }
        }
        drop(coordinating);
        // A random pause, so that one of several nodes that flush at the same time gets through.
        sleep(MIN_INTERVAL * (1 + random_state().hash_one(0u8) as u32 % 5)).await;
    };
    let _ = result.send(outcome);
}
