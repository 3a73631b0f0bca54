//! Applies a command to its key's latest value, and appends the result to the log.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::operation::{Expiry, Update};
use groupcache_cluster::write_deadlines::WriteDeadlines;
use groupcache_store::cache::{ManualCache, Size};
use groupcache_store::metadata::{Item, Metadata};
use groupcache_store::value::{Entry, Key, Outcome};
use tokio::time::Instant;

use crate::fill_locks::{Acquisition, Contention, FillLocks, FillResult, LockState};
use crate::layout::Epoch;
use crate::memory::context::Context;
use crate::memory::manager::MemoryManager;
use crate::memory::reservations::{NoMemory, RequestCount};
use crate::program::Program;
use crate::replication::log::{Change, Commit};
use crate::replication::stream::{Draft, Ttl};
use crate::table::TooLarge;
use crate::wire::command::{CallId, Command, Reply, Value};

/// A command at its primary.
pub(crate) struct Job<'a> {
    /// The layout by which it was routed.
    pub(crate) epoch: Epoch,
    pub(crate) key: &'a Key,
    pub(crate) command: &'a Command,
    /// Decides an update as its caller would.
    pub(crate) program: Option<&'a Program>,
    /// `None` for a caller on this node that is asked nothing.
    pub(crate) id: Option<CallId>,
    /// `None` for a caller on this node.
    pub(crate) forwarder: Option<Forwarder<'a>>,
    /// The attempt of a forwarded command expires at its origin, not here.
    pub(crate) deadlines: WriteDeadlines,
}

/// The node that has forwarded a command.
#[derive(Clone, Copy)]
pub(crate) struct Forwarder<'a> {
    pub(crate) name: &'a str,
    /// A time that this node's clock had reached when the command was sent.
    pub(crate) sent: u64,
}

/// The answer of the caller of [`Command::Update`].
pub(crate) struct Decision {
    pub(crate) update: Update,
    /// The value that the caller was shown.
    pub(crate) shown: Option<Draft>,
}

/// A command that has its place in the order of its key.
pub(crate) struct Evaluated {
    /// The caller gets it only after the commit (O1).
    pub(crate) reply: Reply,
    pub(crate) has_written: bool,
    pub(crate) commit: Commit,
    /// The fill lock that another caller holds.
    pub(crate) contention: Option<Contention>,
}

impl Evaluated {
    pub(crate) fn not_applied() -> Self {
        Evaluated { reply: Reply::NotApplied, has_written: false, commit: Commit::Done, contention: None }
    }
}

/// A command has changed nothing, and must be evaluated again when its memory is reserved (E4).
pub(crate) struct AwaitsMemory;

/// What a command does to its key, and what it answers.
struct CommandEffect<'a> {
    update: Update,
    /// With `None`, a value keeps its metadata if its bytes stay the same.
    metadata: Option<&'a Metadata>,
    reply: Reply,
    contention: Option<Contention>,
}

impl<'a> CommandEffect<'a> {
    fn new(update: Update, metadata: Option<&'a Metadata>, reply: Reply) -> Self {
        CommandEffect { update, metadata, reply, contention: None }
    }

    fn keep(reply: Reply) -> Self {
        Self::new(Update::Keep, None, reply)
    }

    fn store(value: &'a Value) -> Self {
        let update = Update::Store(value.bytes.clone(), Expiry::After(value.ttl));
        Self::new(update, Some(&value.metadata), Reply::Done)
    }
}

/// The parts of the locked replica that a command works on.
pub(crate) struct Evaluator<'a> {
    pub(crate) context: Context<'a>,
    pub(crate) memory: Option<&'a mut MemoryManager>,
    /// The requests for memory before the command arrived.
    pub(crate) requests: RequestCount,
    pub(crate) fill_locks: &'a mut FillLocks,
}

impl Evaluator<'_> {
    pub(crate) fn evaluate(
        mut self,
        job: &Job<'_>,
        decision: Option<&Decision>,
    ) -> Result<Evaluated, AwaitsMemory> {
        let result = match self.order(job, decision) {
            Ok(evaluated) => Ok(evaluated),
            Err(NoMemory::Awaited) => Err(AwaitsMemory),
            Err(NoMemory::Refused) => Ok(Evaluated { reply: Reply::Full, ..Evaluated::not_applied() }),
        };
        if let Some(memory) = self.memory {
            memory.send_requests(&mut self.context);
        }
        result
    }

    fn order(&mut self, job: &Job<'_>, decision: Option<&Decision>) -> Result<Evaluated, NoMemory> {
        let mut growth = Size::ZERO;
        // A fill ends its lock, so it could not be evaluated a second time.
        if let Command::Fill(id, Some(value)) = job.command
            && self.fill_locks.is_current(job.key, *id)
        {
            let size =
                ManualCache::entry_size(job.key.as_bytes().len(), value.metadata.len(), value.bytes.len());
            growth = self.reserve(job.key, size)?;
        }
        let shown = decision.and_then(|decision| decision.shown.clone());
        let present = match job.command {
            Command::Set(_) => None,
            // A value that has expired since it was shown still passes its expiry on.
            _ => self.context.log.latest(job.key, self.context.now).or(shown),
        };
        let item = present.clone().map(|draft| draft.into_item(self.context.now));
        let CommandEffect { update, metadata, mut reply, contention } = self.effect(job, item, decision);
        let change = match update {
            Update::Keep => Change::Keep,
            Update::Remove => Change::Write(None),
            Update::Store(bytes, expiry) => match self.context.contents.check_size(job.key, bytes.len()) {
                Ok(()) => Change::Write(Some(self.draft(bytes, expiry, metadata, present))),
                Err(TooLarge { bytes, limit }) => {
                    reply = Reply::TooLarge { bytes, limit };
                    Change::Keep
                }
            },
        };
        match (&change, job.command) {
            // O6 must not fail for lack of memory.
            (_, Command::Fill(..) | Command::Rewrite) | (Change::Write(None) | Change::Recall, _) => {}
            (Change::Write(Some(draft)), _) => growth = self.reserve(job.key, draft.size(job.key))?,
            // O11: the reply may say that the key is missing, so it waits until no replica has the entry.
            (Change::Keep, _) if self.context.log.awaits_delete(job.key, self.context.now) => {
                self.context.log.expire(job.key, self.context.now);
            }
            (Change::Keep, _) => self.context.table.note_use(self.context.contents, job.key.as_bytes()),
        }
        let has_written = matches!(change, Change::Write(_));
        if has_written && *job.command != Command::Rewrite {
            self.fill_locks.note_write(job.key);
        }
        // Backups record only forwarded calls: a local caller does not outlive this primary to ask them (O7).
        let call = job.forwarder.and(job.id);
        // A read is appended, too, because it may have seen a write that has not committed.
        let commit = self.context.log.append(job.key, change, call, self.context.now);
        self.context.log.note_growth(job.key, growth);
        Ok(Evaluated { reply, has_written, commit, contention })
    }

    fn reserve(&mut self, key: &Key, size: Size) -> Result<Size, NoMemory> {
        match &mut self.memory {
            Some(memory) => memory.reserve_write(&mut self.context, key, size, self.requests),
            None => Ok(Size::ZERO),
        }
    }

    fn effect<'j>(
        &mut self,
        job: &Job<'j>,
        item: Option<Item>,
        decision: Option<&Decision>,
    ) -> CommandEffect<'j> {
        let lock_time = self.context.contents.settings.load_timeout;
        let done_if = |is_known| CommandEffect::keep(if is_known { Reply::Done } else { Reply::Lapsed });
        match job.command {
            Command::Lock(id) if item.is_none() => self.lock(job.key, *id, lock_time),
            Command::Get | Command::Lock(_) => {
                CommandEffect::keep(Reply::Found(item.map(|item| Value::of(&item, self.context.now))))
            }
            Command::Exists => CommandEffect::keep(Reply::Existed(item.is_some())),
            Command::Set(value) => CommandEffect::store(value),
            Command::Remove => CommandEffect::new(Update::Remove, None, Reply::Existed(item.is_some())),
            Command::Apply(operation, metadata) => {
                let (update, result) = operation.decide(item.as_deref());
                CommandEffect::new(
                    update,
                    metadata.as_ref(),
                    result.map_or_else(Reply::AddFailed, Reply::Effect),
                )
            }
            Command::Update(metadata) => match decision {
                Some(decision) => CommandEffect::new(decision.update.clone(), metadata.as_ref(), Reply::Done),
                None => CommandEffect::keep(Reply::NotApplied),
            },
            Command::Rewrite => {
                let update = match item {
                    Some(item) => Update::Store(Value::of(&item, self.context.now).bytes, Expiry::Keep),
                    None => Update::Remove,
                };
                CommandEffect::new(update, None, Reply::Done)
            }
            Command::Extend(id) => done_if(self.fill_locks.extend(job.key, *id, lock_time, Instant::now())),
            Command::Unlock(id) => done_if(self.fill_locks.release(job.key, *id, Instant::now())),
            Command::Fill(id, value) => self.fill(job.key, *id, value.as_ref()),
        }
    }

    fn lock(&mut self, key: &Key, id: u64, time: Duration) -> CommandEffect<'static> {
        match self.fill_locks.acquire(key, id, time, Instant::now()) {
            Acquisition::Granted => CommandEffect::keep(Reply::Locked(time)),
            Acquisition::Contended(contention) => {
                CommandEffect { contention: Some(contention), ..CommandEffect::keep(Reply::Busy) }
            }
            Acquisition::Refused => CommandEffect::keep(Reply::NotApplied),
        }
    }

    fn fill<'v>(&mut self, key: &Key, id: u64, value: Option<&'v Value>) -> CommandEffect<'v> {
        let end = if value.is_some() { LockState::Ended } else { LockState::KeyMissing };
        match self.fill_locks.fill(key, id, end) {
            FillResult::Current => value.map_or(CommandEffect::keep(Reply::Done), CommandEffect::store),
            FillResult::Outdated => CommandEffect::keep(Reply::Done),
            FillResult::UnknownLock => CommandEffect::keep(Reply::Lapsed),
        }
    }

    fn draft(
        &self,
        bytes: Bytes,
        expiry: Expiry,
        metadata: Option<&Metadata>,
        present: Option<Draft>,
    ) -> Draft {
        let unchanged = present.as_ref().filter(|present| present.item.value() == Some(&bytes[..]));
        let metadata = metadata.or(unchanged.map(|draft| &draft.item.metadata)).cloned().unwrap_or_default();
        let mut expires = None;
        let ttl = match (expiry, present) {
            (Expiry::After(ttl), _) => self.new_ttl(ttl),
            (Expiry::Keep, None) => self.new_ttl(None),
            (Expiry::Keep, Some(present)) => match present.ttl {
                Ttl::Own(ttl) | Ttl::Inherited(ttl) => Ttl::Inherited(ttl),
                Ttl::Running => {
                    expires = present.item.expires;
                    Ttl::Running
                }
            },
        };
        let entry =
            Entry { outcome: Outcome::Value(bytes), loaded: self.context.now, expires, source_version: None };
        Draft { item: Item { entry, metadata }, ttl }
    }

    /// The shorter of this TTL and the group's. It has no jitter: without a loader, expiry causes no stampede.
    fn new_ttl(&self, requested: Option<Duration>) -> Ttl {
        match requested.into_iter().chain(self.context.contents.settings.ttl).min() {
            Some(ttl) if self.context.now.checked_add(ttl).is_some() => Ttl::Own(ttl),
            _ => Ttl::Running,
        }
    }
}
