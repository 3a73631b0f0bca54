//! The handle to a running cache: readiness, metrics, dynamic groups and shutdown.

use std::iter::once;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use groupcache_group::groups::Groups;
use groupcache_member::group_metrics::GroupMetrics;
use groupcache_member::member::Member;
use groupcache_process::readiness::Readiness;
use prometheus_client::registry::Registry;
use tokio::time::{Instant, sleep, timeout};

use crate::definition::Definition;
use crate::error::Error;
use crate::group::Group;
use crate::group_list::GroupList;

/// How long [`Running::ready`] waits to join a cluster. Joining takes about 12 s.
const MAX_JOINING: Duration = Duration::from_secs(30);

/// How long [`Running::ready`] waits for the membership to settle.
const MAX_SETTLING: Duration = Duration::from_secs(5);

/// How often [`Running::ready`] checks whether a group added at run time is in sync.
const COPY_INTERVAL: Duration = Duration::from_millis(50);

/// A handle to a running cache, returned by [`Cache::start`](crate::Cache::start).
///
/// Dropping it stops the cache. Call [`Running::leave`] to shut down gracefully.
#[derive(Debug)]
pub struct Running {
    pub(crate) member: Option<Member>,
    pub(crate) readiness: Readiness,
    pub(crate) groups: Arc<Groups>,
    pub(crate) list: Arc<GroupList>,
}

impl Running {
    /// Waits until this instance has joined the cluster, owns its partition and caches the values that it loads.
    ///
    /// Once this returns `Ok`, it is safe to stop another instance, as in a rolling update. Instances that started
    /// together with this one are ready by then too. A standalone cache is ready immediately.
    ///
    /// # Errors
    /// Returns [`Error::NotReady`], with the reason, if after 30 s the instance has not joined a cluster, the cluster
    /// has no quorum, or a group added at run time is not in sync. The groups still accept calls and the instance keeps
    /// trying, so call this method again to wait longer.
    pub async fn ready(&self) -> Result<(), Error> {
        let Some(member) = &self.member else { return Ok(()) };
        while timeout(MAX_JOINING, self.ready_without_remarks()).await.is_err() {
            // Syncing groups can take arbitrarily long, so it does not count toward the timeout.
            let missing = self.readiness.missing().into_iter().filter(|missing| missing.name != "groups");
            let remarks = self.readiness.remarks().into_iter().map(|(_, remark)| remark);
            let reasons: Vec<String> = missing.map(|missing| missing.reason).chain(remarks).collect();
            if !reasons.is_empty() {
                return Err(Error::NotReady(reasons.join("; ")));
            }
        }
        // Bound the wait, so that a hung peer cannot block this instance's startup.
        let _ = timeout(MAX_SETTLING, member.settled()).await;
        // Readiness only covers a group added at run time after the next membership change, so poll the groups.
        let deadline = Instant::now() + MAX_JOINING;
        let groups = self.groups.all();
        for group in groups {
            while let Some(missing) = group.key_value().and_then(|group| group.waiting_for()) {
                if Instant::now() >= deadline {
                    return Err(Error::NotReady(format!(
                        "group {} is waiting for {missing}",
                        group.settings().name
                    )));
                }
                sleep(COPY_INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn ready_without_remarks(&self) {
        let mut changes = self.readiness.follow();
        while !self.readiness.is_ready() || !self.readiness.remarks().is_empty() {
            changes.next().await;
        }
    }

    /// Adds a group to the running cache, and returns its handle.
    ///
    /// Add the group on all instances before writing to it: a Set or Remove waits for instances that lack the group, or
    /// fails and lists them. Call [`Running::ready`] before using a new key-value group.
    ///
    /// # Errors
    /// Returns [`Error::Start`] if the group's name or one of its aliases is already in use.
    pub fn add_group<T, F>(&self, definition: Definition<T, F>) -> Result<Group<T, F>, Error> {
        let group = Group::new(&definition, Arc::new(Arc::clone(&self.groups).into()));
        let Definition { settings, loading, .. } = definition;
        self.list.change(&self.groups, |list| {
            let mut names = settings.aliases.iter().map(String::as_str).chain(once(&*settings.name));
            if let Some(name) = names.find(|name| self.groups.get(*name).is_some()) {
                return Err(Error::Start(anyhow::anyhow!("there is a group with the name {name:?} already")));
            }
            list.push((settings, loading));
            Ok(group)
        })
    }

    /// Removes a group and its entries from this instance. Returns `false` if there is no such group.
    ///
    /// Operations on the group's handles then fail with [`Error::NotStarted`].
    pub fn remove_group(&self, name: &str) -> bool {
        self.list.change(&self.groups, |list| {
            list.extract_if(.., |(settings, _)| *settings.name == *name).count() > 0
        })
    }

    /// Registers the group, membership and peer metrics with a `prometheus-client` registry.
    ///
    /// The metrics have the same names as on dedicated nodes, and add no overhead to a Get. Groups added later are
    /// included automatically.
    pub fn register_metrics(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(GroupMetrics(Arc::clone(&self.groups))));
        for set in self.member.iter().flat_map(|member| member.parts.metrics.clone().sets()) {
            registry.register_collector(set);
        }
    }

    /// Returns the metrics in the OpenMetrics text format, for applications that do not use `prometheus-client`.
    #[must_use]
    pub fn metrics_text(&self) -> String {
        let mut registry = Registry::default();
        let mut text = String::new();
        self.register_metrics(&mut registry);
        // Writing to a string does not fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &registry);
        text
    }

    /// Returns the address on which this instance serves its peers, or `None` for a standalone cache.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.member.as_ref().map(|member| member.cluster)
    }

    /// Shuts down gracefully, handing off this instance's entries to the others.
    ///
    /// If the handle is dropped instead, the other instances treat this one as unreachable for several seconds.
    pub async fn leave(self) {
        if let Some(member) = self.member {
            member.stop().await;
        }
    }
}
