//! A running program of `e2e/redis-clients` that answers each line of its input with one line.

use std::io::{self, BufRead, BufReader, PipeWriter, Write};
use std::process::Command;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use groupcache_e2e::child_process::ChildProcess;

/// The first answer also waits for the compiler of a Java program.
const ANSWER_LIMIT: Duration = Duration::from_secs(180);

/// It is killed when this is dropped.
pub(super) struct Program {
    input: PipeWriter,
    answers: Receiver<String>,
    _process: ChildProcess,
}

impl Program {
    pub(super) fn start(name: &str, command: Command) -> Result<Self> {
        let (stdin, input) = io::pipe()?;
        let (output, stdout) = io::pipe()?;
        let process = ChildProcess::start_piped(name, command, stdin, stdout)?;
        let (sender, answers) = mpsc::channel();
        thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Program { input, answers, _process: process })
    }

    pub(super) fn ask(&mut self, line: &str) -> Result<String> {
        writeln!(self.input, "{line}")?;
        self.answers.recv_timeout(ANSWER_LIMIT).with_context(|| format!("no answer to {line:?}"))
    }
}
