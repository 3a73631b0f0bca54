//! `cargo xtask fuzz`: fuzzes the decoders with libFuzzer on stable Rust.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, host, run};

/// Compiler flags that report code coverage to libFuzzer, as cargo-fuzz sets them without a sanitizer. We avoid
/// cargo-fuzz because users would have to build it first, and its address sanitizer finds little in safe Rust.
const COVERAGE: &str = "--cfg fuzzing -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares -Ccodegen-units=1";

/// The variable that tells the binary which decoder to run.
const DECODER: &str = "GROUPCACHE_FUZZ_DECODER";

/// The options of `cargo xtask fuzz`.
#[derive(Args)]
pub(crate) struct FuzzCommand {
    /// Fuzz only this decoder (a directory name in tests/fuzz/corpus)
    #[arg(long, value_name = "NAME")]
    target: Option<String>,
    /// Minutes to fuzz each decoder, for example 10 or 0.5
    #[arg(long, value_name = "N", default_value = "1", value_parser = minutes)]
    minutes: Duration,
    /// The random seed, which every run prints. A seed reproduces the same inputs as long as tests/fuzz/found is
    /// unchanged [default: random]
    #[arg(long, value_name = "S", value_parser = clap::value_parser!(u32).range(1..))]
    seed: Option<u32>,
}

/// Reads a duration in minutes.
///
/// # Errors
/// When the text is not a number, or is less than a second.
pub(crate) fn minutes(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().map_or(f64::NAN, |minutes: f64| minutes * 60.0);
    // libFuzzer counts whole seconds, and treats 0 as unlimited.
    let time = Duration::try_from_secs_f64(seconds).ok().filter(|time| time.as_secs() > 0);
    time.ok_or("expected a number of minutes, such as 10 or 0.5")
}

/// Builds the decoders with coverage and fuzzes them in sequence. libFuzzer prints the progress.
///
/// # Errors
/// When a decoder fails on an input, or the decoders do not build.
pub(crate) fn run(command: &FuzzCommand, progress: &Progress) -> Result<()> {
    let folder = host::workspace().join("tests/fuzz");
    let decoders = decoders(&folder.join("corpus"), command.target.as_deref())?;
    let program = build(&folder, progress)?;
    let mut broken = Vec::new();
    for decoder in decoders {
        let found = folder.join("found").join(&decoder);
        fs::create_dir_all(&found).with_context(|| format!("creating {}", found.display()))?;
        let mut fuzzer = Command::new(&program);
        fuzzer.env(DECODER, &decoder).args([
            format!("-max_total_time={}", command.minutes.as_secs()),
            // 0 stands for a random seed.
            format!("-seed={}", command.seed.unwrap_or(0)),
            // Longer inputs find the same bugs more slowly.
            "-max_len=4096".to_owned(),
            // An input that takes longer than this many seconds is a failure.
            "-timeout=5".to_owned(),
            format!("-artifact_prefix={}/broken-", found.display()),
            "-print_final_stats=1".to_owned(),
        ]);
        // libFuzzer writes new inputs into the first directory, and only reads the second.
        fuzzer.arg(found).arg(folder.join("corpus").join(&decoder));
        if let Err(error) = progress.step(&decoder, || run::inherit_output(&mut fuzzer)) {
            progress.say(&format!("{error:#}"));
            broken.push(decoder);
        }
    }
    if broken.is_empty() {
        return Ok(());
    }
    bail!(
        "failed decoders: {}. Their output is above. Copy each failing input into the decoder's directory in tests/fuzz/corpus, \
         under a descriptive name: `cargo test -p groupcache-node --test decoders` then fails until the decoder is fixed",
        broken.join(", ")
    )
}

/// Builds the binary with all decoders and libFuzzer, and returns its path.
fn build(folder: &Path, progress: &Progress) -> Result<PathBuf> {
    // Fuzz the same versions of third-party crates that the binaries use.
    fs::copy(host::workspace().join("Cargo.lock"), folder.join("Cargo.lock"))
        .context("copying Cargo.lock")?;
    let target = cargo::host_target()?;
    let built = host::workspace().join("target/fuzz");
    let mut build = cargo::command();
    // With `--target`, cargo builds scripts and macros without these flags.
    build.current_dir(folder).env("RUSTFLAGS", COVERAGE).args(["build", "--release", "--target", &target]);
    build.arg("--target-dir").arg(&built);
    progress.step("building the decoders with coverage", || run::inherit_output(&mut build))?;
    Ok(built.join(target).join("release/groupcache-fuzz"))
}

/// The names of the decoders, which are the directories of the corpus: all, or only the target if one is named.
fn decoders(corpus: &Path, target: Option<&str>) -> Result<Vec<String>> {
    let folders = fs::read_dir(corpus).with_context(|| format!("reading {}", corpus.display()))?;
    let names: Result<Vec<String>, _> = folders
        .map(|folder| folder.map(|folder| folder.file_name().to_string_lossy().into_owned()))
        .collect();
    let mut names = names?;
    names.sort();
    match target {
        None => Ok(names),
        Some(target) if names.iter().any(|name| name == target) => Ok(vec![target.to_owned()]),
        Some(target) => bail!("unknown decoder {target:?}: `--target` accepts {}", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_decoders_are_tested_or_the_named_one() {
        let corpus = host::workspace().join("tests/fuzz/corpus");

        assert!(decoders(&corpus, None).unwrap().contains(&"snapshot".to_owned()));
        assert_eq!(decoders(&corpus, Some("frames")).unwrap(), ["frames"]);
        let error = decoders(&corpus, Some("frame")).unwrap_err().to_string();
        assert!(
            error.contains("\"frame\"") && error.contains("http-path, key-value, loader-answer"),
            "{error}"
        );
    }

    #[test]
    fn minutes_are_a_number_above_zero() {
        assert_eq!(minutes("0.5"), Ok(Duration::from_secs(30)));
        for invalid in ["0", "-1", "NaN", "inf", "ten", ""] {
            assert!(minutes(invalid).is_err(), "{invalid}");
        }
    }
}
