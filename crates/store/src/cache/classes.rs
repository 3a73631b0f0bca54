//! Size classes: the cell that holds a record of a given length, and the memory that such a cell takes.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use crate::cache::place::MAX_CELLS;

/// The largest cell. Longer records take whole pages of the allocator. If they shared those, a few popular records
/// would keep the memory of their evicted neighbors.
const MAX_CELL_BYTES: usize = if OS_PAGE_BYTES > 32 << 10 { 32 << 10 } else { 16 << 10 };

/// Copying up to this many bytes costs about as much as the cache miss on the way to a separate buffer.
const CHEAP_COPY_BYTES: usize = 256;

/// The limit for the cells of one page together.
const MAX_PAGE_BYTES: usize = if OS_PAGE_BYTES > 32 << 10 { 512 << 10 } else { 64 << 10 };

/// Cell sizes grow by `MIN_STEP` bytes, and later in `STEPS` steps per doubling, which wastes 2 % on average.
const MIN_STEP: usize = 8;
const STEPS: usize = 16;

/// What each cell has beside it: a header in its page, and links in an eviction queue.
pub(super) const HEADER_BYTES: usize = 24;
pub(super) const LINK_BYTES: usize = 8;

/// The bookkeeping for one page in its shard, in the queues and in the order of expiry.
pub(super) const PAGE_OVERHEAD: usize = 256;

/// An entry's average share of the index and of the ghost entries.
const INDEX_BYTES: usize = 14;

/// The cell of a record with its own buffer holds only the optional fields.
const BUFFER_CELL_BYTES: usize = 24;

/// `Bytes` allocates its reference count separately.
const REFERENCE_COUNT_BYTES: usize = 32;

/// The page size for which the node's allocator is built. On arm64 its default is the largest that kernels have.
const OS_PAGE_BYTES: usize = match option_env!("JEMALLOC_SYS_WITH_LG_PAGE") {
    Some(exponent) => match u32::from_str_radix(exponent, 10) {
        Ok(exponent) => 1 << exponent,
        Err(_) => panic!("JEMALLOC_SYS_WITH_LG_PAGE is not a number"),
    },
    None if cfg!(all(target_os = "linux", target_arch = "aarch64")) => 64 << 10,
    None => 4 << 10,
};

const PACKED_CLASSES: usize = class_number(MAX_CELL_BYTES) + 1;

static MAX_PACKED_BYTES: AtomicUsize = AtomicUsize::new(CHEAP_COPY_BYTES);

static LAYOUTS: [Layout; Class::COUNT] = layouts();

/// Makes all caches of this process pack entries up to the largest cell, instead of only those of up to 256 bytes.
///
/// Then no mix of sizes can fragment the heap, but hits on these entries copy the value. That suits a server, which has
/// a memory limit and copies each value to a socket anyway.
pub fn pack_medium_entries() {
    MAX_PACKED_BYTES.store(MAX_CELL_BYTES, Ordering::Relaxed);
}

/// The key, metadata and value of a record that is not packed.
#[derive(Debug)]
pub(super) struct Buffer {
    pub(super) bytes: Bytes,
    pub(super) key_len: usize,
}

/// A size class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Class(u8);

#[derive(Clone, Copy)]
struct Layout {
    cell_bytes: usize,
    cells: usize,
    /// The memory of a full page, divided by its cells.
    bytes_per_cell: usize,
}

impl Class {
    pub(super) const COUNT: usize = PACKED_CLASSES + 1;

    /// The class of the records that have a [`Buffer`].
    pub(super) const BUFFERED: Class = Class(PACKED_CLASSES as u8);

    /// The class for a record of this length.
    pub(super) fn of(bytes: usize) -> Class {
        if bytes < MAX_PACKED_BYTES.load(Ordering::Relaxed) { Class::packed(bytes) } else { Class::BUFFERED }
    }

    /// The class with the smallest cell for this length.
    pub(super) fn packed(bytes: usize) -> Class {
        Class(class_number(bytes) as u8)
    }

    pub(super) fn number(self) -> usize {
        self.0.into()
    }

    pub(super) fn cell_bytes(self) -> usize {
        LAYOUTS[self.number()].cell_bytes
    }

    /// The cells in a full page.
    pub(super) fn cells(self) -> usize {
        LAYOUTS[self.number()].cells
    }

    /// The memory of a record whose key, metadata and value have this length.
    pub(super) fn charge(self, body_bytes: usize) -> u64 {
        let buffer = if self == Class::BUFFERED { size_of::<Buffer>() + buffer_size(body_bytes) } else { 0 };
        (LAYOUTS[self.number()].bytes_per_cell + INDEX_BYTES + buffer) as u64
    }
}

/// What the allocator takes for a block. jemalloc has four sizes per doubling, and whole pages for large blocks: with
/// the node's settings, for all above 32 KiB.
pub(super) const fn allocated_size(bytes: usize) -> usize {
    let step = match bytes.next_power_of_two() / 8 {
        0..16 => 16,
        step @ 16..=4096 => step,
        _ => OS_PAGE_BYTES,
    };
    (bytes + step - 1) & !(step - 1)
}

/// What the allocator takes for a vector.
pub(super) fn vector_size<T>(vector: &Vec<T>) -> usize {
    allocated_size(vector.capacity() * size_of::<T>())
}

/// What the allocator takes for the bytes of a [`Buffer`].
pub(super) fn buffer_size(bytes: usize) -> usize {
    allocated_size(bytes) + REFERENCE_COUNT_BYTES
}

/// The new capacity for a page that is to hold `cells`, if it needs one. A page that is not full keeps few spare cells,
/// because each shard has such a page for each class.
pub(super) fn new_capacity(cells: usize, capacity: usize, class: Class) -> Option<usize> {
    let fits = (cells..=cells + cells / 4).contains(&capacity);
    (!fits).then(|| (cells + cells / 8).min(class.cells()))
}

/// Grows or shrinks a vector's allocation.
pub(super) fn set_capacity<T>(vector: &mut Vec<T>, capacity: usize) {
    vector.reserve_exact(capacity - vector.len());
    vector.shrink_to(capacity);
}

const fn class_number(bytes: usize) -> usize {
    let units = bytes.saturating_sub(1) / MIN_STEP;
    let doublings = ((units / STEPS) | 1).ilog2() as usize;
    doublings * STEPS + (units >> doublings)
}

const fn layouts() -> [Layout; Class::COUNT] {
    let mut layouts = [layout(BUFFER_CELL_BYTES); Class::COUNT];
    let mut number = 0;
    while number < PACKED_CLASSES {
        let doublings = (number / STEPS).saturating_sub(1);
        layouts[number] = layout(((number - doublings * STEPS + 1) << doublings) * MIN_STEP);
        number += 1;
    }
    layouts
}

/// Chooses the number of cells per page that loses the least to the allocator's rounding.
const fn layout(cell_bytes: usize) -> Layout {
    let mut best = Layout { cell_bytes, cells: 0, bytes_per_cell: usize::MAX };
    let mut cells = 1;
    while cells <= MAX_CELLS && cells * cell_bytes <= MAX_PAGE_BYTES {
        let page = allocated_size(cells * cell_bytes)
            + allocated_size(cells * HEADER_BYTES)
            + allocated_size(cells * LINK_BYTES)
            + PAGE_OVERHEAD;
        if page.div_ceil(cells) <= best.bytes_per_cell {
            best = Layout { cell_bytes, cells, bytes_per_cell: page.div_ceil(cells) };
        }
        cells += 1;
    }
    best
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_length_gets_the_smallest_cell_that_holds_it_and_little_overhead() {
        for bytes in 1..=MAX_CELL_BYTES {
            let class = Class::packed(bytes);
            assert!(class.cell_bytes() >= bytes, "{bytes}");
            assert!(class.0 == 0 || Class(class.0 - 1).cell_bytes() < bytes, "{bytes}");
            assert!(class.charge(bytes) as usize <= bytes + bytes / 10 + 56, "{bytes}");
        }
    }

    #[test]
    fn blocks_are_rounded_as_jemalloc_rounds_them() {
        let sizes = [0, 9, 128, 129, 1_025, 14_337, 16_385, 12 * OS_PAGE_BYTES + 1].map(allocated_size);
        assert_eq!(sizes, [0, 16, 128, 160, 1_280, 16_384, 20_480, 13 * OS_PAGE_BYTES]);
    }
}
