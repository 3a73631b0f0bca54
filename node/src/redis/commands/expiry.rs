//! Expiry arguments, and commands that change a key's TTL.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use groupcache_cluster::operation::{Action, AddError, Operation, Update, parse_number};
use groupcache_store::value::Entry;

use crate::redis::call::{Call, CallResult, later};
use crate::redis::commands::{Command, MANY};
use crate::redis::keys::Keys;
use crate::redis::reply::{Reply, excerpt};

pub(super) const COMMANDS: &[Command] = &[
    Command::write("expire", 3..=MANY, Keys::First, |call| {
        later(expire(call.clone(), ExpiryFormat::Seconds))
    }),
    Command::write("pexpire", 3..=MANY, Keys::First, |call| {
        later(expire(call.clone(), ExpiryFormat::Milliseconds))
    }),
    Command::write("expireat", 3..=MANY, Keys::First, |call| {
        later(expire(call.clone(), ExpiryFormat::AtSecond))
    }),
    Command::write("pexpireat", 3..=MANY, Keys::First, |call| {
        later(expire(call.clone(), ExpiryFormat::AtMillisecond))
    }),
    Command::write("persist", 2..=2, Keys::First, |call| later(persist(call.clone()))),
];

/// The unit of an expiry argument, and whether it is relative or absolute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExpiryFormat {
    Seconds,
    Milliseconds,
    AtSecond,
    AtMillisecond,
}

impl ExpiryFormat {
    /// The format that an option such as `EX` selects.
    pub(super) fn of_option(name: &[u8]) -> Option<Self> {
        let names = [
            ("EX", ExpiryFormat::Seconds),
            ("PX", ExpiryFormat::Milliseconds),
            ("EXAT", ExpiryFormat::AtSecond),
            ("PXAT", ExpiryFormat::AtMillisecond),
        ];
        names
            .into_iter()
            .find_map(|(option, time)| name.eq_ignore_ascii_case(option.as_bytes()).then_some(time))
    }

    /// The TTL; zero if the time has passed.
    pub(super) fn parse(self, number: &Bytes, command: &str) -> Result<Duration, Reply> {
        let number = parse_integer(number)?;
        let invalid = || Reply::error(format!("ERR invalid expire time in '{command}' command"));
        let milliseconds = match self {
            ExpiryFormat::Seconds | ExpiryFormat::AtSecond => number.checked_mul(1000).ok_or_else(invalid)?,
            ExpiryFormat::Milliseconds | ExpiryFormat::AtMillisecond => number,
        };
        let time = Duration::from_millis(u64::try_from(milliseconds).unwrap_or(0));
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        match self {
            ExpiryFormat::AtSecond | ExpiryFormat::AtMillisecond => Ok(time.saturating_sub(now)),
            // Redis stores the end as 64-bit milliseconds.
            _ => i64::try_from((now + time).as_millis()).map(|_| time).map_err(|_| invalid()),
        }
    }

    /// Like [`Self::parse`], for commands that store a value: the number must be positive.
    pub(super) fn parse_ttl(self, number: &Bytes, command: &str) -> Result<Duration, Reply> {
        if parse_integer(number)? <= 0 {
            return Err(Reply::error(format!("ERR invalid expire time in '{command}' command")));
        }
        self.parse(number, command)
    }
}

/// Parses an integer as Redis does: no plus sign and no leading zeros.
pub(super) fn parse_integer(word: &Bytes) -> Result<i64, Reply> {
    parse_number(word).ok_or_else(|| Reply::failure(&AddError::NotANumber.into()))
}

/// EXPIRE and its variants. Replies with 1 if the TTL was set.
async fn expire(call: Call, time: ExpiryFormat) -> CallResult {
    let [mut nx, mut xx, mut gt, mut lt] = [false; 4];
    for option in &call.words[3..] {
        match &option.to_ascii_uppercase()[..] {
            b"NX" => nx = true,
            b"XX" => xx = true,
            b"GT" => gt = true,
            b"LT" => lt = true,
            _ => return Err(Reply::error(format!("ERR Unsupported option {}", excerpt(option))).into()),
        }
    }
    if nx && (xx || gt || lt) {
        return Err(
            Reply::error("ERR NX and XX, GT or LT options at the same time are not compatible").into()
        );
    }
    if gt && lt {
        return Err(Reply::error("ERR GT and LT options at the same time are not compatible").into());
    }
    let ttl = time.parse(&call.words[2], &excerpt(&call.words[0]).to_ascii_lowercase())?;
    let is_allowed = |present: Option<Duration>| match present {
        None => !xx && !gt,
        Some(present) => !nx && (!gt || ttl > present) && (!lt || ttl < present),
    };
    change_ttl(&call, Some(ttl), is_allowed).await
}

async fn persist(call: Call) -> CallResult {
    change_ttl(&call, None, |present| present.is_some()).await
}

/// Gives a key a new TTL if it exists, and its current TTL allows that. Replies with 1 if so, else with 0.
async fn change_ttl(
    call: &Call,
    ttl: Option<Duration>,
    is_allowed: impl Fn(Option<Duration>) -> bool,
) -> CallResult {
    let operation = Operation::from(Action::Expire(ttl));
    let now = call.now();
    let decide = |present: Option<&Entry>| match present {
        Some(entry) if is_allowed(entry.remaining(now)) => (operation.decide(present).0, Reply::Integer(1)),
        _ => (Update::Keep, Reply::Integer(0)),
    };
    call.update(decide).await
}
