//! Parses the JSON dialect of cjson into Lua values.
//!
//! JSON libraries reject much of it: strings may contain any byte but NUL, and a number is whatever C's `strtod` reads,
//! including `NaN`, `Infinity` and hexadecimal digits.

use mlua::{Error, Lua, Result, Table, Value};

use crate::meter::Meter;

/// Limits the recursion.
const MAX_DEPTH: usize = 128;

pub(super) fn decode(lua: &Lua, meter: &Meter, text: &[u8]) -> Result<Value> {
    let mut decoder = Decoder { lua, meter, text, at: 0 };
    let value = decoder.value(0)?;
    match decoder.peek() {
        // cjson reads a C string. It takes a NUL in second place for UTF-16.
        Some(0) if decoder.at > 1 => Ok(value),
        Some(_) => Err(decoder.expected("the end")),
        None => Ok(value),
    }
}

struct Decoder<'a> {
    lua: &'a Lua,
    meter: &'a Meter,
    text: &'a [u8],
    at: usize,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        self.meter.charge(1)?;
        match self.peek() {
            Some(b'[' | b'{') if depth == MAX_DEPTH => Err(self.expected("fewer nested data structures")),
            Some(b'[') => self.table(b']', |decoder, table| table.raw_push(decoder.value(depth + 1)?)),
            Some(b'{') => self.table(b'}', |decoder, table| {
                let name = decoder.string()?;
                decoder.expect(b':', "colon")?;
                table.raw_set(name, decoder.value(depth + 1)?)
            }),
            Some(b'"') => self.string(),
            _ => self.literal(),
        }
    }

    /// Reads from an opening bracket to `end`, with `item` for each element.
    fn table(&mut self, end: u8, item: impl Fn(&mut Self, &Table) -> Result<()>) -> Result<Value> {
        self.at += 1;
        let table = self.lua.create_table()?;
        if !self.accept(end) {
            item(self, &table)?;
            while self.accept(b',') {
                item(self, &table)?;
            }
            self.expect(end, "comma or closing bracket")?;
        }
        Ok(Value::Table(table))
    }

    fn literal(&mut self) -> Result<Value> {
        let start = self.at;
        let number = match self.take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte)) {
            b"null" => return Ok(Value::NULL),
            b"true" => return Ok(Value::Boolean(true)),
            b"false" => return Ok(Value::Boolean(false)),
            [] | [b'.', ..] => None,
            word => match std::str::from_utf8(word).ok().and_then(|word| word.parse().ok()) {
                Some(decimal) => Some(decimal),
                // Lua calls `strtod`, too.
                None => self.lua.coerce_number(Value::String(self.lua.create_string(word)?))?,
            },
        };
        number.map(Value::Number).ok_or_else(|| {
            self.at = start;
            self.expected("value")
        })
    }

    fn string(&mut self) -> Result<Value> {
        self.expect(b'"', "string")?;
        let mut bytes = Vec::new();
        loop {
            bytes.extend_from_slice(self.take_while(|byte| !matches!(byte, b'"' | b'\\' | 0)));
            if self.accept(b'"') {
                return self.lua.create_string(bytes).map(Value::String);
            }
            self.expect(b'\\', "end of string")?;
            let escaped = self.escape().ok_or_else(|| self.expected("escape code"))?;
            bytes.extend_from_slice(escaped.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }

    /// Reads what follows a backslash.
    fn escape(&mut self) -> Option<char> {
        match self.take(1)?[0] {
            byte @ (b'"' | b'\\' | b'/') => Some(byte.into()),
            b'b' => Some('\x08'),
            b'f' => Some('\x0c'),
            b'n' => Some('\n'),
            b'r' => Some('\r'),
            b't' => Some('\t'),
            b'u' => {
                let first = self.code_unit()?;
                // The second half of a surrogate pair is read only if it is needed.
                let second =
                    std::iter::from_fn(|| if self.take(2)? == b"\\u" { self.code_unit() } else { None });
                char::decode_utf16([first].into_iter().chain(second)).next()?.ok()
            }
            _ => None,
        }
    }

    fn code_unit(&mut self) -> Option<u16> {
        self.take(4)?
            .iter()
            .try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    }

    /// Skips whitespace, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        self.take_while(|byte| b" \t\n\r".contains(&byte));
        self.text.get(self.at).copied()
    }

    fn accept(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, byte: u8, name: &str) -> Result<()> {
        if self.accept(byte) { Ok(()) } else { Err(self.expected(name)) }
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let bytes = self.text.get(self.at..self.at + count)?;
        self.at += count;
        Some(bytes)
    }

    fn take_while(&mut self, belongs: impl Fn(u8) -> bool) -> &'a [u8] {
        let count = self.text[self.at..].iter().take_while(|byte| belongs(**byte)).count();
        self.take(count).unwrap_or_default()
    }

    fn expected(&self, what: &str) -> Error {
        Error::runtime(format!("invalid JSON: expected {what} at character {}", self.at + 1))
    }
}
