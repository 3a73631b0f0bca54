//! A firewall on all hosts that drops new connections to the cluster port, as a network plugin does until it has
//! admitted a pod's address. Open connections go on.

use std::net::IpAddr;

use anyhow::Result;

use crate::cluster_network::ClusterNetwork;
use crate::kubectl::Kubectl;
use crate::{operator, program, settings};

/// All addresses.
pub const EVERYWHERE: &str = "0.0.0.0/0";

/// The rules of one scenario. They are removed when this is dropped.
#[derive(Debug)]
pub struct PeerFirewall {
    hosts: Vec<ClusterNetwork>,
    chain: String,
    /// The rule that sends packets to the chain.
    jump: String,
}

impl PeerFirewall {
    /// Lets only the operator open connections to these addresses, which are separated by commas.
    ///
    /// # Errors
    /// When iptables fails.
    pub fn close(kubectl: &Kubectl, destinations: &str) -> Result<Self> {
        let network = ClusterNetwork::from_settings()?;
        let hosts = settings::text("MACHINES")?.split(' ').map(|host| network.at_host(host)).collect();
        let chain = kubectl.namespace().to_owned();
        let jump =
            format!("FORWARD --protocol tcp --dport 8081 --syn --destination {destinations} --jump {chain}");
        let firewall = Self { hosts, chain, jump };
        firewall.iptables(&format!("--new-chain {}", firewall.chain))?;
        firewall.iptables(&format!("--append {} --jump DROP", firewall.chain))?;
        let operators = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
        for pod in operators.list("pods", operator::SELECTOR)? {
            if let Some(address) = pod["status"]["podIP"].as_str() {
                firewall.admit(address.parse()?)?;
            }
        }
        firewall.iptables(&format!("--insert {}", firewall.jump))?;
        Ok(firewall)
    }

    /// Lets this pod open connections.
    ///
    /// # Errors
    /// When iptables fails.
    pub fn admit(&self, source: IpAddr) -> Result<()> {
        self.iptables(&format!("--insert {} --source {source} --jump RETURN", self.chain))
    }

    fn iptables(&self, arguments: &str) -> Result<()> {
        for host in &self.hosts {
            program::output(host.inside("iptables").arg("--wait").args(arguments.split(' ')), None)?;
        }
        Ok(())
    }
}

impl Drop for PeerFirewall {
    fn drop(&mut self) {
        for (command, what) in [("delete", &self.jump), ("flush", &self.chain), ("delete-chain", &self.chain)]
        {
            if let Err(error) = self.iptables(&format!("--{command} {what}")) {
                eprintln!(
                    "warning: the cluster port may still be closed ({error:#}); other scenarios need it"
                );
            }
        }
    }
}
