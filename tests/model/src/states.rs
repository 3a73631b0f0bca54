//! The set of visited states, each with the index of its predecessor.

use std::hash::{Hash, Hasher};

use crate::pack::Packed;

/// States are stored in blocks, so that growing does not copy them.
const BLOCK: usize = 1 << 16;
/// An empty slot of the hash table.
const VACANT: u32 = u32::MAX;

/// The states, numbered from 0 in the order in which they were found.
pub(crate) struct States<T> {
    blocks: Vec<Vec<(T, u32)>>,
    /// A hash table with open addressing: from a hash to the number of a state.
    table: Vec<u32>,
    len: usize,
}

impl<T: Eq + Hash> States<T> {
    /// An empty set.
    pub(crate) fn new() -> Self {
        States { blocks: Vec::new(), table: vec![VACANT; 1 << 12], len: 0 }
    }

    /// The number of states.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The state with this number.
    pub(crate) fn state(&self, number: usize) -> &T {
        &self.blocks[number / BLOCK][number % BLOCK].0
    }

    /// The predecessor of a state; the first state is its own predecessor.
    pub(crate) fn parent(&self, number: usize) -> usize {
        self.blocks[number / BLOCK][number % BLOCK].1 as usize
    }

    /// The slot of the table where the lookup of this state begins.
    #[inline]
    fn first_slot(&self, state: &T) -> usize {
        hash(state) as usize & (self.table.len() - 1)
    }

    /// Adds a state. Returns false if the search has found it before.
    pub(crate) fn add(&mut self, state: T, parent: usize) -> bool {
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

impl States<Packed> {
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
}

fn hash(state: &impl Hash) -> u64 {
    let mut hasher = WordHasher(0x9e37_79b9_7f4a_7c15);
    state.hash(&mut hasher);
    hasher.finish()
}

/// Takes one multiplication per word. The standard hasher would dominate a search.
struct WordHasher(u64);

impl Hasher for WordHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.0 = (self.0 ^ u64::from_le_bytes(word)).wrapping_mul(0xff51_afd7_ed55_8ccd);
            self.0 ^= self.0 >> 32;
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
