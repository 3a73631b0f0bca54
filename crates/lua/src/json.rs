//! The `cjson` library of Redis: `encode`, `decode` and `null`.

use std::rc::Rc;

use mlua::{Error, Lua, LuaString, Result, Table, Value};

use crate::meter::{Abort, Meter};
use crate::value::MAX_DEPTH;

mod decoder;

pub(crate) fn library(lua: &Lua, meter: &Rc<Meter>) -> Result<Table> {
    let library = lua.create_table()?;
    let encode_meter = Rc::clone(meter);
    let decode_meter = Rc::clone(meter);
    let encode = lua.create_function(move |lua, value: Value| {
        let mut encoder = Encoder { lua, meter: &encode_meter, text: Vec::new() };
        encoder.value(value, 0)?;
        lua.create_string(encoder.text)
    })?;
    let decode = lua
        .create_function(move |lua, text: LuaString| decoder::decode(lua, &decode_meter, &text.as_bytes()))?;
    library.raw_set("encode", encode)?;
    library.raw_set("decode", decode)?;
    library.raw_set("null", Value::NULL)?;
    Ok(library)
}

/// Writes JSON as cjson does: strings need not be UTF-8, numbers have 14 digits, and an empty table is an object.
struct Encoder<'a> {
    lua: &'a Lua,
    meter: &'a Meter,
    text: Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, value: Value, depth: usize) -> Result<()> {
        match value {
            _ if value.is_nil() || value.is_null() => self.text.extend(b"null"),
            Value::Boolean(value) => self.text.extend(value.to_string().bytes()),
            Value::Number(number) if !number.is_finite() => return Err(refusal("NaN or Infinity")),
            Value::Integer(_) | Value::Number(_) => {
                let number: LuaString = self.lua.unpack(value)?;
                self.text.extend_from_slice(&number.as_bytes());
            }
            Value::String(text) => self.string(&text.as_bytes())?,
            Value::Table(_) if depth == MAX_DEPTH => return Err(self.meter.stop(Abort::Depth)),
            Value::Table(table) => self.table(&table, depth + 1)?,
            other => return Err(refusal(other.type_name())),
        }
        self.meter.allow_buffer(self.text.len())
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        let Some(length) = self.array_length(table)? else { return self.object(table, depth) };
        for at in 1..=length {
            self.text.push(if at == 1 { b'[' } else { b',' });
            self.value(table.raw_get(at)?, depth)?;
        }
        self.text.push(b']');
        Ok(())
    }

    /// The greatest key, if there are keys and all are positive integers.
    fn array_length(&self, table: &Table) -> Result<Option<i64>> {
        let mut length = 0;
        let mut items = 0;
        for pair in table.pairs::<Value, Value>() {
            self.meter.charge(1)?;
            let (Value::Integer(at @ 1..), _) = pair? else { return Ok(None) };
            length = at.max(length);
            items += 1;
        }
        if length > 10 && length > 2 * items {
            return Err(refusal("an excessively sparse array"));
        }
        Ok((items > 0).then_some(length))
    }

    fn object(&mut self, table: &Table, depth: usize) -> Result<()> {
        self.text.push(b'{');
        for (at, pair) in table.pairs::<Value, Value>().enumerate() {
            let (name, value) = pair?;
            let name = self.lua.coerce_string(name)?;
            self.text.extend((at > 0).then_some(b','));
            self.string(&name.ok_or_else(|| refusal("a key that is no number or string"))?.as_bytes())?;
            self.text.push(b':');
            self.value(value, depth)?;
        }
        self.text.push(b'}');
        Ok(())
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        self.text.push(b'"');
        for chunk in text.chunks(1 << 10) {
            for &byte in chunk {
                match byte {
                    b'"' | b'\\' | b'/' => self.text.extend([b'\\', byte]),
                    0x08 => self.text.extend(b"\\b"),
                    0x0c => self.text.extend(b"\\f"),
                    b'\t' | b'\n' | b'\r' => self.text.extend(byte.escape_ascii()),
                    _ if byte.is_ascii_control() => self.text.extend(format!("\\u{byte:04x}").bytes()),
                    _ => self.text.push(byte),
                }
            }
            self.meter.allow_buffer(self.text.len())?;
        }
        self.text.push(b'"');
        Ok(())
    }
}

fn refusal(what: &str) -> Error {
    Error::runtime(format!("Cannot serialise {what}"))
}
