//! The names that KEYS has found, packed so that a node can hold millions until they are sent.
//!
//! They cannot be sent as they are found, because the reply starts with their number.

use bytes::Bytes;
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};

/// A list of this length is never refused: programs rely on it, however little memory is free.
const ALWAYS_LISTED: usize = 100_000;

/// The length before each name, which is at most that of a group's name and a key.
type Length = u16;

/// Names with a common prefix.
#[derive(Debug)]
pub(super) struct KeyList {
    prefix: Box<[u8]>,
    /// Each has the lengths and the bytes of some names, without the prefix.
    pages: Vec<Box<[u8]>>,
    count: usize,
    charge: Charge,
}

/// The memory for calls does not suffice for a list.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ListTooLong;

impl KeyList {
    pub(super) fn new(prefix: &[u8], budget: &WorkingMemory) -> Self {
        KeyList { prefix: prefix.into(), pages: Vec::new(), count: 0, charge: budget.charge(Purpose::Call) }
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Adds names that start with the prefix.
    ///
    /// # Errors
    /// If the list would leave too little memory to other clients.
    pub(super) fn extend(&mut self, names: &[Bytes]) -> Result<(), ListTooLong> {
        let mut page = Vec::new();
        for name in names {
            let rest = &name[self.prefix.len()..];
            let length = Length::try_from(rest.len()).map_err(|_| ListTooLong)?;
            page.extend_from_slice(&length.to_ne_bytes());
            page.extend_from_slice(rest);
        }
        self.count += names.len();
        self.charge.resize(self.charge.bytes() + page.len());
        self.pages.push(page.into());
        if self.count > ALWAYS_LISTED && !self.charge.budget().allows_backlog() {
            return Err(ListTooLong);
        }
        Ok(())
    }

    pub(super) fn names(&self) -> impl Iterator<Item = Bytes> {
        self.pages.iter().flat_map(|page| unpack(page)).map(|rest| [&self.prefix[..], rest].concat().into())
    }
}

fn unpack(mut page: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = page.split_first_chunk()?;
        let (name, rest) = rest.split_at(Length::from_ne_bytes(*length).into());
        page = rest;
        Some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_takes_at_most_half_of_the_free_memory_and_returns_it() {
        let budget = WorkingMemory::unlimited();
        budget.set_limit(5_000_000);
        // Each takes 10 bytes.
        let page = vec![Bytes::from("a-long-prefix::12345678"); ALWAYS_LISTED];
        let mut list = KeyList::new(b"a-long-prefix::", &budget);
        assert_eq!([list.extend(&page), list.extend(&page)], [Ok(()), Ok(())]);
        assert_eq!(budget.taken(), 2_000_000);
        assert!(list.names().eq(page.iter().chain(&page).cloned()));
        assert_eq!(list.extend(&page), Err(ListTooLong));
        drop(list);
        assert_eq!(budget.taken(), 0);

        budget.set_limit(1_000);
        assert_eq!(KeyList::new(b"", &budget).extend(&page), Ok(()));
    }
}
