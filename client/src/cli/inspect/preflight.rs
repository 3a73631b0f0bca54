//! What `remove` and `load` find out about a group, to tell when they have no effect.
//!
//! They also work without it, so whatever cannot be found out counts as no finding.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use groupcache_proto::inspect::{GroupStatus, StatusResponse};
use tokio::time::{Instant, timeout_at};

use crate::cli::args::SharedArgs;
use crate::cli::fanout::Fanout;
use crate::cli::inspect::checks::CALLER_LOADER;
use crate::cli::inspect::responses::NodeResponses;
use crate::cli::inspect::{discovery, explain};

/// The longest that a removal is delayed for a hint, as while a node hangs.
const LOOKUP_TIME: Duration = Duration::from_secs(2);

const CONCURRENT_LOOKUPS: usize = 32;

/// The positions of the keys that no node has a copy of, and that none is loading.
pub(crate) async fn absent_keys(shared: &SharedArgs, group: &str, keys: &[Bytes]) -> Vec<usize> {
    let mut absent = Vec::new();
    let look_up = async {
        let (fanout, nodes) = statuses(shared).await?;
        // A token that may only remove does not see the group, and is spared calls that would be refused.
        if !nodes.failures.is_empty() || nodes.unasked().is_some() || group_status(&nodes, group).is_none() {
            return None;
        }
        let is_absent = async |at: usize| {
            let nodes = explain::ask(&fanout, group, keys[at].clone()).await;
            let is_known = nodes.answers.iter().any(|node| node.copy.is_some() || node.waiting > 0);
            (at, nodes.failures.is_empty() && !is_known)
        };
        let mut lookups = stream::iter(0..keys.len()).map(is_absent).buffered(CONCURRENT_LOOKUPS);
        while let Some((at, is_absent)) = lookups.next().await {
            absent.extend(is_absent.then_some(at));
        }
        Some(())
    };
    let _ = timeout_at(Instant::now() + LOOKUP_TIME, Box::pin(look_up)).await;
    absent
}

/// Why plain Gets cannot bring values into the group's cache.
pub(crate) async fn why_nothing_loads(shared: &SharedArgs, group: &str) -> Option<String> {
    let (_, nodes) = statuses(shared).await?;
    match &group_status(&nodes, group)?.loader {
        None => Some("it is a key-value group, which has no loader".to_owned()),
        Some(loader) if loader.name == CALLER_LOADER => {
            Some("it has loader: Caller, so only the getters of applications load its keys".to_owned())
        }
        Some(_) => {
            let node = nodes.answers.iter().find(|node| !node.serves_copies)?;
            Some(format!(
                "the node {} has no read lease, so it caches nothing; wait until `check` passes",
                node.node
            ))
        }
    }
}

async fn statuses(shared: &SharedArgs) -> Option<(Fanout<'_>, NodeResponses<StatusResponse>)> {
    let mut fanout = Fanout::without_retries(shared).await.ok()?;
    discovery::add_members(&mut fanout).await;
    let nodes = NodeResponses::statuses(&fanout).await;
    Some((fanout, nodes))
}

fn group_status<'a>(nodes: &'a NodeResponses<StatusResponse>, name: &str) -> Option<&'a GroupStatus> {
    nodes.answers.iter().flat_map(|node| &node.groups).find(|group| group.name == name)
}
