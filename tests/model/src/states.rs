//! The set of visited states, in encoded form, each with the index of its predecessor.

use crate::pack::Packed;

/// States are stored in blocks, so that growing does not copy them.
const BLOCK: usize = 1 << 16;
/// An empty slot of the hash table.
const VACANT: u32 = u32::MAX;

/// The states, numbered from 0 in the order in which they were found.
pub(crate) struct States {
    blocks: Vec<Vec<(Packed, u32)>>,
    /// A hash table with open addressing: from a hash to the number of a state.
    table: Vec<u32>,
    len: usize,
}

impl States {
    /// An empty set.
    pub(crate) fn new() -> States {
        States { blocks: Vec::new(), table: vec![VACANT; 1 << 12], len: 0 }
    }

    /// The number of states.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The state with this number.
    pub(crate) fn state(&self, number: usize) -> &Packed {
        &self.blocks[number / BLOCK][number % BLOCK].0
    }

    /// The predecessor of a state; the first state is its own predecessor.
    pub(crate) fn parent(&self, number: usize) -> usize {
        self.blocks[number / BLOCK][number % BLOCK].1 as usize
    }

    /// The slot of the table where the lookup of this state begins.
    #[inline]
    fn first_slot(&self, state: &Packed) -> usize {
        hash(state) as usize & (self.table.len() - 1)
    }

    /// Prefetches the memory that `add` will read for these states, so that the cache misses overlap.
    pub(crate) fn prefetch<'a>(&self, states: impl Iterator<Item = &'a Packed>) -> u64 {
        let mut numbers = [VACANT; 64];
        let mut count = 0;
        for (number, state) in numbers.iter_mut().zip(states) {
            *number = self.table[self.first_slot(state)];
            count += 1;
        }
        let occupied = |&&number: &&u32| number != VACANT;
        numbers[..count].iter().filter(occupied).fold(0, |sum, &number| sum ^ self.state(number as usize)[0])
    }

    /// Adds a state. Returns false if the search has found it before.
    pub(crate) fn add(&mut self, state: Packed, parent: usize) -> bool {
        if (self.len + 1) * 4 > self.table.len() * 3 {
            self.grow();
        }
        let mask = self.table.len() - 1;
        let mut slot = self.first_slot(&state);
        while self.table[slot] != VACANT {
            if *self.state(self.table[slot] as usize) == state {
                return false;
            }
            slot = (slot + 1) & mask;
        }
        self.table[slot] = self.len as u32;
        if self.len.is_multiple_of(BLOCK) {
            self.blocks.push(Vec::with_capacity(BLOCK));
        }
        if let Some(block) = self.blocks.last_mut() {
            block.push((state, parent as u32));
        }
        self.len += 1;
        true
    }

    fn grow(&mut self) {
        let size = self.table.len() * 2;
        self.table = vec![VACANT; size];
        for number in 0..self.len {
            let mut slot = hash(self.state(number)) as usize & (size - 1);
            while self.table[slot] != VACANT {
                slot = (slot + 1) & (size - 1);
            }
            self.table[slot] = number as u32;
        }
    }
}

fn hash(state: &Packed) -> u64 {
    let mut hash = 0x9e37_79b9_7f4a_7c15_u64;
    for &word in state {
        hash = (hash ^ word).wrapping_mul(0xff51_afd7_ed55_8ccd);
        hash ^= hash >> 32;
    }
    hash
}
