//! A running command with keys: resolves the groups of its keys and gets their values.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use ahash::AHasher;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Either, try_join_all};
use groupcache_cluster::answer::Answer;
use groupcache_cluster::operation::{Action, Operation, Update};
use groupcache_key_value::program::{Decided, Program};
use groupcache_key_value::results::{Applied, Returning, Summary};
use groupcache_member::cluster::MAX_KEYS;
use groupcache_memory::refusals::Reason;
use groupcache_ports::deadlines;
use groupcache_ports::outgoing::buffered::{BufferReservation, wait_for_buffer};
use groupcache_ports::outgoing::{SMALL_BYTES, SendPermit, UnsentResponses};
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Entry;
use tokio::time::Instant;

use crate::access::Caller;
use crate::access::rules::Verb;
use crate::calls::incoming::BudgetExhausted;
use crate::calls::reads::{Admitted, ManyEnd, ManyResults, Read, Reader};
use crate::calls::writes::{self, Writer};
use crate::calls::{CallError, CallerCalls, MAX_MANY_BYTES};
use crate::redis::RedisServer;
use crate::redis::database::{Prefix, split_prefix};
use crate::redis::draft::Draft;
use crate::redis::key_list::KeyList;
use crate::redis::keys::{EVERYTHING, Keys};
use crate::redis::program::{self, Code, Output, Task};
use crate::redis::reply::{Reply, excerpt};
use crate::redis::request::Words;
use crate::redis::tracking::{OwnWrites, TrackedName};
use crate::redis::watch::{GroupKey, Watch};

/// The keys of one command whose primaries are asked at the same time.
const CONCURRENT_SUMMARIES: usize = 64;

/// State shared by all commands of a connection.
pub(super) struct Connection {
    pub(super) server: RedisServer,
    pub(super) unsent: UnsentResponses,
    /// The client's id at the tracker, if it wants no invalidations for its own writes (NOLOOP).
    pub(super) noloop_id: Option<u64>,
}

/// A running command with keys.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) connection: Arc<Connection>,
    pub(super) caller: Option<Caller>,
    /// True if the client may cache what this command reads, and so is notified when that changes or expires.
    pub(super) tracks: bool,
    /// True if other commands of the client run at the same time. Their replies may come first, so this command holds
    /// no permit that one of them may need.
    pub(super) is_concurrent: bool,
    /// Set when a read is repeated for lack of memory: what it waits for. No other command of the client holds any
    /// then.
    pub(super) awaited_bytes: Option<usize>,
    /// What the client watches, if anything.
    pub(super) watch: Option<Watch>,
    /// In an atomic transaction or a script: the working copy of the command's only key, used instead of the cache.
    pub(super) draft: Option<Arc<Draft>>,
    /// True if the command runs on a thread for blocking work, where it may take long.
    pub(super) may_block: bool,
    /// The version of the protocol that the client speaks.
    pub(super) version: u8,
    /// When all of its waits end.
    pub(super) deadline: Instant,
    /// The name of the command and its arguments.
    pub(super) words: Words,
}

/// The result of a command.
pub(super) struct CommandResult {
    pub(super) reply: Reply,
    /// The size of the values that need a permit before the reply is sent.
    pub(super) bytes: usize,
    /// Memory for these values until then.
    pub(super) buffers: Vec<BufferReservation>,
    /// The permit for all other values, to be kept until the reply is sent.
    pub(super) permit: Option<SendPermit>,
    /// The keys whose values a client may keep, and until when.
    pub(super) copies: Vec<(TrackedName, Instant)>,
    /// The items that follow a reply that is only the beginning of an array. They are encoded as they are sent.
    pub(super) listed: Option<Box<KeyList>>,
}

impl From<Reply> for CommandResult {
    fn from(reply: Reply) -> Self {
        CommandResult { reply, bytes: 0, buffers: Vec::new(), permit: None, copies: Vec::new(), listed: None }
    }
}

/// The result of a command that may write its key.
pub(super) struct Updated {
    pub(super) result: CommandResult,
    has_written: bool,
}

/// Why a command has no result.
pub(super) enum Failure {
    /// The arguments are invalid.
    Refused(Reply),
    Call(CallError),
    /// There is no memory for values of about this size. A read is repeated when its reply is the next.
    NoMemory(usize),
    /// A transaction or a script takes too long for a worker thread of the runtime.
    TooSlow,
}

impl From<Reply> for Failure {
    fn from(refused: Reply) -> Self {
        Failure::Refused(refused)
    }
}

impl<E: Into<CallError>> From<E> for Failure {
    fn from(error: E) -> Self {
        Failure::Call(error.into())
    }
}

impl From<Failure> for Reply {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Refused(reply) => reply,
            Failure::Call(error) => Reply::failure(&error),
            Failure::NoMemory(_) => Reply::failure(&BudgetExhausted.into()),
            Failure::TooSlow => Reply::error("EXECABORT Transaction discarded: it runs too long; split it"),
        }
    }
}

/// The result of a command, or a future for it.
pub(super) type Running = Either<CallResult, BoxFuture<'static, CallResult>>;
pub(super) type RunWithKeys = fn(&Call) -> Running;
pub(super) type CallResult = Result<CommandResult, Failure>;

/// Wraps a result that is not ready yet.
pub(super) fn later(result: impl Future<Output = CallResult> + Send + 'static) -> Running {
    Either::Right(Box::pin(result))
}

/// The deadline of what starts now. Redis clients state no timeout, so it is the longest.
pub(super) fn new_deadline() -> Instant {
    deadlines::deadline(None)
}

/// The keys of one group, with their positions in the command.
type GroupKeys<'k> = (Cow<'k, str>, Vec<usize>, Vec<&'k [u8]>);

/// The groups that have admitted a command. Each decides once, or a command with many keys would always be shed.
type AdmittedGroups<'k> = Vec<(Cow<'k, str>, Admitted)>;

impl Call {
    pub(super) fn calls(&self) -> CallerCalls<'_> {
        self.connection.server.calls.of(self.caller)
    }

    /// The working copy on which the command runs, if any.
    ///
    /// # Errors
    /// If there is one, and the caller lacks one of these permissions.
    pub(super) fn draft_for(&self, verbs: &[Verb]) -> Result<Option<&Draft>, CallError> {
        let Some(draft) = &self.draft else { return Ok(None) };
        verbs.iter().try_for_each(|verb| self.calls().allow(*verb, &draft.settings.name))?;
        Ok(Some(draft))
    }

    /// Runs a command of a transaction or a script. It does not wait, because a draft needs no other node.
    pub(super) fn run_on_draft(&self, run: RunWithKeys, words: Words) -> CallResult {
        let result = match run(&Call { words, ..self.clone() }) {
            Either::Left(result) => Some(result),
            Either::Right(result) => result.now_or_never(),
        };
        result.ok_or_else(|| Reply::error("ERR this command cannot run atomically with others"))?
    }

    /// The time to which TTLs refer.
    pub(super) fn now(&self) -> Instant {
        self.draft.as_ref().map_or_else(|| self.connection.server.calls.now(), |draft| draft.now)
    }

    /// Tells the tracker that the client is about to write these keys, if it has asked for NOLOOP.
    pub(super) fn announce_writes(&self, group: &str, keys: &[Bytes]) -> OwnWrites<'_> {
        let Connection { server, noloop_id, .. } = &*self.connection;
        let client = noloop_id.and_then(|id| Some((id, server.calls.canonical_name(group)?)));
        OwnWrites::announce(&server.tracker, client, keys)
    }

    /// Atomically reads and replaces the command's key. `decide` returns the command's reply, because the key's
    /// primary may run the whole command instead.
    pub(super) async fn update(
        &self,
        mut decide: impl FnMut(Option<&Entry>) -> (Update, Reply),
    ) -> CallResult {
        if let Some(draft) = self.draft_for(&[Verb::Set, Verb::Get])? {
            return Ok(draft.update(decide)?.into());
        }
        let (group_name, key_bytes) = self.split_key(&self.words[1])?;
        let (group, key) = Writer::new(self.calls(), &group_name).updatable(key_bytes.clone())?;
        let name = (Arc::clone(&group.settings().name), key_bytes);
        let decide = |present: Option<&Entry>| {
            self.note_read(&self.words[1], present);
            let (update, reply) = decide(present);
            let has_written = update != Update::Keep;
            (update, Updated { result: reply.into(), has_written })
        };
        let program = self.program(&name.0, Task::Command(program::slices(&self.words)));
        let own = self.announce_writes(&name.0, std::slice::from_ref(&name.1));
        let sent = Instant::now();
        let updated = match writes::update(&group, key, program, decide, self.deadline).await? {
            Decided::Here(updated) => updated,
            Decided::AtPrimary(output) => self.read_output(&name, &output, sent)?,
        };
        if updated.has_written {
            own.confirm();
        }
        Ok(updated.result)
    }

    /// The task as a program for a primary of this group; `None` if it must run on this node.
    pub(super) fn program(&self, group: &str, task: Task<'_>) -> Option<Program> {
        let RedisServer { calls, database, .. } = &self.connection.server;
        // The primary does not know the client. These two permissions allow every command on a draft.
        let may = |verb| calls.access().permits(self.caller.as_ref(), verb, group);
        if !may(Verb::Get) || !may(Verb::Set) || task.is_too_long() {
            return None;
        }
        let is_read_only = matches!(task, Task::Watch);
        let code = program::encode(&Code { database: database.number, tracks: self.tracks, task })?;
        Some(Program { code, is_read_only })
    }

    /// The result of a program that was `sent` to the primary of `key` at that time.
    pub(super) fn read_output(&self, key: &GroupKey, output: &[u8], sent: Instant) -> Result<Updated, Reply> {
        let invalid = || Reply::error("ERR outcome unknown: the key's primary has sent an invalid result");
        let Output { reply, bytes, copies, existed, has_written } =
            program::decode(output).ok_or_else(invalid)?;
        if let Some(watch) = &self.watch {
            watch.note_presence(key, existed);
        }
        let copy =
            |(name, ttl)| Some((self.tracked_name(&Bytes::copy_from_slice(name))?, sent.checked_add(ttl)?));
        let copies = copies.into_iter().filter_map(copy).collect();
        let reply = program::from_tokens(&reply).ok_or_else(invalid)?;
        Ok(Updated { result: CommandResult { bytes, copies, ..reply.into() }, has_written })
    }

    /// Applies an atomic operation to the command's key.
    pub(super) async fn apply(
        &self,
        operation: impl Into<Operation>,
        returning: Returning,
    ) -> Result<Applied, CallError> {
        let operation = operation.into();
        if let Some(draft) = self.draft_for(&[Verb::Set, Verb::Get])? {
            return Ok(draft.update(|present| operation.decide(present))??.into());
        }
        let (group, key) = self.split_key(&self.words[1])?;
        let own = self.announce_writes(&group, std::slice::from_ref(&key));
        let result = Writer::new(self.calls(), &group)
            .apply(key, &operation, Metadata::NONE, returning, self.deadline)
            .await;
        if let Err(CallError::Add(_)) = result {
            self.note_presence(&self.words[1], true);
        }
        let applied = result?;
        self.note_presence(&self.words[1], applied.former.is_some());
        if has_written(&operation.action, &applied) {
            own.confirm();
        }
        Ok(applied)
    }

    /// Resolves a name to its canonical group and key, so that all names of a key compare equal.
    pub(super) fn group_key(&self, name: &Bytes) -> Result<GroupKey, CallError> {
        let (group, key) = self.split_key(name)?;
        Ok((self.connection.server.calls.canonical_name(&group).unwrap_or_else(|| group.into()), key))
    }

    /// Hashes of its keys, the same for all names of a key.
    pub(super) fn key_hashes(&self, keys: Keys) -> Vec<u64> {
        let hash = |key| {
            let mut hasher = AHasher::default();
            self.group_key(key).ok().hash(&mut hasher);
            hasher.finish()
        };
        match keys {
            Keys::Everything => vec![EVERYTHING],
            // Cheaper than tracking each key.
            _ if self.words.len() > 2 * MAX_KEYS => vec![EVERYTHING],
            keys => keys.of(&self.words).map(hash).collect(),
        }
    }

    /// Gets all keys in their order, and passes them with their answers to `add`, a chunk at a time. Returns what that
    /// has collected, the size of the values and memory for them. If one key fails, the command fails: nil would mean
    /// that there is no such key.
    pub(super) async fn answers<T: Default>(
        &self,
        keys: &[Bytes],
        add: impl Fn(&mut T, &[Bytes], Vec<Answer>),
    ) -> Result<(T, usize, Vec<BufferReservation>), Failure> {
        let Connection { server, unsent, .. } = &*self.connection;
        let max_bytes = server.max_transaction_bytes;
        let (group, _) = self.split_name(&keys[0])?;
        let mut needed = self.awaited_bytes.unwrap_or(0);
        loop {
            let mut buffer = wait_for_buffer(unsent, &group, needed, max_bytes, self.deadline).await?;
            let mut collected = T::default();
            let mut bytes = 0;
            let mut answered = 0;
            let mut end = ManyEnd::Complete;
            let mut admitted = Vec::new();
            for names in keys.chunks(MAX_KEYS) {
                if answered > 0 {
                    // Hits never wait, and a long command must not delay other clients.
                    tokio::task::yield_now().await;
                }
                let answers;
                (answers, end) = self.first_answers(names, &mut admitted, &mut buffer).await?;
                answered += answers.len();
                if end != ManyEnd::Complete {
                    break;
                }
                bytes += answers.iter().map(|answer| answer.entry.value_bytes()).sum::<usize>();
                add(&mut collected, names, answers);
            }
            match end {
                ManyEnd::Complete => {
                    buffer.release_unused();
                    return Ok((
                        collected,
                        bytes,
                        if bytes < SMALL_BYTES { Vec::new() } else { vec![buffer] },
                    ));
                }
                ManyEnd::TooLarge => return Err(self.reply_too_large()),
                ManyEnd::NoMemory => needed = buffer.next_size(answered, keys.len()),
            }
            if self.awaited_bytes.is_none() {
                return Err(Failure::NoMemory(needed));
            }
        }
    }

    /// Gets as many keys as `buffer` can hold.
    async fn first_answers<'k>(
        &self,
        keys: &'k [Bytes],
        admitted: &mut AdmittedGroups<'k>,
        buffer: &mut BufferReservation,
    ) -> Result<(Vec<Answer>, ManyEnd), CallError> {
        let ([name], None, true) = (keys, &self.draft, admitted.is_empty()) else {
            return self.read(keys, admitted, |answer| answer, Some(buffer)).await;
        };
        let (group, key) = self.split_key(name)?;
        let reader = Reader::open(self.calls(), &group)?;
        let read = reader.begin(&key, None)?;
        let answer = reader.finish(read, key, self.deadline).await?;
        self.note_read(name, Some(&answer.entry));
        let bytes = answer.entry.value_bytes();
        let end = if buffer.grow(bytes) { ManyEnd::Complete } else { ManyEnd::NoMemory };
        buffer.keep(bytes);
        Ok((vec![answer], end))
    }

    /// The failure of a command whose values exceed the limit of one reply. Counts it.
    pub(super) fn reply_too_large(&self) -> Failure {
        let server = &self.connection.server;
        server.calls.count_refusal(Reason::TooLarge);
        let limit = server.max_transaction_bytes;
        Reply::error(format!(
            "ERR the values and their metadata are more than {limit} bytes together; ask for fewer keys at a time"
        ))
        .into()
    }

    /// The memory for a value until its reply has a permit. A small one needs none.
    pub(super) fn buffers_for(&self, group: &str, bytes: usize) -> Result<Vec<BufferReservation>, Failure> {
        if bytes < SMALL_BYTES {
            return Ok(Vec::new());
        }
        let mut buffer = self.connection.unsent.buffer_reservation(group, bytes);
        if !buffer.grow(bytes) {
            return Err(Failure::NoMemory(bytes));
        }
        Ok(vec![buffer])
    }

    /// Like [`Self::answers`], but returns only the value lengths (`None` for missing keys), so their total is
    /// unlimited.
    pub(super) async fn lengths(&self, keys: &[Bytes]) -> Result<Vec<Option<usize>>, CallError> {
        if let [name] = keys {
            return Ok(vec![self.summary(name).await?.map(|summary| summary.bytes)]);
        }
        let groups = self.connection.server.calls.groups();
        let is_key_value =
            |(group, ..): &GroupKeys<'_>| groups.get(&**group).is_some_and(|group| group.is_key_value());
        // Loads are batched.
        if self.draft.is_some() || !self.by_group(keys)?.iter().all(is_key_value) {
            let length = |answer: Answer| answer.entry.value().map(<[u8]>::len);
            let (lengths, _) = self.read(keys, &mut Vec::new(), length, None).await?;
            return Ok(lengths);
        }
        // Once for the command, or one with many keys would always be shed.
        let admitted = Reader::open(self.calls(), &self.split_name(&keys[0])?.0)?.admit(None)?;
        let mut lengths = Vec::with_capacity(keys.len());
        for names in keys.chunks(CONCURRENT_SUMMARIES) {
            if !lengths.is_empty() {
                tokio::task::yield_now().await;
            }
            let summaries =
                try_join_all(names.iter().map(|name| self.summarize(name, Some(admitted)))).await?;
            lengths.extend(summaries.into_iter().map(|summary| Some(summary?.bytes)));
        }
        Ok(lengths)
    }

    /// The length and the TTL of a value; `None` for a missing key.
    pub(super) async fn summary(&self, name: &Bytes) -> Result<Option<Summary>, CallError> {
        if let Some(draft) = self.draft_for(&[Verb::Get])? {
            return Ok(Summary::of(&draft.answer().entry, draft.now));
        }
        self.summarize(name, None).await
    }

    async fn summarize(
        &self,
        name: &Bytes,
        admitted: Option<Admitted>,
    ) -> Result<Option<Summary>, CallError> {
        let (group, key) = self.split_key(name)?;
        let reader = Reader::open(self.calls(), &group)?;
        let read = match admitted {
            Some(admitted) => Read::Miss(admitted),
            None => reader.begin(&key, None)?,
        };
        let summary = reader.summarize(read, key, self.deadline).await?;
        self.note_presence(name, summary.is_some());
        Ok(summary)
    }

    /// Gets the keys in chunks that fit a GetMany, and maps each answer with `see`. If that keeps the values, `kept` is
    /// their memory, and the read ends early when it is full.
    async fn read<'k, T>(
        &self,
        names: &'k [Bytes],
        admitted_groups: &mut AdmittedGroups<'k>,
        see: impl Fn(Answer) -> T,
        mut kept: Option<&mut BufferReservation>,
    ) -> Result<(Vec<T>, ManyEnd), CallError> {
        if let Some(draft) = self.draft_for(&[Verb::Get])? {
            return Ok((names.iter().map(|_| see(draft.answer())).collect(), ManyEnd::Complete));
        }
        let calls = self.calls();
        let mut seen = Vec::with_capacity(names.len());
        let mut places = Vec::with_capacity(names.len());
        for (group, at, keys) in self.by_group(names)? {
            let reader = Reader::open(calls, &group)?;
            let earlier =
                admitted_groups.iter().find(|(name, _)| *name == group).map(|(_, admitted)| *admitted);
            let admitted = earlier.map_or_else(|| reader.admit(None), Ok)?;
            if earlier.is_none() {
                admitted_groups.push((group.clone(), admitted));
            }
            let first = places.len();
            places.extend(at);
            // Each part has at least its first key.
            while seen.len() < places.len() {
                let done = seen.len() - first;
                if done > 0 {
                    // Hits never wait, and a long command must not delay other clients.
                    tokio::task::yield_now().await;
                }
                let rest = &keys[done..keys.len().min(done + MAX_KEYS)];
                let mut of_chunk = self.connection.unsent.buffer_reservation(&group, MAX_MANY_BYTES);
                let buffer = kept.as_deref_mut().unwrap_or(&mut of_chunk);
                let ManyResults { results, end, .. } =
                    reader.collect_many(admitted, rest, self.deadline, buffer).await?;
                for result in results {
                    let answer = result?;
                    self.note_read(&names[places[seen.len()]], Some(&answer.entry));
                    seen.push(see(answer));
                }
                if kept.is_some() && end != ManyEnd::Complete {
                    return Ok((seen, end));
                }
            }
        }
        if !places.is_sorted() {
            let mut placed: Vec<_> = places.into_iter().zip(seen).collect();
            placed.sort_unstable_by_key(|(at, _)| *at);
            seen = placed.into_iter().map(|(_, seen)| seen).collect();
        }
        Ok((seen, ManyEnd::Complete))
    }

    /// Records the entry that was read, for the client's WATCH.
    fn note_read(&self, name: &Bytes, entry: Option<&Entry>) {
        if let Some(watch) = &self.watch
            && let Ok(key) = self.group_key(name)
        {
            watch.note_read(&key, entry);
        }
    }

    /// Records whether a key has had a value, for the client's WATCH.
    fn note_presence(&self, name: &Bytes, exists: bool) {
        if let Some(watch) = &self.watch
            && let Ok(key) = self.group_key(name)
        {
            watch.note_presence(&key, exists);
        }
    }

    /// The keys whose values the client may keep, and until when; none if it does not track keys.
    pub(super) fn copies<'k>(
        &self,
        read: impl IntoIterator<Item = (&'k Bytes, &'k Answer)>,
    ) -> Vec<(TrackedName, Instant)> {
        if !self.tracks {
            return Vec::new();
        }
        let now = self.connection.server.calls.now();
        let here = Instant::now();
        let mut copies = Vec::new();
        for (name, answer) in read {
            if let Some(remaining) = answer.entry.remaining(now)
                && let Some(until) = here.checked_add(remaining)
                && let Some(name) = self.tracked_name(name)
            {
                copies.push((name, until));
            }
        }
        copies
    }

    /// The keys to track for a read of these names: those that the client may read.
    pub(super) fn tracked_names<'k>(&self, names: impl Iterator<Item = &'k Bytes>) -> Vec<TrackedName> {
        names.filter_map(|name| self.tracked_name(name)).collect()
    }

    fn tracked_name(&self, name: &Bytes) -> Option<TrackedName> {
        let (group, _) = self.split_name(name).ok()?;
        let group = self.connection.server.calls.canonical_name(&group)?;
        if self.calls().may_read(&group) { Some(TrackedName { group, name: name.clone() }) } else { None }
    }

    /// Sorts the keys by group, with their positions in the command.
    pub(super) fn by_group<'k>(&self, keys: &'k [Bytes]) -> Result<Vec<GroupKeys<'k>>, CallError> {
        let mut groups = Vec::<GroupKeys<'k>>::new();
        // Keys with the same text before the colon split alike, so cache that text, the group's index and the bytes to
        // skip.
        let mut last = None;
        for (at, name) in keys.iter().enumerate() {
            let prefix = name.iter().position(|byte| *byte == b':').map(|colon| &name[..colon]);
            let (index, skipped) = match last {
                Some((last_prefix, split)) if last_prefix == prefix => split,
                _ => {
                    let (group, key) = self.split_name(name)?;
                    let known = groups.iter().position(|(known, ..)| *known == group);
                    let index = known.unwrap_or(groups.len());
                    if known.is_none() {
                        // Fail early, so that made-up group names cannot make the search above slow.
                        if index > 0 && !self.connection.server.calls.groups().contains(&group) {
                            self.calls().readable(&group)?;
                        }
                        // Usually all keys are of one group.
                        let expected = if index == 0 { keys.len() } else { 0 };
                        groups.push((group, Vec::with_capacity(expected), Vec::with_capacity(expected)));
                    }
                    let split = (index, name.len() - key.len());
                    // The same prefix may be ambiguous before another key.
                    last = (!self.connection.server.database.needs_prefix(key)).then_some((prefix, split));
                    split
                }
            };
            groups[index].1.push(at);
            groups[index].2.push(&name[skipped..]);
        }
        Ok(groups)
    }

    /// Splits `group:key`. If the database has only one group, its name may be left out, and the text before a colon
    /// may be a part of the key.
    pub(super) fn split_key<'k>(&self, key: &'k Bytes) -> Result<(Cow<'k, str>, Bytes), CallError> {
        let (group, rest) = self.split_name(key)?;
        Ok((group, key.slice_ref(rest)))
    }

    /// Like [`Self::split_key`], but borrows the key.
    pub(super) fn split_name<'k>(&self, name: &'k [u8]) -> Result<(Cow<'k, str>, &'k [u8]), CallError> {
        let database = &self.connection.server.database;
        let named = split_prefix(name);
        if let Some((group, rest)) = named {
            match database.meaning_of(group, rest) {
                Prefix::PartOfKey => {}
                Prefix::Ambiguous if self.may_use(group) => return Err(ambiguous(group, rest)),
                // The call rejects a caller without permissions.
                Prefix::Group | Prefix::Ambiguous => return Ok((group.into(), rest)),
            }
        }
        if let Some(group) = database.only_group() {
            return Ok((group.into(), name));
        }
        database.existing_groups()?;
        match named {
            // The call then rejects the unknown group, unless the caller may not know which groups there are.
            Some((group, rest)) => Ok((group.into(), rest)),
            None => {
                Err(CallError::Invalid(format!("the key {:?} names no group: use GROUP:KEY", excerpt(name))))
            }
        }
    }

    /// True if the caller has any permission for a group, given by its name or an alias.
    fn may_use(&self, group: &str) -> bool {
        let calls = &self.connection.server.calls;
        calls.canonical_name(group).is_none_or(|name| calls.access().permits_any(self.caller.as_ref(), &name))
    }
}

#[cold]
fn ambiguous(group: &str, key: &[u8]) -> CallError {
    let key = excerpt(key);
    CallError::Invalid(format!(
        "the key \"{group}:{key}\" would share its value with \"{key}\" of the group {group}: leave out the \
         prefix in that group's database, or list database 0 in redis.databases to keep the two apart"
    ))
}

/// True if an action with this result has written its key.
fn has_written(action: &Action, applied: &Applied) -> bool {
    match action {
        _ if !applied.conditions_hold => false,
        Action::Read => false,
        Action::Expire(ttl) => applied.former.is_some() || *ttl == Some(Duration::ZERO),
        Action::Store(..) | Action::Add { .. } | Action::Remove => true,
    }
}
