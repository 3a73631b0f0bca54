//! Well-known scripts that map to one atomic operation. Nodes do not run Lua: they recognize these scripts by their
//! text and reject all others.

use bytes::Bytes;
use groupcache_group::group::Expiry;
use groupcache_group::operation::{Action, Condition, ETag};
use groupcache_ring::hash::xxh64;

use crate::redis::call::{Call, CallResult, later};
use crate::redis::commands::expiry::ExpiryFormat;
use crate::redis::commands::{Command, MANY};
use crate::redis::keys::Keys;
use crate::redis::reply::Reply;

pub(super) const COMMANDS: &[Command] =
    &[Command::write("eval", 3..=MANY, Keys::Fourth, |call| later(evaluate(call.clone())))];

/// Longer scripts are rejected without hashing them.
const MAX_SCRIPT_BYTES: usize = 1 << 10;

/// A script with one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Script {
    /// Laravel's `Cache::add`, on which its rate limiter depends: stores a value with a TTL if the key is missing.
    Add,
    /// The usual release of a lock, also Laravel's: removes the key if it has the caller's value.
    Unlock,
}

impl Script {
    /// The script of an EVAL.
    ///
    /// # Errors
    /// If it is another one, or has other arguments.
    pub(super) fn of(words: &[Bytes]) -> Result<Self, Reply> {
        let counts = |byte: &&u8| !byte.is_ascii_whitespace() && !b"'\"".contains(byte);
        let text = Some(&words[1]).filter(|text| text.len() <= MAX_SCRIPT_BYTES);
        // The hash of the text without blanks and quotes, which differ between its users.
        let hash = text.map(|text| xxh64(&text.iter().filter(counts).copied().collect::<Vec<_>>()));
        match (hash, &*words[2], &words[3..]) {
            (Some(0x492dff374aeb38c4), b"1", [_key, _value, _seconds]) => Ok(Script::Add),
            (Some(0xb4fbd188b781ff8e), b"1", [_key, _value]) => Ok(Script::Unlock),
            _ => Err(Reply::error("ERR this cache runs no scripts; use SET with NX, INCR, or WATCH")),
        }
    }
}

async fn evaluate(mut call: Call) -> CallResult {
    let script = Script::of(&call.words)?;
    // From here on the key is the second word, as in other commands.
    call.words = call.words[2..].into();
    let value = &call.words[2];
    Ok(match script {
        Script::Add => {
            let ttl = ExpiryFormat::Seconds.parse_ttl(&call.words[3], "setex")?;
            let add = Action::Store(value.clone(), Expiry::After(Some(ttl))).only_if([Condition::Missing]);
            if call.apply(add).await?.conditions_hold { Reply::OK } else { Reply::Nil }
        }
        Script::Unlock => {
            let remove = Action::Remove.only_if([Condition::OneOf(vec![ETag::of(value)])]);
            Reply::Integer(call.apply(remove).await?.conditions_hold.into())
        }
    }
    .into())
}
