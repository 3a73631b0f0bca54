//! Truncates caller-supplied names, and lists of groups, for use in messages and spans.

/// The maximum length kept. Every valid group name fits.
const MAX_CHARS: usize = 64;

/// With this many of the longest names, a message still fits into a gRPC status.
const MAX_LISTED: usize = 10;

/// Truncates `name` to [`MAX_CHARS`] characters.
pub(crate) fn shortened(name: &str) -> String {
    name.chars().take(MAX_CHARS).collect()
}

/// Lists the first [`MAX_LISTED`] groups in alphabetical order, and counts the others.
pub(crate) fn group_list(mut names: Vec<&str>) -> Box<str> {
    if names.is_empty() {
        return "no group".into();
    }
    names.sort_unstable();
    names.dedup();
    let quoted: Vec<String> =
        names.iter().take(MAX_LISTED).map(|name| format!("{:?}", shortened(name))).collect();
    let list = quoted.join(", ");
    match names.len() - quoted.len() {
        0 => list.into(),
        more => format!("{list} and {more} more").into(),
    }
}
