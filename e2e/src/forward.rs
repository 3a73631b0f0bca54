//! A port of a pod that `kubectl port-forward` makes available on this machine.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::child_process::ChildProcess;
use crate::kubectl::Kubectl;
use crate::wait;

/// kubectl first asks the API server and the kubelet.
const LIMIT: Duration = Duration::from_secs(20);

/// A forwarded port; the forwarding ends when this is dropped.
#[derive(Debug)]
pub struct PortForward {
    /// The local address of the pod's port.
    pub address: SocketAddr,
    _process: ChildProcess,
}

impl PortForward {
    /// Starts `kubectl port-forward` to a port of a pod.
    ///
    /// # Errors
    /// When the pod is not there or not running.
    pub fn open(kubectl: &Kubectl, pod: &str, port: u16) -> Result<Self> {
        let name = format!("{}-forward-{pod}-{port}", kubectl.namespace());
        let mut process = ChildProcess::start(
            &name,
            &mut kubectl.command(&["port-forward", &format!("pod/{pod}"), &format!(":{port}")]),
        )?;
        let address = wait::until(&format!("the forwarded port {port} of {pod}"), LIMIT, || {
            let output = process.log_text();
            let running = process.is_running()?;
            let state = if running { "runs" } else { "has ended" };
            output.lines().find_map(local_address).with_context(|| format!("kubectl {state}: {output}"))
        })?;
        Ok(Self { address: address.parse().context("kubectl names an address")?, _process: process })
    }
}

/// Reads the address from `Forwarding from 127.0.0.1:40001 -> 8080`.
fn local_address(line: &str) -> Option<String> {
    let address = line.strip_prefix("Forwarding from ")?.split_whitespace().next()?;
    address.starts_with("127.").then(|| address.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_read_from_kubectls_output() {
        assert_eq!(
            local_address("Forwarding from 127.0.0.1:40001 -> 8080").as_deref(),
            Some("127.0.0.1:40001")
        );
        assert_eq!(local_address("Forwarding from [::1]:40001 -> 8080"), None);
    }
}
