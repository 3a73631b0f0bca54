//! The calls between nodes that were deleted on purpose, because they always failed.
//!
//! buf can only exempt whole files, so they are removed from the copy of the previous release instead. Delete this
//! module once that release lacks them.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

const FILE: &str = "groupcache/cluster/v1/cluster.proto";
const CALLS: &str = "Ask Exchange KeysOf";
const MESSAGES: &str = "AskRequest AskResponse CopiedPart Done Filling FinishedChanges ForeignToken GivenTurn KeyedEntry \
    KeysOfRequest KeysOfResponse LapsedToken ListQuestion ListedKeys NotWhole PartQuestion Reading \
    RecentChanges Standing StandingQuestion TurnExtension WantedShare";

/// Removes the calls and their messages from the `.proto` files in this directory.
pub(crate) fn remove_from(protos: &Path) -> Result<()> {
    let path = protos.join(FILE);
    let mut text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    for call in CALLS.split(' ') {
        remove(&mut text, &format!("  rpc {call}("), ";");
    }
    for message in MESSAGES.split(' ') {
        text = text.replace(&format!("\nmessage {message} {{}}"), "");
        remove(&mut text, &format!("\nmessage {message} {{"), "\n}");
    }
    fs::write(&path, text).with_context(|| format!("writing {}", path.display()))
}

/// Removes everything from `first` up to and including the next `last`.
fn remove(text: &mut String, first: &str, last: &str) {
    if let Some(start) = text.find(first)
        && let Some(length) = text[start..].find(last)
    {
        text.replace_range(start..start + length + last.len(), "");
    }
}
