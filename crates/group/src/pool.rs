//! The memory that a node's groups without a budget share, and the task that moves it between them.
//!
//! Internal: shared between this project's crates, with no stable API.
//!
//! `shares` decides how much each group should have. A lower limit applies at once, and a higher one only as far as
//! other groups have freed memory.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::prediction::Curve;
use groupcache_cluster::settings::Settings;
use groupcache_read_through::ReadThrough;
use groupcache_store::scale::Scale;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::group::Group;
use crate::pool::shares::Share;

mod shares;

/// The time between two rounds: while groups fill or shrink, and otherwise.
const MIN_INTERVAL: Duration = Duration::from_millis(5);
const MAX_INTERVAL: Duration = Duration::from_secs(1);

/// Past demand loses half of its weight when this fraction of the pool has been inserted, so that the shares adapt as
/// fast as the contents of one cache would. It also does so in [`HALF_LIFE`].
const HALF_LIFE_TURNOVER: f64 = 0.25;
const HALF_LIFE: Duration = Duration::from_secs(600);

/// Each group keeps at least an equal share divided by this.
const MINIMUM_DIVISOR: u64 = 8;

/// A group may lend 1/4 of its minimum, which leaves it room for its largest entry.
const LENT_MINIMUM_DIVISOR: u64 = 4;

/// Covers what the store adds to the largest entry.
const ENTRY_MARGIN: u64 = 1 << 10;

/// Groups that forbid eviction may exceed their budgets by the pool divided by this. Connections need the rest.
const SPARE_DIVISOR: u64 = 2;

/// They may get ahead of the pooled groups, which make room for them in each round, by the pool divided by this.
const ADVANCE_DIVISOR: u64 = 16;

/// Which groups share memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PoolSettings {
    /// The node's memory for all groups. The pool is what the groups with a budget leave of it.
    pub cache_memory: u64,
    /// The names of the read-through groups without a budget.
    pub groups: Vec<String>,
}

/// Memory that the pooled groups do without.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loan {
    /// By how much they were told to shrink.
    pub granted: u64,
    /// The part of that which they have freed so far.
    pub available: u64,
}

/// The memory pool of one node.
#[derive(Default)]
pub struct Pool(Mutex<Allocation>);

impl Pool {
    /// Sets the settings for the next [`Groups::configure`](crate::groups::Groups::configure).
    pub fn prepare(&self, settings: PoolSettings) {
        self.lock().settings = settings;
    }

    /// Whether the group with this name takes its memory from the pool.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.lock().contains(name)
    }

    /// Lends memory to the node's connections, in place of the last loan. Each group still caches its largest entry.
    pub fn lend(&self, bytes: u64) -> Loan {
        self.lock().lend(bytes)
    }

    /// The part of the loan for which the groups make room within their limits.
    pub(crate) fn lent_from_minimums(&self) -> u64 {
        self.lock().lent_from_minimums
    }

    /// Moves memory between the groups, and keeps the predictions of all groups up to date, until it is dropped.
    pub async fn balance_forever(self: Arc<Self>) {
        let wake = self.lock().wake.clone();
        let mut last_round = Instant::now();
        loop {
            let _ = timeout(MAX_INTERVAL, wake.notified()).await;
            let elapsed = last_round.elapsed();
            last_round += elapsed;
            self.lock().balance(elapsed);
            sleep(MIN_INTERVAL).await;
        }
    }

    /// No memory moves while this is held.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Allocation> {
        self.0.lock()
    }
}

/// How a node's memory is divided between its groups.
#[derive(Default)]
pub(crate) struct Allocation {
    settings: PoolSettings,
    /// The size of the pool, and by how much a loan has lowered the groups' limits.
    bytes: u64,
    lent: u64,
    /// The rest of that loan.
    lent_from_minimums: u64,
    /// What the groups that forbid eviction hold beyond their budgets.
    overdrawn: u64,
    pooled: Vec<PooledGroup>,
    fixed: Vec<Arc<Group>>,
    wake: Arc<Notify>,
}

#[derive(Clone)]
struct PooledGroup {
    group: Arc<ReadThrough>,
    share: Share,
    /// The group's total curve in the last round.
    total: Curve,
}

impl Allocation {
    fn contains(&self, name: &str) -> bool {
        self.settings.groups.iter().any(|pooled| pooled == name)
    }

    /// The budget with which a group is configured before [`Allocation::assign`]. A running pooled group keeps its
    /// limit, and a new one is laid out for the most that it may get.
    pub(crate) fn budget_of(&self, settings: &Settings, running: Option<&Arc<Group>>) -> u64 {
        match running {
            _ if !self.contains(&settings.name) => settings.max_bytes,
            Some(group) => group.settings().max_bytes,
            None => self.settings.cache_memory,
        }
    }

    /// The scale of each group of a configuration. That of a pooled group is for an equal share of the pool.
    pub(crate) fn scales<'a>(&self, groups: impl Iterator<Item = &'a Settings>) -> Vec<Scale> {
        let budgets: Vec<Option<u64>> =
            groups.map(|settings| (!self.contains(&settings.name)).then_some(settings.max_bytes)).collect();
        let reserved = budgets.iter().flatten().copied().fold(0, u64::saturating_add);
        let pooled = budgets.iter().filter(|budget| budget.is_none()).count().max(1);
        let share = self.settings.cache_memory.saturating_sub(reserved) / pooled as u64;
        budgets.iter().map(|budget| Scale::of_group(budget.unwrap_or(share), budgets.len())).collect()
    }

    /// Divides the memory between the groups of a new configuration, before the new ones serve.
    pub(crate) fn assign<'a>(&mut self, groups: impl Iterator<Item = &'a Arc<Group>>) {
        let lent_from_minimums = self.lent_from_minimums;
        self.lend_from_minimums(0);
        let previous = std::mem::take(&mut self.pooled);
        self.fixed.clear();
        for group in groups {
            let Some(group) = group.read_through().filter(|_| self.contains(&group.settings().name)) else {
                self.fixed.push(group.clone());
                continue;
            };
            let known = previous.iter().find(|known| Arc::ptr_eq(&known.group, group));
            self.pooled.push(known.cloned().unwrap_or_else(|| PooledGroup::new(group)));
        }
        let reserved = self.fixed.iter().map(|group| group.settings().max_bytes).fold(0, u64::saturating_add);
        self.bytes = self.settings.cache_memory.saturating_sub(reserved);
        let count = self.pooled.len() as u64;
        for PooledGroup { group, share, .. } in &mut self.pooled {
            share.minimum =
                bytes_for_largest_entry(&group.settings()).max(self.bytes / count / MINIMUM_DIVISOR);
            if count > 1 {
                group.insert_meter().listen(&self.wake);
            }
        }
        self.fit(self.lent.min(self.max_loan()));
        self.lend_from_minimums(lent_from_minimums);
        self.cover_overdrafts();
    }

    /// Makes room for what the groups that forbid eviction hold beyond their budgets, and sets how far they may go.
    fn cover_overdrafts(&mut self) {
        let groups: Vec<_> = self
            .fixed
            .iter()
            .filter_map(|group| Some((group.key_value()?, over_budget(group))))
            .filter(|(engine, _)| engine.forbids_eviction())
            .collect();
        let used: u64 = self.pooled.iter().map(|pooled| pooled.share.used).sum();
        let unused = self.bytes.saturating_sub(self.lent + used);
        let most = self.bytes.saturating_sub(self.lent + self.minimums()) / SPARE_DIVISOR;
        let spare = most.min(unused + self.bytes / ADVANCE_DIVISOR);
        let overdrawn = groups.iter().map(|(_, excess)| excess).sum();
        for (engine, excess) in &groups {
            engine.set_spare_bytes(excess + spare.saturating_sub(overdrawn) / groups.len() as u64);
        }
        if std::mem::replace(&mut self.overdrawn, overdrawn) != overdrawn {
            self.fit(self.lent);
        }
    }

    fn lend(&mut self, bytes: u64) -> Loan {
        let lent = bytes.min(self.max_loan());
        if lent != self.lent {
            self.fit(lent);
        }
        self.lend_from_minimums(bytes - lent);
        let granted = lent + self.lent_from_minimums;
        let claimed = self.pooled.iter().map(PooledGroup::claim).sum::<u64>() + self.over_budgets();
        let available = (self.bytes + self.lent_from_minimums).saturating_sub(claimed);
        Loan { granted, available: available.min(granted) }
    }

    /// With many groups or large values the minimums take the whole pool, and would leave connections nothing.
    fn lend_from_minimums(&mut self, wanted: u64) {
        if wanted == 0 && self.lent_from_minimums == 0 {
            return;
        }
        let minimums = self.minimums();
        let most =
            (minimums / LENT_MINIMUM_DIVISOR).min(minimums.saturating_sub(self.bytes / MINIMUM_DIVISOR));
        self.lent_from_minimums = wanted.min(most);
        for PooledGroup { group, share, .. } in &self.pooled {
            let part = shares::scale_down(share.minimum, minimums, self.lent_from_minimums);
            group.caches().make_room_for_connections(part);
        }
    }

    fn minimums(&self) -> u64 {
        self.pooled.iter().map(|pooled| pooled.share.minimum).sum()
    }

    /// Without pooled groups, the connections already have all that the budgets leave.
    fn max_loan(&self) -> u64 {
        if self.pooled.is_empty() { 0 } else { self.bytes.saturating_sub(self.minimums()) }
    }

    /// Divides what this loan leaves of the pool.
    fn fit(&mut self, lent: u64) {
        self.lent = lent;
        for PooledGroup { group, share, .. } in &mut self.pooled {
            share.used = group.sizes().bytes();
        }
        let bytes = self.bytes - (lent + self.overdrawn).min(self.max_loan());
        shares::fit(&mut self.shares(), bytes);
        self.apply();
    }

    /// What the groups with a budget have yet to free after it was lowered.
    fn over_budgets(&self) -> u64 {
        self.fixed.iter().map(|group| over_budget(group)).sum()
    }

    fn balance(&mut self, elapsed: Duration) {
        for group in self.fixed.iter().filter_map(|group| group.read_through()) {
            // A prediction advances only when it is read.
            let _ = group.prediction();
        }
        for PooledGroup { group, share, .. } in &mut self.pooled {
            share.inserted = group.insert_meter().take();
            share.used = group.sizes().bytes();
        }
        let inserted: u64 = self.pooled.iter().map(|pooled| pooled.share.inserted).sum();
        let turnover = inserted as f64 / self.bytes.max(1) as f64;
        let half_lives = turnover / HALF_LIFE_TURNOVER + elapsed.div_duration_f64(HALF_LIFE);
        for pooled in &mut self.pooled {
            let total = pooled.group.prediction().total;
            pooled.share.demand.decay_and_add(half_lives, &total.since(&pooled.total));
            pooled.total = total;
        }
        shares::rebalance(&mut self.shares());
        self.apply();
        self.cover_overdrafts();
    }

    fn shares(&mut self) -> Vec<&mut Share> {
        self.pooled.iter_mut().map(|pooled| &mut pooled.share).collect()
    }

    /// Moves the limits toward the targets. Asks for another round if a group has to wait for others to shrink.
    fn apply(&self) {
        for pooled in self.pooled.iter().filter(|pooled| pooled.limit() > pooled.share.target) {
            pooled.group.set_max_bytes(pooled.share.target);
        }
        let claims: Vec<u64> = self.pooled.iter().map(PooledGroup::claim).collect();
        let claimed = claims.iter().sum::<u64>() + self.over_budgets() + self.lent;
        let mut free = self.bytes.saturating_sub(claimed);
        for (pooled, claim) in self.pooled.iter().zip(claims) {
            let limit = pooled.share.target.min(claim + free);
            free -= limit.saturating_sub(claim);
            if limit > pooled.limit() {
                pooled.group.set_max_bytes(limit);
            }
            if limit < pooled.share.target {
                self.wake.notify_one();
            }
        }
    }
}

impl PooledGroup {
    fn new(group: &Arc<ReadThrough>) -> Self {
        // One that had a budget keeps it for now. An empty one has no claim to memory that others may still use.
        if group.sizes().bytes() == 0 {
            group.set_max_bytes(0);
        }
        PooledGroup { group: group.clone(), share: Share::default(), total: group.prediction().total }
    }

    fn limit(&self) -> u64 {
        self.group.settings().max_bytes
    }

    /// The memory that the group holds or may take.
    fn claim(&self) -> u64 {
        self.limit().max(self.group.sizes().bytes())
    }
}

fn over_budget(group: &Group) -> u64 {
    group.sizes().bytes().saturating_sub(group.settings().max_bytes)
}

/// The smallest budget with which the group caches its largest entry, which may take half of the main cache.
fn bytes_for_largest_entry(settings: &Settings) -> u64 {
    let limits = settings.limits(false);
    let main = 2 * (limits.largest_entry as u64 + ENTRY_MARGIN);
    main * 100 / u64::from(100 - limits.hot_percent.min(50))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Catches: the smallest tables for the pooled groups of a large node, whose own settings have no budget.
    #[test]
    fn the_tables_of_a_pooled_group_are_for_its_share() {
        let names: Vec<String> = (0..10).map(|number| format!("g{number}")).collect();
        let groups: Vec<Settings> = names.iter().map(|name| Settings::new(name, 1 << 20)).collect();
        for (cache_mib, share_mib) in [(9001, 1000), (73, 8)] {
            let settings = PoolSettings { cache_memory: cache_mib << 20, groups: names[1..].to_vec() };
            let scales = Allocation { settings, ..Allocation::default() }.scales(groups.iter());
            assert_eq!(scales[0], Scale::of_group(1 << 20, 10));
            assert_eq!(scales[1..], [Scale::of_group(share_mib << 20, 10); 9]);
        }
    }
}
