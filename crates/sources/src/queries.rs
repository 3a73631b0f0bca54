//! Checks the queries of SQL loaders against their databases.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use groupcache_cluster::settings::Settings;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_member::configuration::{Database, LoaderKind, LoaderSettings};
use groupcache_postgres::database::Database as Connections;
use groupcache_postgres::error::Error;
use groupcache_postgres::inspection::{Expectations, Report};
use groupcache_proto::cluster::{LoaderReach, LoaderState};
use groupcache_settings::change_feed::ChangeFeed;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::flushing::start_flush;
use crate::loaders::databases::Databases;
use crate::loaders::metrics::GROUP;

/// The time between two checks of a query, and after a check that has failed.
const INTERVAL: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The limits of the findings that are reported for a group. Those of all groups must fit in an answer to the operator.
const MAX_FINDINGS: usize = 3;
const MAX_FINDING_BYTES: usize = 360;

groupcache_process::metrics! {
    /// The checks of SQL queries, by group.
    pub struct QueryMetrics {
        findings: Gauge(
            "groupcache_query_findings",
            &[GROUP],
            "Reasons why rows of the group's SQL query may be stale or missing, such as a table that no feed follows",
        ),
    }
}

/// The queries in use.
#[derive(Debug)]
pub struct Queries {
    databases: Databases,
    metrics: QueryMetrics,
    by_group: Mutex<HashMap<Arc<str>, Watched>>,
}

/// The query of one group. Dropping it ends its tasks.
#[derive(Debug)]
struct Watched {
    subject: Subject,
    verdict: Arc<Mutex<Verdict>>,
    /// See [`Report::needs_short_ttl`]. The group's loader shares it.
    needs_short_ttl: Arc<AtomicBool>,
    /// The group that the checks flush; `None` until they have started.
    group: Option<Arc<Group>>,
    checks: JoinSet<()>,
}

/// The task that checks one query.
struct Checks {
    subject: Subject,
    group: Arc<Group>,
    staleness_bound: Duration,
    connections: Connections,
    verdict: Arc<Mutex<Verdict>>,
    needs_short_ttl: Arc<AtomicBool>,
    metric: gauge::Gauge,
}

#[derive(Clone, Debug, PartialEq)]
struct Subject {
    database: Database,
    query: Arc<str>,
    expected: Expectations,
}

/// The result of the last checks.
#[derive(Debug, Default)]
struct Verdict {
    findings: Vec<String>,
    error: Option<Error>,
}

impl Queries {
    /// Creates an empty set, whose checks use the loaders' connections.
    #[must_use]
    pub fn new(databases: Databases, metrics: QueryMetrics) -> Self {
        Queries { databases, metrics, by_group: Mutex::default() }
    }

    /// Applies a configuration. The queries that it affects are checked anew.
    pub fn configure(&self, groups: &[(Settings, Option<LoaderSettings>)], feeds: &[(Database, ChangeFeed)]) {
        let mut by_group = self.by_group.lock();
        let mut former = std::mem::take(&mut *by_group);
        for (group, loader) in groups {
            let Some(subject) = loader.as_ref().and_then(|loader| Subject::of(&group.name, loader, feeds))
            else {
                continue;
            };
            let watched = match former.remove(&group.name) {
                Some(watched) if watched.subject == subject => watched,
                _ => Watched {
                    subject,
                    verdict: Arc::default(),
                    needs_short_ttl: Arc::default(),
                    group: None,
                    checks: JoinSet::new(),
                },
            };
            by_group.insert(Arc::clone(&group.name), watched);
        }
        former.keys().for_each(|group| self.metrics.end(&[group]));
    }

    /// Starts the checks of new queries. Call it once the groups use their new loaders, which the findings limit.
    pub fn start_checks(&self, groups: &Groups) {
        for (name, watched) in self.by_group.lock().iter_mut() {
            let Some(group) = groups.get(name) else { continue };
            if watched.group.as_ref().is_some_and(|former| Arc::ptr_eq(former, &group)) {
                continue;
            }
            watched.group = Some(Arc::clone(&group));
            let checks = Checks {
                subject: watched.subject.clone(),
                group,
                staleness_bound: groups.leases().bound(),
                connections: self.databases.get(&watched.subject.database),
                verdict: Arc::clone(&watched.verdict),
                needs_short_ttl: Arc::clone(&watched.needs_short_ttl),
                metric: self.metrics.findings.with([&**name]),
            };
            watched.checks = JoinSet::new();
            watched.checks.spawn(checks.run());
        }
    }

    /// A flag that is set while the group's query is known to read a table that its feeds miss.
    pub(crate) fn needs_short_ttl(&self, group: &str) -> Arc<AtomicBool> {
        self.by_group
            .lock()
            .get(group)
            .map(|watched| Arc::clone(&watched.needs_short_ttl))
            .unwrap_or_default()
    }

    /// Adds the results of the checks to the health of the loaders.
    #[must_use]
    pub fn amend(&self, mut states: Vec<LoaderState>) -> Vec<LoaderState> {
        let by_group = self.by_group.lock();
        for state in &mut states {
            let Some(watched) = by_group.get(state.group.as_str()) else { continue };
            let verdict = watched.verdict.lock();
            state.findings.clone_from(&verdict.findings);
            let failure = match (&verdict.error, state.reach()) {
                (Some(Error::Query(reason)), _) => format!("its query fails: {reason}"),
                // Loads know better whether the database answers.
                (Some(error), LoaderReach::NotAsked) => format!("the database: {error}"),
                _ => continue,
            };
            state.failure = format!("loader {}: {failure}", state.loader);
            state.set_reach(LoaderReach::Fails);
        }
        states
    }
}

impl Subject {
    /// Returns `None` for other kinds of loaders.
    fn of(group: &str, loader: &LoaderSettings, feeds: &[(Database, ChangeFeed)]) -> Option<Self> {
        let LoaderKind::Sql { database, query, tag_column, intended } = &loader.kind else { return None };
        // Another entry of `databases` may lead to the same tables, for example the primary for a replica.
        let tables = feeds.iter().flat_map(|(_, feed)| &feed.tables);
        let tables: Vec<_> =
            tables.filter(|table| table.groups.iter().any(|name| name == group)).cloned().collect();
        let has_feed = !tables.is_empty() || feeds.iter().any(|(fed, _)| fed.name == database.name);
        let expected = Expectations {
            followed: has_feed.then_some(tables),
            intended: intended.clone(),
            tag_column: tag_column.clone(),
        };
        Some(Subject { database: Database::clone(database), query: Arc::clone(query), expected })
    }
}

impl Checks {
    /// Checks the query again and again, because migrations change what it reads.
    async fn run(self) {
        let name = Arc::clone(&self.group.settings().name);
        let Subject { database, query, expected } = &self.subject;
        let mut logged = None;
        let mut _flush = None;
        loop {
            let result = self.connections.inspect(query, expected).await;
            if let Some(restriction) = self.connections.restriction()
                && logged.as_ref() != Some(&restriction)
            {
                tracing::warn!(group = &*name, database = database.name, "{restriction}");
                logged = Some(restriction);
            }
            let pause = if result.is_ok() { INTERVAL } else { RETRY_INTERVAL };
            match result {
                Ok(Report { findings, needs_short_ttl }) => {
                    // Set before the flush, which also discards the loads that have missed it.
                    let was_short = self.needs_short_ttl.swap(needs_short_ttl, Ordering::SeqCst);
                    if needs_short_ttl && !was_short {
                        _flush = Some(start_flush(Arc::clone(&self.group), self.staleness_bound));
                    }
                    self.publish(&name, findings);
                }
                // The earlier findings hold until a check gets through.
                Err(Error::Locked) => self.verdict.lock().error = None,
                Err(error) => self.verdict.lock().error = Some(error),
            }
            sleep(pause).await;
        }
    }

    /// Replaces the findings, and logs the new ones.
    fn publish(&self, group: &str, mut findings: Vec<String>) {
        self.metric.set(findings.len().try_into().unwrap_or(i64::MAX));
        findings.truncate(MAX_FINDINGS);
        for finding in &mut findings {
            finding.truncate(finding.floor_char_boundary(MAX_FINDING_BYTES));
        }
        let mut verdict = self.verdict.lock();
        for finding in findings.iter().filter(|finding| !verdict.findings.contains(finding)) {
            tracing::error!(group, "{finding}");
        }
        *verdict = Verdict { findings, error: None };
    }
}
