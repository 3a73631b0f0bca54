//! The metrics of the getters that run in clients.

use groupcache_group::groups::Groups;
use groupcache_sources::loaders::metrics::GROUP;

groupcache_process::metrics! {
    /// The health of getters, by group.
    pub struct GetterMetrics {
        ejections: Counter(
            "groupcache_getter_ejections_total",
            &[GROUP],
            "Times that a client was ejected because its getters failed or hung",
        ),
    }
}

impl GetterMetrics {
    pub(crate) fn count_ejections(&self, group: &str, ejections: u64) {
        self.ejections.with([group]).inc_by(ejections);
    }

    /// Exports a counter for each of these groups, and for no other.
    pub(crate) fn export_counters(&self, groups: &Groups) {
        let mut counters = Vec::new();
        for group in groups.all() {
            let name = &group.settings().name;
            counters.push((vec![name.to_string()], self.ejections.with([name])));
        }
        self.ejections.replace(&[], counters);
    }
}
