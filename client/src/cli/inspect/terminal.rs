//! A full-screen terminal UI that reports single key presses.

use std::io::{self, Read, Write, stdin, stdout};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::sync::mpsc;

use crate::cli::screen::Screen;

/// Escape sequences that enter and leave the alternate screen, hiding the cursor in between.
const ENTER: &str = "\x1b[?1049h\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?1049l";

/// The terminal of this process. It is restored when this is dropped.
pub(super) struct Terminal {
    former: Termios,
    pub(super) keys: mpsc::Receiver<u8>,
}

impl Terminal {
    pub(super) fn open() -> io::Result<Self> {
        let former = tcgetattr(stdin())?;
        let mut modes = former.clone();
        // Read Ctrl-C as a key, because SIGINT would end the process before the terminal is restored.
        modes.local_modes -= LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG;
        tcsetattr(stdin(), OptionalActions::Now, &modes)?;
        let (sender, keys) = mpsc::channel(1);
        let terminal = Terminal { former, keys };
        // A thread, because a read from a terminal cannot be cancelled.
        std::thread::spawn(move || {
            stdin().lock().bytes().map_while(Result::ok).try_for_each(|key| sender.blocking_send(key))
        });
        write!(stdout(), "{ENTER}")?;
        Ok(terminal)
    }

    /// Redraws the screen with as many lines as fit.
    pub(super) fn show(&self, screen: &Screen) -> io::Result<()> {
        let height = usize::from(tcgetwinsize(stdout())?.ws_row);
        let lines = screen.lines.iter().take(if height == 0 { usize::MAX } else { height });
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
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.former);
    }
}
