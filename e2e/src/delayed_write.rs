//! Delays a pod's write to the API server by dropping its packets for a while.
//!
//! The requests are encrypted, so packet filters can recognize them only by size. After the first large packet of a
//! connection, all packets with data are dropped in this direction, and the pod's kernel keeps retransmitting them.
//! Small packets before it, and the other direction, pass: renewals of the Lease, reads, events of watches.

use std::net::IpAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::cluster_network::ClusterNetwork;
use crate::lan;
use crate::program;
use crate::stopped;
use crate::wait;

/// The size from which a packet belongs to a large request, in bytes. A renewal of the Lease has 1,995; two full
/// segments that the pod's kernel forwards as one have 2,948.
const MIN_LARGE: u64 = 2600;
/// The size up to which a packet has only headers and no data, in bytes.
const MAX_EMPTY: u64 = 80;
/// The bit of the connection mark that this module uses.
const MARK: &str = "0x20000000/0x20000000";
/// The port of the API server for pods.
const API_SERVER_PORT: &str = "443";
const LIMIT: Duration = Duration::from_secs(30);

/// The delayed requests of one pod. When this is dropped, the next retransmission passes.
#[derive(Debug)]
pub struct DelayedWrite {
    /// The network namespace of the pod's host.
    namespace: String,
    pod: IpAddr,
}

impl DelayedWrite {
    /// Drops the packets of a pod on this host to the API server, beginning with its next large request.
    ///
    /// # Errors
    /// When iptables fails.
    pub fn large_requests(network: &ClusterNetwork, host: &str, pod: IpAddr) -> Result<Self> {
        // If a step fails, the rules are removed when this value is dropped.
        let delayed_write = Self { namespace: network.namespace_of(host), pod };
        // The rule that is inserted last is checked first.
        delayed_write.filter("--insert", &delayed_write.dropping_rule())?;
        delayed_write.filter("--insert", &delayed_write.marking_rule())?;
        Ok(delayed_write)
    }

    /// Waits until the process with this environment variable has sent a large request and its kernel retransmits it;
    /// returns the number of unacknowledged bytes.
    ///
    /// # Errors
    /// When there is none.
    pub fn wait(&self, variable: &str) -> Result<u64> {
        let pid = stopped::pid_in_container(variable)?;
        wait::until(&format!("a large request of {} that is not acknowledged", self.pod), LIMIT, || {
            let mut ss = Command::new(lan::find_program("nsenter"));
            ss.arg(format!("--net=/proc/{pid}/ns/net")).args(["--", "ss", "-Hnto", "state", "established"]);
            let output = program::output(&mut ss, None)?;
            output.lines().find_map(unacknowledged_bytes).with_context(|| output.clone())
        })
    }

    fn marking_rule(&self) -> Vec<String> {
        let is_large = format!("--match length --length {MIN_LARGE}: --jump CONNMARK --set-xmark {MARK}");
        self.rule(&format!("--match conntrack --ctorigdstport {API_SERVER_PORT} {is_large}"))
    }

    fn dropping_rule(&self) -> Vec<String> {
        self.rule(&format!(
            "--match connmark --mark {MARK} --match length --length {}: --jump DROP",
            MAX_EMPTY + 1
        ))
    }

    fn rule(&self, rest: &str) -> Vec<String> {
        let rule = format!("FORWARD --source {} --protocol tcp {rest}", self.pod);
        rule.split(' ').map(str::to_owned).collect()
    }

    fn filter(&self, how: &str, rule: &[String]) -> Result<()> {
        let mut command = lan::inside(&self.namespace, "iptables");
        program::output(command.args(["--wait", how]).args(rule), None).map(drop)
    }
}

impl Drop for DelayedWrite {
    fn drop(&mut self) {
        for rule in [self.marking_rule(), self.dropping_rule()] {
            if let Err(error) = self.filter("--delete", &rule) {
                eprintln!("warning: requests of {} are still dropped ({error:#})", self.pod);
            }
        }
    }
}

/// The unacknowledged bytes of a connection, if they are a large request that was sent more than once. Reads one line
/// of `ss`.
fn unacknowledged_bytes(line: &str) -> Option<u64> {
    let (connection, timer) = line.split_once("timer:(on,")?;
    let retransmissions = timer.split_once(')')?.0.rsplit(',').next()?.parse::<u64>().ok()?;
    let mut words = connection.split_whitespace();
    let bytes = words.nth(1)?.parse().ok()?;
    let peer = words.nth(1)?;
    (retransmissions > 0 && bytes >= MIN_LARGE && peer.ends_with(&format!(":{API_SERVER_PORT}")))
        .then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_retransmitted_large_requests_to_the_api_server_count() {
        let line = |bytes: u64, timer: &str| format!("0 {bytes} 10.112.1.9:41724 10.144.0.1:443 {timer}");

        assert_eq!(unacknowledged_bytes(&line(6400, "timer:(on,1.2sec,3)")), Some(6400));
        assert_eq!(unacknowledged_bytes(&line(6400, "timer:(on,200ms,0)")), None, "it was sent once");
        assert_eq!(unacknowledged_bytes(&line(900, "timer:(on,1.2sec,3)")), None, "a small one");
        assert_eq!(unacknowledged_bytes(&line(0, "timer:(keepalive,10sec,0)")), None, "no bytes");
        assert_eq!(
            unacknowledged_bytes(&line(6400, "timer:(on,1.2sec,3)").replace(":443 ", ":8081 ")),
            None,
            "to a node"
        );
    }
}
