//! The library functions that build a whole string. Lua's own go byte by byte and cannot be interrupted, so a single
//! call could take several times the CPU time of a script.

use std::rc::Rc;

use mlua::{Error, Lua, LuaString, Result, Table};

use crate::meter::Meter;

/// A function that changes a string in place.
type Change = fn(&mut [u8]);

const CHANGES: [(&str, Change); 3] = [
    ("lower", <[u8]>::make_ascii_lowercase),
    ("upper", <[u8]>::make_ascii_uppercase),
    ("reverse", <[u8]>::reverse),
];

/// Replaces `string.rep`, `string.lower`, `string.upper`, `string.reverse` and `table.concat`.
pub(crate) fn install(lua: &Lua, meter: &Rc<Meter>) -> Result<()> {
    let string: Table = lua.globals().raw_get("string")?;
    let table: Table = lua.globals().raw_get("table")?;
    for (name, change) in CHANGES {
        let meter = Rc::clone(meter);
        let changed = move |lua: &Lua, text: LuaString| {
            meter.charge(1)?;
            let mut text = text.as_bytes().to_vec();
            change(&mut text);
            lua.create_string(text)
        };
        string.raw_set(name, lua.create_function(changed)?)?;
    }
    let repeat_meter = Rc::clone(meter);
    let join_meter = Rc::clone(meter);
    let repeat = move |lua: &Lua, (text, times): (LuaString, f64)| {
        let text = text.as_bytes();
        let times = times as usize;
        repeat_meter.allow_buffer(text.len().saturating_mul(times))?;
        lua.create_string(text.repeat(times))
    };
    string.raw_set("rep", lua.create_function(repeat)?)?;
    table.raw_set("concat", lua.create_function(move |lua, arguments| join(lua, &join_meter, arguments))?)
}

fn join(
    lua: &Lua,
    meter: &Meter,
    (items, separator, first, last): (Table, Option<LuaString>, Option<f64>, Option<f64>),
) -> Result<LuaString> {
    let first = first.unwrap_or(1.0) as i64;
    let last = last.unwrap_or(items.raw_len() as f64) as i64;
    let mut text = Vec::new();
    for at in first..=last {
        let item = lua.coerce_string(items.raw_get(at)?)?;
        let item =
            item.ok_or_else(|| Error::runtime(format!("invalid value at index {at} in table for 'concat'")))?;
        if let Some(separator) = separator.as_ref().filter(|_| at > first) {
            text.extend_from_slice(&separator.as_bytes());
        }
        text.extend_from_slice(&item.as_bytes());
        meter.allow_buffer(text.len())?;
    }
    lua.create_string(text)
}
