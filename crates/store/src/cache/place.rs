//! The address of a record in its store.

/// The most cells that a page has.
pub(super) const MAX_CELLS: usize = 256;

/// A page and a cell in it. It is valid until the next removal, which may move any record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place(u32);

impl Place {
    /// The address of no record. An `Option` would double the size of each link.
    pub(super) const NONE: Place = Place(u32::MAX);

    pub(super) fn new(page: usize, cell: usize) -> Self {
        Place((page * MAX_CELLS + cell) as u32)
    }

    /// The number of the page in the store. Its lowest bits are the number of its shard.
    #[inline]
    pub(super) fn page(self) -> usize {
        self.0 as usize / MAX_CELLS
    }

    #[inline]
    pub(super) fn cell(self) -> usize {
        self.0 as usize % MAX_CELLS
    }
}
