//! The optional first line of a script, such as `#!lua flags=no-writes`.

use crate::redis::reply::{Reply, excerpt};

/// Flags about states that a node does not have.
const IGNORED_FLAGS: [&[u8]; 5] =
    [b"", b"allow-oom", b"allow-stale", b"no-cluster", b"allow-cross-slot-keys"];

/// A script without that line.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Body<'a> {
    /// It keeps the line break, so that errors have the right line numbers.
    pub(super) code: &'a [u8],
    /// Whether the script may write; `None` if it does not say.
    pub(super) writes: Option<bool>,
}

/// Splits the line off. The errors are those of Redis.
pub(super) fn parse(script: &[u8]) -> Result<Body<'_>, Reply> {
    if !script.starts_with(b"#!") {
        return Ok(Body { code: script, writes: None });
    }
    let end = script.iter().position(|byte| *byte == b'\n');
    let (line, code) = script.split_at(end.ok_or_else(|| Reply::error("ERR Invalid script shebang"))?);
    let refusal = |what: &str, word| Reply::error(format!("ERR {what}: {}", excerpt(word)));
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    if let Some(engine) = words.next().filter(|engine| *engine != b"#!lua") {
        return Err(refusal("Unexpected engine in script shebang", engine));
    }
    let mut writes = true;
    for option in words {
        let flags =
            option.strip_prefix(b"flags=").ok_or_else(|| refusal("Unknown lua shebang option", option))?;
        for flag in flags.split(|byte| *byte == b',').filter(|flag| !IGNORED_FLAGS.contains(flag)) {
            if flag != b"no-writes" {
                return Err(refusal("Unexpected flag in script shebang", flag));
            }
            writes = false;
        }
    }
    Ok(Body { code, writes: Some(writes) })
}
