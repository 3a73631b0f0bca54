//! The tier `instructions`: counts the instructions of a Get, in process and over each protocol, to catch
//! performance regressions.
//!
//! Unlike timings, instruction counts do not depend on system load. Valgrind counts two runs of different length, and
//! their difference excludes startup and shutdown.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_tools::{cargo, programs, run};

use crate::test::compiled::{Build, Compiled};
use crate::test::world::World;

/// A way to get a key.
struct Way {
    /// The name in messages.
    name: &'static str,
    /// The arguments before the number of Gets.
    arguments: &'static [&'static str],
    /// The number of Gets in the two runs.
    runs: [u64; 2],
    /// The instruction count of one Get on x86-64, with the pinned compiler. Update this number with a change that
    /// makes it cheaper, or more expensive for a good reason.
    expected: u64,
}

/// `Group::get`, compiled with the tests. The first 100,000 hits in 30 seconds cost more, because more are recorded.
const IN_THE_PROCESS: Way =
    Way { name: "a hit in process", arguments: &[], runs: [110_000, 210_000], expected: 2_550 };

/// The same in a release build, which takes minutes to compile, and so is counted only with `--all`.
const OPTIMIZED: Way = Way { name: "an optimized hit in process", expected: 820, ..IN_THE_PROCESS };

/// Gets over a node's protocols, through an in-memory connection. These use the debug binary compiled with the tests,
/// because an optimized node takes minutes to build, so the counts are only comparable with each other.
const OVER_PROTOCOLS: [Way; 8] = [
    Way { name: "a hit over HTTP", arguments: &["http", "hit"], runs: RUNS, expected: 43_300 },
    Way { name: "a hit over gRPC", arguments: &["grpc", "hit"], runs: RUNS, expected: 187_600 },
    Way { name: "a hit over Session", arguments: &["session", "hit"], runs: RUNS, expected: 141_500 },
    Way { name: "a hit over Redis", arguments: &["redis", "hit"], runs: RUNS, expected: 49_800 },
    Way { name: "a miss over HTTP", arguments: &["http", "miss"], runs: RUNS, expected: 175_900 },
    Way { name: "a miss over gRPC", arguments: &["grpc", "miss"], runs: RUNS, expected: 334_200 },
    Way { name: "a miss over Session", arguments: &["session", "miss"], runs: RUNS, expected: 299_500 },
    Way { name: "a miss over Redis", arguments: &["redis", "miss"], runs: RUNS, expected: 177_100 },
];

const RUNS: [u64; 2] = [100, 1_100];

const TOLERANCE_PERCENT: u64 = 5;

/// Counts the instructions of a Get for each way.
///
/// # Errors
/// When a count differs from the expected one, in either direction, or Valgrind cannot be installed.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    if !cfg!(target_arch = "x86_64") {
        world.progress.say("skipping the instruction counts: the expected counts are known only for x86-64");
        return Ok(());
    }
    programs::ensure_valgrind(world.progress)?;
    let tested = world.compiled(Build::Main)?;
    let mut ways = vec![(tested.program("hits")?.clone(), IN_THE_PROCESS)];
    for way in OVER_PROTOCOLS {
        ways.push((tested.program("gets-by-port")?.clone(), way));
    }
    if world.all {
        ways.push((build_optimized(world)?, OPTIMIZED));
    }
    let mut changed = Vec::new();
    for (program, Way { name, arguments, runs, expected }) in ways {
        let [few, many] = runs.map(|gets| instructions(&program, arguments, gets));
        let counted = (many? - few?) / (runs[1] - runs[0]);
        let result = format!("{name} takes {counted} instructions; {expected} are expected");
        world.progress.say(&result);
        if counted.abs_diff(expected) * 100 > expected * TOLERANCE_PERCENT {
            changed.push(result);
        }
    }
    ensure!(
        changed.is_empty() || !world.is_pinned_compiler,
        "{}: if that is intended, update xtask/src/test/instructions.rs",
        changed.join("; ")
    );
    Ok(())
}

/// Builds the binary that makes hits in its own process.
fn build_optimized(world: &World<'_>) -> Result<PathBuf> {
    let mut command = cargo::command();
    command.args(["build", "--release", "--package", "groupcache-group", "--example", "hits"]);
    let title = "compiling an optimized group";
    let compiled = world.progress.step(title, || Compiled::run(&mut command, &world.interrupt))?;
    compiled.program("hits").cloned()
}

fn instructions(program: &Path, arguments: &[&str], gets: u64) -> Result<u64> {
    let mut command = Command::new("valgrind");
    command.args(["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null", "--log-fd=1"]);
    let output = run::output(command.arg(program).args(arguments).arg(gets.to_string()))?;
    let count = output.lines().find_map(|line| line.split_once("refs:"));
    let (_, number) = count.with_context(|| format!("valgrind reported no count: {output}"))?;
    Ok(number.trim().replace(',', "").parse()?)
}
