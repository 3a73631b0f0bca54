//! The functions of Lua's string library that match patterns.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;

use mlua::{Error, Function, Lua, LuaString, MultiValue, Result, Table, Value};

use crate::meter::{Abort, Meter};
use crate::pattern::{Capture, Matcher};
use crate::value::describe;

/// How often a replacement function may call `gsub` again. Each level takes kilobytes of the thread's stack.
const MAX_NESTED_SUBSTITUTIONS: usize = 8;

/// Replaces `find`, `match` and `gsub`. Returns the function that advances `gmatch`.
pub(crate) fn install(lua: &Lua, meter: &Rc<Meter>) -> Result<Function> {
    let library: Table = lua.globals().raw_get("string")?;
    let [find_meter, match_meter, gsub_meter, gmatch_meter] = [(); 4].map(|()| Rc::clone(meter));
    let find =
        move |lua: &Lua, (subject, pattern, from, plain): (LuaString, LuaString, Option<f64>, bool)| {
            let subject = subject.as_bytes();
            let pattern = pattern.as_bytes();
            let Some((found, captures)) = first_match(&find_meter, &subject, &pattern, from, plain)? else {
                return lua.pack_multi(Value::Nil);
            };
            lua.pack_multi((found.start + 1, found.end, values(lua, &subject, &captures)?))
        };
    library.raw_set("find", lua.create_function(find)?)?;
    let first = move |lua: &Lua, (subject, pattern, from): (LuaString, LuaString, Option<f64>)| {
        let subject = subject.as_bytes();
        let pattern = pattern.as_bytes();
        match first_match(&match_meter, &subject, &pattern, from, false)? {
            Some((found, captures)) => values(lua, &subject, &or_whole(captures, found)),
            None => lua.pack_multi(Value::Nil),
        }
    };
    library.raw_set("match", lua.create_function(first)?)?;
    let nesting = Cell::new(0);
    let gsub =
        move |lua: &Lua, (subject, pattern, with, most): (LuaString, LuaString, Value, Option<f64>)| {
            let most = most.map_or(usize::MAX, |most| most as usize);
            if nesting.get() == MAX_NESTED_SUBSTITUTIONS {
                return Err(gsub_meter.stop(Abort::Depth));
            }
            nesting.set(nesting.get() + 1);
            let result = substitute(lua, &gsub_meter, &subject.as_bytes(), &pattern.as_bytes(), &with, most);
            nesting.set(nesting.get() - 1);
            result
        };
    library.raw_set("gsub", lua.create_function(gsub)?)?;
    lua.create_function(move |lua, (subject, pattern, from): (LuaString, LuaString, usize)| {
        let subject = subject.as_bytes();
        let pattern = pattern.as_bytes();
        let mut matcher = Matcher::new(&subject, &pattern, &gmatch_meter);
        let Some(found) = matcher.find(from..=subject.len())? else { return lua.pack_multi(Value::Nil) };
        let next = found.end + usize::from(found.is_empty());
        lua.pack_multi((next, values(lua, &subject, &or_whole(matcher.captures, found))?))
    })
}

/// `from` counts from 1, or from the end if it is negative.
fn first_match(
    meter: &Meter,
    subject: &[u8],
    pattern: &[u8],
    from: Option<f64>,
    is_plain: bool,
) -> Result<Option<(Range<usize>, Vec<Capture>)>> {
    let from = from.unwrap_or(1.0).trunc();
    let from =
        ((if from < 0.0 { subject.len() as f64 + from } else { from - 1.0 }) as usize).min(subject.len());
    if is_plain {
        return Ok(Matcher::new(subject, pattern, meter).find_plain(from)?.map(|found| (found, Vec::new())));
    }
    let anchored = pattern.strip_prefix(b"^");
    let mut matcher = Matcher::new(subject, anchored.unwrap_or(pattern), meter);
    let found = matcher.find(from..=if anchored.is_some() { from } else { subject.len() })?;
    Ok(found.map(|found| (found, matcher.captures)))
}

/// `gsub`. Returns the new string and the number of matches.
fn substitute(
    lua: &Lua,
    meter: &Meter,
    subject: &[u8],
    pattern: &[u8],
    with: &Value,
    most: usize,
) -> Result<(LuaString, usize)> {
    let anchored = pattern.strip_prefix(b"^");
    let mut matcher = Matcher::new(subject, anchored.unwrap_or(pattern), meter);
    let last_start = if anchored.is_some() { 0 } else { subject.len() };
    // The parts are kept in the interpreter's heap, because a replacement function can call `gsub` again.
    let parts = lua.create_table()?;
    let mut copied = 0;
    let mut from = 0;
    let mut count = 0;
    while count < most
        && let Some(found) = matcher.find(from..=last_start)?
    {
        let captures = or_whole(matcher.captures.clone(), found.clone());
        if let Some(replacement) = replacement(lua, meter, subject, &found, &captures, with)? {
            parts.raw_push(lua.create_string(&subject[copied..found.start])?)?;
            parts.raw_push(replacement)?;
            copied = found.end;
        }
        from = found.end + usize::from(found.is_empty());
        count += 1;
    }
    let mut result = Vec::new();
    for part in parts.sequence_values::<LuaString>() {
        result.extend_from_slice(&part?.as_bytes());
        meter.allow_buffer(result.len())?;
    }
    result.extend_from_slice(&subject[copied..]);
    Ok((lua.create_string(result)?, count))
}

/// What replaces one match; `None` keeps it.
fn replacement(
    lua: &Lua,
    meter: &Meter,
    subject: &[u8],
    found: &Range<usize>,
    captures: &[Capture],
    with: &Value,
) -> Result<Option<LuaString>> {
    meter.charge(1)?;
    let value = match with {
        Value::Function(function) => function.call(values(lua, subject, captures)?),
        Value::Table(table) => table.get(value(lua, subject, &captures[0])?),
        _ => {
            let template = lua.coerce_string(with.clone())?;
            let template = template.ok_or_else(|| Error::runtime("string/function/table expected"))?;
            let text = expand(meter, &template.as_bytes(), subject, found, captures)?;
            return lua.create_string(text).map(Some);
        }
    };
    match value.map_err(|error| Error::runtime(describe(&error)))? {
        Value::Nil | Value::Boolean(false) => Ok(None),
        value => {
            lua.coerce_string(value)?.map(Some).ok_or_else(|| Error::runtime("invalid replacement value"))
        }
    }
}

/// Replaces `%0` to `%9` in a template.
fn expand(
    meter: &Meter,
    template: &[u8],
    subject: &[u8],
    found: &Range<usize>,
    captures: &[Capture],
) -> Result<Vec<u8>> {
    let mut text = Vec::new();
    let mut bytes = template.iter().copied();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            text.push(byte);
            continue;
        }
        match bytes.next().unwrap_or(0) {
            b'0' => text.extend_from_slice(&subject[found.clone()]),
            digit @ b'1'..=b'9' => match captures.get(usize::from(digit - b'1')) {
                Some(Capture::Text(range)) => text.extend_from_slice(&subject[range.clone()]),
                Some(Capture::Position(at)) => text.extend((at + 1).to_string().bytes()),
                _ => return Err(Error::runtime("invalid capture index")),
            },
            other => text.push(other),
        }
        meter.allow_buffer(text.len())?;
    }
    Ok(text)
}

/// A pattern without captures captures the whole match.
fn or_whole(captures: Vec<Capture>, found: Range<usize>) -> Vec<Capture> {
    if captures.is_empty() { vec![Capture::Text(found)] } else { captures }
}

fn values(lua: &Lua, subject: &[u8], captures: &[Capture]) -> Result<MultiValue> {
    captures.iter().map(|capture| value(lua, subject, capture)).collect()
}

fn value(lua: &Lua, subject: &[u8], capture: &Capture) -> Result<Value> {
    match capture {
        Capture::Text(range) => lua.create_string(&subject[range.clone()]).map(Value::String),
        Capture::Position(at) => lua.pack(at + 1),
        Capture::Open(_) => Err(Error::runtime("unfinished capture")),
    }
}
