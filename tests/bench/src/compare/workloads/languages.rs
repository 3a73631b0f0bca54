//! Gets over gRPC by the clients in `e2e/languages/`. Each library times its frames differently.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Context;

use crate::compare::Bench;
use crate::compare::process::Process;
use crate::compare::rounds::{self, Workload};
use crate::compare::workloads::wire::{CLIENTS, server_system, start_alone, start_node};
use crate::driver::alone::Library;

/// The length of the warm-up, in rounds. Java only JIT-compiles its code after thousands of calls.
const WARM_UP_ROUNDS: u32 = 16;

const TONIC: &str = "tonic alone";

/// The clients' names and commands. `libraries` is the directory with their dependencies.
fn clients(bench: &Bench, libraries: &Path, address: SocketAddr) -> [(&'static str, Command); 3] {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut java = Command::new("java");
    let mut python = Command::new("python3");
    java.arg("--class-path").arg(libraries.join("java/*"));
    java.arg(workspace.join("e2e/languages/java/Languages.java"));
    python.env("PYTHONPATH", libraries.join("python"));
    python.arg(workspace.join("e2e/languages/python/languages.py"));
    let mut clients =
        [("grpc-go", Command::new(libraries.join("go"))), ("grpc-java", java), ("grpcio", python)];
    for (_, command) in &mut clients {
        command.args(["measure-grpc", &address.to_string()]).env("ORDER", bench.order_file());
        command.env("DESCRIPTORS", workspace.join("proto/src/generated/descriptors.bin"));
        command.env("SERVICE_CONFIG", workspace.join("client/service-config.json"));
    }
    clients
}

pub(super) fn measure(bench: &Bench, done: &mut dyn FnMut(Workload)) -> anyhow::Result<()> {
    let libraries = bench.settings.languages.as_ref().context("the row `languages` needs --languages")?;
    let (node, data, _) = start_node(bench.settings.keys, &[])?;
    let (tonic, tonic_address) = start_alone(Library::Tonic, bench.settings.keys)?;
    let start = |mut command: Command| {
        let mut client = Process::start(&mut command)?;
        client.round(CLIENTS, bench.settings.length * WARM_UP_ROUNDS)?;
        anyhow::Ok(move |length: Duration| client.round(CLIENTS, length))
    };
    let both = clients(bench, libraries, data).into_iter().zip(clients(bench, libraries, tonic_address));
    for ((name, at_node), (_, at_tonic)) in both {
        let mut systems = [
            server_system("this cache", &node.program, start(at_node)?),
            server_system(TONIC, &tonic.program, start(at_tonic)?),
        ];
        let name = format!("Get over gRPC by {name}, {CLIENTS} callers on one connection");
        done(rounds::measure(&name, "requests/s", &mut systems, &[TONIC], bench.rounds())?);
    }
    Ok(())
}
