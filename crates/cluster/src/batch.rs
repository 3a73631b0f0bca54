//! Collects the results of a batch of keys within a memory budget.

use futures::StreamExt;
use futures::future::{AbortHandle, abortable};

use crate::answer::{Answer, GetFailure};
use crate::budget::ValueBudget;
use crate::concurrent::Concurrent;

type GetResult = Result<Answer, GetFailure>;

/// The bytes of the value and its metadata in a result.
pub fn value_bytes(result: &GetResult) -> usize {
    result.as_ref().map_or(0, Answer::bytes)
}

/// Counts the values of one call against its budget, in the order of their keys.
pub struct Tally<B> {
    bytes: usize,
    is_full: bool,
    budget: B,
}

impl<B: ValueBudget> Tally<B> {
    /// Starts without values.
    pub fn new(budget: B) -> Self {
        Tally { bytes: 0, is_full: false, budget }
    }

    /// Counts the next result, and returns whether the call keeps it: if it fits, or is that of the first key.
    #[inline]
    pub fn admit(&mut self, result: &GetResult, is_first: bool) -> bool {
        self.bytes += value_bytes(result);
        self.is_full = !self.budget.holds(self.bytes);
        !self.is_full || is_first
    }

    /// True if the last result has exceeded the budget, so that no more may follow.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// The budget, for a [`Batch`] that continues the call.
    pub fn into_budget(self) -> B {
        self.budget
    }
}

/// The keys of one call that can still be answered: the longest prefix whose values fit the budget.
pub struct Batch<'a> {
    /// Bytes of each key's value; 0 until it has arrived.
    bytes: Vec<usize>,
    total: usize,
    budget: &'a mut dyn ValueBudget,
}

impl<'a> Batch<'a> {
    /// A batch of keys with the bytes of their cached values, 0 for missing keys.
    pub fn new(bytes: Vec<usize>, budget: &'a mut dyn ValueBudget) -> Self {
        let mut batch = Batch { total: bytes.iter().sum(), bytes, budget };
        batch.drop_excess();
        batch
    }

    /// How many keys can still be answered.
    pub fn answerable(&self) -> usize {
        self.bytes.len()
    }

    /// Records values that have arrived, as the position of a key and the bytes of its value. They replace what
    /// was recorded for that position.
    pub fn add_values(&mut self, values: impl IntoIterator<Item = (usize, usize)>) {
        for (place, bytes) in values {
            if let Some(known) = self.bytes.get_mut(place) {
                self.total = self.total - *known + bytes;
                *known = bytes;
            }
        }
        self.drop_excess();
    }

    /// Drops keys from the end until the remaining values fit. The first key always stays.
    fn drop_excess(&mut self) {
        while !self.budget.holds(self.total) && self.bytes.len() > 1 {
            let last = self.bytes.iter().rposition(|bytes| *bytes > 0).unwrap_or_default();
            self.bytes.truncate(last.max(1));
            self.total = self.bytes.iter().sum();
        }
    }

    /// Waits for the flights, each of which answers the keys at its positions, and returns their results in order. A
    /// flight is dropped as soon as its keys no longer fit the budget, so that one slow key does not delay the rest.
    /// At most `window` flights run at a time, and the next one starts when any of them ends.
    pub async fn collect_results<T, F>(
        &mut self,
        flights: Vec<(Vec<usize>, F)>,
        window: usize,
    ) -> Vec<Option<(GetResult, T)>>
    where
        F: Future<Output = (GetResult, T)>,
    {
        let mut results: Vec<Option<(GetResult, T)>> = flights.iter().map(|_| None).collect();
        let mut places = Vec::with_capacity(results.len());
        let mut abort_handles = Vec::with_capacity(results.len());
        let mut running = Concurrent::default();
        let mut waiting = flights.into_iter().enumerate();
        loop {
            while running.len() < window
                && let Some((index, (at, flight))) = waiting.next()
            {
                if at[0] < self.answerable() {
                    let (flight, handle) = abortable(async move { (index, flight.await) });
                    places.push(at);
                    abort_handles.push(handle);
                    running.push(flight);
                }
            }
            let Some(ended) = running.next().await else { break };
            // An error means that the flight was dropped.
            let Ok((index, end)) = ended else { continue };
            if index >= abort_handles.len() {
                continue;
            }
            let bytes = value_bytes(&end.0);
            results[index] = Some(end);
            self.add_values(places[index].iter().map(|place| (*place, bytes)));
            let answerable = places.partition_point(|at| at[0] < self.answerable());
            if answerable < abort_handles.len() {
                abort_handles.drain(answerable..).for_each(|handle: AbortHandle| handle.abort());
                results[answerable..].fill_with(|| None);
            }
        }
        results
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_keys_whose_values_fit_together_are_answered() {
        let mut budget = 10;
        let mut batch = Batch::new(vec![0, 4, 0, 4, 0, 4], &mut budget);
        assert_eq!(batch.answerable(), 5, "the last value has none");
        batch.add_values([(0, 1), (4, 1)]);
        assert_eq!(batch.answerable(), 5);
        batch.add_values([(2, 1)]);
        assert_eq!(batch.answerable(), 4, "the value that is asked for twice is answered twice");
        batch.add_values([(0, 100)]);
        assert_eq!(batch.answerable(), 1, "the first always fits");
    }
}
