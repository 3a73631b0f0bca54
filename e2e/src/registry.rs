//! A real image registry on loopback.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use groupcache_launcher::ports::free_port;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_tools::run;

use crate::server::Server;

const PROGRAM: &str = "docker-registry";
const CONFIGURATION: &str = "registry.yml";
/// The user of a private registry.
pub const USER: &str = "team";
/// The password of that user.
pub const PASSWORD: &str = "password";
const PASSWORD_BCRYPT: &str = "$2b$04$ifsOD/tN27PtlomL.A0UKuGongM6adr0IYhi3CV0LebNCErW58ZJG";

/// A registry on loopback, stopped on drop.
pub struct Registry {
    _server: Server,
    /// Where it listens.
    pub address: SocketAddr,
}

impl Registry {
    /// Starts a registry that stores its images in `folder`.
    pub fn start(folder: &Path) -> Result<Self> {
        Self::start_with(folder, "")
    }

    /// The same, but it requires the login of [`USER`].
    pub fn start_private(folder: &Path) -> Result<Self> {
        let users = folder.join("htpasswd");
        fs::write(&users, format!("{USER}:{PASSWORD_BCRYPT}\n"))?;
        Self::start_with(
            folder,
            &format!("auth:\n  htpasswd:\n    realm: test\n    path: {}\n", users.display()),
        )
    }

    fn start_with(folder: &Path, settings: &str) -> Result<Self> {
        let address = free_port();
        let storage = folder.join("storage");
        let text = format!(
            "version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {}\nhttp:\n  addr: {address}\n{settings}",
            storage.display()
        );
        fs::write(folder.join(CONFIGURATION), text)?;
        let mut server = Server::start(Command::new(PROGRAM).arg("serve").arg(folder.join(CONFIGURATION)))?;
        server.wait_until("the registry to listen", || Ok(TcpStream::connect(address)?))?;
        Ok(Self { _server: server, address })
    }

    /// Serves the images of the registry in `folder` at the same address in a Kubernetes node, which has a loopback
    /// interface of its own.
    pub fn mirror(&self, folder: &Path, cluster: &Cluster, node: &str) -> Result<Server> {
        let mut server =
            Server::start(cluster.inside_node(node, PROGRAM)?.arg("serve").arg(folder.join(CONFIGURATION)))?;
        let mut curl = cluster.inside_node(node, "curl")?;
        curl.args(["--silent", "--fail", "--noproxy", "*"]).arg(format!("http://{}/", self.address));
        server.wait_until("the node's registry to listen", || run::output(&mut curl))?;
        Ok(server)
    }
}
