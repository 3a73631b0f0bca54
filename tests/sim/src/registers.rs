//! The checks for key-value groups, which treat each key as a register shared by all nodes.
//!
//! Two writes are ordered if one ended before the other started. A Get returns the value of a Set, or "no such key"
//! after a Remove. No later write may have succeeded before the Get started. A failed write may be visible until a
//! later one succeeds.

/// A Set or Remove of one key.
#[derive(Clone, Copy, Debug)]
struct Write {
    counter: u64,
    removes: bool,
    called_at: u64,
    /// The latest time at which it may have ended.
    ended_by: u64,
    /// When it succeeded; `None` if it failed or its result is unknown.
    succeeded_at: Option<u64>,
}

/// All writes, by key.
#[derive(Clone, Debug)]
pub struct Registers {
    writes: Vec<Vec<Write>>,
    /// By key: the number of callers that are currently filling it.
    fills: Vec<u64>,
}

impl Registers {
    /// Registers for this many keys, none of which exists.
    #[must_use]
    pub fn new(keys: usize) -> Self {
        let initial = Write { counter: 0, removes: true, called_at: 0, ended_by: 0, succeeded_at: Some(0) };
        Registers { writes: vec![vec![initial]; keys], fills: vec![0; keys] }
    }

    /// Records the start of a write. It ends by `ended_by`, whatever its result.
    pub fn begin_write(&mut self, key: usize, counter: u64, removes: bool, (now, ended_by): (u64, u64)) {
        self.writes[key].push(Write { counter, removes, called_at: now, ended_by, succeeded_at: None });
    }

    /// Records the result of a write.
    pub fn end_write(&mut self, key: usize, counter: u64, succeeded: bool, now: u64) {
        if let Some(write) = self.writes[key].iter_mut().find(|write| write.counter == counter) {
            write.ended_by = now;
            write.succeeded_at = succeeded.then_some(now);
        }
    }

    /// Why the answer to a Get that was called at `called_at` is wrong; `None` if it is right. `value` is the counter
    /// of a Set, or `None` for "no such key".
    #[must_use]
    pub fn violation(&self, key: usize, value: Option<u64>, called_at: u64) -> Option<String> {
        let writes = &self.writes[key];
        let explains_answer = |write: &&Write| match value {
            Some(counter) => !write.removes && write.counter == counter,
            None => write.removes,
        };
        let replaced_by = |write: &Write| {
            let is_later = |other: &&Write| {
                other.called_at > write.ended_by && other.succeeded_at.is_some_and(|at| at < called_at)
            };
            writes.iter().rev().find(is_later).copied()
        };
        let mut replaced = None;
        for write in writes.iter().filter(explains_answer) {
            match replaced_by(write) {
                None => return None,
                Some(later) => replaced = Some((*write, later)),
            }
        }
        Some(match replaced {
            Some((write, later)) => format!("{write:?} was followed by {later:?}"),
            None => "this value was never Set".to_owned(),
        })
    }

    /// Records that a caller starts to fill a key; returns how many callers are now filling it.
    pub fn begin_fill(&mut self, key: usize) -> u64 {
        self.fills[key] += 1;
        self.fills[key]
    }

    /// Records that a caller has computed its value.
    pub fn end_fill(&mut self, key: usize) {
        self.fills[key] -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_must_not_have_been_replaced_by_a_later_successful_write() {
        let mut registers = Registers::new(1);
        assert!(registers.violation(0, None, 5).is_none() && registers.violation(0, Some(1), 5).is_some());
        registers.begin_write(0, 1, false, (10, 100));
        registers.end_write(0, 1, true, 20);
        assert!(registers.violation(0, None, 15).is_none(), "the Get and the Set are concurrent");
        assert!(registers.violation(0, None, 25).is_some() && registers.violation(0, Some(1), 25).is_none());
        registers.begin_write(0, 2, true, (30, 130));
        assert!(registers.violation(0, None, 35).is_none() && registers.violation(0, Some(1), 35).is_none());
        registers.end_write(0, 2, false, 40);
        assert!(
            registers.violation(0, None, 45).is_none() && registers.violation(0, Some(1), 45).is_none(),
            "a failed Remove may have an effect"
        );
        registers.begin_write(0, 3, false, (50, 150));
        registers.end_write(0, 3, true, 60);
        assert!(registers.violation(0, None, 65).is_some() && registers.violation(0, Some(1), 65).is_some());
    }
}
