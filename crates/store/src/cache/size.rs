//! An amount of memory and a number of entries, which are limited together.

use std::iter::Sum;
use std::ops::{Add, AddAssign, Div, Sub, SubAssign};

/// Bytes and entries. Arithmetic applies to each of them, and saturates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The memory.
    pub bytes: u64,
    /// The number of entries.
    pub entries: u64,
}

/// The memory that caches take.
#[derive(Clone, Copy, Debug)]
pub struct CacheMemory {
    /// The entries and dictionaries, which count against the limit.
    pub counted: u64,
    /// What is allocated beyond that.
    pub spare: u64,
    /// What is allocated for entries, whatever they are charged with.
    pub allocated: u64,
}

impl Size {
    /// No bytes and no entries.
    pub const ZERO: Size = Size { bytes: 0, entries: 0 };

    /// One entry with this charge.
    #[inline]
    pub fn of_entry(bytes: u64) -> Size {
        Size { bytes, entries: 1 }
    }

    /// True if it has more bytes or more entries.
    #[inline]
    pub fn exceeds(self, limit: Size) -> bool {
        self.bytes > limit.bytes || self.entries > limit.entries
    }

    /// The smallest size that neither exceeds.
    #[inline]
    #[must_use]
    pub fn max(self, other: Size) -> Size {
        Size { bytes: self.bytes.max(other.bytes), entries: self.entries.max(other.entries) }
    }

    /// The largest size that exceeds neither.
    #[inline]
    #[must_use]
    pub fn min(self, other: Size) -> Size {
        Size { bytes: self.bytes.min(other.bytes), entries: self.entries.min(other.entries) }
    }
}

impl Add for Size {
    type Output = Size;

    #[inline]
    fn add(self, other: Size) -> Size {
        Size {
            bytes: self.bytes.saturating_add(other.bytes),
            entries: self.entries.saturating_add(other.entries),
        }
    }
}

impl Sub for Size {
    type Output = Size;

    #[inline]
    fn sub(self, other: Size) -> Size {
        Size {
            bytes: self.bytes.saturating_sub(other.bytes),
            entries: self.entries.saturating_sub(other.entries),
        }
    }
}

impl Div<u64> for Size {
    type Output = Size;

    #[inline]
    fn div(self, parts: u64) -> Size {
        Size { bytes: self.bytes / parts, entries: self.entries / parts }
    }
}

impl AddAssign for Size {
    #[inline]
    fn add_assign(&mut self, other: Size) {
        *self = *self + other;
    }
}

impl SubAssign for Size {
    #[inline]
    fn sub_assign(&mut self, other: Size) {
        *self = *self - other;
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Size>>(sizes: I) -> Size {
        sizes.fold(Size::ZERO, Add::add)
    }
}
