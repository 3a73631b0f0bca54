//! Names that callers have chosen, as messages and spans repeat them.

/// The longest part of a name that is repeated. Every valid name of a group fits.
const MAX_CHARS: usize = 64;

/// The beginning of a name.
pub(crate) fn shortened(name: &str) -> String {
    name.chars().take(MAX_CHARS).collect()
}
