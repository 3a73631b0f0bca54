//! Pushes the images to a real registry, and checks that the registry returns the same images.

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use groupcache_launcher::ports::free_port;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::images::{build, push};
use groupcache_tools::progress::Progress;
use groupcache_tools::{programs, run};

use crate::test::server::Server;

const PROGRAM: &str = "docker-registry";
const CONFIGURATION: &str = "registry.yml";
/// The login of a private registry.
pub(super) const USER: &str = "team";
pub(super) const PASSWORD: &str = "password";
const PASSWORD_BCRYPT: &str = "$2b$04$ifsOD/tN27PtlomL.A0UKuGongM6adr0IYhi3CV0LebNCErW58ZJG";

/// A registry on loopback, stopped on drop.
pub(super) struct Registry {
    _server: Server,
    pub(super) address: SocketAddr,
}

impl Registry {
    /// Starts a registry that stores its images in `folder`.
    pub(super) fn start(folder: &Path) -> Result<Self> {
        Self::start_with(folder, "")
    }

    /// The same, but it requires the login of [`USER`].
    pub(super) fn start_private(folder: &Path) -> Result<Self> {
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
    pub(super) fn mirror(&self, folder: &Path, cluster: &Cluster, node: &str) -> Result<Server> {
        let mut server =
            Server::start(cluster.inside_node(node, PROGRAM)?.arg("serve").arg(folder.join(CONFIGURATION)))?;
        let mut curl = cluster.inside_node(node, "curl")?;
        curl.args(["--silent", "--fail", "--noproxy", "*"]).arg(format!("http://{}/", self.address));
        server.wait_until("the node's registry to listen", || run::output(&mut curl))?;
        Ok(server)
    }
}

/// Pushes the image of each binary with a tag, and reads it back.
///
/// # Errors
/// When an image is missing in the registry, or differs from the built one.
pub(crate) fn run(programs: &BTreeMap<&'static str, PathBuf>, progress: &Progress) -> Result<()> {
    programs::ensure_registry(progress)?;
    programs::ensure_skopeo(progress)?;
    let folder = tempfile::tempdir()?;
    let registry = progress.step("starting a registry", || Registry::start(folder.path()))?;
    let archives = build::pack(&build::IMAGES, programs, progress)?;
    let images =
        push::to_registry(&archives, &format!("{}/team", registry.address), Some("tested"), progress)?;
    progress.step("comparing the images in the registry with the built ones", || {
        for image in [images.node, images.operator, images.unicode_loader, images.ctl] {
            let name = image.repository.rsplit('/').next().unwrap_or_default();
            let built = archives.get(name).with_context(|| format!("{name} was not built"))?;
            let from = format!("docker://{image}");
            let format = ["--format", "{{.Digest}}", "--tls-verify=false"];
            let digest = run::output(push::skopeo("inspect", &format).arg(&from))?;
            if digest.trim() != built.digest {
                bail!("{image} has the digest {} instead of {}", digest.trim(), built.digest);
            }
            // Copying the image proves that the registry has all of its layers.
            let to = format!("oci-archive:{}", folder.path().join(format!("{name}.tar")).display());
            run::output(push::skopeo("copy", &["--quiet", "--src-tls-verify=false"]).args([from, to]))?;
        }
        Ok(())
    })
}
