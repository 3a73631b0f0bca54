//! Divides a server's connections between the pools of a cluster, and leaves room for the application (P11).

use std::fmt;

use groupcache_settings::database::DEFAULT_MAX_CONNECTIONS;

use crate::connection::{Connection, Limits};
use crate::error::Error;
use crate::pooling::Pooling;

/// The limits of the server, the database and the role. A negative one is no limit, and superusers have only the first.
/// `reserved_connections` exists since PostgreSQL 16.
const QUERY: &str = "select current_setting('max_connections')::int \
    - current_setting('superuser_reserved_connections')::int \
    - coalesce(current_setting('reserved_connections', true)::int, 0), \
    case when rolsuper then -1 else datconnlimit end, case when rolsuper then -1 else rolconnlimit end \
    from pg_catalog.pg_database, pg_catalog.pg_roles where datname = current_database() and rolname = session_user";

/// What a server with default settings has. It is assumed if the server does not tell.
const DEFAULT_SLOTS: Slots = Slots { count: 97, of: Limiter::Server };

/// PgBouncer's `default_pool_size`. Only its administrators can read the real one.
const POOLER_SLOTS: Slots = Slots { count: 20, of: Limiter::Pooler };

/// The percentage of the slots that the pools take by default, and from which they are reported.
const DEFAULT_PERCENT: usize = 50;
const EXCESS_PERCENT: usize = 80;

/// The connections that the nodes and the application compete for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slots {
    count: usize,
    of: Limiter,
}

/// What has the lowest limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Limiter {
    Server,
    Database,
    Role,
    Pooler,
}

/// What the size of a pool depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Share {
    /// The pools of all nodes at this server.
    pub(crate) pools: usize,
    pub(crate) slots: Slots,
    pub(crate) pooling: Pooling,
}

impl Default for Share {
    fn default() -> Self {
        Share { pools: 1, slots: DEFAULT_SLOTS, pooling: Pooling::None }
    }
}

impl Share {
    /// `None` if idle connections hold no backend.
    fn scarcest(self) -> Option<Slots> {
        match self.pooling {
            Pooling::Transaction => None,
            Pooling::Untested | Pooling::Session if POOLER_SLOTS.count < self.slots.count => {
                Some(POOLER_SLOTS)
            }
            Pooling::None | Pooling::Untested | Pooling::Session => Some(self.slots),
        }
    }

    /// The API server writes the default into a spec, so only a higher `max` is known to be the user's choice.
    pub(crate) fn pool_size(self, max: usize) -> usize {
        match self.scarcest() {
            Some(slots) if max <= DEFAULT_MAX_CONNECTIONS as usize => {
                (slots.count * DEFAULT_PERCENT / 100 / self.pools).max(1).min(max)
            }
            _ => max,
        }
    }

    /// A finding, if the nodes can lock the application out.
    pub(crate) fn excess(self, max: usize, has_feed: bool) -> Option<String> {
        let slots = self.scarcest().filter(|_| self.pooling != Pooling::Untested)?;
        // These limits are often so low that the connection of each node's feed matters.
        let feed = usize::from(has_feed && matches!(slots.of, Limiter::Database | Limiter::Role));
        let total = self.pools * (self.pool_size(max) + feed);
        (total * 100 > slots.count * EXCESS_PERCENT)
            .then(|| format!("the nodes may open {total} connections, and {slots}: {}", slots.remedy()))
    }

    /// Why the pool is smaller or slower than configured, if it is.
    pub(crate) fn restriction(self, max: usize) -> Option<String> {
        let slots = self.scarcest()?;
        let size = self.pool_size(max);
        match self.pooling {
            Pooling::Session => Some(format!(
                "a pooler in session mode reserves a backend for each connection, so this node opens at most {size} \
                 and closes them after a moment: use transaction mode, or connect to the server itself"
            )),
            Pooling::None if size < max => {
                Some(format!("the nodes open at most {size} connections each, because {slots}"))
            }
            _ => None,
        }
    }
}

impl Slots {
    /// Asks the server.
    pub(crate) async fn of(connection: &Connection) -> Result<Self, Error> {
        let rows = connection.query(Limits::CATALOG, QUERY, &[]).await?;
        let row = rows.first().ok_or_else(|| Error::Query("the role is not in pg_roles".to_owned()))?;
        let mut limits = Vec::new();
        for (column, of) in [Limiter::Server, Limiter::Database, Limiter::Role].into_iter().enumerate() {
            if let Ok(count) = usize::try_from(row.try_get::<_, i32>(column)?) {
                limits.push(Slots { count, of });
            }
        }
        Ok(limits.into_iter().min_by_key(|slots| slots.count).unwrap_or(DEFAULT_SLOTS))
    }

    fn remedy(self) -> &'static str {
        match self.of {
            Limiter::Server => "lower maxConnections, raise max_connections or use a pooler",
            Limiter::Database => "lower maxConnections, or raise the database's connection limit",
            Limiter::Role => "lower maxConnections, or raise the role's connection limit",
            Limiter::Pooler => "lower maxConnections, use transaction mode or connect to the server itself",
        }
    }
}

impl fmt::Display for Slots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.count;
        match self.of {
            Limiter::Server | Limiter::Database => write!(f, "the database has {count} for all its clients"),
            Limiter::Role => write!(f, "their role has {count} for all its clients"),
            Limiter::Pooler => write!(f, "a pooler in session mode has {count} by default"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_connections_of_a_feed_count_against_the_limit_of_a_role() {
        let share = Share { pools: 3, slots: Slots { count: 6, of: Limiter::Role }, pooling: Pooling::None };
        assert_eq!(share.excess(8, false), None);
        assert!(share.excess(8, true).is_some_and(|finding| finding.contains("may open 6 connections")));
    }
}
