//! Builds an interpreter with the libraries that scripts may use, and runs a script in it.

use std::rc::Rc;

use bytes::Bytes;
use mlua::chunk::ChunkMode;
use mlua::{Function, HookTriggers, Lua, LuaOptions, LuaString, StdLib, Table, Value as LuaValue, VmState};
use ring::digest::SHA1_FOR_LEGACY_USE_ONLY;

use crate::meter::{Abort, Limits, Meter};
use crate::value::{Exporter, Value, describe, message, to_lua};
use crate::{bit, bulk, json, strings};

/// The limits are checked after this many instructions. It is small, because each may take milliseconds.
const CHECK_INTERVAL: u32 = 4;

/// What scripts have in Redis, but not here.
const UNSUPPORTED: [&str; 8] =
    ["cmsgpack", "collectgarbage", "coroutine", "gcinfo", "load", "loadstring", "os", "struct"];

/// Functions that load code, reach files or other environments, or run code where the limits are not checked.
const REMOVED: [(&str, &[&str]); 3] = [
    ("string", &["dump", "gfind"]),
    ("table", &["foreach", "foreachi", "setn"]),
    (
        "_G",
        &[
            "collectgarbage",
            "coroutine",
            "dofile",
            "gcinfo",
            "getfenv",
            "load",
            "loadfile",
            "loadstring",
            "newproxy",
            "print",
            "setfenv",
        ],
    ),
];

/// Wraps the functions that take or return any number of values, of which Rust could hold only a few thousand.
///
/// * Lua's C functions cannot be interrupted, so those that loop over a range get only small ranges, and `sort` always
///   compares in Lua.
/// * `pcall` passes an [`Abort`] on. `xpcall` calls its handler afterwards, because Lua would call it with the limit
///   checks turned off.
const PRELUDE: &str = r#"
local command, caught, search, library = ...
local error, select, tonumber, tostring, type = error, select, tonumber, tostring, type
local pcall, unpack, insert, remove, sort = pcall, unpack, table.insert, table.remove, table.sort
local function small(n)
  n = tonumber(n)
  if n and not (n >= -2^20 and n <= 2^20) then error("position out of range", 3) end
end
local function checked(ok, ...)
  if ok then return true, ... end
  local e = caught((...))
  return false, type(e) == "table" and e.err or e
end
local function handled(handler, ok, ...) if ok then return true, ... end return false, (handler((...))) end
function _G.pcall(...) return checked(pcall(...)) end
function _G.xpcall(f, handler) return handled(handler, checked(pcall(f))) end
function _G.unpack(t, i, j) small(i) small(j) return unpack(t, i, j) end
function table.insert(t, ...) small(#t) if select('#', ...) > 1 then small((...)) end return insert(t, ...) end
function table.remove(t, i) small(#t) return remove(t, i) end
function table.sort(t, less) sort(t, function(a, b) if less then return less(a, b) end return a < b end) end
function string.gmatch(s, pattern)
  local from = 0
  local function found(next, ...) if next then from = next return ... end end
  return function() return found(search(s, pattern, from)) end
end
redis = {LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3}
function redis.pcall(...) return command({...}, select('#', ...)) end
function redis.call(...)
  local reply = command({...}, select('#', ...))
  if type(reply) == "table" and reply.err then error(reply) end
  return reply
end
function redis.error_reply(text) return {err = text} end
function redis.status_reply(text) return {ok = text} end
function redis.log() end
function redis.replicate_commands() return true end
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_REPLICA, redis.REPL_SLAVE, redis.REPL_ALL = 0, 1, 2, 2, 3
function redis.set_repl(mode) if mode ~= 3 then error("the writes of a script are always replicated here", 2) end end
function redis.setresp(version) if version ~= 2 then error("scripts can use only RESP2 here", 2) end end
setmetatable(_G, {
  __index = function(_, name)
    name = tostring(name)
    return library(name) or error("Script attempted to access nonexistent global variable '" .. name .. "'", 2)
  end,
  __newindex = function() error("Attempt to modify a readonly table", 2) end,
})
return pcall
"#;

/// The SHA-1 hash of a script in hexadecimal digits, by which clients name it.
#[must_use]
pub fn digest(script: &[u8]) -> String {
    let hash = ring::digest::digest(&SHA1_FOR_LEGACY_USE_ONLY, script);
    hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Compiles a script without running it.
///
/// # Errors
/// [`Abort::Syntax`].
pub fn check_syntax(script: &[u8]) -> Result<(), Abort> {
    let compiled =
        Lua::new_with(StdLib::NONE, LuaOptions::new()).and_then(|lua| compile(&lua, script).map(drop));
    compiled.map_err(|error| Abort::Syntax(describe(&error)))
}

/// Runs a script on this thread. `command` serves `redis.call`; its `Err` stops the script with [`Abort::Refused`]. An
/// error that the script raises is a [`Value::Error`].
///
/// Compiling cannot be interrupted, so the caller must limit the length of the script.
///
/// # Errors
/// See [`Abort`].
pub fn run(
    script: &[u8],
    keys: &[Bytes],
    arguments: &[Bytes],
    limits: Limits,
    command: impl Fn(Vec<Bytes>) -> Result<Value, String> + 'static,
) -> Result<Value, Abort> {
    let meter = Rc::new(Meter::start(limits));
    let run = || {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
        let script = compile(&lua, script).map_err(|error| meter.stop(Abort::Syntax(describe(&error))))?;
        let pcall = install_libraries(&lua, &meter, command)?;
        lua.set_memory_limit(limits.memory)?;
        for (name, words) in [("KEYS", keys), ("ARGV", arguments)] {
            let table = lua.create_table()?;
            words.iter().try_for_each(|word| table.raw_push(lua.create_string(word)?))?;
            lua.globals().raw_set(name, table)?;
        }
        let hook_meter = Rc::clone(&meter);
        lua.set_global_hook(HookTriggers::new().every_nth_instruction(CHECK_INTERVAL), move |_, _| {
            hook_meter.charge(CHECK_INTERVAL.into()).map(|()| VmState::Continue)
        })?;
        let (succeeded, value): (bool, _) = pcall.call(script)?;
        if succeeded {
            Exporter::new(&meter).reply(value, 0)
        } else {
            Ok(error_reply(caught(&lua, &meter, value)?))
        }
    };
    let reply = run().unwrap_or_else(|error| {
        let text = describe(&error);
        note_exhaustion(&meter, &text);
        Value::Error(format!("ERR {text}"))
    });
    meter.aborted().map_or(Ok(reply), Err)
}

fn compile(lua: &Lua, script: &[u8]) -> mlua::Result<Function> {
    // Lua does not verify bytecode.
    lua.load(script).set_name("@user_script").set_mode(ChunkMode::Text).into_function()
}

/// Returns Lua's own `pcall`.
fn install_libraries(
    lua: &Lua,
    meter: &Rc<Meter>,
    command: impl Fn(Vec<Bytes>) -> Result<Value, String> + 'static,
) -> mlua::Result<Function> {
    let globals = lua.globals();
    for (library, names) in REMOVED {
        let library: Table = globals.raw_get(library)?;
        names.iter().try_for_each(|name| library.raw_set(*name, LuaValue::Nil))?;
    }
    let search = strings::install(lua, meter)?;
    bulk::install(lua, meter)?;
    globals.raw_set("cjson", json::library(lua, meter)?)?;
    let [command_meter, caught_meter, library_meter] = [(); 3].map(|()| Rc::clone(meter));
    let command = lua.create_function(move |lua, (words, count): (Table, usize)| {
        command_meter.charge(1)?;
        let mut exporter = Exporter::new(&command_meter);
        let words = (1..=count).map(|at| exporter.word(words.raw_get(at)?));
        let reply = match words.collect::<mlua::Result<Option<Vec<_>>>>()? {
            None => {
                Value::Error("ERR Lua redis lib command arguments must be strings or integers".to_owned())
            }
            Some(words) if words.is_empty() => {
                Value::Error("ERR Please specify at least one argument for this redis lib call".to_owned())
            }
            Some(words) => command(words).map_err(|reason| command_meter.stop(Abort::Refused(reason)))?,
        };
        to_lua(lua, reply)
    })?;
    let caught = lua.create_function(move |lua, error| caught(lua, &caught_meter, error))?;
    let library = lua.create_function(move |lua, name| rare_library(lua, &library_meter, &name))?;
    let pcall = lua.load(PRELUDE).set_name("@sandbox").call((command, caught, search, library))?;
    let sha1hex = lua.create_function(|_, text: LuaString| Ok(digest(&text.as_bytes())))?;
    globals.raw_get::<Table>("redis")?.raw_set("sha1hex", sha1hex)?;
    Ok(pcall)
}

/// Serves a global name that is not set. Few scripts use `bit`, so the others do not pay for creating it.
fn rare_library(lua: &Lua, meter: &Meter, name: &LuaString) -> mlua::Result<Option<Table>> {
    if let Some(name) = UNSUPPORTED.into_iter().find(|unsupported| *name == *unsupported) {
        let reason = format!("the script uses '{name}', which this server does not support");
        return Err(meter.stop(Abort::Refused(reason)));
    }
    let library = (*name == "bit").then(|| bit::library(lua)).transpose()?;
    library.as_ref().map_or(Ok(()), |library| lua.globals().raw_set(name, library))?;
    Ok(library)
}

/// The value that a script gets for an error that it has caught. Fails if the error may not be caught.
fn caught(lua: &Lua, meter: &Meter, error: LuaValue) -> mlua::Result<LuaValue> {
    let error = match error {
        LuaValue::Error(error) => LuaValue::String(lua.create_string(describe(&error))?),
        other => other,
    };
    if let LuaValue::String(text) = &error {
        note_exhaustion(meter, &message(&text.as_bytes()));
    }
    meter.charge(1).map(|()| error)
}

/// Stops the script if this is one of Lua's messages for its own limits, which it reports like any other error.
fn note_exhaustion(meter: &Meter, error: &str) {
    if error.ends_with("not enough memory") {
        meter.out_of_memory();
    } else if error.ends_with("stack overflow") {
        meter.stop(Abort::Depth);
    }
}

fn error_reply(error: LuaValue) -> Value {
    let text = match error {
        LuaValue::Table(table) => match table.raw_get("err") {
            Ok(LuaValue::String(text)) => return Value::Error(message(&text.as_bytes())),
            _ => "unknown error".to_owned(),
        },
        LuaValue::String(text) => message(&text.as_bytes()),
        other => format!("the script raised an error of the type {}", other.type_name()),
    };
    Value::Error(format!("ERR {text}"))
}
