//! A port of a pod or a Service that `kubectl port-forward` makes available on this machine.

use std::fs;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use groupcache_launcher::process::Process;
use groupcache_tools::run;
use tempfile::NamedTempFile;

/// kubectl first asks the API server and the kubelet.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A forwarded port; the forwarding ends when this is dropped. Unlike the API server's proxy, it passes on the header
/// `Authorization`, and no NetworkPolicy applies to it.
pub struct PortForward {
    /// The local address.
    pub address: SocketAddr,
    _process: Process,
}

impl PortForward {
    /// Forwards a free port to a port of an object such as `pod/quickstart-0`.
    ///
    /// # Errors
    /// When no pod of the object is running; the error contains kubectl's message.
    pub fn open(mut kubectl: Command, object: &str, port: u16) -> Result<Self> {
        let log = NamedTempFile::new()?;
        kubectl.args(["port-forward", object, &format!(":{port}")]);
        kubectl.stdin(Stdio::null()).stdout(log.as_file().try_clone()?).stderr(log.as_file().try_clone()?);
        let mut process = Process::start(&mut kubectl)?;
        let started = Instant::now();
        loop {
            let has_exited = process.child.try_wait()?.is_some();
            let output = fs::read_to_string(log.path())?;
            if let Some(address) = output.lines().find_map(local_address) {
                return Ok(Self { address, _process: process });
            }
            if has_exited || started.elapsed() > TIMEOUT {
                bail!("`{}` forwards no port: {output}", run::command_line(&kubectl));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Reads the IPv4 address from `Forwarding from 127.0.0.1:40001 -> 8080`.
fn local_address(line: &str) -> Option<SocketAddr> {
    let (address, _) = line.strip_prefix("Forwarding from ")?.split_once(" -> ")?;
    address.parse().ok().filter(SocketAddr::is_ipv4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_read_from_kubectls_output() {
        assert_eq!(local_address("Forwarding from 127.0.0.1:40001 -> 8080"), "127.0.0.1:40001".parse().ok());
        assert_eq!(local_address("Forwarding from [::1]:40001 -> 8080"), None);
    }
}
