//! Collects validation errors, each with the path of its field, such as `groups[users].maxBytes`.

use std::fmt::Display;

/// Longer names are truncated in messages.
const MAX_QUOTED_CHARS: usize = 63;

/// The validation errors found so far.
#[derive(Debug, Default)]
pub(crate) struct ValidationErrors(pub(crate) Vec<String>);

impl ValidationErrors {
    /// Records an error unless `is_met`.
    pub(crate) fn require(&mut self, is_met: bool, message: impl FnOnce() -> String) {
        if !is_met {
            self.0.push(message());
        }
    }

    /// Records an error if `value` is out of range.
    pub(crate) fn require_range<N: Copy + PartialOrd + Display>(
        &mut self,
        path: &str,
        field: &str,
        value: N,
        (min, max): (N, N),
    ) {
        self.require(value >= min && value <= max, || {
            format!("{path}.{field} is {value}; it must be {min} to {max}")
        });
    }
}

/// The path of a named list entry, such as `groups[users]`.
pub(crate) fn entry(list: &str, name: &str) -> String {
    format!("{list}[{}]", quoted(name))
}

/// Formats a name for a message: quoted if it contains invalid characters, and truncated if it is too long.
pub(crate) fn quoted(name: &str) -> String {
    let cut: String = name.chars().take(MAX_QUOTED_CHARS).collect();
    let rest = if cut.len() < name.len() { "…" } else { "" };
    if is_plain(&cut) { format!("{cut}{rest}") } else { format!("{cut:?}{rest}") }
}

/// Whether `text` contains only the characters allowed in group and token names: `[A-Za-z0-9._-]`.
pub(crate) fn is_plain(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'))
}
