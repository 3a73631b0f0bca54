//! Development tasks for this repository. `cargo xtask help` lists them.

mod bench;
mod codegen;
mod crds;
mod demo;
mod deny;
mod fuzz;
mod go_codegen;
mod install;
mod package;
mod publish;
mod reference;
mod repository;
mod scale;
mod sim;
mod site;
mod test;
mod tidy;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use groupcache_local_kubernetes::{cluster, images};
use groupcache_tools::host;
use groupcache_tools::progress::Progress;

/// The limit on open files that child processes inherit. The tests run many nodes in one process, and macOS allows 256
/// files by default.
const OPEN_FILES: u64 = 10_240;

/// Development tasks: demo, tests, benchmarks, local clusters and releases.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a three-node cache and print results for request coalescing, invalidation and a node failure
    Demo(demo::DemoCommand),
    /// Build and push the node and the operator, and install or upgrade the operator on your Kubernetes cluster
    ///
    /// Needs Linux, make, kubectl, Helm and skopeo. It checks them, the chart's values, your permissions and the
    /// registry before it compiles.
    Install(install::InstallCommand),
    /// Run the default profiles of tests, or the named ones
    Test(test::TestCommand),
    /// Install the tools that the system tests need; otherwise each profile installs its own
    Tools,
    /// Benchmark this cache against other caches on this machine
    ///
    /// Compares it with golang/groupcache, mailgun/groupcache, groupcache-go, the Rust crate groupcache, redis-server,
    /// memcached, and the in-process caches quick_cache, moka and otter. docs/performance.md explains the results. The
    /// first run installs and builds all of them, which takes several minutes.
    Bench(bench::BenchCommand),
    /// Simulate clusters of real nodes in virtual time, inject faults, and check the cache's guarantees
    Sim(sim::SimCommand),
    /// Load-test the operator with hundreds of clusters and with one large cluster (not part of the test suite)
    ///
    /// Uses a real API server, real controllers and real cache nodes. All nodes run in one process, and a minimal
    /// kubelet reports them as pods. Fails if the operator uses more than 256 MiB, or if an idle operator writes
    /// anything but its Lease. Run it on an otherwise idle machine.
    ///
    /// With more than 64 nodes per cluster, the nodes store no values and do not connect to each other, because a full
    /// mesh would exceed the process's open file limit.
    Scale(scale::ScaleCommand),
    /// Start, stop and inspect a local Kubernetes cluster
    Cluster(cluster::command::ClusterCommand),
    /// Build the images and load them into a local cluster
    Images(images::command::ImagesCommand),
    /// Build the node with profile-guided optimization, as in a release, and write target/optimized/groupcache-node
    ///
    /// Builds the node twice, and between the builds runs it through the workload in tests/training. Needs Linux, and
    /// rustup's component llvm-tools or micromamba.
    Optimize,
    /// Write the repository's URL into the manifests, the Go import path and the pages, before the first release
    Repository(repository::RepositoryCommand),
    /// Write the files of a release: images, Helm chart, install.yaml, binaries, krew manifest, SBOM and checksums
    Package(package::PackageCommand),
    /// Push a package's images and chart to its registry; optionally sign them and create a GitHub release
    Publish(publish::PublishCommand),
    /// Fuzz the decoders
    ///
    /// libFuzzer mutates the seeds in tests/fuzz/corpus, guided by code coverage. Inputs that add coverage are saved in
    /// tests/fuzz/found, and the next run resumes from them. Failing inputs are saved there too. Requires a C++
    /// compiler, but not nightly Rust.
    Fuzz(fuzz::FuzzCommand),
    /// Check repository conventions: crate and module dependencies, methods per type, names, links
    Tidy,
    /// Check third-party crates: bans, licences, sources
    Deny,
    /// Generate the Rust and Go code of the .proto files
    Codegen {
        /// Write nothing, and fail if the committed files are stale
        #[arg(long)]
        check: bool,
    },
    /// Generate the CacheCluster CRD and its reference page from the Rust types
    Crds {
        /// Write nothing, and fail if the committed files are stale
        #[arg(long)]
        check: bool,
    },
    /// Generate the reference pages of metrics and flags from their declarations
    Reference,
    /// Build the manual as a site with navigation and search, in target/site
    ///
    /// Needs micromamba, which installs mdBook. The site works from its files, without a server or a network.
    Site,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let progress = Progress::default();
    if let Err(error) = rlimit::increase_nofile_limit(OPEN_FILES) {
        progress.say(&format!("cannot raise the limit on open files: {error}"));
    }
    let result = match arguments.command {
        Command::Demo(command) => demo::run(&command, &progress),
        Command::Install(command) => install::run(&command, &progress),
        Command::Test(command) => test::run(&command, &progress),
        Command::Tools => test::build::install_tools(&progress),
        Command::Bench(command) => bench::run(&command, &progress),
        Command::Sim(command) => sim::run(&command),
        Command::Scale(command) => scale::run(&command, &progress),
        Command::Cluster(command) => cluster::command::run(command, &progress),
        Command::Images(command) => images::command::run(&command, &progress),
        Command::Optimize => images::optimize::node(&progress).map(|node| println!("{}", node.display())),
        Command::Repository(command) => repository::run(&command),
        Command::Package(command) => package::run(&command, &progress),
        Command::Publish(command) => publish::run(&command, &progress),
        Command::Fuzz(command) => fuzz::run(&command, &progress),
        Command::Tidy => tidy::run(host::workspace()),
        Command::Deny => deny::run(&progress),
        Command::Codegen { check } => codegen::run(check),
        Command::Crds { check } => crds::run(check),
        Command::Reference => reference::run(),
        Command::Site => site::build(&progress).map(|site| println!("{}", site.join("index.html").display())),
    };
    progress.finish(result)
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;

    use super::*;
    use crate::tidy::tree::Tree;

    /// Extracts the arguments of every `cargo xtask` in prose, code blocks and messages.
    fn commands(text: &str) -> impl Iterator<Item = &str> {
        let after_name = text.lines().flat_map(|line| line.split("cargo xtask ").skip(1));
        after_name.map(|rest| rest.split(['`', '#', '"', ';']).next().unwrap_or(rest).trim_end())
    }

    /// Whether the command only prints help, as `cargo xtask cluster` does. The docs mention such command groups.
    fn is_help(error: &clap::Error) -> bool {
        matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand)
    }

    /// Catches: row names that are validated only by the benchmark binary, which takes minutes to build.
    #[test]
    fn an_unknown_row_is_rejected_before_the_build() {
        let bench = |row| Arguments::try_parse_from(["cargo xtask", "bench", "--only", row]);
        assert!(bench("hit,owner").is_ok());
        assert!(bench("hti").is_err());
    }

    #[test]
    fn every_command_in_pages_and_messages_exists() {
        let tree = Tree::read(host::workspace()).unwrap();
        let mut found = 0;
        let mut invalid = Vec::new();
        for file in &tree.files {
            for command in commands(&file.text) {
                let words = std::iter::once("cargo xtask").chain(command.split_whitespace());
                if let Some(error) = Arguments::try_parse_from(words).err().filter(|error| !is_help(error)) {
                    invalid.push(format!("{}: {command:?}: {error}", file.path));
                }
                found += 1;
            }
        }
        assert!(invalid.is_empty(), "{}", invalid.join("\n"));
        assert!(found > 20, "only {found} commands were found");
    }
}
