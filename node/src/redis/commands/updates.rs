//! Read-modify-write commands: conditional writes, increments, and get-and-modify.

use bytes::Bytes;
use groupcache_group::group::{Expiry, Update};
use groupcache_group::operation::{Action, AddError, Condition, value_of};
use groupcache_group::value::Entry;

use crate::redis::call::{Call, CallResult, CommandResult, later};
use crate::redis::commands::Command;
use crate::redis::commands::expiry::{ExpiryFormat, parse_integer};
use crate::redis::keys::Keys;
use crate::redis::reply::Reply;

pub(super) const COMMANDS: &[Command] = &[
    Command::write("setnx", 3..=3, Keys::First, |call| later(set_if_missing(call.clone()))),
    Command::write("getset", 3..=3, Keys::First, |call| later(get_and_set(call.clone()))),
    Command::write("getdel", 2..=2, Keys::First, |call| later(get_and_remove(call.clone()))),
    Command::write("getex", 2..=4, Keys::First, |call| later(get_and_expire(call.clone()))),
    Command::write("append", 3..=3, Keys::First, |call| later(append(call.clone()))),
    Command::write("incr", 2..=2, Keys::First, |call| later(add(call.clone(), |_| Ok(1)))),
    Command::write("decr", 2..=2, Keys::First, |call| later(add(call.clone(), |_| Ok(-1)))),
    Command::write("incrby", 3..=3, Keys::First, |call| {
        later(add(call.clone(), |call| parse_integer(&call.words[2])))
    }),
    Command::write("decrby", 3..=3, Keys::First, |call| {
        later(add(call.clone(), |call| parse_integer(&call.words[2])?.checked_neg().ok_or_else(overflow)))
    }),
    Command::write("incrbyfloat", 3..=3, Keys::First, |call| later(add_float(call.clone()))),
];

/// Significant digits of floating-point results. More would expose binary rounding errors.
const FLOAT_DIGITS: usize = 15;

/// A reply with a value that was read.
fn value_reply(value: Option<Bytes>) -> CommandResult {
    let bytes = value.as_ref().map_or(0, Bytes::len);
    CommandResult { bytes, ..value.map_or(Reply::Nil, Reply::Bulk).into() }
}

/// A SET with a condition, or one that replies with the previous value.
pub(super) async fn set_if(
    call: &Call,
    condition: Option<Condition>,
    expiry: Expiry,
    returns_former: bool,
) -> CallResult {
    let effect = call.apply(Action::Store(call.words[2].clone(), expiry).only_if(condition)).await?;
    Ok(match returns_former {
        true => value_reply(effect.former),
        false => (if effect.conditions_hold { Reply::OK } else { Reply::Nil }).into(),
    })
}

async fn set_if_missing(call: Call) -> CallResult {
    let result = set_if(&call, Some(Condition::Missing), Expiry::After(None), false).await?;
    Ok(Reply::Integer(i64::from(result.reply == Reply::OK)).into())
}

async fn get_and_set(call: Call) -> CallResult {
    set_if(&call, None, Expiry::After(None), true).await
}

async fn get_and_remove(call: Call) -> CallResult {
    Ok(value_reply(call.apply(Action::Remove).await?.former))
}

/// GETEX.
async fn get_and_expire(call: Call) -> CallResult {
    let action = match &call.words[2..] {
        [] => Action::Read,
        [persist] if persist.eq_ignore_ascii_case(b"PERSIST") => Action::Expire(None),
        [option, number] => {
            let time = ExpiryFormat::of_option(option).ok_or_else(|| Reply::error("ERR syntax error"))?;
            Action::Expire(Some(time.parse_ttl(number, "getex")?))
        }
        _ => return Err(Reply::error("ERR syntax error").into()),
    };
    Ok(value_reply(call.apply(action).await?.former))
}

/// APPEND. Replies with the new length.
async fn append(call: Call) -> CallResult {
    let decide = |present: Option<&Entry>| {
        let value = [value_of(present).map_or(&[][..], |value| value), &call.words[2]].concat();
        let length = value.len() as i64;
        (Update::Store(value.into(), Expiry::Keep), length)
    };
    Ok(Reply::Integer(call.update(decide).await?).into())
}

/// INCR and its variants. Replies with the new number.
async fn add(call: Call, amount: fn(&Call) -> Result<i64, Reply>) -> CallResult {
    let effect = call.apply(Action::Add { amount: amount(&call)?, ttl: None }).await?;
    Ok(effect.sum.map_or(Reply::Nil, Reply::Integer).into())
}

/// INCRBYFLOAT. Replies with the new number.
async fn add_float(call: Call) -> CallResult {
    let amount = parse_float(&call.words[2])?;
    let sum = |present: Option<&Entry>| {
        let sum = value_of(present).map_or(Ok(0.0), parse_float)? + amount;
        match sum.is_finite() {
            true => Ok(format_float(sum)),
            false => Err(Reply::error("ERR increment would produce NaN or Infinity")),
        }
    };
    let decide = |present: Option<&Entry>| match sum(present) {
        Ok(sum) => (Update::Store(sum.clone().into(), Expiry::Keep), Reply::text(sum)),
        Err(error) => (Update::Keep, error),
    };
    Ok(call.update(decide).await?.into())
}

fn overflow() -> Reply {
    Reply::failure(&AddError::Overflow.into())
}

fn parse_float(word: &Bytes) -> Result<f64, Reply> {
    let number = std::str::from_utf8(word).ok().and_then(|text| text.parse::<f64>().ok());
    number.filter(|number| number.is_finite()).ok_or_else(|| Reply::error("ERR value is not a valid float"))
}

/// The number as Redis writes it: without an exponent, and without digits that come from binary fractions.
fn format_float(number: f64) -> String {
    let rounded = format!("{number:.precision$e}", precision = FLOAT_DIGITS - 1).parse().unwrap_or(number);
    // Not -0.
    format!("{}", if rounded == 0.0 { 0.0 } else { rounded })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_redis_writes_them() {
        for (number, text) in [
            (0.1 + 0.2, "0.3"),
            (10.5 + 0.1, "10.6"),
            (3.0e3 + 2.0e2, "3200"),
            (-0.0, "0"),
            (-1.5, "-1.5"),
            (1e20, "100000000000000000000"),
            (1e-7, "0.0000001"),
        ] {
            assert_eq!(format_float(number), text);
        }
        assert!(parse_float(&"1e3".into()).is_ok_and(|number| number == 1000.0));
        assert!(["", " 1", "inf", "nan", "1x"].iter().all(|text| parse_float(&(*text).into()).is_err()));
    }
}
