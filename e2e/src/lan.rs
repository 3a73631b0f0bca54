//! A network for one scenario: a namespace for each node, one for the clients, and packet filters that partition nodes.
//!
//! The host's own network does not change: bridge, links, addresses and filters are inside the namespaces and are
//! deleted with them. The name of a namespace has the process's id, so that parallel runs do not collide and leftovers
//! of dead runs can be found.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{self, Command};

use anyhow::{Context, Result, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::program;

/// The folder in which iproute2 keeps network namespaces.
const NAMESPACES: &str = "/run/netns";
/// The file that is locked while namespaces of dead runs are removed.
const SWEEP_LOCK: &str = "/run/groupcache-e2e.lock";
/// The first part of a namespace's name; the process's id follows.
const PREFIX: &str = "gce2e";
/// The bridge; the nodes' links are its ports.
const BRIDGE: &str = "nodes";
/// Folders of system programs that a user's PATH often lacks.
const SYSTEM_FOLDERS: [&str; 3] = ["/usr/sbin", "/sbin", "/usr/bin"];
/// The host name with the addresses of all nodes.
pub const ALL_NODES: &str = "all-nodes";
/// The maximum number of nodes of a network: `a` to `z`.
const MAX_NODES: usize = 26;

/// A network. Its namespaces are deleted when this is dropped.
#[derive(Debug)]
pub struct Lan {
    /// The namespaces of the nodes, sorted by name.
    pub nodes: Vec<LanHost>,
    /// The namespace of the clients.
    pub clients: LanHost,
    /// The host names of all namespaces.
    _hosts: tempfile::NamedTempFile,
}

/// A network namespace that acts as a host of the network.
#[derive(Clone, Debug)]
pub struct LanHost {
    /// `a`, `b`, ...
    pub name: String,
    /// Its network namespace.
    pub namespace: String,
    /// Its address.
    pub address: IpAddr,
    /// The file that replaces `/etc/hosts`.
    hosts: PathBuf,
}

impl Lan {
    /// Creates a network for nodes `a`, `b`, ... and their clients. First removes the namespaces of earlier runs that
    /// were killed.
    ///
    /// # Errors
    /// When the process is not root, or `ip` fails.
    pub fn create(scenario: &str, count: usize) -> Result<Self> {
        // A range for documentation, which no real host uses.
        Self::with_addresses(scenario, count, |last| Ipv4Addr::new(192, 0, 2, last).into())
    }

    /// Like [`Lan::create`], with only IPv6 addresses.
    ///
    /// # Errors
    /// As [`Lan::create`].
    pub fn create_ipv6(scenario: &str, count: usize) -> Result<Self> {
        Self::with_addresses(scenario, count, |last| {
            Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, last.into()).into()
        })
    }

    fn with_addresses(scenario: &str, count: usize, address: fn(u8) -> IpAddr) -> Result<Self> {
        ensure!(
            rustix::process::geteuid().is_root(),
            "network namespaces need root: run the scenario {scenario} with sudo"
        );
        ensure!(count <= MAX_NODES, "a network has at most {MAX_NODES} nodes, not {count}");
        sweep()?;
        let run = format!("{PREFIX}.{}.{scenario}", process::id());
        let mut hosts = tempfile::NamedTempFile::new()?;
        let host = |name: String, last: u8| LanHost {
            namespace: format!("{run}-{name}"),
            address: address(last),
            name,
            hosts: hosts.path().to_owned(),
        };
        let nodes: Vec<LanHost> =
            ('a'..).zip(2..).take(count).map(|(name, last)| host(name.to_string(), last)).collect();
        let clients = host("clients".to_owned(), 1);
        for node in &nodes {
            writeln!(hosts, "{} {} {ALL_NODES}", node.address, node.name)?;
        }
        let lan = Self { nodes, clients, _hosts: hosts };
        // If a step fails, the namespaces are removed when `lan` is dropped.
        lan.connect().context("creating a network for the scenario")?;
        Ok(lan)
    }

    /// Moves the calling thread into the namespace of the clients. Threads and programs that it starts later run there,
    /// too. It cannot move back.
    ///
    /// # Errors
    /// When the system call fails.
    pub fn enter(&self) -> Result<()> {
        enter(&self.clients.namespace)
    }

    /// Drops all packets of these TCP and UDP ports to and from a node, in both directions: connections get no error.
    ///
    /// # Errors
    /// When iptables fails.
    pub fn cut_off(&self, node: usize, ports: &[u16]) -> Result<()> {
        let drops: String = ["INPUT", "OUTPUT"]
            .iter()
            .flat_map(|chain| ["--dport", "--sport"].map(|end| (chain, end)))
            .flat_map(|(chain, end)| {
                let rule = move |port| {
                    ["tcp", "udp"].map(|protocol| format!("-A {chain} -p {protocol} {end} {port} -j DROP\n"))
                };
                ports.iter().flat_map(rule)
            })
            .collect();
        // All rules are applied atomically.
        self.filter(node, &drops)
    }

    /// Drops the connections of others to a port of a node. The node's own connections still work.
    ///
    /// # Errors
    /// When iptables fails.
    pub fn cut_inbound(&self, node: usize, port: u16) -> Result<()> {
        self.filter(node, &format!("-A INPUT -p tcp --dport {port} -j DROP\n"))
    }

    /// Drops all packets between two nodes, until [`Lan::restore`] is called for the first.
    ///
    /// # Errors
    /// When iptables fails.
    pub fn cut_link(&self, node: usize, other: usize) -> Result<()> {
        let address = self.nodes[other].address;
        self.filter(node, &format!("-A INPUT -s {address} -j DROP\n-A OUTPUT -d {address} -j DROP\n"))
    }

    /// Removes the packet filters of a node.
    ///
    /// # Errors
    /// When iptables fails.
    pub fn restore(&self, node: usize) -> Result<()> {
        self.filter(node, "")
    }

    /// Replaces the rules of a node.
    fn filter(&self, node: usize, rules: &str) -> Result<()> {
        let table = format!("*filter\n:INPUT ACCEPT\n:OUTPUT ACCEPT\n{rules}COMMIT\n");
        let command = &mut inside(&self.nodes[node].namespace, "iptables-restore");
        program::output(command.arg("--wait"), Some(&table)).map(drop)
    }

    fn connect(&self) -> Result<()> {
        let center = &self.clients.namespace;
        ip(["netns", "add", center])?;
        ip(["-n", center, "link", "set", "lo", "up"])?;
        ip(["-n", center, "link", "add", BRIDGE, "type", "bridge"])?;
        add_address(center, self.clients.address, BRIDGE)?;
        ip(["-n", center, "link", "set", BRIDGE, "up"])?;
        for LanHost { name, namespace, address, .. } in &self.nodes {
            ip(["netns", "add", namespace])?;
            ip(["-n", namespace, "link", "set", "lo", "up"])?;
            // `ip` would read a plain `a` as an abbreviation of one of its keywords.
            let link = &format!("node-{name}");
            let peer = ["peer", "name", "eth0", "netns", namespace];
            ip(["-n", center, "link", "add", link, "type", "veth"].into_iter().chain(peer))?;
            ip(["-n", center, "link", "set", link, "master", BRIDGE, "up"])?;
            add_address(namespace, *address, "eth0")?;
            ip(["-n", namespace, "link", "set", "eth0", "up"])?;
        }
        Ok(())
    }
}

fn add_address(namespace: &str, address: IpAddr, device: &str) -> Result<()> {
    // With duplicate address detection, an IPv6 address is unusable for its first seconds.
    let (prefix, option) = if address.is_ipv6() { (64, Some("nodad")) } else { (24, None) };
    let address = format!("{address}/{prefix}");
    ip(["-n", namespace, "address", "add", &address, "dev", device].into_iter().chain(option)).map(drop)
}

impl LanHost {
    /// A command that runs a program in this namespace, where host names of the nodes resolve. Each wrapper execs the
    /// next command, so that signals reach the last one.
    #[must_use]
    pub fn command(&self, program: &Path) -> Command {
        let mut command = inside(&self.namespace, "unshare");
        command.args(["--mount", "sh", "-c", "mount --bind \"$0\" /etc/hosts && exec \"$@\""]);
        command.arg(&self.hosts).arg(program);
        command
    }
}

impl Drop for Lan {
    fn drop(&mut self) {
        for host in self.nodes.iter().chain([&self.clients]) {
            if namespace_path(&host.namespace).exists()
                && let Err(error) = ip(["netns", "delete", &host.namespace])
            {
                eprintln!(
                    "warning: a network namespace was not removed ({error:#}); the next run will try again"
                );
            }
        }
    }
}

/// Moves the calling thread into a network namespace. Threads and programs that it starts later run there, too.
///
/// # Errors
/// When the namespace does not exist, or the system call fails.
pub fn enter(namespace: &str) -> Result<()> {
    let path = namespace_path(namespace);
    let file = File::open(&path).with_context(|| format!("opening {}", path.display()))?;
    move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))
        .with_context(|| format!("entering the network namespace {namespace}"))
}

/// A command that runs a program inside a namespace. nsenter execs the command, so that signals reach it.
#[must_use]
pub fn inside(namespace: &str, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(find_program("nsenter"));
    let program = program.as_ref();
    let program = program.to_str().map_or_else(|| PathBuf::from(program), find_program);
    command.arg(format!("--net={}", namespace_path(namespace).display())).arg("--").arg(program);
    command
}

/// Removes the namespaces of earlier runs that were killed, and kills the processes in them.
fn sweep() -> Result<()> {
    // Scenarios that start at the same time, in any process, would each remove the same namespaces.
    let lock = File::create(SWEEP_LOCK).with_context(|| format!("creating {SWEEP_LOCK}"))?;
    lock.lock().with_context(|| format!("locking {SWEEP_LOCK}"))?;
    let entries = fs::read_dir(NAMESPACES).into_iter().flatten().flatten();
    for name in entries.filter_map(|entry| entry.file_name().into_string().ok()) {
        let Some(pid) = owner_pid(&name).filter(|pid| !Path::new(&format!("/proc/{pid}")).exists()) else {
            continue;
        };
        // Its owner may have deleted it and exited since the folder was read.
        if !namespace_path(&name).exists() {
            continue;
        }
        let pids = ip(["netns", "pids", &name])?;
        for pid in pids.split_whitespace() {
            // The process may have ended meanwhile.
            program::run(Command::new("kill").args(["-s", "KILL", pid]), None)?;
        }
        ip(["netns", "delete", &name])
            .with_context(|| format!("removing a namespace of the dead process {pid}"))?;
    }
    Ok(())
}

/// The id of the process that created this namespace, if a scenario did.
fn owner_pid(namespace: &str) -> Option<u32> {
    namespace.strip_prefix(PREFIX)?.strip_prefix('.')?.split('.').next()?.parse().ok()
}

fn namespace_path(namespace: &str) -> PathBuf {
    Path::new(NAMESPACES).join(namespace)
}

/// Runs `ip`; returns its output.
///
/// # Errors
/// When it fails.
pub fn ip<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Result<String> {
    program::output(Command::new(find_program("ip")).args(arguments), None)
}

/// The path of a program, even if it is in a system folder that PATH lacks.
#[must_use]
pub fn find_program(name: &str) -> PathBuf {
    let candidates = SYSTEM_FOLDERS.iter().map(|folder| Path::new(folder).join(name));
    candidates.into_iter().find(|path| path.is_file()).unwrap_or_else(|| PathBuf::from(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_namespace_has_the_id_of_its_process() {
        assert_eq!(owner_pid("gce2e.4711.cut_off-a"), Some(4711));
        for other in ["groupcache-demo.node-1", "gce2e", "gce2e.x.cut_off-a", "gce2efoo.1.a"] {
            assert_eq!(owner_pid(other), None, "{other}");
        }
    }
}
