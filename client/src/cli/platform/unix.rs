//! The terminal and the signals of Linux and macOS.

use std::io::{self, stdin, stdout};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The number of columns, if standard output is a terminal that knows its size.
pub(crate) fn terminal_width() -> Option<usize> {
    let columns = tcgetwinsize(stdout()).ok()?.ws_col;
    (columns > 0).then_some(columns.into())
}

/// The number of rows, if standard output is a terminal that knows its size.
pub(crate) fn terminal_height() -> Option<usize> {
    let rows = tcgetwinsize(stdout()).ok()?.ws_row;
    (rows > 0).then_some(rows.into())
}

/// Until this is dropped, standard input delivers single keys without an echo.
pub(crate) struct RawMode {
    previous: Termios,
}

impl RawMode {
    pub(crate) fn enter() -> io::Result<Self> {
        let previous = tcgetattr(stdin())?;
        let mut modes = previous.clone();
        // Read Ctrl-C as a key, because SIGINT would end the process before the terminal is restored.
        modes.local_modes -= LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG;
        tcsetattr(stdin(), OptionalActions::Now, &modes)?;
        Ok(RawMode { previous })
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // The terminal may be gone.
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.previous);
    }
}

/// Changes of the terminal's size.
pub(crate) struct Resizes(Signal);

impl Resizes {
    pub(crate) fn listen() -> io::Result<Self> {
        signal(SignalKind::window_change()).map(Resizes)
    }

    pub(crate) async fn next(&mut self) {
        self.0.recv().await;
    }
}

pub(crate) fn interrupts() -> io::Result<Signal> {
    signal(SignalKind::interrupt())
}

pub(crate) fn terminations() -> io::Result<Signal> {
    signal(SignalKind::terminate())
}
