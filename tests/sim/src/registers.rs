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
    /// The node that was called; `None` if the write has no deadline there.
    node: Option<usize>,
    called_at: u64,
    /// The latest time at which it may have ended.
    ended_by: u64,
    /// When it succeeded; `None` if it failed or its result is unknown.
    succeeded_at: Option<u64>,
}

/// Where and when a write was called.
#[derive(Clone, Copy, Debug)]
pub struct WriteCall {
    /// The node that was called.
    pub node: usize,
    /// The time of the call.
    pub called_at: u64,
    /// The write ends by this time, whatever its result, unless the node's host is suspended.
    pub ends_by: u64,
}

/// A caller that computes a value.
#[derive(Clone, Copy, Debug)]
struct Fill {
    counter: u64,
    /// When it asked for the fill lock.
    asked_at: u64,
}

/// All writes, by key.
#[derive(Clone, Debug)]
pub struct Registers {
    writes: Vec<Vec<Write>>,
    /// By key: the callers that are currently filling it.
    fills: Vec<Vec<Fill>>,
}

impl Registers {
    /// Registers for this many keys, none of which exists.
    #[must_use]
    pub fn new(keys: usize) -> Self {
        let initial =
            Write { counter: 0, removes: true, node: None, called_at: 0, ended_by: 0, succeeded_at: Some(0) };
        Registers { writes: vec![vec![initial]; keys], fills: vec![Vec::new(); keys] }
    }

    /// Records the start of a write.
    pub fn begin_write(&mut self, key: usize, counter: u64, removes: bool, call: WriteCall) {
        let WriteCall { node, called_at, ends_by } = call;
        let write =
            Write { counter, removes, node: Some(node), called_at, ended_by: ends_by, succeeded_at: None };
        self.writes[key].push(write);
    }

    /// Records that a node's host was suspended from `since` until `now`. The clock of deadlines has stopped meanwhile,
    /// so the node's unfinished writes have as much time left as before.
    pub fn record_suspend(&mut self, node: usize, since: u64, now: u64) {
        for write in self.writes.iter_mut().flatten() {
            if write.node == Some(node) && write.ended_by > since {
                write.ended_by += now - since.max(write.called_at);
            }
        }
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

    /// Records that a caller starts to compute the value with this counter. Returns false if another caller still holds
    /// the key's fill lock.
    ///
    /// The Fill counts as complete now, although its value is sent later: any successful write that starts from now on
    /// must win over it.
    pub fn begin_fill(&mut self, key: usize, counter: u64, asked_at: u64, now: u64) -> bool {
        // A Remove ends the lock. After a Set the key is not missing.
        let may_have_ended = |fill: &Fill| {
            self.writes[key]
                .iter()
                .any(|write| write.removes && write.ended_by >= fill.asked_at.min(asked_at))
        };
        let is_alone = self.fills[key].iter().all(may_have_ended);
        self.fills[key].push(Fill { counter, asked_at });
        let write =
            Write { counter, removes: false, node: None, called_at: now, ended_by: now, succeeded_at: None };
        self.writes[key].push(write);
        is_alone
    }

    /// Records that a caller has computed its value.
    pub fn end_fill(&mut self, key: usize, counter: u64) {
        self.fills[key].retain(|fill| fill.counter != counter);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(node: usize, called_at: u64) -> WriteCall {
        WriteCall { node, called_at, ends_by: called_at + 100 }
    }

    #[test]
    fn a_suspension_extends_only_the_unfinished_writes_of_its_node() {
        let mut registers = Registers::new(1);
        registers.begin_write(0, 1, false, call(0, 10));
        registers.end_write(0, 1, false, 20);
        registers.begin_write(0, 2, false, call(1, 30));
        registers.begin_write(0, 3, false, call(0, 40));
        registers.begin_write(0, 4, false, call(0, 60));
        registers.begin_write(0, 5, true, call(1, 500));
        registers.end_write(0, 5, true, 510);
        registers.record_suspend(0, 50, 1000);
        let allowed = |registers: &Registers, at| {
            [1, 2, 3, 4].map(|set| registers.violation(0, Some(set), at).is_none())
        };
        assert_eq!(allowed(&registers, 1010), [false, false, true, true]);

        // The third Set had 90 ms left, and the fourth all 100.
        registers.begin_write(0, 6, true, call(1, 1095));
        registers.end_write(0, 6, true, 1096);
        assert_eq!(allowed(&registers, 1097), [false, false, false, true]);
    }

    #[test]
    fn an_answer_must_not_have_been_replaced_by_a_later_successful_write() {
        let mut registers = Registers::new(1);
        assert!(registers.violation(0, None, 5).is_none() && registers.violation(0, Some(1), 5).is_some());
        registers.begin_write(0, 1, false, call(0, 10));
        registers.end_write(0, 1, true, 20);
        assert!(registers.violation(0, None, 15).is_none(), "the Get and the Set are concurrent");
        assert!(registers.violation(0, None, 25).is_some() && registers.violation(0, Some(1), 25).is_none());
        registers.begin_write(0, 2, true, call(0, 30));
        assert!(registers.violation(0, None, 35).is_none() && registers.violation(0, Some(1), 35).is_none());
        registers.end_write(0, 2, false, 40);
        assert!(
            registers.violation(0, None, 45).is_none() && registers.violation(0, Some(1), 45).is_none(),
            "a failed Remove may have an effect"
        );
        registers.begin_write(0, 3, false, call(0, 50));
        registers.end_write(0, 3, true, 60);
        assert!(registers.violation(0, None, 65).is_some() && registers.violation(0, Some(1), 65).is_some());
    }
}
