//! Runs a sequence of messages in virtual time, for protocols in which a message depends on earlier ones.

/// The ASCII record separator. Unlike a length prefix, it stays valid when a message grows or shrinks.
const SEPARATOR: u8 = 0x1E;

/// Longer sequences find the same bugs more slowly.
const MAX_MESSAGES: usize = 16;

/// The messages of an input.
pub(crate) fn messages(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split(|byte| *byte == SEPARATOR).take(MAX_MESSAGES)
}

/// Runs a future with a paused clock, in a runtime of its own, so that no task outlives its input.
pub(crate) fn run<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime without I/O can be built").block_on(future)
}
