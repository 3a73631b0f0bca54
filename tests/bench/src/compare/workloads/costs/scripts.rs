//! How long a node takes to stop a Lua script that breaks a limit.

use std::time::Instant;

use anyhow::{Context, ensure};

use crate::compare::Bench;
use crate::compare::rounds::{self, Reading, SystemUnderTest, Workload};
use crate::compare::workloads::costs::nodes;
use crate::compare::workloads::costs::servers::{ONE_COPY, RedisClient};

/// Ends the error of every script that was stopped.
const STOPPED: &str = "the script has changed nothing";

/// The name in the table, and the script.
const SCRIPTS: [(&str, &str); 12] = [
    ("endless loop", "while true do end"),
    ("memory bomb", "local s = 'x' while true do s = s .. s end"),
    ("memory bomb of tables", "local t while true do t = {t, t, t, t} end"),
    ("deep recursion", "local function f() return 1 + f() end f()"),
    ("undeclared key", "redis.call('get', 'other')"),
    ("string.rep", "while true do local s = ('x'):rep(7e6) end"),
    ("string.upper", "local s = ('x'):rep(3e6) while true do s:upper():lower():reverse() end"),
    ("string.format", "local s = ('x'):rep(3e6) while true do ('%q'):format(s) end"),
    ("pattern matching", "('a'):rep(1e6):find(('a*'):rep(20) .. 'b')"),
    ("table.concat", "local t = {} for i = 1, 1e5 do t[i] = i / 7 end while true do table.concat(t) end"),
    ("table.sort", "local t = {} for i = 1, 1e5 do t[i] = -i end while true do table.sort(t) end"),
    ("cjson", "local s = '[' .. ('0.5,'):rep(2e5) .. '0]' while true do cjson.encode(cjson.decode(s)) end"),
];

/// Each round runs each script once, on one node.
pub(in crate::compare::workloads) fn measure(bench: &Bench) -> anyhow::Result<Workload> {
    let program = bench.settings.node.as_ref().context("the `scripts` row needs --node")?;
    let node = &nodes::start(program, 1, bench.folder.path())?;
    let key = &format!("{ONE_COPY}:key");
    let mut systems = SCRIPTS.map(|(name, script)| SystemUnderTest {
        name: name.to_owned(),
        round: Box::new(move |_| {
            let mut client = RedisClient::connect(node.addresses[0])?;
            let cpu_before = node.cpu_time()?;
            let started = Instant::now();
            let reply = client.ask(&["EVAL", script, "1", key]);
            let latency = started.elapsed();
            let cpu = node.cpu_time()? - cpu_before;
            ensure!(reply.as_ref().is_err_and(|error| error.to_string().ends_with(STOPPED)), "{reply:?}");
            Ok(Reading { value: latency.as_secs_f64() * 1e3, server: Some(cpu * 1e6), ..Reading::default() })
        }),
    });
    let name = "Latency of the error for a script that breaks a limit (lower is better)";
    rounds::measure(name, "ms", &mut systems, &[], bench.rounds())
}
