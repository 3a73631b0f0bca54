//! Runs the commands, scripts and transactions of other nodes' clients on the keys of which this node is the primary.
//!
//! Whatever fails here or is slow changes nothing, and is left to the client's own node.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use groupcache_cluster::operation::Update;
use groupcache_key_value::program::Interpreter;
use groupcache_ports::outgoing::UnsentResponses;
use groupcache_store::value::{Entry, Key};
use tokio::time::Instant;

use crate::access::Access;
use crate::calls::Calls;
use crate::redis::RedisServer;
use crate::redis::call::{Call, CommandResult, Connection, new_deadline};
use crate::redis::commands::{Command, transactions};
use crate::redis::draft::Draft;
use crate::redis::program::{self, Code, Output, Task};
use crate::redis::request::Words;
use crate::redis::script_cache::ScriptCache;
use crate::redis::watch::KeyState;

/// A larger reply is made at the origin, where it counts against the memory budget before anything is written.
const MAX_REPLY_BYTES: usize = 32 << 10;

pub(in crate::redis) struct CommandInterpreter {
    server: RedisServer,
    unsent: UnsentResponses,
}

impl CommandInterpreter {
    pub(in crate::redis) fn new(server: &RedisServer) -> Self {
        // The origin has checked the client's permissions.
        let calls =
            Calls::new(Arc::clone(server.calls.groups()), server.calls.incoming().clone(), Access::open());
        // These scripts must not displace those of this node's own clients.
        let scripts = Arc::new(ScriptCache::new(0, server.outgoing.working_memory()));
        let unsent = UnsentResponses::new(&server.outgoing);
        CommandInterpreter { server: RedisServer { calls, scripts, ..server.clone() }, unsent }
    }

    fn call(&self, code: &Code<'_>, draft: Arc<Draft>) -> Call {
        let server =
            RedisServer { database: self.server.database.select(code.database), ..self.server.clone() };
        Call {
            connection: Arc::new(Connection { server, unsent: self.unsent.clone(), noloop_id: None }),
            caller: None,
            tracks: code.tracks,
            is_concurrent: true,
            awaited_bytes: None,
            watch: None,
            draft: Some(draft),
            may_block: false,
            // Its replies are encoded by the node that has the client.
            version: 2,
            deadline: new_deadline(),
            words: Words::default(),
        }
    }
}

impl Interpreter for CommandInterpreter {
    fn run(&self, bytes: &Bytes, group: &str, key: &Key, present: Option<&Entry>) -> Option<(Update, Bytes)> {
        let code: Code<'_> = program::decode(bytes)?;
        let settings = self.server.calls.groups().get(group)?.settings();
        let key = (Arc::clone(&settings.name), key.to_bytes());
        let draft = Arc::new(Draft::new(present, settings, self.server.calls.now()));
        let call = self.call(&code, Arc::clone(&draft));
        let result = match &code.task {
            Task::Watch => return Some((Update::Keep, program::encode(&KeyState::of(present))?)),
            Task::Command(words) => {
                let words = to_words(bytes, words)?;
                // While the configuration changes, a name may mean another key here.
                let command = Command::find(&words)
                    .ok()
                    .filter(|command| command.stays_within(&call, Some(&key), &words))?;
                command.run_on_draft(&call, words)
            }
            Task::Transaction { watched, commands } => {
                let commands: VecDeque<Words> =
                    commands.iter().map(|words| to_words(bytes, words)).collect::<Option<_>>()?;
                let steps = transactions::steps(&call, &key, &commands).ok()?;
                transactions::run_steps(&call, group, *watched, &steps)
            }
        };
        let CommandResult { reply, bytes, copies, .. } =
            result.ok().filter(|result| result.bytes <= MAX_REPLY_BYTES)?;
        let update = draft.total();
        let now = Instant::now();
        let output = Output {
            reply: program::to_tokens(&reply)?,
            bytes,
            copies: copies
                .iter()
                .map(|(key, until)| (&key.name[..], until.saturating_duration_since(now)))
                .collect(),
            existed: present.is_some(),
            has_written: update != Update::Keep,
        };
        Some((update, program::encode(&output)?))
    }
}

/// The words of a command as slices of the program's `bytes`; `None` if it has none.
fn to_words(bytes: &Bytes, words: &[&[u8]]) -> Option<Words> {
    if words.is_empty() {
        return None;
    }
    Some(words.iter().map(|word| bytes.slice_ref(word)).collect())
}
