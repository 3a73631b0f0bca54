//! Starts drivers and servers as child processes, which are killed when the comparison ends.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::ValueEnum;
use clap::builder::PossibleValue;
use groupcache_launcher::{ports, process};
use rustix::process::{Pid, Signal, kill_process};

use crate::driver::{Ready, Round};

/// How long a server may take to start.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The number of clock ticks per second, the unit in which Linux reports the CPU time of a process.
const TICKS_PER_SECOND: f64 = 100.0;

/// A process that is killed when this is dropped.
#[derive(Debug)]
pub(super) struct ChildProcess(process::Process);

impl ChildProcess {
    /// Starts a process.
    pub(super) fn start(command: &mut Command) -> anyhow::Result<Self> {
        process::Process::start(command).map(ChildProcess)
    }

    /// Starts a server and waits until it listens at the address.
    pub(super) fn start_server(command: &mut Command, address: SocketAddr) -> anyhow::Result<Self> {
        let mut program = Self::start(command.stdin(Stdio::null()).stdout(Stdio::null()))?;
        let started = Instant::now();
        while TcpStream::connect(address).is_err() {
            let ended = program.0.child.try_wait()?;
            ensure!(
                ended.is_none() && started.elapsed() < TIMEOUT,
                "{command:?} does not listen at {address}"
            );
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(program)
    }

    /// Asks the process to shut down gracefully, and waits until it has.
    pub(super) fn terminate(&mut self) -> anyhow::Result<()> {
        kill_process(Pid::from_child(&self.0.child), Signal::TERM)?;
        let status = self.0.child.wait()?;
        ensure!(status.success(), "a process has failed to shut down: {status}");
        Ok(())
    }

    /// The CPU time that the process has used, in seconds.
    pub(super) fn cpu_time(&self) -> anyhow::Result<f64> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.0.child.id()))
            .context("a process has ended")?;
        // The binary's name is in parentheses and may contain spaces.
        let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
        let ticks = |at: usize| fields.get(at).and_then(|field| field.parse::<f64>().ok());
        let ticks = ticks(11).zip(ticks(12)).context("reading the CPU time of a process")?;
        Ok((ticks.0 + ticks.1) / TICKS_PER_SECOND)
    }

    /// Like [`Self::cpu_time`], but exact to the nanosecond, and without threads that have ended.
    pub(super) fn cpu_time_of_threads(&self) -> anyhow::Result<f64> {
        let mut nanoseconds = 0;
        for thread in
            std::fs::read_dir(format!("/proc/{}/task", self.0.child.id())).context("a process has ended")?
        {
            let stat = std::fs::read_to_string(thread?.path().join("schedstat")).unwrap_or_default();
            nanoseconds += stat.split(' ').next().and_then(|field| field.parse::<u64>().ok()).unwrap_or(0);
        }
        ensure!(nanoseconds > 0, "the kernel does not report the CPU time of threads in schedstat");
        Ok(Duration::from_nanos(nanoseconds).as_secs_f64())
    }
}

/// A driver process, which runs a round on request; see [`crate::driver`].
#[derive(Debug)]
pub(super) struct Process {
    /// The process.
    pub(super) program: ChildProcess,
    /// The first line of its output.
    pub(super) ready: Ready,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Process {
    /// Starts a driver and waits until it is ready.
    pub(super) fn start(command: &mut Command) -> anyhow::Result<Self> {
        let mut program = ChildProcess::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let pipes = program.0.child.stdin.take().zip(program.0.child.stdout.take());
        let (input, output) = pipes.context("a process has no pipes")?;
        let mut output = BufReader::new(output);
        let ready = read_line(&mut output).with_context(|| format!("{command:?}"))?;
        Ok(Process { program, ready, input, output })
    }

    /// Runs a round of this length with this number of callers.
    pub(super) fn round(&mut self, callers: usize, length: Duration) -> anyhow::Result<Round> {
        writeln!(self.input, "{callers} {}", length.as_millis()).context("a driver has exited")?;
        read_line(&mut self.output)
    }
}

fn read_line<T: serde::de::DeserializeOwned>(output: &mut impl BufRead) -> anyhow::Result<T> {
    let mut line = String::new();
    output.read_line(&mut line)?;
    ensure!(!line.is_empty(), "a driver has exited; its error is above");
    serde_json::from_str(&line).with_context(|| format!("reading the output {line:?} of a driver"))
}

/// The command for a Rust driver, which is part of this binary.
pub(super) fn rust_driver() -> anyhow::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("driver");
    Ok(command)
}

/// The Go libraries, with their names as arguments of the binary in `tests/bench/go`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum GoLibrary {
    Golang,
    Mailgun,
    GroupcacheGo,
    Otter,
}

/// The roles of the Go driver, named as on its command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum GoRole {
    /// Gets cached keys.
    Hits,
    /// Owns all keys.
    Owner,
    /// Gets keys that the owner has.
    Asker,
}

/// The command for the Go driver.
pub(super) fn go_driver(program: &Path, role: GoRole, library: GoLibrary, keys: usize) -> Command {
    let mut command = Command::new(program);
    command.args(
        [role.to_possible_value(), library.to_possible_value()].iter().flatten().map(PossibleValue::get_name),
    );
    command.arg(keys.to_string());
    command
}

/// Free ports for servers.
pub(super) fn free_ports(count: usize) -> anyhow::Result<Vec<SocketAddr>> {
    ports::free(u16::try_from(count)?)
}
