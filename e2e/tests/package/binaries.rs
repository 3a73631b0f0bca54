//! Runs the packaged binaries of both architectures in one ring.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_e2e::server::{self, Node, curl};
use groupcache_tools::progress::Progress;
use groupcache_tools::{run, rust};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const AMD64: &str = "x86_64-unknown-linux-gnu";
const ARM64: &str = "aarch64-unknown-linux-gnu";
const KEYS: usize = 30;
/// A key-value group, in which a node finds a value only if it computes the same owner as the writer.
const CONFIG: &str = "resources: { limits: { memory: 256Mi } }\ngroups: [{ name: notes, loader: None, copies: 1, eviction: Allowed, maxBytes: 16Mi }]\n";

/// Checks that nodes of both architectures form a ring, agree on the owners of keys, and read each other's writes.
pub(crate) fn check(package: &Path, progress: &Progress) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let amd64 = unpack(package, AMD64, folder.path())?;
    let arm64 = unpack(package, ARM64, folder.path())?;
    let command = |target: &str, program: &str| {
        let binaries = if target == AMD64 { &amd64 } else { &arm64 };
        rust::emulated(&binaries.join(program), target, progress)
    };
    for target in [AMD64, ARM64] {
        for program in ["groupcachectl", "kubectl-groupcache"] {
            run::output(command(target, program)?.arg("--help"))?;
        }
    }
    let node = |target| command(target, "groupcache-node");
    let mut nodes = server::start_ring(&mut [node(AMD64)?, node(AMD64)?, node(ARM64)?], CONFIG)?;
    check_keys(&mut nodes)
}

/// Writes each key at one node and reads it at all. The arm64 node, which is the last, must own some of the keys.
fn check_keys(nodes: &mut [Node]) -> Result<()> {
    let addresses: Vec<_> = nodes.iter().map(|node| node.ports.data).collect();
    let mut served_by_arm64 = 0;
    for key in 0..KEYS {
        let url = |address: &SocketAddr| format!("http://{address}/v1/groups/notes/keys/{key}");
        let value = format!("value-{key}");
        let writer = &mut nodes[key % addresses.len()];
        let put = url(&writer.ports.data);
        // A ready node rejects writes until its peers have answered it.
        writer.server.wait_until("a write", || curl(&["--request", "PUT", "--data", &value, &put]))?;
        for address in &addresses {
            let response = curl(&["--include", &url(address)])?;
            ensure!(response.ends_with(&format!("\r\n\r\n{value}")), "{address} returned {response:?}");
            served_by_arm64 += usize::from(response.contains("groupcache-owner: node-2\r\n"));
        }
    }
    ensure!(served_by_arm64 > 0, "the amd64 nodes forwarded none of {KEYS} keys to the arm64 node");
    Ok(())
}

/// Returns the directory with the binaries.
fn unpack(package: &Path, target: &str, into: &Path) -> Result<PathBuf> {
    let folder = into.join(target);
    fs::create_dir(&folder)?;
    let archive = package.join(format!("groupcache-{VERSION}-{target}.tar.gz"));
    run::output(Command::new("tar").arg("xzf").arg(archive).current_dir(&folder))?;
    Ok(folder.join(format!("groupcache-{VERSION}")))
}
