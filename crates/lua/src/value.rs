//! Converts replies and arguments between Redis and Lua, by the rules of Redis for RESP2.

use bytes::Bytes;
use mlua::{Lua, Table, Value as LuaValue};

use crate::meter::{Abort, Meter};

/// Maximum nesting of the tables in a reply or in JSON.
pub(crate) const MAX_DEPTH: usize = 100;

/// Longer error and status messages are cut.
const MAX_MESSAGE_BYTES: usize = 1 << 10;

/// The reply of a command or of a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// No value, which is `false` in Lua.
    Nil,
    /// A number.
    Integer(i64),
    /// A string.
    Bytes(Bytes),
    /// A short text such as `OK`.
    Status(String),
    /// An error, whose first word is its kind.
    Error(String),
    /// Several values.
    Array(Vec<Value>),
}

pub(crate) fn to_lua(lua: &Lua, value: Value) -> mlua::Result<LuaValue> {
    Ok(match value {
        Value::Nil => LuaValue::Boolean(false),
        Value::Integer(number) => LuaValue::Number(number as f64),
        Value::Bytes(bytes) => LuaValue::String(lua.create_string(bytes)?),
        Value::Status(text) => LuaValue::Table(lua.create_table_from([("ok", text)])?),
        Value::Error(text) => LuaValue::Table(lua.create_table_from([("err", text)])?),
        Value::Array(items) => {
            let table = lua.create_table()?;
            for item in items {
                table.raw_push(to_lua(lua, item)?)?;
            }
            LuaValue::Table(table)
        }
    })
}

/// Copies values out of the interpreter. Their size is counted, because a small table can refer to the same string or
/// table many times.
pub(crate) struct Exporter<'a> {
    meter: &'a Meter,
    bytes: usize,
}

impl<'a> Exporter<'a> {
    pub(crate) fn new(meter: &'a Meter) -> Self {
        Exporter { meter, bytes: 0 }
    }

    /// The reply for what a script has returned.
    pub(crate) fn reply(&mut self, value: LuaValue, depth: usize) -> mlua::Result<Value> {
        self.count(0)?;
        Ok(match value {
            LuaValue::Boolean(true) => Value::Integer(1),
            LuaValue::Integer(number) => Value::Integer(number),
            LuaValue::Number(number) => Value::Integer(number as i64),
            LuaValue::String(text) => Value::Bytes(self.copy(&text.as_bytes())?),
            LuaValue::Table(_) if depth == MAX_DEPTH => return Err(self.meter.stop(Abort::Depth)),
            LuaValue::Table(table) => self.table(&table, depth)?,
            _ => Value::Nil,
        })
    }

    /// A word of a command. `None` if the value is neither a string nor a number.
    pub(crate) fn word(&mut self, value: LuaValue) -> mlua::Result<Option<Bytes>> {
        self.count(0)?;
        Ok(match value {
            LuaValue::String(text) => Some(self.copy(&text.as_bytes())?),
            LuaValue::Integer(number) => Some(number.to_string().into()),
            LuaValue::Number(number) => Some(number.to_string().into()),
            _ => None,
        })
    }

    fn table(&mut self, table: &Table, depth: usize) -> mlua::Result<Value> {
        for (field, reply) in [("err", Value::Error as fn(String) -> Value), ("ok", Value::Status)] {
            if let LuaValue::String(text) = table.raw_get(field)? {
                let text = message(&text.as_bytes());
                self.count(text.len())?;
                return Ok(reply(text));
            }
        }
        let items = table.sequence_values().map(|item| self.reply(item?, depth + 1));
        Ok(Value::Array(items.collect::<mlua::Result<_>>()?))
    }

    fn copy(&mut self, bytes: &[u8]) -> mlua::Result<Bytes> {
        self.count(bytes.len())?;
        Ok(Bytes::copy_from_slice(bytes))
    }

    fn count(&mut self, bytes: usize) -> mlua::Result<()> {
        self.bytes += size_of::<Value>() + bytes;
        self.meter.allow_buffer(self.bytes)
    }
}

/// The beginning of a text, for an error or a status.
pub(crate) fn message(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(MAX_MESSAGE_BYTES)]).into_owned()
}

/// The message of an error without its stack trace. It is short, because it may be kept outside the interpreter's heap.
pub(crate) fn describe(error: &mlua::Error) -> String {
    match error {
        mlua::Error::CallbackError { cause, .. } => describe(cause),
        mlua::Error::RuntimeError(text)
        | mlua::Error::MemoryError(text)
        | mlua::Error::SyntaxError { message: text, .. } => {
            message(text.split("\nstack traceback:").next().unwrap_or_default().as_bytes())
        }
        other => message(other.to_string().as_bytes()),
    }
}
