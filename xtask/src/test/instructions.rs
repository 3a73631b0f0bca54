//! The tier `instructions`: counts the instructions of a cache hit, in process and over each protocol, to catch
//! performance regressions.
//!
//! Unlike time, instructions are the same on a busy machine. Valgrind counts them in two runs of different length. The
//! difference between the runs does not include the start and the end of the program.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_local_kubernetes::tools::{self, cargo, run};

use crate::test::compiled::{Build, Compiled};
use crate::test::world::World;

/// A way to get a cached key.
struct Way {
    /// The name in messages.
    name: &'static str,
    /// The arguments before the number of Gets.
    arguments: &'static [&'static str],
    /// The number of Gets in the two runs.
    runs: [u64; 2],
    /// The instructions of one hit on x86-64, with the compiler of the images. Update this number with a change that
    /// makes a hit cheaper, or more expensive for a good reason.
    expected: u64,
}

/// `Group::get`, optimised as in a release. The first 100,000 hits in half a minute cost more, because more are noted.
const IN_THE_PROCESS: Way =
    Way { name: "in the process", arguments: &[], runs: [110_000, 210_000], expected: 630 };

/// Gets over the protocols of a node, through a connection in memory. The program is the one that was compiled with the
/// tests: an optimised node takes minutes to build. So these numbers are only comparable with each other.
const OVER_PROTOCOLS: [Way; 3] = [
    Way { name: "over HTTP", arguments: &["http"], runs: [100, 1_100], expected: 45_600 },
    Way { name: "over gRPC", arguments: &["grpc"], runs: [100, 1_100], expected: 198_500 },
    Way { name: "over the protocol of Redis", arguments: &["redis"], runs: [100, 1_100], expected: 49_700 },
];

const TOLERANCE_PERCENT: u64 = 5;

/// Counts the instructions of a hit for each way.
///
/// # Errors
/// When a number differs from the expected one, in either direction.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    if !cfg!(target_arch = "x86_64") {
        world
            .progress
            .say("the instructions of a hit are not checked: the expected numbers are known only for x86-64");
        return Ok(());
    }
    if let Err(missing) = tools::ensure_valgrind(world.progress) {
        world.progress.say(&format!("the instructions of a hit are not checked: {missing:#}"));
        return Ok(());
    }
    let mut command = cargo::command();
    command.args(["build", "--release", "--package", "groupcache-group", "--example", "hits"]);
    let (optimised, tested) = (Compiled::run(&mut command, &world.interrupt)?, world.compiled(Build::Main)?);
    let mut ways = vec![(optimised.program("hits")?, IN_THE_PROCESS)];
    for way in OVER_PROTOCOLS {
        ways.push((tested.program("hits-by-port")?, way));
    }
    let mut changed = Vec::new();
    for (program, Way { name, arguments, runs, expected }) in ways {
        let [few, many] = runs.map(|gets| instructions(program, arguments, gets));
        let counted = (many? - few?) / (runs[1] - runs[0]);
        let result = format!("a hit {name} takes {counted} instructions; {expected} are expected");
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

fn instructions(program: &Path, arguments: &[&str], gets: u64) -> Result<u64> {
    let mut command = Command::new("valgrind");
    command.args(["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null", "--log-fd=1"]);
    let output = run::output(command.arg(program).args(arguments).arg(gets.to_string()))?;
    let count = output.lines().find_map(|line| line.split_once("refs:"));
    let (_, number) = count.with_context(|| format!("valgrind reported no count: {output}"))?;
    Ok(number.trim().replace(',', "").parse()?)
}
