//! Checks what becomes of the entries of a node without a lease: it adds none (G6), and drops them only for a reason
//! (P14).

use std::collections::BTreeMap;

use groupcache_ring::Version;

use crate::network::ProcessState;

/// What the processes had at their last check.
#[derive(Debug, Default)]
pub(crate) struct Suspensions {
    processes: BTreeMap<usize, ProcessState>,
    /// The newest membership in the last steady state; `None` if a process has started or crashed since.
    steady_version: Option<Version>,
}

impl Suspensions {
    /// Records that all nodes serve under this version, and know the logs of all voters.
    pub(crate) fn note_steady(&mut self, version: Version) {
        self.steady_version = Some(version);
    }

    /// Records that the process in a slot has started or crashed.
    pub(crate) fn note_new_process(&mut self, slot: usize) {
        self.processes.remove(&slot);
        self.steady_version = None;
    }

    /// The guarantee that a process has violated since its last check, and how.
    pub(crate) fn check(
        &mut self,
        slot: usize,
        process: ProcessState,
        newest: Version,
    ) -> Option<(&'static str, String)> {
        let before = self.processes.insert(slot, process)?;
        if !before.member && !process.member && entries(&process) > entries(&before) {
            return Some(("G6", format!("n{slot} is Joining or not a member, and caches entries")));
        }
        if process.dropped > before.dropped && self.steady_version == Some(newest) {
            let what =
                format!("n{slot} has dropped its entries, although no process or membership has changed");
            return Some(("P14", what));
        }
        None
    }
}

fn entries(process: &ProcessState) -> u64 {
    process.sizes.main_entries + process.sizes.hot_entries
}
