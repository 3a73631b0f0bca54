//! Checks a history, and reduces a violation to the few operations that show it.

use std::fmt;
use std::time::Duration;

use crate::guarantee::Guarantee;
use crate::linearizability::is_linearizable;
use crate::operation::{Call, Operation, Outcome};
use crate::stale_reads::Writes;

/// A violation shows this many of its last operations, and the earlier writes that they may depend on.
const SHOWN: usize = 10;

/// The rule that a history breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Anomaly {
    /// The writes and atomic operations have no valid order, even without the reads.
    Writes,
    /// They have one, but none that explains the reads.
    Reads,
    /// A call was refused for lack of memory, although it needs none or the group may evict.
    Refusal,
    /// The search took too many steps, so a violation cannot be ruled out.
    Undecided,
}

/// A history that violates the guarantee.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The rule.
    pub anomaly: Anomaly,
    /// When the violation became certain.
    pub at: Duration,
    /// The history until then, without the reads that do not matter.
    pub operations: Vec<Operation>,
}

/// Checks the operations on one key, which was missing before them.
///
/// # Errors
/// If they violate the guarantee.
pub fn check(operations: &[Operation], guarantee: &Guarantee) -> Result<(), Violation> {
    let may_be_refused = |call: Call| call.may_need_memory() && guarantee.eviction.is_none();
    if let Some(refused) =
        operations.iter().find(|it| it.outcome == Outcome::Refused && !may_be_refused(it.call))
    {
        return Err(Violation { anomaly: Anomaly::Refusal, at: refused.ended, operations: vec![*refused] });
    }
    let is_relevant = |operation: &Operation| operation.may_write() || operation.reply().is_some();
    let mut operations: Vec<Operation> = operations.iter().copied().filter(is_relevant).collect();
    operations.sort_by_key(|operation| operation.called);
    let writes =
        || operations.iter().copied().filter(|operation| operation.call != Call::Get).collect::<Vec<_>>();
    match is_valid(&operations, guarantee) {
        Some(true) => Ok(()),
        _ if is_valid(&writes(), guarantee) == Some(false) => {
            Err(shrink(Anomaly::Writes, &writes(), guarantee))
        }
        Some(false) => Err(shrink(Anomaly::Reads, &operations, guarantee)),
        None => {
            let at = operations.last().map_or(Duration::ZERO, |last| last.called);
            Err(Violation { anomaly: Anomaly::Undecided, at, operations })
        }
    }
}

fn is_valid(operations: &[Operation], guarantee: &Guarantee) -> Option<bool> {
    if !guarantee.is_replicated {
        return is_linearizable(operations, guarantee);
    }
    let writes = Writes::of(operations, guarantee);
    let (overlapping, others): (Vec<Operation>, Vec<Operation>) =
        operations.iter().partition(|operation| operation.call == Call::Get && !writes.must_order(operation));
    if !overlapping.iter().all(|read| writes.explain(read)) {
        return Some(false);
    }
    is_linearizable(&others, guarantee)
}

/// Finds the shortest invalid prefix, and removes the reads that it does not need. Neither step can make a valid
/// history invalid.
fn shrink(anomaly: Anomaly, operations: &[Operation], guarantee: &Guarantee) -> Violation {
    let is_invalid = |operations: &[Operation]| is_valid(operations, guarantee) == Some(false);
    let mut ends: Vec<Duration> = operations.iter().filter_map(|it| it.reply().map(|_| it.ended)).collect();
    ends.sort_unstable();
    let first = ends.partition_point(|end| !is_invalid(&prefix(operations, *end)));
    let at = ends.get(first).or(ends.last()).copied().unwrap_or_default();
    let mut operations = prefix(operations, at);
    // Halving the number of reads that are removed at once saves most of the searches.
    let mut count = operations.len();
    while count > 0 {
        for start in (0..operations.len()).step_by(count).rev() {
            let stays =
                |(index, it): &(usize, &Operation)| it.may_write() || !(start..start + count).contains(index);
            let fewer: Vec<Operation> =
                operations.iter().enumerate().filter(stays).map(|(_, it)| *it).collect();
            if fewer.len() < operations.len() && is_invalid(&fewer) {
                operations = fewer;
            }
        }
        count /= 2;
    }
    Violation { anomaly, at, operations }
}

/// The history as it was at this time.
fn prefix(operations: &[Operation], at: Duration) -> Vec<Operation> {
    let as_then = |operation: &Operation| match operation.ended <= at {
        true => Some(*operation),
        false if operation.call == Call::Get => None,
        false => Some(Operation { ended: Duration::MAX, outcome: Outcome::Pending, ..*operation }),
    };
    operations.iter().filter(|operation| operation.called <= at).filter_map(as_then).collect()
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.anomaly {
            Anomaly::Writes => "writes are not linearizable",
            Anomaly::Reads => "reads contradict the order of writes",
            Anomaly::Refusal => "a call must not be refused",
            Anomaly::Undecided => "the history is too complex to check",
        })?;
        let (earlier, last) = self.operations.split_at(self.operations.len().saturating_sub(SHOWN));
        let since = last.first().map_or(Duration::ZERO, |first| first.called);
        let matters = |operation: &&Operation| {
            !operation.may_write()
                || operation.effective_by(&self.operations) >= since
                || operation.value().is_some_and(|value| last.iter().any(|it| it.value() == Some(value)))
        };
        let shown: Vec<&Operation> = earlier.iter().filter(matters).chain(last).collect();
        if shown.len() < self.operations.len() {
            write!(f, " ({} earlier writes are not shown)", self.operations.len() - shown.len())?;
        }
        shown.iter().try_for_each(|operation| write!(f, "\n    {operation}"))
    }
}
