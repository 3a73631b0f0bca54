//! Callers that all do the same, and the process of `e2e/ordinary-work` that runs them.

use std::io::{BufRead, BufReader, PipeReader, PipeWriter, Write, pipe};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::contract::Language;
use groupcache_e2e::node::Node;
use groupcache_e2e::settings;
use serde_json::{Value, json};

/// The read-through group that has nearly all of the memory.
pub(super) const MAIN_GROUP: &str = "main";
/// A small read-through group with its own loader.
pub(super) const OTHER_GROUP: &str = "other";
pub(super) const KEY_VALUE_GROUP: &str = "sessions";

#[derive(Clone, Copy, Debug)]
pub(super) enum Client {
    Http,
    HttpWithoutKeepAlive,
    /// Sends all commands of a call before it reads a reply.
    Redis,
    /// Reads while it sends, as `redis-cli --pipe` does.
    RedisPipe,
    /// Unary calls of grpc-go, without a retry policy.
    Grpc,
    /// The Go library, with the nodes' loader.
    Go,
    /// A library with a getter, through its driver.
    Driver(Language),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Get,
    GetMany,
    Set,
    Remove,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Keys {
    /// No key was used before.
    New,
    /// The calls share so many keys.
    Repeated(usize),
    /// The same, and they are loaded or set before the start.
    Cached(usize),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    AllNodes,
    OneNode,
}

/// When calls may fail. A wrong value is never allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusals {
    Never,
    UnderOverload,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    pub(super) client: Client,
    pub(super) operation: Operation,
    pub(super) group: &'static str,
    pub(super) target: Target,
    pub(super) callers: usize,
    /// The number of channels or library clients that the callers share. Otherwise each has a connection.
    pub(super) shared: Option<usize>,
    /// The calls of each caller, one after the other.
    pub(super) calls: usize,
    /// The mean pause before each call.
    pub(super) pause_ms: u64,
    /// The length of a pipeline or an MGET.
    pub(super) keys_per_call: usize,
    pub(super) keys: Keys,
    /// Shorter keys are padded to this length.
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
    /// The duration of a load.
    pub(super) source_ms: u64,
    pub(super) refusals: Refusals,
}

/// How long a job runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Until {
    CallsAreMade,
    Stopped,
}

/// The outcomes of a job, in keys.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) served: u64,
    pub(super) refused: u64,
    pub(super) timed_out: u64,
    pub(super) wrong: u64,
    pub(super) first_error: String,
}

/// A process that runs a job; killed when dropped.
pub(super) struct Callers {
    process: ChildProcess,
    input: PipeWriter,
    output: BufReader<PipeReader>,
}

/// A part of keys that no other job has.
pub(super) fn new_key_prefix() -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    format!("job{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

impl Job {
    /// One Get of a small value that is not cached.
    pub(super) const fn of(client: Client) -> Self {
        Job {
            client,
            operation: Operation::Get,
            group: MAIN_GROUP,
            target: Target::AllNodes,
            callers: 1,
            shared: None,
            calls: 1,
            pause_ms: 0,
            keys_per_call: 1,
            keys: Keys::New,
            key_bytes: 0,
            value_bytes: 200,
            source_ms: 0,
            refusals: Refusals::UnderOverload,
        }
    }

    /// The most connections that it opens to one of so many nodes.
    pub(super) fn connections_per_node(&self, nodes: usize) -> usize {
        let connections = self.shared.unwrap_or(self.callers);
        match self.target {
            Target::AllNodes => connections.div_ceil(nodes),
            Target::OneNode => connections,
        }
    }

    /// The job as the Go program takes it.
    pub(super) fn to_json(
        self,
        nodes: &[Node],
        ca_file: Option<&Path>,
        until: Until,
        deadline: Duration,
    ) -> Value {
        let address = |node: &Node| match self.client {
            Client::Redis | Client::RedisPipe => node.redis(),
            _ => node.addresses()[0],
        };
        let nodes = match self.target {
            Target::AllNodes => nodes,
            Target::OneNode => &nodes[..1],
        };
        let mut job = json!({
            "Client": format!("{:?}", self.client), "Operation": format!("{:?}", self.operation), "Group": self.group,
            "Addresses": nodes.iter().map(address).collect::<Vec<_>>(), "CAFile": ca_file,
            "Callers": self.callers, "Connections": self.shared.unwrap_or(self.callers), "Calls": self.calls,
            "KeysPerCall": self.keys_per_call, "KeyBytes": self.key_bytes, "ValueBytes": self.value_bytes,
            "SourceMs": self.source_ms, "PauseMs": self.pause_ms, "DeadlineMs": deadline.as_millis(),
            "UntilInputEnds": until == Until::Stopped,
        });
        match self.keys {
            Keys::New => job["KeyPrefix"] = new_key_prefix().into(),
            Keys::Repeated(count) | Keys::Cached(count) => job["KeySpace"] = count.into(),
        }
        job
    }
}

impl Callers {
    /// Starts the process for a job from [`Job::to_json`].
    pub(super) fn start(scenario: &str, job: &Value) -> Result<Self> {
        let mut command = Command::new(settings::path("ORDINARY_WORK")?);
        command.args(["call", &job.to_string()]);
        let (stdin, input) = pipe()?;
        let (output, stdout) = pipe()?;
        let process = ChildProcess::start_piped(&format!("{scenario}-callers"), command, stdin, stdout)?;
        let mut output = BufReader::new(output);
        let mut line = String::new();
        output.read_line(&mut line)?;
        ensure!(line == "ready\n", "the callers did not start: {}", process.log_text());
        Ok(Callers { process, input, output })
    }

    pub(super) fn begin(&mut self) -> Result<()> {
        Ok(self.input.write_all(b"begin\n")?)
    }

    /// Waits for the end of the calls. It stops a job that runs [`Until::Stopped`].
    pub(super) fn finish(mut self) -> Result<Report> {
        drop(self.input);
        let report: Value = serde_json::from_reader(&mut self.output)
            .with_context(|| format!("the callers did not report: {}", self.process.log_text()))?;
        let count = |name: &str| report[name].as_u64().with_context(|| format!("{report} has no {name}"));
        Ok(Report {
            served: count("Served")?,
            refused: count("Refused")?,
            timed_out: count("TimedOut")?,
            wrong: count("Wrong")?,
            first_error: report["FirstError"].as_str().unwrap_or_default().to_owned(),
        })
    }
}

impl Report {
    pub(super) fn add(&mut self, other: Report) {
        self.served += other.served;
        self.refused += other.refused;
        self.timed_out += other.timed_out;
        self.wrong += other.wrong;
        if self.first_error.is_empty() {
            self.first_error = other.first_error;
        }
    }

    pub(super) fn failed(&self) -> u64 {
        self.refused + self.timed_out + self.wrong
    }
}
