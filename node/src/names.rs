//! Truncates caller-supplied names for use in messages and spans.

/// The maximum length kept. Every valid group name fits.
const MAX_CHARS: usize = 64;

/// Truncates `name` to [`MAX_CHARS`] characters.
pub(crate) fn shortened(name: &str) -> String {
    name.chars().take(MAX_CHARS).collect()
}
