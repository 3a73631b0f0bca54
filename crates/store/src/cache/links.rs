//! The links of the eviction queues: one for each cell, kept outside the shards because neighbors are in any shard.

use std::ops::{Index, IndexMut};

use crate::cache::classes::{Class, LINK_BYTES, new_capacity, set_capacity, vector_size};
use crate::cache::place::Place;

const _: () = assert!(size_of::<Link>() == LINK_BYTES);

#[derive(Clone, Copy)]
pub(super) struct Link {
    pub(super) previous: Place,
    pub(super) next: Place,
}

impl Link {
    pub(super) const NONE: Link = Link { previous: Place::NONE, next: Place::NONE };
}

#[derive(Default)]
pub(super) struct Links {
    pages: Vec<PageLinks>,
    /// The pages that have records.
    occupied: Vec<usize>,
    allocated: usize,
}

#[derive(Default)]
struct PageLinks {
    links: Vec<Link>,
    /// Where the page is in `occupied`.
    position: usize,
}

impl Links {
    pub(super) fn allocated(&self) -> usize {
        self.allocated
    }

    /// Adds a link for a cell that was appended to its page.
    pub(super) fn push(&mut self, place: Place, class: Class) {
        let page = place.page();
        if page >= self.pages.len() {
            self.pages.resize_with(page + 1, PageLinks::default);
        }
        if place.cell() == 0 {
            self.pages[page].position = self.occupied.len();
            self.occupied.push(page);
        }
        self.fit(page, place.cell() + 1, class);
        self.pages[page].links.push(Link::NONE);
    }

    /// Drops the link of the last cell of a page.
    pub(super) fn pop(&mut self, place: Place, class: Class) {
        let page = place.page();
        self.pages[page].links.pop();
        self.fit(page, place.cell(), class);
        if place.cell() == 0 {
            let position = self.pages[page].position;
            self.occupied.swap_remove(position);
            if let Some(moved) = self.occupied.get(position) {
                self.pages[*moved].position = position;
            }
        }
    }

    /// A record of a random page.
    pub(super) fn sample(&self, random: u64) -> Option<Place> {
        let page = self.occupied[(random as usize).checked_rem(self.occupied.len())?];
        Some(Place::new(page, (random >> 32) as usize % self.pages[page].links.len()))
    }

    fn fit(&mut self, page: usize, cells: usize, class: Class) {
        let links = &mut self.pages[page].links;
        if let Some(capacity) = new_capacity(cells, links.capacity(), class) {
            self.allocated -= vector_size(links);
            set_capacity(links, capacity);
            self.allocated += vector_size(links);
        }
    }
}

impl Index<Place> for Links {
    type Output = Link;

    fn index(&self, place: Place) -> &Link {
        &self.pages[place.page()].links[place.cell()]
    }
}

impl IndexMut<Place> for Links {
    fn index_mut(&mut self, place: Place) -> &mut Link {
        &mut self.pages[place.page()].links[place.cell()]
    }
}
