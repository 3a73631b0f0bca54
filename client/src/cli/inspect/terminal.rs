//! A full-screen terminal UI that reports single key presses.

use std::io::{self, Read, Write, stdin, stdout};

use tokio::sync::mpsc;

use crate::cli::platform::{RawMode, terminal_height};
use crate::cli::screen::Screen;

/// Escape sequences that enter and leave the alternate screen, hiding the cursor in between.
const ENTER: &str = "\x1b[?1049h\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?1049l";

/// The terminal of this process. It is restored when this is dropped.
pub(super) struct Terminal {
    _raw_mode: RawMode,
    pub(super) keys: mpsc::Receiver<u8>,
}

impl Terminal {
    pub(super) fn open() -> io::Result<Self> {
        let raw_mode = RawMode::enter()?;
        let (sender, keys) = mpsc::channel(1);
        let terminal = Terminal { _raw_mode: raw_mode, keys };
        // A thread, because a read from a terminal cannot be cancelled.
        std::thread::spawn(move || {
            stdin().lock().bytes().map_while(Result::ok).try_for_each(|key| sender.blocking_send(key))
        });
        write!(stdout(), "{ENTER}")?;
        Ok(terminal)
    }

    /// Redraws the screen with as many lines as fit.
    pub(super) fn show(&self, screen: &Screen) -> io::Result<()> {
        let height = terminal_height().unwrap_or(usize::MAX);
        let lines = screen.lines.iter().take(height);
        let lines: Vec<String> = lines.map(|line| format!("\x1b[2K{line}")).collect();
        // Erase from the next line on. Erasing at the end of a full line would remove its last character.
        let rest = if lines.len() == height { "" } else { "\n\x1b[J" };
        write!(stdout(), "\x1b[H{}{rest}", lines.join("\n"))?;
        stdout().flush()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Ignore errors: the terminal may be gone.
        let _ = write!(stdout(), "{LEAVE}").and_then(|()| stdout().flush());
    }
}
