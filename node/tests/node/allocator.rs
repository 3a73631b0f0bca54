//! The restart with which the binary configures its allocator.

use std::process::{Command, Output};

const NODE: &str = env!("CARGO_BIN_EXE_groupcache-node");

/// The dynamic loader of the binary.
const LOADER: &str =
    if cfg!(target_arch = "aarch64") { "/lib/ld-linux-aarch64.so.1" } else { "/lib64/ld-linux-x86-64.so.2" };

/// Runs the node with a setting of the user's, which makes jemalloc list all settings at each start.
fn run(command: &mut Command) -> Output {
    command.arg("--version").env("_RJEM_MALLOC_CONF", "confirm_conf:true").output().unwrap()
}

/// Catches: a node that restarts as the loader; a variable of the user's that replaces the node's settings.
#[test]
fn the_node_restarts_once_with_its_settings_before_those_of_the_user() {
    for output in [run(&mut Command::new(NODE)), run(Command::new(LOADER).arg("--inhibit-cache").arg(NODE))] {
        let log = String::from_utf8(output.stderr).unwrap();
        assert!(output.stdout.starts_with(b"groupcache-node "), "{log}");
        assert!(!log.contains("warning"), "{log}");
        let starts: Vec<&str> = log.lines().filter(|line| line.contains("environment variable")).collect();
        assert_eq!(starts.len(), 2, "{log}");
        assert!(starts[1].contains("\"narenas:1,") && starts[1].ends_with(",confirm_conf:true\""), "{log}");
    }
}
