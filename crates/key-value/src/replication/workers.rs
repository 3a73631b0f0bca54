//! Runs the background work of the active layout, and restarts it for the next one.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use crate::node::{Node, RETRY_INTERVAL};
use crate::replication::{migration, sender};
use crate::wire::command::Command;
use crate::write::forward;

/// In-doubt writes that are resolved at the same time, and how long each attempt may take.
const CONCURRENT_REWRITES: usize = 16;
const REWRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs until it is dropped.
pub(crate) async fn run(node: Arc<Node>) {
    let mut active = node.replica.subscribe();
    loop {
        // Before the layout is read, so that one that is activated in between restarts the work.
        active.borrow_and_update();
        let placement = node.replica.placement();
        let work = async {
            if let Some(placement) = &placement {
                // The next layout repeats a migration that was interrupted.
                let _ = futures::join!(
                    sender::send_streams(&node, placement),
                    migration::run(&node, &placement.layout),
                    resolve_in_doubt_writes(&node)
                );
            }
            pending::<()>().await;
        };
        tokio::select! {
            biased;
            changed = active.changed() => if changed.is_err() {
                return;
            },
            () = work => {}
        }
    }
}

/// O6: has the new primaries replicate the keys of which this backup may have another value than they do.
async fn resolve_in_doubt_writes(node: &Node) {
    let keys = stream::iter(node.replica.in_doubt_keys());
    keys.for_each_concurrent(CONCURRENT_REWRITES, |key| rewrite(node, key)).await;
}

async fn rewrite(node: &Node, key: Key) {
    while forward::run(node, &key, &Command::Rewrite, None, (Instant::now() + REWRITE_TIMEOUT).into())
        .await
        .is_err()
    {
        sleep(RETRY_INTERVAL).await;
    }
    node.replica.note_rewritten(&key);
}
