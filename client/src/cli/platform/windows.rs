//! The console and the control events of Windows.

use std::io::{self, IsTerminal, stdout};
use std::time::Duration;

use crossterm::{ansi_support, terminal};
use tokio::signal::windows::{CtrlBreak, CtrlC, ctrl_break, ctrl_c};

/// Windows has no signal for a resize, so the size is polled.
const RESIZE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The number of columns, if standard output is a console.
pub(crate) fn terminal_width() -> Option<usize> {
    size().map(|(columns, _)| columns.into())
}

/// The number of rows, if standard output is a console.
pub(crate) fn terminal_height() -> Option<usize> {
    size().map(|(_, rows)| rows.into())
}

fn size() -> Option<(u16, u16)> {
    if stdout().is_terminal() { terminal::size().ok() } else { None }
}

/// Until this is dropped, standard input delivers single keys without an echo.
pub(crate) struct RawMode(());

impl RawMode {
    pub(crate) fn enter() -> io::Result<Self> {
        // This call also turns escape sequences on.
        if !ansi_support::supports_ansi() {
            return Err(io::Error::other(
                "this console does not support escape sequences; use --output json",
            ));
        }
        terminal::enable_raw_mode().map(RawMode)
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // The console may be gone.
        let _ = terminal::disable_raw_mode();
    }
}

/// Changes of the console's size.
pub(crate) struct Resizes {
    last: Option<(u16, u16)>,
}

impl Resizes {
    pub(crate) fn listen() -> io::Result<Self> {
        Ok(Resizes { last: size() })
    }

    pub(crate) async fn next(&mut self) {
        while size() == self.last {
            tokio::time::sleep(RESIZE_POLL_INTERVAL).await;
        }
        self.last = size();
    }
}

pub(crate) fn interrupts() -> io::Result<CtrlC> {
    ctrl_c()
}

/// Ctrl-Break is how one Windows process asks another to stop.
pub(crate) fn terminations() -> io::Result<CtrlBreak> {
    ctrl_break()
}
