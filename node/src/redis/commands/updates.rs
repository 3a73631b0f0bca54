//! Read-modify-write commands: conditional writes, increments, and get-and-modify.

use bytes::Bytes;
use groupcache_cluster::operation::{Action, AddError, Condition, Expiry, Update, value_of};
use groupcache_key_value::results::{Former, Returning};
use groupcache_store::value::Entry;

use crate::access::rules::Verb;
use crate::calls::CallError;
use crate::calls::writes::Writer;
use crate::redis::call::{Call, CallResult, CommandResult, Failure, later};
use crate::redis::commands::expiry::{ExpiryFormat, parse_integer};
use crate::redis::commands::{Command, MANY, decimal};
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
    Command::write("msetnx", 3..=MANY, Keys::EverySecond, |call| later(set_one_if_missing(call.clone()))),
    Command::write("incrbyfloat", 3..=3, Keys::First, |call| later(add_float(call.clone()))),
];

/// A reply with a value that was read.
fn value_reply(former: Option<Former>) -> CommandResult {
    let value = former.and_then(Former::into_value);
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
    let replaces = condition != Some(Condition::Missing);
    let operation = Action::Store(call.words[2].clone(), expiry).only_if(condition);
    let returning = if returns_former { Returning::Value } else { Returning::ETag };
    let effect = match call.apply(operation, returning).await {
        Err(error) if replaces => return Err(after_failed_set(call, &call.words[1], error).await),
        result => result?,
    };
    Ok(match returns_former {
        true => value_reply(effect.former),
        false => (if effect.conditions_hold { Reply::OK } else { Reply::Nil }).into(),
    })
}

/// Removes the old value if the new one is too large, as memcached does. Frameworks ignore failed writes to a cache,
/// and would keep reading the old value.
pub(super) async fn after_failed_set(call: &Call, name: &Bytes, error: CallError) -> Failure {
    if !matches!(error, CallError::ValueTooLarge { .. }) {
        return error.into();
    }
    let remove = async {
        if let Some(draft) = call.draft_for(&[Verb::Set])? {
            return draft.update(|_| (Update::Remove, ()));
        }
        let (group, key) = call.split_key(name)?;
        Writer::new(call.calls(), &group).remove_outdated(key, None, call.deadline).await
    };
    // Boxed, so that this rare case does not enlarge the future of every SET.
    Failure::Refused(Reply::error(match Box::pin(remove).await {
        Ok(()) => format!("ERR {error}. The key was removed"),
        Err(failed) => format!("ERR {error}. The key could not be removed: {failed}"),
    }))
}

async fn set_if_missing(call: Call) -> CallResult {
    let result = set_if(&call, Some(Condition::Missing), Expiry::After(None), false).await?;
    Ok(Reply::Integer(i64::from(result.reply == Reply::OK)).into())
}

/// MSETNX, with which some lock libraries take even a single key.
async fn set_one_if_missing(call: Call) -> CallResult {
    let refusal = match call.words.len() {
        3 => return set_if_missing(call).await,
        words if words.is_multiple_of(2) => "ERR wrong number of arguments for 'msetnx' command",
        _ => "ERR MSETNX may have only one key here, because keys have different owners",
    };
    Err(Reply::error(refusal).into())
}

async fn get_and_set(call: Call) -> CallResult {
    set_if(&call, None, Expiry::After(None), true).await
}

async fn get_and_remove(call: Call) -> CallResult {
    Ok(value_reply(call.apply(Action::Remove, Returning::Value).await?.former))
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
    Ok(value_reply(call.apply(action, Returning::Value).await?.former))
}

/// APPEND. Replies with the new length.
async fn append(call: Call) -> CallResult {
    let decide = |present: Option<&Entry>| {
        let value = [value_of(present).map_or(&[][..], |value| value), &call.words[2]].concat();
        let length = value.len() as i64;
        (Update::Store(value.into(), Expiry::Keep), Reply::Integer(length))
    };
    call.update(decide).await
}

/// INCR and its variants. Replies with the new number.
async fn add(call: Call, amount: fn(&Call) -> Result<i64, Reply>) -> CallResult {
    let effect = call.apply(Action::Add { amount: amount(&call)?, ttl: None }, Returning::Value).await?;
    Ok(effect.sum.map_or(Reply::Nil, Reply::Integer).into())
}

/// INCRBYFLOAT. Replies with the new number.
async fn add_float(call: Call) -> CallResult {
    call.update(|present| {
        let value = value_of(present).map_or(&b"0"[..], |value| value);
        match decimal::add(value, &call.words[2]) {
            Ok(sum) => (Update::Store(sum.clone().into(), Expiry::Keep), Reply::text(sum)),
            Err(error) => (Update::Keep, error),
        }
    })
    .await
}

fn overflow() -> Reply {
    Reply::failure(&AddError::Overflow.into())
}
