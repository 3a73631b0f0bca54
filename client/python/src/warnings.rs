//! Keeps the client's warnings until a call hands them to Python's logging.

use std::io::{self, Write};
use std::mem;
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::{Level, Subscriber};

/// Bounds the memory of a client that is not used.
const MAX_WARNINGS: usize = 16;

#[derive(Clone, Default)]
pub(crate) struct Warnings(Arc<Mutex<Vec<String>>>);

impl Warnings {
    pub(crate) fn subscriber(self) -> impl Subscriber + Send + Sync {
        let format =
            tracing_subscriber::fmt().without_time().with_level(false).with_target(false).with_ansi(false);
        format.with_max_level(Level::WARN).with_writer(move || self.clone()).finish()
    }

    pub(crate) fn take(&self) -> Vec<String> {
        mem::take(&mut self.0.lock())
    }
}

impl Write for Warnings {
    /// The subscriber writes each event at once.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut warnings = self.0.lock();
        // The last one may report the removals that are lost at the exit.
        if warnings.len() == MAX_WARNINGS {
            warnings.remove(0);
        }
        warnings.push(String::from_utf8_lossy(line).trim().to_owned());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
