//! The key-value groups that are full throughout the upgrade and the rollback.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::full_group::{Application, PAGE_BYTES, page};
use groupcache_e2e::key_value::{Copies, Fullness, Group, redis_ports};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::wait;
use serde_json::Value;

use crate::upgrade::NODES;

const GROUPS: [Group; 2] = [
    Group { name: "two-full", copies: Copies::Two, fullness: Fullness::Evicting },
    Group { name: "all-full", copies: Copies::All, fullness: Fullness::Evicting },
];
const MAX_BYTES: usize = 1 << 20;
/// More pages than fit into one node.
const NODE_PAGES: usize = MAX_BYTES / PAGE_BYTES;
/// The pause between writes. Pages from before a rollout must be left after it.
const PAUSE: Duration = Duration::from_millis(200);
const LIMIT: Duration = Duration::from_secs(30);

pub(super) struct FullGroups {
    applications: [Application; 2],
    deleted: Vec<String>,
}

impl FullGroups {
    pub(super) fn configurations() -> [Value; 2] {
        GROUPS.map(|group| group.configuration(MAX_BYTES))
    }

    /// Each node reads other pages, so nodes that evict on their own keep different ones.
    pub(super) fn fill(nodes: &Nodes) -> Result<Self> {
        let mut applications = GROUPS.map(|group| Application::new(group, redis_ports(&nodes.nodes)));
        for application in &mut applications {
            for node in 0..NODE_PAGES / 4 {
                let pages = application.write_pages(10)?;
                application.call(node, "GET", &pages, &[])?;
            }
        }
        Ok(FullGroups { applications, deleted: Vec::new() })
    }

    /// Adds pages, and deletes every other one.
    pub(super) fn write_until(&mut self, is_over: &AtomicBool) -> Result<()> {
        while !is_over.load(Ordering::Relaxed) {
            for application in &mut self.applications {
                let mut pages = application.write_pages(2)?;
                ensure!(pages.len() == 2, "a group that may evict has refused a write");
                pages.pop();
                application.call(self.deleted.len(), "DEL", &pages, &[])?;
                self.deleted.extend(pages);
            }
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// Checks that no group was emptied, and no deleted page is back.
    pub(super) fn ensure_intact(&self, when: &str) -> Result<()> {
        for node in 0..NODES {
            let back = self.deleted.len() - self.applications[0].lacking(node, &self.deleted, &page())?.len();
            ensure!(back == 0, "{when}, n{node} returns {back} deleted pages");
        }
        for application in &self.applications {
            let pages = application.pages();
            let held = pages.len() - application.lacking(0, &pages, &page())?.len();
            ensure!(held >= NODE_PAGES / 2, "{when}, only {held} pages like {} are left", pages[0]);
        }
        Ok(())
    }

    /// Checks that all nodes evict the same entries and keep those in use, also among those taken over.
    pub(super) fn ensure_ordered_eviction(&mut self) -> Result<()> {
        for application in &mut self.applications {
            let pages = application.pages();
            wait::until("all nodes to return the same pages", LIMIT, || {
                let first = application.lacking(0, &pages, &page())?;
                for node in 1..NODES {
                    ensure!(application.lacking(node, &pages, &page())? == first, "n0 and n{node} differ");
                }
                Ok(())
            })?;
            application.log_in()?;
            application.work(2 * NODE_PAGES)?;
            application.ensure_nothing_in_use_is_lost("after the upgrade")?;
        }
        Ok(())
    }
}
