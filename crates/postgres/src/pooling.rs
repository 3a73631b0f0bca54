//! Finds out whether a pooler reserves a backend for each connection, or only for each transaction.
//!
//! A pooler tells its mode only to its administrators, so the node compares the backends of two connections.

use std::pin::pin;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::timeout;

use crate::connection::Connection;
use crate::error::Error;

/// In transaction mode, other clients could by chance leave each connection the same backend for one round.
const ROUNDS: usize = 4;

/// After this time, the second connection is taken to wait for a free backend.
const QUEUED_AFTER: Duration = Duration::from_secs(2);

/// What stands between the node and the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pooling {
    None,
    /// A pooler in an unknown mode.
    Untested,
    Session,
    Transaction,
}

impl Pooling {
    /// The mode of the pooler to which both connections lead.
    pub(crate) async fn of(first: &Connection, second: &Connection) -> Result<Self, Error> {
        let own = first.backend().await?;
        for _ in 0..ROUNDS {
            // Some poolers hand out the backend that was used last, and others take turns.
            if first.backend().await? != own {
                return Ok(Pooling::Transaction);
            }
            let mut other = pin!(second.backend());
            let Ok(other) = timeout(QUEUED_AFTER, &mut other).await else {
                // Without a backend of its own, the first connection now queues behind the second.
                let has_changed = first.backend().await? != own;
                let is_shared = has_changed || other.now_or_never() == Some(Ok(own));
                return Ok(if is_shared { Pooling::Transaction } else { Pooling::Session });
            };
            if other? == own {
                return Ok(Pooling::Transaction);
            }
        }
        Ok(Pooling::Session)
    }

    /// True if an idle connection may keep the application from a backend.
    pub(crate) fn may_reserve_backends(self) -> bool {
        matches!(self, Pooling::Untested | Pooling::Session)
    }
}
