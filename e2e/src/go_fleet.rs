//! Three Go processes with a library of the groupcache family, and three nodes, in one ring.
//!
//! Each member has an address of its own on loopback and the same port, as pods have.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_launcher::ports;
use serde_json::json;

use crate::caller::Caller;
use crate::child_process::ChildProcess;
use crate::counting::CountingSource;
use crate::node::Nodes;
use crate::settings;
use crate::wait;

const START_LIMIT: Duration = Duration::from_secs(30);
/// Longer than a call takes right after the key's owner was killed.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of nodes, and of Go processes.
const MEMBERS_PER_KIND: u8 = 3;

/// A Go library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    /// golang/groupcache.
    Golang,
    /// mailgun/groupcache v2.
    Mailgun,
    /// groupcache-go v3.
    GroupcacheGo,
}

/// The members of one ring; all are killed when it is dropped.
#[derive(Debug)]
pub struct GoFleet {
    /// The nodes.
    pub nodes: Nodes,
    /// The source of all members.
    pub source: CountingSource,
    processes: Vec<ChildProcess>,
    /// Connections to the members: first those to the nodes, then those to the Go processes.
    members: Vec<Member>,
}

#[derive(Debug)]
struct Member {
    name: String,
    caller: Caller,
    /// The path before a key.
    path: &'static str,
}

impl GoFleet {
    /// Starts all members and waits until each of them answers. `subnet` is the third octet of their addresses, which
    /// separates the fleets of concurrent scenarios.
    ///
    /// # Errors
    /// When one of them does not start; the error names its log.
    pub fn start(scenario: &str, library: Library, subnet: u8) -> Result<Self> {
        let source = CountingSource::start(Duration::ZERO)?;
        let hosts =
            |first: u8| (first..first + MEMBERS_PER_KIND).map(move |n| Ipv4Addr::new(127, 0, subnet, n));
        let ports: Vec<u16> = ports::free(4)?.iter().map(SocketAddr::port).collect();
        let [data, cluster, admin, control] = ports[..] else { unreachable!("four ports were requested") };
        let processes: Vec<Ipv4Addr> = hosts(1 + MEMBERS_PER_KIND).collect();
        // All members have the same list of peers.
        let peers: Vec<String> =
            hosts(1).chain(processes.clone()).map(|host| format!("http://{host}:{data}")).collect();
        let program = settings::path("GO_FLEET")?.join(format!("{library:?}").to_lowercase());
        let spawned = processes.iter().map(|host| {
            let mut command = Command::new(&program);
            command.args([format!("http://{host}:{data}"), format!("http://{}/", source.address)]);
            command.arg(format!("{host}:{control}")).args(&peers);
            ChildProcess::start(&format!("{scenario}-{library:?}-{host}"), &mut command)
        });
        let spawned = spawned.collect::<Result<Vec<_>>>()?;
        let configuration = json!({
            "resources": {"limits": {"memory": "512Mi"}},
            "groups": [{"name": "counters", "maxBytes": "16Mi", "ttlSeconds": 3600}],
            // The timeout is long, because test machines are busy.
            "loaders": [{"name": "source", "http": {"url": source.url()}, "timeoutMilliseconds": 5000}],
            "invalidation": {"stalenessBoundSeconds": 2},
            "goPeers": {
                "library": format!("{library:?}"),
                "processes": peers,
                "nodeUrl": format!("http://{{host}}:{data}"),
            },
        });
        let addresses: Vec<[SocketAddr; 3]> = hosts(1)
            .map(|host| [data, cluster, admin].map(|port| SocketAddr::new(IpAddr::V4(host), port)))
            .collect();
        let nodes = Nodes::start_on(&addresses, &format!("{scenario}-{library:?}"), &configuration)?;
        nodes.wait_serving()?;
        let of_node = |address: &[SocketAddr; 3]| (address[0], "/v1/groups/counters/keys/");
        let of_process = |host: &Ipv4Addr| (SocketAddr::new(IpAddr::V4(*host), control), "/");
        let members = addresses.iter().map(of_node).chain(processes.iter().map(of_process));
        let members = members
            .map(|(address, path)| Member { name: address.to_string(), caller: Caller::of(address), path })
            .collect();
        let fleet = Self { nodes, source, processes: spawned, members };
        fleet.wait_listening()?;
        Ok(fleet)
    }

    fn wait_listening(&self) -> Result<()> {
        for (member, process) in self.members.iter().skip(usize::from(MEMBERS_PER_KIND)).zip(&self.processes)
        {
            wait::until(&format!("{} to listen", member.name), START_LIMIT, || {
                TcpStream::connect(member.name.parse::<SocketAddr>()?).with_context(|| process.log_text())
            })?;
        }
        Ok(())
    }

    /// The number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// True without members.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The value of a key, as a member answers it.
    ///
    /// # Errors
    /// When it does not respond with a value.
    pub fn get(&mut self, member: usize, key: &str) -> Result<u64> {
        let value = self.call(member, "GET", key)?;
        value.parse().with_context(|| format!("{key} is {value:?}"))
    }

    /// Removes a key through a member.
    ///
    /// # Errors
    /// When it does not succeed.
    pub fn remove(&mut self, member: usize, key: &str) -> Result<()> {
        self.call(member, "DELETE", key).map(drop)
    }

    fn call(&mut self, member: usize, method: &str, key: &str) -> Result<String> {
        let Member { name, caller, path } = &mut self.members[member];
        let (status, body) = caller.call(method, &format!("{path}{key}"), CALL_TIMEOUT)?;
        ensure!(matches!(status, 200 | 204), "{method} {key} at {name}: {status} {body}");
        Ok(body)
    }

    /// Stops a node, calls `meanwhile` while it does not run, and starts it again.
    ///
    /// # Errors
    /// When it does not end, or does not serve again.
    pub fn restart(&mut self, node: usize, meanwhile: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        self.nodes.stop(node)?;
        meanwhile(self)?;
        self.nodes.launch(node)?;
        self.nodes.nodes[node].wait_ready()?;
        self.nodes.nodes[node].wait_serving(true)?;
        let [data, ..] = self.nodes.nodes[node].addresses();
        self.members[node].caller = Caller::of(data);
        Ok(())
    }

    /// Gets each key once through every member; returns the number of Gets.
    ///
    /// # Errors
    /// When a Get fails, or returns a value other than the one in `values` (0 if the key has no entry).
    pub fn get_everywhere(&mut self, keys: &[String], values: &HashMap<String, u64>) -> Result<u64> {
        for (number, key) in keys.iter().enumerate() {
            for offset in 0..self.len() {
                // The first Get of each key goes to another member.
                let member = (number + offset) % self.len();
                let value = self.get(member, key)?;
                let expected = values.get(key).copied().unwrap_or_default();
                ensure!(value == expected, "{key} at {}: {value}, not {expected}", self.members[member].name);
            }
        }
        Ok((keys.len() * self.len()) as u64)
    }
}
