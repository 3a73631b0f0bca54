//! Memory: the limit of the process, the groups' share of it, and the working memory.

use std::fmt;

pub use groupcache_memory::account::MemoryAccount;
pub use groupcache_memory::budget::{Budget, GroupId, Reservation};
use groupcache_memory::working_memory::WorkingMemory;
use groupcache_process::process_metrics::host_memory_bytes;
use thiserror::Error;

pub mod cgroup;

/// Default percentage of the limit for the budgets of all groups together. The rest is for the working memory, the
/// process and the allocator.
pub const DEFAULT_GROUPS_PERCENT: u32 = 75;

/// Each floor of the memory account is the limit divided by this.
const FLOOR_DIVISOR: u64 = 128;

/// The unsent responses of one connection may take the limit divided by this, or one larger value.
const CONNECTION_SHARE_DIVISOR: u64 = 256;

/// The margin is 1/10 of the limit less 7 MiB. A small node cannot afford that, and has 1/20. Half of it is for the
/// gaps in the heap, and half for values that overdraw their budget.
const MARGIN_DIVISOR: u64 = 10;
const MARGIN_DISCOUNT_BYTES: u64 = 7 << 20;
const MIN_MARGIN_DIVISOR: u64 = 20;

/// The memory of a process without groups and connections, with the contexts for compression. Its code is not
/// included: that is page cache, which the kernel reclaims before it kills the process.
const PROCESS_BYTES: u64 = 6 << 20;

/// The memory of a worker thread: its stack, and the free blocks that the allocator keeps for it.
const WORKER_BYTES: u64 = 384 << 10;

/// Tables are guaranteed 1/8 of what the groups leave of their share, but between these fractions of the limit.
const TABLES_DIVISOR: u64 = 8;
const MIN_TABLES_DIVISOR: u64 = 128;
const MAX_TABLES_DIVISOR: u64 = 16;

/// However much the groups take, the working memory is 1/16 of the limit, and at least this much.
const MIN_WORKING_DIVISOR: u64 = 16;
const MIN_WORKING_BYTES: u64 = 8 << 20;

/// The largest page size. The kernel rounds a container's limit down to whole pages, so a limit that is lower by less
/// than this counts as the configured one.
const PAGE_BYTES: u64 = 64 << 10;

/// Assumed if neither a limit nor the host's memory can be read.
const FALLBACK_BYTES: u64 = 512 << 20;

/// The memory limit and how it is divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// The limit of the process, in bytes.
    pub limit: u64,
    /// The maximum sum of the groups' budgets, in bytes.
    pub groups: u64,
    /// The source of the memory limit.
    pub origin: Origin,
}

/// The source of the memory limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The startup configuration.
    Configured,
    /// The container's cgroup.
    ControlGroup,
    /// The container's cgroup, whose limit is lower than the configured one.
    BelowConfigured,
    /// The host's memory: the container has no limit.
    Machine,
    /// A conservative default, because nothing else could be read.
    Guess,
}

impl Memory {
    /// Determines the limit: `configured` or the container's, whichever is smaller; without either the host's memory.
    #[must_use]
    pub fn detect(configured: Option<u64>, groups_percent: u32) -> Self {
        Self::of(configured, cgroup::memory_limit(), host_memory_bytes(), groups_percent)
    }

    /// A new account for the memory in flight.
    #[must_use]
    pub fn account(&self) -> MemoryAccount {
        let account = MemoryAccount::new(self.limit / FLOOR_DIVISOR);
        account.tables.set_margin(self.margin() / 2);
        account
    }

    /// What the unsent responses of one connection may take.
    #[must_use]
    pub fn connection_share(&self) -> u64 {
        self.limit / CONNECTION_SHARE_DIVISOR
    }

    /// The limit of the working memory: what is left beside the worker threads, and groups that may each
    /// grow to one of these sizes.
    #[must_use]
    pub fn working(&self, groups: &[u64], workers: usize) -> u64 {
        let left = self.limit.saturating_sub(self.beside_working_memory(groups, workers));
        let left = WorkingMemory::limit_within(left);
        left.max(self.limit / MIN_WORKING_DIVISOR).max(MIN_WORKING_BYTES)
    }

    /// What tables may take beside groups of these sizes, before entries have to make room.
    #[must_use]
    pub fn tables(&self, groups: &[u64]) -> u64 {
        let unassigned = self.groups - self.group_bytes(groups);
        (unassigned / TABLES_DIVISOR).clamp(self.limit / MIN_TABLES_DIVISOR, self.limit / MAX_TABLES_DIVISOR)
    }

    fn beside_working_memory(&self, groups: &[u64], workers: usize) -> u64 {
        let process = PROCESS_BYTES + WORKER_BYTES * workers as u64;
        self.group_bytes(groups) + self.tables(groups) + self.floors() + self.margin() + process
    }

    fn margin(&self) -> u64 {
        (self.limit / MARGIN_DIVISOR)
            .saturating_sub(MARGIN_DISCOUNT_BYTES)
            .max(self.limit / MIN_MARGIN_DIVISOR)
    }

    fn group_bytes(&self, groups: &[u64]) -> u64 {
        groups.iter().copied().fold(0, u64::saturating_add).min(self.groups)
    }

    fn floors(&self) -> u64 {
        MemoryAccount::FLOORS * (self.limit / FLOOR_DIVISOR)
    }

    /// The part of the `working` memory that goes to the records of leased copies, if a group lends.
    #[must_use]
    pub fn lending(&self, working: u64) -> u64 {
        (working / 4).min(self.limit / 16)
    }

    /// Whether this limit is more than half of the container's, which then has no room for unbounded socket buffers.
    #[must_use]
    pub fn fills_container(&self) -> bool {
        cgroup::memory_limit().is_some_and(|container| self.limit > container / 2)
    }

    fn of(
        configured: Option<u64>,
        container: Option<u64>,
        host_memory: Option<u64>,
        groups_percent: u32,
    ) -> Self {
        let (limit, origin) = match (configured, container) {
            (Some(configured), Some(limit)) if limit.saturating_add(PAGE_BYTES) <= configured => {
                (limit, Origin::BelowConfigured)
            }
            (Some(configured), _) => (configured, Origin::Configured),
            (None, Some(limit)) => (limit, Origin::ControlGroup),
            (None, None) => {
                host_memory.map_or((FALLBACK_BYTES, Origin::Guess), |limit| (limit, Origin::Machine))
            }
        };
        Memory { limit, groups: percent_of(limit, groups_percent), origin }
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = match self.origin {
            Origin::Configured => "as configured",
            Origin::ControlGroup => "the container's limit",
            Origin::BelowConfigured => "the container's limit, which is lower than the configured one",
            Origin::Machine => "the host's memory; no container limit is set",
            Origin::Guess => "a guess; no limit could be read",
        };
        write!(f, "{} bytes ({origin}), {} of them for groups", self.limit, self.groups)
    }
}

/// The string is not a valid byte size.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0:?} is not a number of bytes; write bytes, or a number with Ki, Mi, Gi, k, M or G")]
pub struct InvalidBytes(String);

/// Parses `268435456`, `256Mi` or `256M`.
///
/// # Errors
/// If it is none of these.
pub fn parse_bytes(text: &str) -> Result<u64, InvalidBytes> {
    let digits = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let factor = match &text[digits.len()..] {
        "" | "B" => 1,
        "k" | "kB" => 1_000,
        "M" | "MB" => 1_000_000,
        "G" | "GB" => 1_000_000_000,
        "Ki" | "KiB" => 1 << 10,
        "Mi" | "MiB" => 1 << 20,
        "Gi" | "GiB" => 1 << 30,
        _ => return Err(InvalidBytes(text.to_owned())),
    };
    digits
        .parse::<u64>()
        .ok()
        .and_then(|n| n.checked_mul(factor))
        .ok_or_else(|| InvalidBytes(text.to_owned()))
}

/// Exact to the byte, like the validation rule of the CacheCluster: a configuration that passes there must fit here.
fn percent_of(limit: u64, percent: u32) -> u64 {
    let share = u128::from(limit) * u128::from(percent.min(100)) / 100;
    u64::try_from(share).unwrap_or(limit)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_share_is_exact_to_the_byte() {
        assert_eq!(percent_of(256 << 20, 75), 192 << 20);
        assert_eq!(percent_of(u64::MAX, 100), u64::MAX);
    }

    #[test]
    fn the_working_memory_is_what_the_groups_leave() {
        let memory = Memory::of(Some(256 << 20), None, None, 85);
        assert_eq!([16, 179, 217].map(|groups| memory.working(&[groups << 20], 8) >> 20), [169, 34, 16]);
        assert_eq!(memory.working(&[179 << 20], 32) >> 20, 26);
        assert_eq!(memory.working(&[32 << 20; 5], 8) >> 20, 49);
        assert_eq!(memory.working(&[2 << 20; 64], 8) >> 20, 73);
    }

    proptest! {
        /// Catches: budgets that each hold, but together exceed the limit. A CacheCluster gives 70% to its groups.
        #[test]
        fn all_ceilings_together_fit_the_limit(limit in 256_u64 << 20..=64 << 30, shift in 0..=8_u32, groups in 1..=64_u64) {
            // Small limits are the hard ones.
            let limit = (limit >> shift).max(256 << 20);
            let memory = Memory::of(Some(limit), None, None, 70);
            let sizes = vec![memory.groups / groups; groups as usize];
            let workers = (limit >> 25) as usize;
            let working = memory.account().working;
            working.set_limit(memory.working(&sizes, workers));
            let most = working.ceiling() as u64;
            prop_assert!(memory.beside_working_memory(&sizes, workers) + most <= limit);
        }
    }

    /// Catches: a configured limit that hides a lower one, at which the process is killed.
    #[test]
    fn the_lower_of_the_configured_and_the_containers_limit_applies() {
        let detect = |configured, container, host_memory| {
            let memory = Memory::of(configured, container, host_memory, 50);
            (memory.limit, memory.groups, memory.origin)
        };
        let small = 256 << 20;
        let large = 1 << 30;
        assert_eq!(
            detect(Some(large), Some(small), Some(large)),
            (small, small / 2, Origin::BelowConfigured)
        );
        assert_eq!(detect(Some(small), Some(large), Some(large)), (small, small / 2, Origin::Configured));
        // The kernel rounds a limit to whole pages.
        let odd = small + 1000;
        assert_eq!(detect(Some(odd), Some(small), None), (odd, odd / 2, Origin::Configured));
        assert_eq!(detect(Some(large), None, Some(small)), (large, large / 2, Origin::Configured));
        assert_eq!(detect(None, Some(small), Some(large)), (small, small / 2, Origin::ControlGroup));
        assert_eq!(detect(None, None, Some(large)), (large, large / 2, Origin::Machine));
        assert_eq!(detect(None, None, None).2, Origin::Guess);
    }

    #[test]
    fn bytes_are_parsed_with_and_without_a_unit() {
        assert_eq!(parse_bytes("1048576"), Ok(1 << 20));
        assert_eq!(parse_bytes("256Mi"), Ok(256 << 20));
        assert_eq!(parse_bytes("2G"), Ok(2_000_000_000));
        for wrong in ["", "Mi", "-1", "1.5Gi", "12 parsecs", "99999999999Gi"] {
            assert!(parse_bytes(wrong).is_err(), "{wrong}");
        }
    }
}
