//! An in-process client, like an application that embeds the library.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::{GetError, Origin};
use groupcache_cluster::loader::Loaded;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::selector::Selector;
use groupcache_group::group::{self, Group};
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep};

use crate::calls::{Client, Failure, FillGuard, GetAnswer, GetResult};
use crate::messages::exemption::Exemption;
use crate::messages::node::Node;
use crate::messages::peers::BATCH_KEYS;
use crate::tags;

/// An application that calls a node.
#[derive(Debug)]
pub struct EmbeddedClient {
    node: Arc<Node>,
    group: Arc<Group>,
    exemption: Exemption,
}

impl EmbeddedClient {
    /// An application for one call that begins now; `None` if the node has no group.
    #[must_use]
    pub fn new(node: &Arc<Node>) -> Option<Self> {
        Some(EmbeddedClient {
            node: Arc::clone(node),
            group: node.group()?,
            exemption: Exemption::at_call(node),
        })
    }

    fn result(&self, answer: Result<group::Answer, GetError>) -> GetResult {
        let group::Answer { entry, source, .. } = answer.map_err(|error| failure(&error))?;
        Ok(GetAnswer { outcome: entry.outcome, source, may_be_stale: self.exemption.applies(&self.node) })
    }
}

impl Client for EmbeddedClient {
    async fn get(&self, keys: Vec<Key>, deadline: Instant) -> Vec<GetResult> {
        let answers = match &keys[..] {
            [key] => vec![self.group.get(key.clone(), Origin::Client, deadline).await],
            _ => {
                let answers = self.group.get_many(&keys, Origin::Client, deadline, usize::MAX);
                BATCH_KEYS.scope(keys.clone(), answers).await
            }
        };
        answers.into_iter().map(|answer| self.result(answer.map_err(|failure| failure.error))).collect()
    }

    async fn remove(&self, keys: Vec<Key>, deadline: Instant) -> Result<(), Failure> {
        self.group.remove(keys, None, deadline).await.map(drop).map_err(|error| failure(&error))
    }

    async fn remove_matching(&self, selector: Selector, deadline: Instant) -> Result<(), Failure> {
        self.group.remove_matching(selector, deadline).await.map_err(|error| failure(&error))
    }

    async fn set(&self, key: Key, value: Bytes, deadline: Instant) -> Result<(), Failure> {
        let metadata = tags::metadata(&self.node.shared.plan, self.node.shared.key_index(&key));
        self.group
            .set(key, NewValue { metadata, ..value.into() }, deadline)
            .await
            .map_err(|error| failure(&error))
    }

    async fn fill(
        &self,
        key: Key,
        value: impl FnOnce() -> (Bytes, FillGuard) + Send,
        deadline: Instant,
    ) -> GetResult {
        let compute_time = Duration::from_millis(10);
        let load = || async {
            let (value, guard) = value();
            sleep(compute_time).await;
            drop(guard);
            Ok(Loaded::value(value))
        };
        let group = self.group.key_value().expect("only key-value groups are filled");
        self.result(Box::pin(group.get_or_fill(&key, load, deadline)).await)
    }

    async fn flush(&self, deadline: Instant) -> Result<(), Failure> {
        self.group.flush(None, deadline).await.map(drop).map_err(|error| failure(&error))
    }
}

/// Node and application share a clock, and no answer is lost between them.
fn failure(error: &impl ToString) -> Failure {
    Failure { message: error.to_string(), timed_out: false, may_still_run: false }
}
