//! Checks the queries of SQL loaders against their databases.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_group::group::Settings;
use groupcache_member::configuration::{Database, LoaderKind, LoaderSettings};
use groupcache_postgres::database::Database as Connections;
use groupcache_postgres::error::Error;
use groupcache_postgres::inspection::Expectations;
use groupcache_proto::cluster::{LoaderReach, LoaderState};
use groupcache_settings::change_feed::ChangeFeed;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge;
use tokio::task::JoinSet;
use tokio::time::sleep;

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
    _checks: JoinSet<()>,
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

    /// Applies a configuration, and starts checking the queries that it affects.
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
                _ => self.watch(&group.name, subject),
            };
            by_group.insert(Arc::clone(&group.name), watched);
        }
        former.keys().for_each(|group| self.metrics.end(&[group]));
    }

    fn watch(&self, group: &Arc<str>, subject: Subject) -> Watched {
        let verdict = Arc::<Mutex<Verdict>>::default();
        let mut checks = JoinSet::new();
        let connections = self.databases.get(&subject.database);
        let metric = self.metrics.findings.with([&**group]);
        checks.spawn(subject.clone().check(Arc::clone(group), connections, Arc::clone(&verdict), metric));
        Watched { subject, verdict, _checks: checks }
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

    /// Checks the query again and again, because migrations change what it reads.
    async fn check(
        self,
        group: Arc<str>,
        connections: Connections,
        verdict: Arc<Mutex<Verdict>>,
        metric: gauge::Gauge,
    ) {
        let mut logged = None;
        loop {
            let result = connections.inspect(&self.query, &self.expected).await;
            if let Some(restriction) = connections.restriction()
                && logged.as_ref() != Some(&restriction)
            {
                tracing::warn!(group = &*group, database = self.database.name, "{restriction}");
                logged = Some(restriction);
            }
            let pause = if result.is_ok() { INTERVAL } else { RETRY_INTERVAL };
            match result {
                Ok(mut findings) => {
                    metric.set(findings.len().try_into().unwrap_or(i64::MAX));
                    findings.truncate(MAX_FINDINGS);
                    for finding in &mut findings {
                        finding.truncate(finding.floor_char_boundary(MAX_FINDING_BYTES));
                    }
                    let mut verdict = verdict.lock();
                    for finding in findings.iter().filter(|finding| !verdict.findings.contains(finding)) {
                        tracing::error!(group = &*group, "{finding}");
                    }
                    *verdict = Verdict { findings, error: None };
                }
                // The earlier findings hold until a check gets through.
                Err(Error::Locked) => verdict.lock().error = None,
                Err(error) => verdict.lock().error = Some(error),
            }
            sleep(pause).await;
        }
    }
}
