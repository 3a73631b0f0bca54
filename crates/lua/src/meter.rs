//! Measures a running script against its limits.

use std::cell::{Cell, OnceCell};
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use thiserror::Error;

/// What one run of a script may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Instructions of the interpreter, and steps of pattern matching.
    pub instructions: u64,
    /// One instruction can copy megabytes, so counting them is not enough.
    pub cpu_time: Duration,
    /// Bytes of the interpreter's heap. The reply, and the arguments of a command, may each take as much again.
    pub memory: usize,
}

/// Why a script was stopped. Scripts cannot catch these errors, and the caller should discard their writes.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Abort {
    /// The script does not compile.
    #[error("Error compiling script (new function): {0}")]
    Syntax(String),
    /// See [`Limits::instructions`].
    #[error("the script exceeded its limit of {0} instructions")]
    Instructions(u64),
    /// See [`Limits::cpu_time`].
    #[error("the script exceeded its limit of {} ms of CPU time", .0.as_millis())]
    CpuTime(Duration),
    /// See [`Limits::memory`].
    #[error("the script exceeded its limit of {} KiB of memory", .0 >> 10)]
    Memory(usize),
    /// Calls, tables or a pattern are nested too deeply.
    #[error("the script exceeded its limit of nesting (stack overflow)")]
    Depth,
    /// The script used a command, a key or a library that it may not use.
    #[error("{0}")]
    Refused(String),
}

impl Abort {
    /// True if the script might succeed with higher [`Limits`].
    #[must_use]
    pub fn is_over_limits(&self) -> bool {
        matches!(self, Abort::Instructions(_) | Abort::CpuTime(_) | Abort::Memory(_))
    }
}

/// What a script has used so far.
#[derive(Debug)]
pub(crate) struct Meter {
    limits: Limits,
    instructions: Cell<u64>,
    cpu_time_at_start: Duration,
    /// The CPU time cannot be used up before this. Reading it takes a system call.
    next_check: Cell<Instant>,
    abort: OnceCell<Abort>,
}

impl Meter {
    pub(crate) fn start(limits: Limits) -> Self {
        Meter {
            limits,
            instructions: Cell::new(0),
            cpu_time_at_start: cpu_time(),
            next_check: Cell::new(Instant::now() + limits.cpu_time),
            abort: OnceCell::new(),
        }
    }

    /// Counts instructions. Fails if the script must stop, now or since earlier.
    pub(crate) fn charge(&self, instructions: u64) -> mlua::Result<()> {
        if let Some(abort) = self.aborted() {
            return Err(self.stop(abort));
        }
        self.instructions.set(self.instructions.get() + instructions);
        if self.instructions.get() > self.limits.instructions {
            return Err(self.stop(Abort::Instructions(self.limits.instructions)));
        }
        let now = Instant::now();
        if now >= self.next_check.get() {
            let used = cpu_time().saturating_sub(self.cpu_time_at_start);
            let left = self.limits.cpu_time.checked_sub(used);
            self.next_check.set(now + left.ok_or_else(|| self.stop(Abort::CpuTime(self.limits.cpu_time)))?);
        }
        Ok(())
    }

    /// Fails if a buffer outside the interpreter's heap may not grow to this size, or the script must stop anyway.
    pub(crate) fn allow_buffer(&self, bytes: usize) -> mlua::Result<()> {
        if bytes > self.limits.memory { Err(self.out_of_memory()) } else { self.charge(1) }
    }

    pub(crate) fn out_of_memory(&self) -> mlua::Error {
        self.stop(Abort::Memory(self.limits.memory))
    }

    /// Stops the script for good, and returns the error that unwinds it.
    pub(crate) fn stop(&self, abort: Abort) -> mlua::Error {
        mlua::Error::runtime(self.abort.get_or_init(|| abort))
    }

    pub(crate) fn aborted(&self) -> Option<Abort> {
        self.abort.get().cloned()
    }
}

/// The CPU time of this thread. Unlike the time of day, it does not fail a script because the machine is busy.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
