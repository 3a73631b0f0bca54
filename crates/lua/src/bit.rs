//! The `bit` library of Redis (Lua BitOp): operations on signed integers of 32 bits.

use mlua::{Lua, Result, Table};

type Unary = fn(i32) -> i32;
type Binary = fn(i32, i32) -> i32;

const UNARY: [(&str, Unary); 3] = [("tobit", |n| n), ("bnot", |n| !n), ("bswap", i32::swap_bytes)];

/// Shifts and rotations use the lowest five bits of their count.
const BINARY: [(&str, Binary); 8] = [
    ("band", |left, right| left & right),
    ("bor", |left, right| left | right),
    ("bxor", |left, right| left ^ right),
    ("lshift", |n, by| n.wrapping_shl(by.cast_unsigned())),
    ("rshift", |n, by| n.cast_unsigned().wrapping_shr(by.cast_unsigned()).cast_signed()),
    ("arshift", |n, by| n.wrapping_shr(by.cast_unsigned())),
    ("rol", |n, by| n.rotate_left(by.cast_unsigned())),
    ("ror", |n, by| n.rotate_right(by.cast_unsigned())),
];

/// Lets three functions take any number of arguments, of which Rust could hold only a few thousand.
const VARIADIC: &str = r#"
local bit = ...
for _, name in ipairs({"band", "bor", "bxor"}) do
  local combine = bit[name]
  bit[name] = function(first, ...)
    local result, rest = bit.tobit(first), {...}
    for at = 1, select('#', ...) do result = combine(result, rest[at]) end
    return result
  end
end
return bit
"#;

pub(crate) fn library(lua: &Lua) -> Result<Table> {
    let library = lua.create_table()?;
    for (name, apply) in UNARY {
        library.raw_set(name, lua.create_function(move |_, number| Ok(apply(to_bits(number))))?)?;
    }
    for (name, apply) in BINARY {
        let apply = move |_: &Lua, (left, right)| Ok(apply(to_bits(left), to_bits(right)));
        library.raw_set(name, lua.create_function(apply)?)?;
    }
    // A negative number of digits asks for upper case.
    let to_hex = |_: &Lua, (number, digits): (f64, Option<f64>)| {
        let number = to_bits(number);
        let digits = digits.map_or(8, to_bits);
        let text = if digits < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
        Ok(text[8 - digits.unsigned_abs().min(8) as usize..].to_owned())
    };
    library.raw_set("tohex", lua.create_function(to_hex)?)?;
    lua.load(VARIADIC).set_name("@bit").call(library)
}

/// The lowest 32 bits of the nearest integer.
fn to_bits(number: f64) -> i32 {
    number.round_ties_even() as i64 as i32
}
