//! Counts the instructions of a Get, in process and over each protocol, to catch performance regressions.
//!
//! Unlike timings, instruction counts hardly depend on system load. Valgrind counts two runs of different length, and
//! their difference excludes startup and shutdown. The expected counts are those of the pinned compiler. Update one
//! with a change that makes its Get cheaper, or more expensive for a good reason.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::settings;
use groupcache_tools::{cargo, run};

/// The number of Gets in the two runs. The first 100,000 hits in 30 seconds cost more, because more are recorded.
const RUNS_IN_PROCESS: [u64; 2] = [110_000, 210_000];
const RUNS_OVER_PROTOCOLS: [u64; 2] = [100, 1_100];

const TOLERANCE_PERCENT: u64 = 5;
/// What a token may add to a hit.
const TOKEN_PERCENT: u64 = 5;

#[test]
fn a_hit_in_process_costs_what_it_did() -> Result<()> {
    check(&settings::program("hits")?, &[], RUNS_IN_PROCESS, 3_040)
}

#[test]
fn a_hit_over_http_costs_what_it_did() -> Result<()> {
    check_hit("http", 44_600, 46_800)
}

#[test]
fn a_hit_over_grpc_costs_what_it_did() -> Result<()> {
    check_hit("grpc", 192_800, 200_900)
}

#[test]
fn a_hit_over_session_costs_what_it_did() -> Result<()> {
    check_hit("session", 146_200, 146_500)
}

#[test]
fn a_hit_over_redis_costs_what_it_did() -> Result<()> {
    check_hit("redis", 53_800, 54_600)
}

#[test]
fn a_miss_over_http_costs_what_it_did() -> Result<()> {
    check_protocol(["http", "miss"], 183_600)
}

#[test]
fn a_miss_over_grpc_costs_what_it_did() -> Result<()> {
    check_protocol(["grpc", "miss"], 347_700)
}

#[test]
fn a_miss_over_session_costs_what_it_did() -> Result<()> {
    check_protocol(["session", "miss"], 307_500)
}

#[test]
fn a_miss_over_redis_costs_what_it_did() -> Result<()> {
    check_protocol(["redis", "miss"], 185_300)
}

mod long {
    use groupcache_tools::builds::Compiled;
    use groupcache_tools::interrupt::Interrupt;

    use super::*;

    #[test]
    fn an_optimized_hit_in_process_costs_what_it_did() -> Result<()> {
        let mut command = cargo::command();
        command.args(["build", "--release", "--package", "groupcache-group", "--example", "hits"]);
        let compiled = Compiled::run(&mut command, &Interrupt::default())?;
        check(compiled.program("hits")?, &[], RUNS_IN_PROCESS, 820)
    }
}

/// Checks an anonymous hit, and one with the generated token.
fn check_hit(protocol: &str, anonymous: u64, with_token: u64) -> Result<()> {
    // Of the expected counts, because two measured ones vary by more than the margin if the host is busy.
    ensure!(with_token * 100 <= anonymous * (100 + TOKEN_PERCENT), "a token may add {TOKEN_PERCENT} percent");
    check_protocol([protocol, "hit"], anonymous)?;
    check_protocol([protocol, "hit-with-token"], with_token)
}

/// Counts Gets through an in-memory connection. The binary is compiled with the tests, because an optimized node takes
/// minutes to build, so the counts are only comparable with each other.
fn check_protocol(arguments: [&str; 2], expected: u64) -> Result<()> {
    check(&settings::program("gets-by-port")?, &arguments, RUNS_OVER_PROTOCOLS, expected)
}

/// Fails if the count differs from the expected one, in either direction.
fn check(program: &Path, arguments: &[&str], runs: [u64; 2], expected: u64) -> Result<()> {
    let few = instructions(program, arguments, runs[0])?;
    let many = instructions(program, arguments, runs[1])?;
    let counted = (many - few) / (runs[1] - runs[0]);
    println!("{counted} instructions; {expected} are expected");
    let is_close = counted.abs_diff(expected) * 100 <= expected * TOLERANCE_PERCENT;
    ensure!(
        is_close || cargo::other_compiler()?.is_some(),
        "if that is intended, update the count in {}",
        file!()
    );
    Ok(())
}

fn instructions(program: &Path, arguments: &[&str], gets: u64) -> Result<u64> {
    let mut command = Command::new("valgrind");
    command.args(["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null", "--log-fd=1"]);
    let output = run::output(command.arg(program).args(arguments).arg(gets.to_string()))?;
    let count = output.lines().find_map(|line| line.split_once("refs:"));
    let (_, number) = count.with_context(|| format!("valgrind reported no count: {output}"))?;
    Ok(number.trim().replace(',', "").parse()?)
}
