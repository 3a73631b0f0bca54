//! Request handling shared by all protocols: group lookup, access control, key validation and deadlines.
//!
//! `reads` has the steps of a read, and `writes` those of a write.

use std::sync::Arc;

use bytes::Bytes;
use groupcache_cluster::answer::GetError;
use groupcache_group::group::Group;
use groupcache_group::groups::Groups;
use groupcache_member::cluster::MAX_KEYS;
use groupcache_member::configuration::is_group_name;
use groupcache_memory::refusals::Reason;
use groupcache_proto::cache as wire;
use groupcache_store::value::Entry;
use tokio::time::Instant;
use tokio::time::error::Elapsed;

use crate::access::rules::Verb;
use crate::access::{Access, Caller};
use crate::calls::attempt_clock::AttemptClock;
use crate::calls::getter_metrics::GetterMetrics;
use crate::calls::incoming::Incoming;
use crate::calls::zone_metrics::ZoneMetrics;
use crate::names::{group_list, shortened};
use crate::overload::shedder::Shedder;

mod attempt_clock;
pub(crate) mod attempts;
mod error;
pub mod getter_metrics;
pub(crate) mod getter_results;
pub mod incoming;
pub(crate) mod load_tokens;
pub(crate) mod messages;
mod new_value;
pub(crate) mod reads;
pub mod responses;
pub(crate) mod writes;
pub mod zone_metrics;

pub use error::CallError;
pub(crate) use new_value::metadata_with;

/// The names of keys, with their hashes.
pub(crate) type ListedKeys = Vec<(u64, Bytes)>;

/// Maximum total size of the values in one GetMany. By default, gRPC clients reject messages over 4 MiB.
pub(crate) const MAX_MANY_BYTES: usize = (4 << 20) - (256 << 10);

/// Serves application calls from the groups. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Calls {
    groups: Arc<Groups>,
    incoming: Incoming,
    access: Access,
    shedder: Arc<Shedder>,
    getter_metrics: GetterMetrics,
    zone_metrics: Arc<ZoneMetrics>,
    attempt_clock: AttemptClock,
}

/// [`Calls`] bound to one caller. Each method checks the caller's permissions.
#[derive(Clone, Copy, Debug)]
pub struct CallerCalls<'a> {
    calls: &'a Calls,
    caller: Option<Caller>,
}

impl Calls {
    /// Serves `groups` to the callers that `access` allows. Large requests reserve memory from `incoming`.
    #[must_use]
    pub fn new(groups: Arc<Groups>, incoming: Incoming, access: Access) -> Self {
        let attempt_clock = AttemptClock::start(groups.leases().clock().now());
        Calls {
            groups,
            incoming,
            access,
            shedder: Arc::default(),
            getter_metrics: GetterMetrics::default(),
            zone_metrics: Arc::default(),
            attempt_clock,
        }
    }

    /// Sheds the reads that `shedder` chooses.
    #[must_use]
    pub(crate) fn with_shedder(self, shedder: Arc<Shedder>) -> Self {
        Calls { shedder, ..self }
    }

    #[must_use]
    pub(crate) fn with_getter_metrics(self, getter_metrics: GetterMetrics) -> Self {
        Calls { getter_metrics, ..self }
    }

    pub(crate) fn getter_metrics(&self) -> &GetterMetrics {
        &self.getter_metrics
    }

    #[must_use]
    pub(crate) fn with_zone_metrics(self, zone_metrics: ZoneMetrics) -> Self {
        Calls { zone_metrics: Arc::new(zone_metrics), ..self }
    }

    pub(crate) fn zone_metrics(&self) -> &ZoneMetrics {
        &self.zone_metrics
    }

    /// The groups being served.
    pub(crate) fn groups(&self) -> &Arc<Groups> {
        &self.groups
    }

    /// The memory budget for requests.
    pub(crate) fn incoming(&self) -> &Incoming {
        &self.incoming
    }

    /// Counts a call that is refused.
    pub(crate) fn count_refusal(&self, reason: Reason) {
        self.incoming.refusals().count(reason);
    }

    /// The access control of the data port.
    pub(crate) fn access(&self) -> &Access {
        &self.access
    }

    /// The current time on the groups' clock, which entry timestamps refer to.
    pub(crate) fn now(&self) -> Instant {
        self.groups.leases().clock().now()
    }

    /// The current time, as clients state it in the attempts of their writes.
    pub(crate) fn node_time(&self) -> wire::NodeTime {
        self.attempt_clock.time_at(self.now())
    }

    /// Whether the group is among the busiest. One that does not exist deserves no preference either.
    pub(crate) fn is_flooding(&self, group: &str) -> bool {
        self.canonical_name(group).is_none_or(|name| self.shedder.is_flooding(&name))
    }

    /// The canonical name of a group, given its name or an alias.
    pub(crate) fn canonical_name(&self, group: &str) -> Option<Arc<str>> {
        self.groups.get(group).map(|group| Arc::clone(&group.settings().name))
    }

    /// Binds the calls to a caller (`None` for a caller without a token).
    #[must_use]
    pub fn of(&self, caller: Option<Caller>) -> CallerCalls<'_> {
        CallerCalls { calls: self, caller }
    }
}

impl CallerCalls<'_> {
    /// The group, if the caller may Get its keys.
    pub(crate) fn readable(&self, group: &str) -> Result<Arc<Group>, CallError> {
        self.allow(Verb::Get, group)?;
        self.group(group)
    }

    /// Counts a call that has failed because a value was too large or found no memory.
    fn count_if_refused(&self, error: &CallError) {
        match error {
            CallError::BudgetExhausted(_) => self.calls.count_refusal(Reason::Memory),
            CallError::TooLarge | CallError::ValueTooLarge { .. } => {
                self.calls.count_refusal(Reason::TooLarge);
            }
            _ => {}
        }
    }

    /// Whether the caller may learn of the group with this canonical name: that it exists, its keys, or their number.
    pub(crate) fn may_read(&self, group: &str) -> bool {
        self.calls.access.permits(self.caller.as_ref(), Verb::Get, group)
    }

    /// The groups that the caller may read. Whatever reports on several groups starts from these.
    pub(crate) fn readable_groups(&self) -> Vec<Arc<Group>> {
        let mut groups = self.calls.groups.all();
        groups.retain(|group| self.may_read(&group.settings().name));
        groups
    }

    /// Runs before any other check, so that an unauthorized caller cannot find out which groups exist.
    pub(crate) fn allow(&self, verb: Verb, group: &str) -> Result<(), CallError> {
        let canonical_name = || self.calls.canonical_name(group);
        Ok(self.calls.access.allow(self.caller.as_ref(), verb, group, canonical_name)?)
    }

    fn group(&self, name: &str) -> Result<Arc<Group>, CallError> {
        if let Some(group) = self.calls.groups.get(name) {
            return Ok(group);
        }
        if self.calls.groups.view().is_none() {
            // Without a membership this node does not know its groups yet.
            return Err(GetError::NotReady.into());
        }
        if self.calls.access.is_pending(name) {
            return Err(CallError::PendingGroup(name.to_owned()));
        }
        if is_group_name(name) {
            return Err(CallError::UnknownGroup { name: name.to_owned(), usable: self.usable_groups() });
        }
        let name = shortened(name);
        Err(CallError::Invalid(format!("invalid group name {name:?}: use 1 to 63 of [A-Za-z0-9._-]")))
    }

    /// Lists the groups in which the caller may make any call. It must not learn of the others.
    fn usable_groups(&self) -> Box<str> {
        let mut names: Vec<Arc<str>> =
            self.calls.groups.all().iter().map(|group| Arc::clone(&group.settings().name)).collect();
        names.retain(|name| self.calls.access.permits_any(self.caller.as_ref(), name));
        group_list(names.iter().map(|name| &**name).collect())
    }

    /// Lists up to `limit` keys of each key-value group in hash order, starting at the hash `from`. `name` maps a group
    /// name and a key to the name to list, or to `None` to skip the key. Each name is the key or `GROUP:KEY`, and
    /// starts with `prefix`.
    ///
    /// # Errors
    /// If the caller may not Get from any key-value group, or this node cannot list all keys right now.
    pub(crate) async fn keys(
        &self,
        from: u64,
        limit: usize,
        prefix: &Bytes,
        name: impl Fn(&str, &[u8]) -> Option<Bytes> + Clone + Send + 'static,
    ) -> Result<ListedKeys, CallError> {
        let none = "only key-value groups can list their keys, and there is none";
        let mut listed = ListedKeys::new();
        let mut allowed = Err(CallError::Invalid(none.to_owned()));
        for group in self.calls.groups.all().iter().filter_map(|group| group.key_value()) {
            let group_name = Arc::clone(&group.settings().name);
            if let Err(denied) = self.allow(Verb::Get, &group_name) {
                allowed = allowed.or(Err(denied));
                continue;
            }
            allowed = Ok(());
            let wanted_name = Arc::clone(&group_name);
            let is_wanted = name.clone();
            let is_wanted = move |key: &[u8]| is_wanted(&wanted_name, key).is_some();
            let keys = group.keys(from, limit, key_prefixes(&group_name, prefix), is_wanted).await;
            let names = keys.ok_or(GetError::NotReady)?.into_iter();
            listed.extend(names.filter_map(|(hash, key)| Some((hash, name(&group_name, key.as_bytes())?))));
        }
        allowed.map(|()| listed)
    }

    /// The entry of a key in this node's main cache.
    ///
    /// # Errors
    /// If there is no such group, or the caller may not Get from it.
    pub(crate) fn peek(&self, group: &str, key: &[u8]) -> Result<Option<Entry>, CallError> {
        self.allow(Verb::Get, group)?;
        Ok(self.group(group)?.held(key))
    }
}

fn check_key_count(keys: usize) -> Result<(), CallError> {
    if keys <= MAX_KEYS {
        return Ok(());
    }
    Err(CallError::Invalid(format!("{keys} keys; at most {MAX_KEYS} are allowed at a time")))
}

/// Flattens the result of a call that may have timed out.
fn call_result<T, E: Into<CallError>>(result: Result<Result<T, E>, Elapsed>) -> Result<T, CallError> {
    result.map_or(Err(GetError::DeadlineExceeded.into()), |result| result.map_err(Into::into))
}

/// The possible prefixes of a key if either the key or `GROUP:KEY` starts with `prefix`.
fn key_prefixes(group: &str, prefix: &Bytes) -> Vec<Bytes> {
    let head = [group.as_bytes(), b":"].concat();
    let shared = head.len().min(prefix.len());
    let after_group = (head[..shared] == prefix[..shared]).then(|| prefix.slice(shared..));
    [prefix.clone()].into_iter().chain(after_group).collect()
}
