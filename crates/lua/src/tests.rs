//! Tests of what scripts can do, and of what stops them.

use std::time::Duration;

use bytes::Bytes;
use mlua::{Lua, LuaString};
use proptest::prelude::*;

use crate::meter::{Abort, Limits};
use crate::sandbox::{check_syntax, digest, run};
use crate::value::Value;

const LIMITS: Limits = Limits { instructions: 100_000, cpu_time: Duration::from_secs(20), memory: 4 << 20 };

/// Runs a script whose commands return their arguments, except for `fail` and `refuse`.
fn run_with(script: &str, limits: Limits) -> Result<Value, Abort> {
    run(script.as_bytes(), &["key".into()], &["7".into()], limits, |words| match &*words[0] {
        b"fail" => Ok(Value::Error("WRONG as asked".to_owned())),
        b"refuse" => Err("refused".to_owned()),
        _ => Ok(Value::Array(words.into_iter().skip(1).map(Value::Bytes).collect())),
    })
}

fn text(text: &str) -> Value {
    Value::Bytes(Bytes::copy_from_slice(text.as_bytes()))
}

#[test]
fn values_are_converted_as_in_redis() {
    let error = |text: &str| Value::Error(text.to_owned());
    for (script, expected) in [
        ("return", Value::Nil),
        (
            "return {1.9, true, false, nil, 5}",
            Value::Array(vec![Value::Integer(1), Value::Integer(1), Value::Nil]),
        ),
        ("return redis.status_reply('FINE')", Value::Status("FINE".to_owned())),
        (
            "return table.concat(redis.call('echo', KEYS[1], ARGV[1] + 0.5, 1e15), ' ')",
            text("key 7.5 1000000000000000"),
        ),
        ("redis.call('fail') return 1", error("WRONG as asked")),
        ("return redis.pcall('fail').err", text("WRONG as asked")),
        ("return select(2, pcall(redis.call, 'fail'))", text("WRONG as asked")),
        ("return select(2, pcall(string.find, 'a', '%'))", text("malformed pattern (ends with '%')")),
        (
            "return select(2, xpcall(function() error({n = 2}) end, function(e) return e.n end))",
            Value::Integer(2),
        ),
        (
            "return redis.call('echo', nil)",
            error("ERR Lua redis lib command arguments must be strings or integers"),
        ),
        ("error('no')", error("ERR user_script:1: no")),
        ("x = 1", error("ERR user_script:1: Attempt to modify a readonly table")),
        ("return redis.sha1hex('')", text("da39a3ee5e6b4b0d3255bfef95601890afd80709")),
        (
            "local t = {3, 1} table.insert(t, 2) table.insert(t, 1, 9) table.sort(t) table.remove(t) return table.concat(t)",
            text("123"),
        ),
        (
            r#"return cjson.encode(cjson.decode('[1,0.5,null,{"a":"/\\n\\u0001"},{}]'))"#,
            text(r#"[1,0.5,null,{"a":"\/\n\u0001"},{}]"#),
        ),
        ("return (('a b'):gsub('%a', {a = 1}):gsub('b', string.upper))", text("1 B")),
        (
            "local t = {} for i = 1, 7900 do t[i] = 'a' end return #redis.call('echo', unpack(t))",
            Value::Integer(7900),
        ),
    ] {
        assert_eq!(run_with(script, LIMITS), Ok(expected), "{script}");
    }
    assert_eq!(digest(b"return 1"), "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
}

/// What a Lua expression makes of the decoded value `v`; `None` if the text is rejected.
fn decoded(json: &[u8], expression: &str) -> Option<Value> {
    let script = format!("local ok, v = pcall(cjson.decode, ARGV[1]) return ok and {expression}");
    let reply = run(script.as_bytes(), &[], &[Bytes::copy_from_slice(json)], LIMITS, |_| Ok(Value::Nil));
    Some(reply.unwrap()).filter(|reply| *reply != Value::Nil)
}

#[test]
fn cjson_accepts_and_rejects_what_it_does_in_redis() {
    let numbers = b" [NaN, Infinity, -inf, 1e999, +1, 007, 0x1F, 1., -.5, -0, 1E2]\n";
    assert_eq!(decoded(numbers, "table.concat(v, ' ')"), Some(text("nan inf -inf inf 1 7 31 1 -0.5 -0 100")));
    let strings = b"{\"\xff\": \"\xfe\n\\u00e4\\ud83d\\ude00\\u0000\\/ \"}";
    let expected = Bytes::from_static(b"\xfe\n\xc3\xa4\xf0\x9f\x98\x80\0/ ");
    assert_eq!(decoded(strings, "v['\\255']"), Some(Value::Bytes(expected)));
    let too_deep = "[".repeat(100_000);
    let structures = ["", "[1,]", "[1 2]", "{1:2}", "{\"a\"}", "{}x", ".5", "1e", "-", "True", &too_deep];
    let strings = ["\"a", "\"\0\"", r#""\x""#, r#""\u+123""#, r#""\ud83d""#, r#""\ude00""#, "\"\\"];
    for json in structures.into_iter().chain(strings) {
        assert_eq!(decoded(json.as_bytes(), "1"), None, "{json}");
    }
}

#[test]
fn cjson_reads_fractional_timestamps_exactly() {
    for step in 0..150 {
        let time = (1_700_000_000.0 + f64::from(step) / 151.0).to_string();
        assert_eq!(decoded(time.as_bytes(), "v == tonumber(ARGV[1])"), Some(Value::Integer(1)), "{time}");
    }
}

#[test]
fn functions_that_build_strings_give_the_results_of_lua() {
    for call in [
        "('ab'):rep(2.9)",
        "('ab'):rep(-1)",
        "string.rep(12, '2')",
        "('aZ1\\0ä'):upper()",
        "('aZ1\\0Ä'):lower()",
        "('abc'):reverse()",
        "table.concat({})",
        "table.concat({1, 0.1, 1e15, 'a'}, 0)",
        "table.concat({[0] = 'z', 'a', 'b', 'c'}, ', ', 0, 2)",
        "table.concat({'a', 'b', 'c'}, nil, 2)",
        "tostring(pcall(table.concat, {'a', {}}))",
        "tostring(pcall(table.concat, {'a'}, '', 1, 2))",
    ] {
        let script = format!("return {call}");
        let expected: String = Lua::new().load(&script).eval().unwrap();
        assert_eq!(run_with(&script, LIMITS), Ok(text(&expected)), "{call}");
    }
}

#[test]
fn bit_operations_give_the_results_of_redis() {
    let script = "return table.concat({
        bit.tobit(2^32 + 5), bit.tobit(0xffffffff), bit.tobit(2.5), bit.bnot(0), bit.bswap(1),
        bit.band(0xff, 0x3c, '15'), bit.bor(1, 2, 4), bit.bxor(5, 1), bit.bor(2^31),
        bit.lshift(1, 33), bit.rshift(-256, 8), bit.arshift(-256, 8), bit.rol(2^31, 1), bit.ror(3, 1),
        bit.tohex(255), bit.tohex(-1, -4), bit.tohex(0x1234, 2)}, ' ')";
    let expected = "5 -1 2 -1 16777216 12 7 4 -2147483648 2 16777215 -1 1 -2147483647 000000ff FFFF 34";
    assert_eq!(run_with(script, LIMITS), Ok(text(expected)));
}

/// Catches: a function of a new version of Lua or mlua that nobody has reviewed.
#[test]
fn scripts_see_only_these_globals_and_cannot_be_bytecode() {
    let names = "local t = {} for name in pairs(_G) do t[#t + 1] = name end table.sort(t) return table.concat(t, ' ')";
    let expected = "ARGV KEYS _G _VERSION assert cjson error getmetatable ipairs math next pairs pcall rawequal rawget \
        rawset redis select setmetatable string table tonumber tostring type unpack xpcall";
    assert_eq!(run_with(names, LIMITS), Ok(text(expected)));
    let bytecode = Lua::new().load("return 1").into_function().unwrap().dump(false);
    assert!(matches!(check_syntax(&bytecode), Err(Abort::Syntax(_))));
    assert!(matches!(run_with("return (", LIMITS), Err(Abort::Syntax(_))));
}

#[test]
fn a_script_that_exceeds_a_limit_is_stopped_even_if_it_catches_errors() {
    let instructions = Abort::Instructions(LIMITS.instructions);
    let memory = Abort::Memory(LIMITS.memory);
    let unsupported =
        |name| Abort::Refused(format!("the script uses '{name}', which this server does not support"));
    let large = "local s, t = ('x'):rep(1e5), {} for i = 1, 1000 do t[i] = s end";
    for (script, expected) in [
        ("while true do end", &instructions),
        ("('a'):rep(40):find(('a*'):rep(20) .. 'b')", &instructions),
        ("('a'):rep(2e5):find(('a'):rep(1e5) .. 'b', 1, true)", &instructions),
        ("for _ in ('a'):rep(1e5):gmatch('.-b') do end", &instructions),
        ("local s = 'x' while true do s = s .. s end", &memory),
        ("('x'):rep(2^30)", &memory),
        ("('x'):rep(1e3):gsub('.', ('y'):rep(1e4))", &memory),
        ("cjson.decode('[' .. ('{},'):rep(1e5) .. '1]')", &memory),
        (&format!("{large} cjson.encode(t)"), &memory),
        (&format!("{large} redis.call(unpack(t))"), &memory),
        ("local function f() return 1 + f() end f()", &Abort::Depth),
        ("local function f() ('a'):gsub('.', f) end f()", &Abort::Depth),
        ("local function f() pcall(f) end f()", &Abort::Depth),
        ("('a'):rep(1e5):find(('a?'):rep(1e5))", &Abort::Depth),
        ("local t = {} t[1] = t cjson.encode(t)", &Abort::Depth),
        (&format!("{large} table.concat(t)"), &memory),
        ("table.concat({1, 2, 3}, ('x'):rep(3e6))", &memory),
        ("local text = '[' .. ('1,'):rep(5e4) .. '1]' cjson.decode(text) cjson.decode(text)", &instructions),
        ("local t = {('x'):rep(7e3):byte(1, -1)} for i = 1, 20 do table.concat(t) end", &instructions),
        ("struct.pack('b', 1)", &unsupported("struct")),
        ("cmsgpack.pack(1)", &unsupported("cmsgpack")),
        ("redis.pcall('refuse')", &Abort::Refused("refused".to_owned())),
    ] {
        for wrapped in [
            script.to_owned(),
            format!("pcall(function() {script} end) return 1"),
            format!("xpcall(function() {script} end, function() while true do end end)"),
        ] {
            assert_eq!(run_with(&wrapped, LIMITS).as_ref(), Err(expected), "{wrapped}");
        }
    }
    assert_eq!(run_with(&format!("{large} return t"), LIMITS), Err(memory));
    assert_eq!(run_with("local t = {} t[1] = t return t", LIMITS), Err(Abort::Depth));
    let limits = Limits { instructions: u64::MAX, cpu_time: Duration::from_millis(5), ..LIMITS };
    assert_eq!(run_with("while true do end", limits), Err(Abort::CpuTime(limits.cpu_time)));
}

/// Catches: a C function that loops billions of times, or whose range overflows.
#[test]
fn library_functions_reject_huge_ranges() {
    let sparse = (0..30).map(|bit| format!("[{}] = 1", 1 << bit)).collect::<Vec<_>>().join(",");
    for script in [
        "table.insert({}, -2^31, 1)",
        "unpack({}, -2^31, 2^31 - 1)",
        &format!("table.remove({{{sparse}}}, 1)"),
    ] {
        let reply = run_with(script, LIMITS);
        assert!(
            matches!(&reply, Ok(Value::Error(text)) if text.ends_with("out of range")),
            "{script}: {reply:?}"
        );
    }
    assert_eq!(run_with("for i = 1, 1000 do (''):rep(2^31 - 1) end", LIMITS), Ok(Value::Nil));
}

const PATTERN_ITEMS: [&str; 24] = [
    "a", "b", "1", ".", "%a", "%D", "%s", "%(", "[ab]", "[^a]", "[a-c%d]", "[]-]", "*", "+", "-", "?",
    "(a*)", "(.-)", "()", "^", "$", "%b()", "%f[%w]", "%1",
];

proptest! {
    #[test]
    fn patterns_match_as_in_lua(
        subject in "[ab1 ()-]{0,8}",
        items in prop::collection::vec(prop::sample::select(&PATTERN_ITEMS[..]), 0..5),
        from in -3..4,
    ) {
        let script = format!(
            "local s, p, out = '{subject}', '{}', {{}}
            local function add(...) for i = 1, select('#', ...) do out[#out + 1] = tostring((select(i, ...))) end end
            local function try(ok, ...) if ok then add(...) else add('error') end end
            try(pcall(string.find, s, p, {from}))
            try(pcall(string.find, s, p, {from}, true))
            try(pcall(string.match, s, p))
            try(pcall(string.gsub, s, p, '<%0%1%%>'))
            try(pcall(string.gsub, s, p, function(a, b) return b end, 2))
            try(pcall(function() for a, b in s:gmatch(p) do add(a, b) end end))
            return table.concat(out, '|')",
            items.concat(),
        );
        let lua = Lua::new();
        let expected: LuaString = lua.load(&script).eval().unwrap();
        prop_assert_eq!(run_with(&script, LIMITS), Ok(text(&expected.to_string_lossy())));
    }
}
