//! A cache that runs: its readiness, its metrics, and the groups that come and go.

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

/// How long [`Running::ready`] waits for a ring. Joining one takes about 12 s.
const MAX_JOINING: Duration = Duration::from_secs(30);

/// The longest time for which [`Running::ready`] waits for a change of the ring to settle.
const MAX_SETTLING: Duration = Duration::from_secs(5);

/// How often it looks whether a group that was added later is complete.
const COPY_INTERVAL: Duration = Duration::from_millis(50);

/// A running cache, which stops when this value is dropped.
#[derive(Debug)]
pub struct Running {
    pub(crate) member: Option<Member>,
    pub(crate) readiness: Readiness,
    pub(crate) groups: Arc<Groups>,
    pub(crate) list: Arc<GroupList>,
}

impl Running {
    /// Waits until this instance owns its share of the keys and keeps the values that it loads, and another instance
    /// may be stopped. Other instances that were started together with it do so by then, too.
    ///
    /// # Errors
    /// [`Error::NotReady`] if there is no such ring after 30 s, if it has lost its majority, or if a group that was
    /// added later is not complete by then, with what it waits for. The groups answer nevertheless, and the instance
    /// goes on trying: call this again to wait longer.
    pub async fn ready(&self) -> Result<(), Error> {
        let Some(member) = &self.member else { return Ok(()) };
        let is_ready = || async {
            let mut changes = self.readiness.follow();
            while !self.readiness.is_ready() || !self.readiness.remarks().is_empty() {
                changes.next().await;
            }
        };
        while timeout(MAX_JOINING, is_ready()).await.is_err() {
            // Copying groups may take any time.
            let missing = self.readiness.missing().into_iter().filter(|missing| missing.name != "groups");
            let remarks = self.readiness.remarks().into_iter().map(|(_, remark)| remark);
            let reasons: Vec<String> = missing.map(|missing| missing.reason).chain(remarks).collect();
            if !reasons.is_empty() {
                return Err(Error::NotReady(reasons.join("; ")));
            }
        }
        // Only for a limited time, because an instance that hangs must not keep this one from its work.
        let _ = timeout(MAX_SETTLING, member.settled()).await;
        // The readiness notices a group that was added later only with the next change of the ring.
        let (deadline, groups) = (Instant::now() + MAX_JOINING, self.groups.all());
        for group in groups {
            while let Some(missing) = group.waiting_for() {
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

    /// Adds a group while the cache runs. Add it in all instances before its first change: a Set or Remove waits for
    /// instances that lack the group, or fails and names them. A group without a loader can be used after the next
    /// [`Running::ready`].
    ///
    /// # Errors
    /// [`Error::Start`] if its name or one of its aliases is in use.
    pub fn add_group<T, F>(&self, definition: Definition<T, F>) -> Result<Group<T, F>, Error> {
        let Definition { settings, loader, .. } = definition;
        let group = Group::new(&settings, Arc::new(Arc::clone(&self.groups).into()));
        self.list.change(&self.groups, |list| {
            let mut names = settings.aliases.iter().map(String::as_str).chain(once(&*settings.name));
            if let Some(name) = names.find(|name| self.groups.get(*name).is_some()) {
                return Err(Error::Start(anyhow::anyhow!("there is a group with the name {name:?} already")));
            }
            list.push((settings, loader));
            Ok(group)
        })
    }

    /// Drops a group with its entries, in this instance. Its calls then fail with [`Error::NotStarted`]. Returns false
    /// if there is no such group.
    pub fn remove_group(&self, name: &str) -> bool {
        self.list.change(&self.groups, |list| {
            list.extract_if(.., |(settings, _)| *settings.name == *name).count() > 0
        })
    }

    /// Registers the metrics of the groups, of the ring, and of the calls to other instances. They have the names that
    /// a node gives them, and cost a Get nothing. Groups that are added later appear by themselves.
    pub fn register_metrics(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(GroupMetrics(Arc::clone(&self.groups))));
        for set in self.member.iter().flat_map(|member| member.parts.metrics.clone().sets()) {
            registry.register_collector(set);
        }
    }

    /// The same metrics in the text format of OpenMetrics, for an application that does not use `prometheus-client`.
    #[must_use]
    pub fn metrics_text(&self) -> String {
        let (mut registry, mut text) = (Registry::default(), String::new());
        self.register_metrics(&mut registry);
        // Writing to a string does not fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &registry);
        text
    }

    /// The address at which other instances call this one; `None` if it is alone.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.member.as_ref().map(|member| member.cluster)
    }

    /// Hands its entries over to the other instances, and stops. If the value is only dropped, the others treat this
    /// instance as unreachable for some seconds.
    pub async fn leave(self) {
        if let Some(member) = self.member {
            member.stop().await;
        }
    }
}
