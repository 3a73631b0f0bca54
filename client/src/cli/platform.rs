//! The terminal and the signals, with one interface for Unix and Windows.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub(crate) use unix::{RawMode, Resizes, interrupts, terminal_height, terminal_width, terminations};
#[cfg(windows)]
pub(crate) use windows::{RawMode, Resizes, interrupts, terminal_height, terminal_width, terminations};
