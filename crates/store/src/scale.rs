//! The size of a group's tables. On a node with many groups, it follows the size of the group.

/// A node has room for the full tables of this many groups, however small they are.
const FEW_GROUPS: usize = 8;

/// Beside a group of this size, full tables are little.
const LARGE_GROUP_BYTES: u64 = 32 << 20;

const MAX_DIVISOR: u64 = 16;

/// How much of its full size each table of a group has: a power of two between 1/16 and 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scale {
    halvings: u32,
}

impl Scale {
    /// Nothing is reduced.
    pub const FULL: Scale = Scale { halvings: 0 };

    /// The scale for a group with this budget, on a node that has this many groups.
    #[must_use]
    pub fn of_group(max_bytes: u64, groups: usize) -> Self {
        if groups <= FEW_GROUPS {
            return Scale::FULL;
        }
        let divisor = (LARGE_GROUP_BYTES / max_bytes.max(1)).clamp(1, MAX_DIVISOR);
        Scale { halvings: divisor.ilog2() }
    }

    /// The length of a table that has `full` at full scale. A power of two stays one.
    #[must_use]
    pub fn apply(self, full: usize) -> usize {
        (full >> self.halvings).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_groups_among_many_have_smaller_tables() {
        let length = |mebibytes: u64, groups| Scale::of_group(mebibytes << 20, groups).apply(1024);
        assert_eq!(length(1, 8), 1024);
        assert_eq!([0, 2, 3, 16, 17, 4096].map(|size| length(size, 9)), [64, 64, 128, 512, 1024, 1024]);
    }
}
