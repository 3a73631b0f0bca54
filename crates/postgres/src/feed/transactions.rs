//! Assembles the messages of the replication stream into transactions.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::{Bytes, TryGetError};

use crate::feed::changes::Changes;
use crate::feed::pgoutput::{self, Output, Relation};
use crate::feed::rows::Dependents;
use crate::feed::sources::Sources;

/// The memory limit for the keys of in-progress transactions. Beyond it, their groups are flushed entirely.
const MAX_RUNNING_BYTES: usize = 16 << 20;

/// A committed transaction. It can arrive before it is visible to queries: see
/// [`Observer::seen`](super::observer::Observer::seen).
#[derive(Debug)]
pub struct Transaction {
    /// The transaction ID, without the epoch.
    pub number: u32,
    /// The end LSN, for [`Reader::confirm`](super::Reader::confirm).
    pub end: u64,
    /// The entries that it invalidates, according to `sources`.
    pub changes: Changes,
    sources: Arc<Sources>,
    /// The OIDs of the relations that it has changed.
    written: BTreeSet<u32>,
}

impl Transaction {
    /// Adds what it invalidates according to the `current` sources. It may have written to a partition that was not
    /// known yet, and have become visible only after that partition was checked for rows.
    pub fn add_to(&self, changes: &mut Changes, current: &Arc<Sources>) {
        changes.merge(&self.changes);
        if !Arc::ptr_eq(&self.sources, current) {
            current.add_missed(&self.sources, &self.written, changes);
        }
    }
}

/// The transactions that have not been received completely.
#[derive(Default)]
pub(super) struct Transactions {
    /// For the transactions that begin from now on.
    pub(super) sources: Arc<Sources>,
    relations: Relations,
    /// The committed transaction that is being received.
    committed: Option<(u32, Open)>,
    /// Streamed in-progress transactions with the tables as they see them, and the one that the next messages are of.
    running: HashMap<u32, (Open, Relations)>,
    stream: Option<u32>,
}

/// Each relation, with its dependents according to the sources that were last used for it.
type Relations = HashMap<u32, (Relation, Option<(Arc<Sources>, Dependents)>)>;

struct Open {
    changes: Changes,
    sources: Arc<Sources>,
    written: BTreeSet<u32>,
}

impl Open {
    fn new(sources: &Arc<Sources>) -> Self {
        Open { changes: Changes::default(), sources: Arc::clone(sources), written: BTreeSet::new() }
    }

    /// Returns `None` if the transaction has changed no published table.
    fn commit(self, number: u32, end: u64) -> Option<Transaction> {
        let Open { changes, sources, written } = self;
        (!written.is_empty()).then_some(Transaction { number, end, changes, sources, written })
    }
}

impl Transactions {
    /// True between the first and the last message of a committed transaction.
    pub(super) fn is_receiving(&self) -> bool {
        self.committed.is_some()
    }

    /// The in-progress transactions that will flush groups when they commit, with those groups.
    pub(super) fn pending_flushes(&self) -> Vec<(u32, Vec<Arc<str>>)> {
        let mut flushes = Vec::<(u32, Vec<_>)>::new();
        for (number, (open, _)) in &self.running {
            flushes.push((*number, open.changes.flushed_groups().cloned().collect()));
        }
        flushes.retain(|(_, groups)| !groups.is_empty());
        flushes
    }

    pub(super) fn bytes(&self) -> usize {
        let running: usize = self.running.values().map(|(open, _)| open.changes.size()).sum();
        running + self.committed.as_ref().map_or(0, |(_, open)| open.changes.size())
    }

    /// Replaces the keys of the in-progress transactions with flushes of their groups.
    pub(super) fn shrink(&mut self) {
        self.running.values_mut().for_each(|(open, _)| open.changes.shrink());
    }

    /// Processes one message, and returns the transaction that it completes, if any.
    pub(super) fn take(&mut self, body: Bytes, is_cut: bool) -> Result<Option<Transaction>, TryGetError> {
        let in_stream = self.stream.is_some();
        if is_cut {
            // A row that is too large to be read.
            self.with_table(pgoutput::relation_of_row(body, in_stream)?, Dependents::add_all);
            return Ok(None);
        }
        match pgoutput::read(body, in_stream)? {
            Output::Begin { transaction } => self.committed = Some((transaction, Open::new(&self.sources))),
            Output::Commit { end } => {
                return Ok(self.committed.take().and_then(|(number, open)| open.commit(number, end)));
            }
            Output::StreamStart { transaction } => {
                self.stream = Some(transaction);
                self.running
                    .entry(transaction)
                    .or_insert_with(|| (Open::new(&self.sources), Relations::new()));
            }
            Output::StreamStop => {
                self.stream = None;
                if self.bytes() > MAX_RUNNING_BYTES {
                    self.shrink();
                }
            }
            Output::StreamCommit { transaction, end } => {
                let Some((open, relations)) = self.running.remove(&transaction) else { return Ok(None) };
                self.relations.extend(relations);
                return Ok(open.commit(transaction, end));
            }
            // Keys from an aborted subtransaction are kept, since invalidating them is harmless.
            Output::StreamAbort { transaction, part } if part == transaction => {
                self.running.remove(&transaction);
            }
            Output::Relation(relation) => {
                let running = self.stream.and_then(|transaction| self.running.get_mut(&transaction));
                let relations = running.map_or(&mut self.relations, |(_, relations)| relations);
                relations.insert(relation.id, (relation, None));
            }
            Output::Row { relation, row } => {
                self.with_table(relation, |dependents, changes| dependents.add_row(&row, changes));
            }
            Output::Truncate { relations } => {
                relations.into_iter().for_each(|relation| self.with_table(relation, Dependents::add_all));
            }
            Output::StreamAbort { .. } | Output::Other => {}
        }
        Ok(None)
    }

    /// Records changes to a table in the current transaction.
    fn with_table(&mut self, relation: u32, add: impl FnOnce(&Dependents, &mut Changes)) {
        let running = self.stream.and_then(|transaction| self.running.get_mut(&transaction));
        let (open, relations) = match (running, &mut self.committed) {
            (Some((open, relations)), _) => (open, relations),
            (None, Some((_, open))) => (open, &mut self.relations),
            (None, None) => return,
        };
        open.written.insert(relation);
        let Some((relation, known)) = relations.get_mut(&relation) else { return };
        known.take_if(|(sources, _)| !Arc::ptr_eq(sources, &open.sources));
        let (_, dependents) = known.get_or_insert_with(|| {
            (Arc::clone(&open.sources), Dependents::of(relation, open.sources.of(relation.id)))
        });
        add(dependents, &mut open.changes);
    }
}
