//! Builds and installs what a benchmark needs, and returns the commands that run it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_local_kubernetes::images::build::{self, NODE};
use groupcache_local_kubernetes::images::optimize;
use groupcache_local_kubernetes::output::Output;
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, conda, go, go_bench, host, programs, run};

use crate::bench::{
    BenchCommand, CAPACITY, COMPRESSION, COSTS, FUNCTIONS, GO_CLIENT, GOODPUT, HANDOFF, MAIN, MIXES,
    OVERLOAD, functions, overload,
};

/// The rows of the main table, besides `cluster`, whose fifty nodes take half a minute to start.
const QUICK_ROWS: [&str; 7] = ["hit", "memory", "wire", "many", "shared", "traces", "owner"];

/// The rows that measure node processes, and need no Go. So do the next two lists.
const NODE_ROWS: [&str; 5] = ["entries", "loads", "full", COSTS, "scripts"];

/// The rows that take `--values`.
const VALUE_ROWS: [&str; 3] = ["value-entries", "value-loads", "value-hits"];

/// The rows that compare with twemproxy.
const PROXY_ROWS: [&str; 3] = ["forwarded", "forwarded-large", "forwarded-many"];

const ROUNDS: u32 = 5;
const MIX_ROUNDS: u32 = 3;
const QUICK_ROUNDS: u32 = 2;

/// Prepares the benchmarks of one run.
pub(super) struct Commands<'a> {
    options: &'a BenchCommand,
    scratch: &'a Path,
    progress: &'a Progress,
    /// Each binary is built once, so that all sections measure the same code.
    node: Option<PathBuf>,
    benchmark: Option<PathBuf>,
}

impl<'a> Commands<'a> {
    pub(super) fn new(options: &'a BenchCommand, scratch: &'a Path, progress: &'a Progress) -> Self {
        Self { options, scratch, progress, node: options.node.clone(), benchmark: None }
    }

    /// The commands that together print the results of a benchmark.
    pub(super) fn prepare(&mut self, name: &str) -> Result<Vec<Command>> {
        Ok(match name {
            MAIN => vec![self.main_table()?],
            FUNCTIONS => vec![self.functions()?],
            MIXES => vec![self.mixes()?],
            COSTS => vec![self.costs(&[COSTS])?, self.costs(&PROXY_ROWS)?],
            GO_CLIENT => vec![
                self.go_client(ROUNDS, &["-nodes=3"])?,
                self.go_client(ROUNDS, &["-nodes=12", "-only=uniform,zipf", "-header=false"])?,
            ],
            CAPACITY => vec![self.capacity()?],
            COMPRESSION => vec![self.beside_valkey(&VALUE_ROWS, self.rounds(ROUNDS))?],
            OVERLOAD => vec![self.overload()?],
            GOODPUT => vec![self.goodput()?],
            HANDOFF => vec![
                self.handoff(&["--entries=5000000", "--value-bytes=40"])?,
                self.handoff(&["--entries=65536", "--value-bytes=32768"])?,
            ],
            row => vec![self.comparison(&[row], self.rounds(ROUNDS))?],
        })
    }

    /// With `--write`, the node of a release.
    pub(super) fn node(&mut self) -> Result<PathBuf> {
        if let Some(node) = &self.node {
            return Ok(std::path::absolute(node)?);
        }
        let node = if self.options.write { optimize::node(self.progress)? } else { self.plain_node()? };
        Ok(self.node.insert(node).clone())
    }

    /// The node of the images, unless the user has named another. It is not built together with the benchmark, whose
    /// dependencies would turn on features of tokio and axum that the images lack.
    fn plain_node(&self) -> Result<PathBuf> {
        if let Some(node) = &self.options.node {
            return Ok(std::path::absolute(node)?);
        }
        build::programs(&[NODE], self.progress)?.remove(NODE.program).context("the node was not built")
    }

    fn main_table(&mut self) -> Result<Command> {
        let mut rows = QUICK_ROWS.to_vec();
        if !self.options.quick {
            rows.push("cluster");
        }
        self.comparison(&rows, self.rounds(ROUNDS))
    }

    fn mixes(&mut self) -> Result<Command> {
        let mut bench = self.go_client(MIX_ROUNDS, &["-mixes=etc,twitter,removes", "-sizes=24"])?;
        if let Some(node) = &self.options.baseline_node {
            bench.arg("-baseline-node").arg(std::path::absolute(node)?);
        }
        Ok(bench)
    }

    fn costs(&mut self, rows: &[&str]) -> Result<Command> {
        let mut bench = self.comparison(rows, self.rounds(ROUNDS))?;
        bench.arg("--compact");
        Ok(bench)
    }

    fn capacity(&mut self) -> Result<Command> {
        let mut bench = self.beside_valkey(&["entries", "loads"], 1)?;
        bench.arg("--compact");
        Ok(bench)
    }

    fn beside_valkey(&mut self, rows: &[&str], rounds: u32) -> Result<Command> {
        let mut bench = self.comparison(rows, rounds)?;
        if self.options.redis.is_none() {
            // It needs less memory per entry than Debian's Redis.
            bench
                .arg("--redis")
                .arg(conda::ensure("valkey-server=9.1", self.progress)?.join("valkey-server"));
        }
        Ok(bench)
    }

    fn overload(&mut self) -> Result<Command> {
        let node = self.node()?;
        let mut bench = overload::command(&node, self.progress)?;
        if self.options.write {
            bench.arg("-plot").arg(host::workspace().join("docs/overload.svg"));
        }
        Ok(bench)
    }

    fn goodput(&mut self) -> Result<Command> {
        let mut bench = self.rust_benchmark(GOODPUT)?;
        if self.options.quick {
            bench.args(["--seconds", "4"]);
        }
        if self.options.write {
            bench.arg("--plot").arg(host::workspace().join("docs/goodput.svg"));
        }
        Ok(bench)
    }

    fn handoff(&mut self, size: &[&str]) -> Result<Command> {
        let mut bench = self.rust_benchmark(HANDOFF)?;
        bench.arg("--node").arg(self.node()?).args(size);
        Ok(bench)
    }

    fn go_client(&mut self, default_rounds: u32, flags: &[&str]) -> Result<Command> {
        programs::ensure_stores(self.progress)?;
        let mut bench = go::command(&host::workspace().join("tests/bench/go-client"))?;
        bench.args(["run", ".", "-rounds"]).arg(self.rounds(default_rounds).to_string());
        bench.arg("-node").arg(self.node()?).args(flags);
        Ok(bench)
    }

    fn functions(&mut self) -> Result<Command> {
        let mut bench = functions::command(&self.options.functions, self.scratch, self.progress)?;
        bench.arg("-node").arg(self.plain_node()?).arg(format!("-rounds={}", self.rounds(ROUNDS)));
        if self.options.quick {
            bench.arg("-quick");
        }
        Ok(bench)
    }

    fn comparison(&mut self, rows: &[&str], rounds: u32) -> Result<Command> {
        programs::ensure_stores(self.progress)?;
        let mut bench = self.rust_benchmark("compare")?;
        bench.args(["--rounds", &rounds.to_string(), "--only", &rows.join(",")]);
        let has_proxy = rows.iter().any(|row| PROXY_ROWS.contains(row));
        if has_proxy {
            programs::ensure_twemproxy(self.progress)?;
        }
        if has_proxy || rows.iter().all(|row| NODE_ROWS.contains(row) || VALUE_ROWS.contains(row)) {
            bench.arg("--node").arg(self.node()?);
        } else {
            bench.arg("--go").arg(go_bench::ensure_built(self.progress)?);
        }
        if rows.contains(&"languages") {
            bench.arg("--languages").arg(programs::ensure_languages(self.progress)?);
        }
        if let Some(node) = &self.options.baseline_node {
            bench.arg("--baseline-node").arg(node);
        }
        if let Some(redis) = &self.options.redis {
            bench.arg("--redis").arg(redis);
        }
        for trace in &self.options.trace {
            bench.arg("--trace").arg(trace);
        }
        for file in &self.options.values {
            bench.arg("--values").arg(file);
        }
        if self.options.quick {
            bench.arg("--quick");
        }
        Ok(bench)
    }

    fn rust_benchmark(&mut self, subcommand: &str) -> Result<Command> {
        let mut bench = Command::new(self.benchmark()?);
        bench.arg(subcommand);
        if self.options.output == Output::Json {
            bench.args(["--output", "json"]);
        }
        Ok(bench)
    }

    fn rounds(&self, default: u32) -> u32 {
        let rounds = self.options.rounds.unwrap_or(default);
        if self.options.quick { rounds.min(QUICK_ROUNDS) } else { rounds }
    }

    fn benchmark(&mut self) -> Result<PathBuf> {
        if let Some(benchmark) = &self.benchmark {
            return Ok(benchmark.clone());
        }
        let mut command = cargo::optimised("build")?;
        command.args(["--package=groupcache-bench", "--bin=bench"]);
        self.progress.step("building the benchmark", || run::inherit_output(&mut command))?;
        Ok(self.benchmark.insert(cargo::programs_folder()?.join("bench")).clone())
    }
}
