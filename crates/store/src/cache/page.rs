//! A page: the records of one size class, without gaps.

use crate::cache::classes::{
    Buffer, Class, PAGE_OVERHEAD, allocated_size, buffer_size, new_capacity, set_capacity, vector_size,
};
use crate::cache::record::{Header, PreparedEntry, Record};

/// A page with at most this many cells would be reallocated, and so copied, for almost each record that comes or goes.
const FEW_CELLS: usize = 32;

/// So it gets all its cells at once if this many pages of its class precede it, beside which the spare ones are little.
const PAGES_BEFORE_PREALLOCATION: usize = 32;

pub(super) struct Page {
    /// Apart from the cells, because hits update them under a read lock, and because expiry reads nothing else.
    headers: Vec<Header>,
    cells: Vec<u8>,
    /// Empty unless the class is [`Class::BUFFERED`].
    buffers: Vec<Buffer>,
    cell_bytes: usize,
    /// The memory of the page, with its buffers.
    allocated: usize,
    pub(super) class: Class,
    /// The page of this class that was filled before this one.
    pub(super) previous: Option<usize>,
    /// The number of such pages.
    pub(super) predecessors: usize,
}

impl Page {
    pub(super) fn new(class: Class, previous: Option<usize>, predecessors: usize) -> Self {
        Page {
            headers: Vec::new(),
            cells: Vec::new(),
            buffers: Vec::new(),
            cell_bytes: class.cell_bytes(),
            allocated: 0,
            class,
            previous,
            predecessors,
        }
    }

    pub(super) fn headers(&self) -> &[Header] {
        &self.headers
    }

    pub(super) fn is_full(&self) -> bool {
        self.headers.len() == self.class.cells()
    }

    pub(super) fn allocated(&self) -> usize {
        self.allocated
    }

    #[inline(always)]
    pub(super) fn record(&self, cell: usize) -> Record<'_> {
        Record {
            header: &self.headers[cell],
            cell: &self.cells[cell * self.cell_bytes..][..self.cell_bytes],
            buffer: self.buffers.get(cell),
        }
    }

    pub(super) fn record_mut(&mut self, cell: usize) -> (&mut Header, &mut [u8]) {
        (&mut self.headers[cell], &mut self.cells[cell * self.cell_bytes..][..self.cell_bytes])
    }

    /// Appends a record, and returns its cell.
    pub(super) fn push(&mut self, entry: &PreparedEntry<'_>, buffer: Option<Buffer>) -> usize {
        let cell = self.headers.len();
        self.fit(cell + 1);
        self.cells.resize((cell + 1) * self.cell_bytes, 0);
        self.headers.push(entry.write(&mut self.cells[cell * self.cell_bytes..], self.class));
        if let Some(buffer) = buffer {
            self.allocated += buffer_size(buffer.bytes.len());
            self.buffers.push(buffer);
        }
        cell
    }

    pub(super) fn overwrite(&mut self, cell: usize, entry: &PreparedEntry<'_>, buffer: Option<Buffer>) {
        let class = self.class;
        let (header, bytes) = self.record_mut(cell);
        *header = entry.write(bytes, class);
        self.replace_buffer(cell, buffer);
    }

    /// Removes a record, and moves the page's last one into its cell.
    pub(super) fn swap_remove(&mut self, cell: usize) {
        let last = self.headers.len() - 1;
        self.headers.swap(cell, last);
        self.cells.copy_within(last * self.cell_bytes.., cell * self.cell_bytes);
        if self.class == Class::BUFFERED {
            self.buffers.swap(cell, last);
        }
        self.pop();
    }

    /// Removes a record, and moves the last one of another page into its cell.
    pub(super) fn fill_from(&mut self, cell: usize, source: &mut Page) {
        let (header, bytes) = self.record_mut(cell);
        let (last_header, last_bytes) = source.record_mut(source.headers.len() - 1);
        std::mem::swap(header, last_header);
        bytes.copy_from_slice(last_bytes);
        self.replace_buffer(cell, source.pop());
    }

    /// Removes the last record, and returns its buffer.
    fn pop(&mut self) -> Option<Buffer> {
        self.headers.pop();
        self.cells.truncate(self.headers.len() * self.cell_bytes);
        let buffer = self.buffers.pop().inspect(|buffer| self.allocated -= buffer_size(buffer.bytes.len()));
        self.fit(self.headers.len());
        buffer
    }

    fn replace_buffer(&mut self, cell: usize, buffer: Option<Buffer>) {
        if let Some(buffer) = buffer {
            self.allocated += buffer_size(buffer.bytes.len());
            self.allocated -= buffer_size(self.buffers[cell].bytes.len());
            self.buffers[cell] = buffer;
        }
    }

    fn fit(&mut self, cells: usize) {
        let Some(capacity) = new_capacity(cells, self.headers.capacity(), self.class) else { return };
        self.allocated -= self.size_without_buffers();
        set_capacity(&mut self.headers, capacity);
        let allocated_cells = if self.is_preallocated() { self.class.cells() } else { capacity };
        set_capacity(&mut self.cells, allocated_cells * self.cell_bytes);
        if self.class == Class::BUFFERED {
            set_capacity(&mut self.buffers, capacity);
        }
        self.allocated += self.size_without_buffers();
    }

    fn is_preallocated(&self) -> bool {
        self.class.cells() <= FEW_CELLS && self.predecessors >= PAGES_BEFORE_PREALLOCATION
    }

    /// Only the last page of a class has spare cells. The first preallocated page is charged for the most that there
    /// can be, so that a store's size still falls with each removal.
    fn size_without_buffers(&self) -> usize {
        if self.headers.capacity() == 0 {
            return 0;
        }
        let mut cells = allocated_size(self.headers.capacity() * self.cell_bytes);
        if self.is_preallocated() && self.predecessors == PAGES_BEFORE_PREALLOCATION {
            cells += vector_size(&self.cells);
        }
        PAGE_OVERHEAD + vector_size(&self.headers) + cells + vector_size(&self.buffers)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::freshness::{AgingPolicy, Freshness};
    use crate::metadata::Item;
    use crate::value::{Entry, Key, Outcome};

    #[test]
    fn a_page_of_a_common_class_is_not_reallocated_and_its_spare_cells_are_charged() {
        let now = Instant::now();
        let key = Key::new("key", 3).unwrap();
        let outcome = Outcome::Value(vec![7; 10_000].into());
        let item = Item::from(Entry { outcome, loaded: now, expires: None, source_version: None });
        let entry = PreparedEntry::new(&key, &item, Freshness::new(&item, AgingPolicy::default(), now), 0);
        let class = Class::packed(10_003);
        let mut page = Page::new(class, None, PAGES_BEFORE_PREALLOCATION);
        while !page.is_full() {
            let before = page.allocated();
            page.push(&entry, None);
            assert_eq!(page.cells.capacity(), class.cells() * class.cell_bytes());
            assert!(page.allocated() > before.max(vector_size(&page.cells)));
        }
        while !page.headers().is_empty() {
            page.swap_remove(0);
        }
        assert_eq!(page.allocated(), 0);
    }
}
