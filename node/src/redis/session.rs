//! One connection: starts commands as they arrive, and writes the replies in the order of the commands.

use std::future::poll_fn;
use std::future::ready;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::Either;
use groupcache_memory::refusals::Reason;
use groupcache_ports::outgoing::buffered::reserve_buffered;
use groupcache_ports::outgoing::{SMALL_BYTES, SendPermit, UnsentResponses};
use groupcache_ports::poll_on_wake::poll_on_wake;
use groupcache_ports::spare_buffers::SpareBuffers;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, WriteHalf};
use tokio::task::coop::consume_budget;
use tokio_util::sync::CancellationToken;

use crate::redis::RedisServer;
use crate::redis::call::{Call, CallResult, CommandResult, Connection, Failure, later, new_deadline};
use crate::redis::client::Client;
use crate::redis::commands::keys::remove_keys;
use crate::redis::commands::{Action, Command, RunTransaction};
use crate::redis::input::{Input, Replies};
use crate::redis::key_list::KeyList;
use crate::redis::keys::{EVERYTHING, Keys};
use crate::redis::output::Output;
use crate::redis::queue::{Queue, Started};
use crate::redis::reply::Reply;
use crate::redis::request::{Part, Words, bytes_of};
use crate::redis::tracking::{Delivery, Push, Tracking};
use crate::redis::transaction_reply::TransactionReply;
use crate::redis::work::Work;

/// A client's connection.
pub(super) struct Session<I> {
    connection: Arc<Connection>,
    client: Client,
    work: Work<I>,
    /// A command that must wait until earlier ones have ended.
    postponed: Option<Words>,
    /// The result of the parts of a long removal so far: the number of keys that existed, or the first error.
    removed: Result<i64, Reply>,
    /// Why the connection ends after the replies to earlier commands.
    end: Option<String>,
    /// The number in the queue of the last message about tracked keys.
    last_message: Option<u64>,
    /// The number of replies that the statistics do not include yet.
    uncounted: u64,
    /// Replies that are not written yet.
    replies: Output,
    /// For the buffers of the replies and of the queue.
    spare: SpareBuffers,
    transaction_reply: Option<TransactionReply>,
    output: WriteHalf<I>,
}

impl<I: AsyncRead + AsyncWrite> Session<I> {
    pub(super) fn new(
        server: RedisServer,
        unsent: UnsentResponses,
        io: I,
        address: Option<SocketAddr>,
    ) -> Self {
        let (input, output) = tokio::io::split(io);
        let input = Input::new(input, server.calls.incoming().commands(address), unsent.clone());
        let queue = Queue::new(unsent.budget());
        let spare = SpareBuffers::new(unsent.budget());
        Session {
            connection: Arc::new(Connection { server, unsent, noloop_id: None }),
            client: Client::new(),
            work: Work::new(input, queue),
            postponed: None,
            removed: Ok(0),
            end: None,
            last_message: None,
            uncounted: 0,
            replies: Output::default(),
            spare,
            transaction_reply: None,
            output,
        }
    }

    /// Serves the connection until the client leaves or sends an invalid command, or the port closes.
    pub(super) async fn serve(&mut self, closing: CancellationToken) -> io::Result<()> {
        let mut closing = pin!(poll_on_wake(closing.cancelled()));
        loop {
            self.run_commands().await;
            self.write(None).await;
            if self.work.has_progress {
                continue;
            }
            let is_idle = self.work.queue.is_empty() && self.postponed.is_none();
            if is_idle {
                if let Some(error) = self.end.take() {
                    Reply::Error(error).write(self.client.version, &mut self.replies);
                    self.write(None).await;
                    return self.output.shutdown().await;
                }
                if self.client.quits {
                    return self.output.shutdown().await;
                }
                if self.work.input.has_ended {
                    return Ok(());
                }
            }
            let delivery = self.client.tracking.as_ref().map(|_| self.delivery());
            let spare_bytes = self.replies.text.capacity() + self.work.queue.spare_bytes();
            let awaits_exec = is_idle && self.client.transactions.is_open();
            let replies = if awaits_exec { Replies::AfterExec } else { Replies::Flowing };
            tokio::select! {
                () = poll_fn(|cx| self.spare.poll_expired(spare_bytes, cx)) => {
                    self.replies = Output::default();
                    self.work.queue.free_buffers();
                }
                () = self.work.progress(replies) => {}
                push = next_push(&mut self.client, delivery), if delivery.is_some() => match push {
                    Push::Ahead(message) => message.write(self.client.version, &mut self.replies),
                    Push::InOrder(message) => {
                        self.last_message = Some(self.work.queue.next_number());
                        self.finish(Ok(message.into())).await;
                    }
                },
                // Only between commands, so that each command gets its reply.
                () = &mut closing, if is_idle => return self.output.shutdown().await,
            }
        }
    }

    /// How an invalidation can be sent now. None is sent inside the reply to a transaction.
    fn delivery(&self) -> Delivery {
        let queue = &self.work.queue;
        Delivery {
            ahead: queue.has_running_reads()
                && self.transaction_reply.as_ref().is_none_or(TransactionReply::is_held),
            // While one message is in the queue, further ones are merged.
            in_order: self.postponed.is_none()
                && !self.client.transactions.are_executing()
                && !self.last_message.is_some_and(|number| queue.contains(number)),
        }
    }

    /// Starts all commands that may run now, and replies to those that have ended.
    async fn run_commands(&mut self) {
        self.work.has_progress = false;
        loop {
            self.reply_in_order().await;
            if self.client.quits || self.end.is_some() || self.work.queue.is_full() {
                return;
            }
            match self.next_command() {
                Ok(Some(words)) if self.work.input.part() == Part::Whole => self.start(words).await,
                Ok(Some(words)) => Box::pin(self.remove_part(words)).await,
                Ok(None) => return,
                Err(error) => self.end = Some(error),
            }
            if self.postponed.is_some() {
                return;
            }
        }
    }

    /// The next command: the one that was postponed, or the next one of a transaction, or of the input.
    fn next_command(&mut self) -> Result<Option<Words>, String> {
        self.work.held_bytes = self.client.transactions.bytes;
        if let Some(words) = self.postponed.take().or_else(|| self.client.transactions.next()) {
            return Ok(Some(words));
        }
        let is_in_transaction = self.client.transactions.is_open();
        self.work.input.set_in_transaction(is_in_transaction);
        let words = self.work.input.next(self.work.in_use(), self.work.queue.is_empty())?;
        if let (Some(tracking), Some(words)) = (&mut self.client.tracking, &words) {
            tracking.selection.note_command(&words[0], is_in_transaction);
        }
        Ok(words)
    }

    /// Starts a command, unless it must wait.
    async fn start(&mut self, words: Words) {
        let found = self.find_command(&words);
        let max_bytes = self.connection.server.max_transaction_bytes;
        if let Some(reply) = self.client.transactions.queue(&words, found.as_ref().err(), max_bytes) {
            return self.finish(Ok(reply.into())).await;
        }
        let command = match found {
            Ok(command) => command,
            Err(refused) => return self.finish(Err(refused.into())).await,
        };
        self.work.queue.hash_remaining_keys();
        let queue = &self.work.queue;
        let (run, is_write) = match command.action {
            Action::Read(run) => (run, false),
            Action::Write(run) if queue.writes == 0 => (run, true),
            Action::Write(_) => return self.postpone(words),
            _ if self.must_wait(command, &words) => return self.postpone(words),
            Action::Plain(run) => return self.finish(Ok(run(&words).into())).await,
            Action::Connection(run) | Action::WithoutToken(run) => {
                let reply = run(&mut self.client, &self.connection.server, &words);
                self.follow_client().await;
                return self.finish(Ok(reply.into())).await;
            }
            Action::Transaction(run) => return Box::pin(self.start_transaction(run, words)).await,
        };
        let call = self.call(words);
        // Most commands are answered immediately while no other one runs, and need no hashes.
        let keys =
            (queue.uses_keys() || command.keys == Keys::Everything).then(|| call.key_hashes(command.keys));
        if keys.as_ref().is_some_and(|keys| queue.blocks(keys, is_write)) {
            return self.postpone(call.words);
        }
        if let Some(tracking) = self.client.tracking.as_ref().filter(|_| call.tracks && !is_write) {
            tracking.note_reads(&call.tracked_names(command.keys.of(&call.words)));
        }
        if is_write {
            self.work.check_client();
        }
        let queue = &self.work.queue;
        let mut running = run(&call);
        // A read of cached keys, and a write that needs no other node, are ready immediately. In the queue they would
        // pay for the hash of each key, and a write for sending its reply alone. Scripts take too long to run in a row.
        if let Either::Right(result) = &mut running
            && command.keys != Keys::Script
            && (if is_write { self.work.may_write() } else { queue.is_empty() })
            && let Some(result) = result.now_or_never()
        {
            running = Either::Left(result);
            // A long pipeline must not delay other clients.
            consume_budget().await;
        }
        // Only a command in the queue is repeated.
        if !is_write && let Either::Left(Err(Failure::NoMemory(bytes))) = running {
            running = later(ready(Err(Failure::NoMemory(bytes))));
        }
        match running {
            Either::Left(result) => self.finish(result).await,
            // A write may have begun, so only a read can be rejected.
            Either::Right(_) if !is_write && !self.work.queue.try_reserve() => {
                self.finish(Err(Failure::NoMemory(0))).await;
            }
            Either::Right(result) => {
                let is_alone = keys.is_none() && !is_write && self.work.queue.is_empty();
                let unhashed = is_alone.then_some(command.keys);
                let keys =
                    if is_alone { Vec::new() } else { keys.unwrap_or_else(|| call.key_hashes(command.keys)) };
                let read = (!is_write).then_some(run);
                let bytes = bytes_of(&call.words);
                self.work.queue.push_running(Started { read, call, keys, unhashed, bytes }, result);
            }
        }
    }

    /// Runs a part of a long DEL or UNLINK once all earlier commands have ended, and replies after the last part.
    async fn remove_part(&mut self, words: Words) {
        if !self.work.queue.is_empty() {
            return self.postpone(words);
        }
        if let Ok(before) = self.removed {
            self.removed = self.count_removed(words).await.map(|removed| before + removed);
        }
        if self.work.input.part() == Part::Last {
            let reply = match std::mem::replace(&mut self.removed, Ok(0)) {
                Ok(removed) => Reply::Integer(removed),
                Err(failed) => failed,
            };
            self.reply(Ok(reply.into())).await;
        }
    }

    async fn count_removed(&mut self, words: Words) -> Result<i64, Reply> {
        self.find_command(&words)?;
        self.work.held_bytes = bytes_of(&words);
        let call = self.call(words);
        self.work
            .meanwhile(remove_keys(&call), Replies::Flowing)
            .await
            .map_err(|error| Reply::failure(&error))
    }

    /// True if a command without keys could affect earlier commands or their replies, or depends on them.
    fn must_wait(&self, command: &Command, words: &[Bytes]) -> bool {
        let queue = &self.work.queue;
        !queue.is_empty()
            && (queue.writes > 0 || !command.runs_beside_reads(words, &self.client.transactions))
    }

    /// Keeps a command until earlier ones have ended.
    fn postpone(&mut self, words: Words) {
        self.work.held_bytes = self.client.transactions.bytes + bytes_of(&words);
        self.postponed = Some(words);
    }

    /// Starts a WATCH or EXEC. Later commands with keys wait for it.
    async fn start_transaction(&mut self, run: RunTransaction, words: Words) {
        let bytes = bytes_of(&words) + self.client.transactions.bytes;
        let call = self.call(words);
        match run(&mut self.client, &call) {
            Either::Left(result) => self.finish(result).await,
            Either::Right(result) => {
                self.work.check_client();
                self.work.queue.push_running(
                    Started { read: None, call, keys: vec![EVERYTHING], unhashed: None, bytes },
                    result,
                );
            }
        }
    }

    fn call(&self, words: Words) -> Call {
        Call {
            connection: Arc::clone(&self.connection),
            caller: self.client.caller,
            tracks: self.client.caches_reads(),
            is_concurrent: !self.work.queue.is_empty(),
            awaited_bytes: None,
            watch: self.client.transactions.watch.clone(),
            draft: None,
            may_block: false,
            version: self.client.version,
            deadline: new_deadline(),
            words,
        }
    }

    /// Applies the client's SELECT, CLIENT TRACKING and CLIENT CACHING to later commands.
    async fn follow_client(&mut self) {
        let Connection { server, unsent, .. } = &*self.connection;
        if let Some(tracking) = &mut self.client.tracking {
            Box::pin(tracking.listen(server.calls.groups())).await;
        }
        let noloop_id = self.client.tracking.as_ref().and_then(Tracking::noloop_id);
        if server.database.number != self.client.database || self.connection.noloop_id != noloop_id {
            let server =
                RedisServer { database: server.database.select(self.client.database), ..server.clone() };
            self.connection = Arc::new(Connection { server, unsent: unsent.clone(), noloop_id });
        }
    }

    /// The command that these words begin with, if the client may use it.
    fn find_command(&self, words: &[Bytes]) -> Result<&'static Command, Reply> {
        let command = Command::find(words)?;
        // A read checks the token for each key's group, so a hit need not check it twice.
        let checks_itself = self.client.caller.is_some() && command.only_reads_keys();
        if !checks_itself && !matches!(command.action, Action::WithoutToken(_)) {
            let server = &self.connection.server;
            self.client.check_token(server).map_err(|denied| Reply::failure(&denied.into()))?;
        }
        Ok(command)
    }

    /// Replies with this result after the earlier commands.
    async fn finish(&mut self, result: CallResult) {
        if self.work.queue.is_empty() {
            return self.reply(result).await;
        }
        self.work.queue.push_result(result);
    }

    /// Replies to the finished commands at the head of the queue.
    async fn reply_in_order(&mut self) {
        while let Some((mut result, command)) = self.work.queue.pop() {
            if let Some(Started { read: Some(run), call, .. }) = command
                && let Err(Failure::NoMemory(bytes)) = result
            {
                // Later answers may have taken the memory. They are dropped, and read again, too.
                self.work.queue.set_drops_large_values(true);
                // Its first deadline may have passed while the client was reading earlier replies.
                let call = Call {
                    is_concurrent: false,
                    awaited_bytes: Some(bytes),
                    deadline: new_deadline(),
                    ..call
                };
                result = match run(&call) {
                    Either::Left(result) => result,
                    Either::Right(result) => self.work.meanwhile(result, Replies::Flowing).await,
                };
                self.work.queue.set_drops_large_values(false);
            }
            self.reply(result).await;
        }
    }

    /// Adds the next reply. No reply before it holds a permit any more, so this one does not wait for memory that its
    /// own connection holds.
    async fn reply(&mut self, result: CallResult) {
        if matches!(result, Err(Failure::NoMemory(_))) {
            self.connection.server.calls.count_refusal(Reason::Memory);
        }
        let CommandResult { mut reply, bytes, buffers, mut permit, copies, listed } =
            result.unwrap_or_else(|failure| Reply::from(failure).into());
        if bytes >= SMALL_BYTES {
            // Not that of the command, which has ended and may have waited for earlier replies since.
            let deadline = new_deadline();
            // Boxed, because every connection would otherwise have space for this wait.
            let reserved = Box::pin(reserve_buffered(&self.connection.unsent, &buffers, bytes, deadline));
            match self.work.meanwhile(reserved, Replies::Flowing).await {
                Ok(reserved) => permit = reserved,
                Err(timeout) => reply = Reply::failure(&timeout.into()),
            }
        }
        if let Some(tracking) = &self.client.tracking {
            copies.iter().for_each(|(key, until)| tracking.note_expiry(key, *until));
        }
        let version = self.client.version;
        match (&mut self.transaction_reply, &reply) {
            (Some(array), item) => {
                array.add(item, version, permit.is_some() || listed.is_some(), &mut self.replies);
                self.transaction_reply.take_if(|array| array.is_complete());
            }
            (None, Reply::ArrayOf(items @ 1..)) if listed.is_none() => {
                self.transaction_reply = Some(TransactionReply::begin(*items, version));
            }
            (None, reply) => reply.write(version, &mut self.replies),
        }
        if let Some(listed) = listed {
            Box::pin(self.add_names(&listed)).await;
        }
        self.uncounted += 1;
        drop((reply, buffers));
        let must_stay_small =
            self.replies.text.len() >= SMALL_BYTES && self.connection.unsent.budget().is_low();
        if self.replies.is_full() || must_stay_small || permit.is_some() {
            self.write(permit).await;
        }
    }

    /// Adds the items of a reply to KEYS, and writes them whenever the output buffer is full.
    async fn add_names(&mut self, listed: &KeyList) {
        for name in listed.names() {
            Reply::Bulk(name).write(self.client.version, &mut self.replies);
            if self.replies.is_full() {
                self.write(None).await;
            }
        }
    }

    async fn write(&mut self, permit: Option<SendPermit>) {
        if self.replies.is_empty() {
            return;
        }
        self.connection.server.statistics.count_commands(std::mem::take(&mut self.uncounted));
        let permits = permit.into_iter().collect();
        let unsent = &self.connection.unsent;
        let replies = &self.replies;
        let output = &mut self.output;
        let written = async {
            if replies.has_large_values() {
                unsent.write_vectored(output, &mut replies.slices(), permits).await
            } else {
                unsent.write(output, &replies.text, permits).await
            }
        };
        if self.work.meanwhile(written, Replies::Blocked).await.is_err() {
            Box::pin(self.work.note_failed_reply()).await;
        }
        self.work.input.note_replies(self.replies.len());
        self.replies.clear();
    }
}

/// Waits for the next message to a client that tracks keys. For other clients it waits forever.
async fn next_push(client: &mut Client, delivery: Option<Delivery>) -> Push {
    match client.tracking.as_mut().zip(delivery) {
        Some((tracking, delivery)) => tracking.next(delivery).await,
        None => std::future::pending().await,
    }
}
