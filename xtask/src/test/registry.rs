//! Pushes the images to a real registry, and checks that the registry returns the same images.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use groupcache_local_kubernetes::images::{build, push};
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::{self, run};

/// How long the registry may take to start.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A local registry, killed on drop.
struct Registry {
    child: Child,
    address: SocketAddr,
}

impl Registry {
    fn start(folder: &Path) -> Result<Self> {
        let mut addresses = (5000..6000).map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let free = addresses.find(|address| TcpListener::bind(address).is_ok());
        let address = free.context("no port from 5000 to 5999 is free")?;
        let configuration = folder.join("registry.yml");
        let storage = folder.join("storage");
        let text = format!(
            "version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: {}\nhttp:\n  addr: {address}\n",
            storage.display()
        );
        fs::write(&configuration, text)?;
        let log = fs::File::create(folder.join("registry.log"))?;
        let child = Command::new("docker-registry")
            .arg("serve")
            .arg(&configuration)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .context("starting docker-registry")?;
        let mut registry = Registry { child, address };
        let started = Instant::now();
        while TcpStream::connect(address).is_err() {
            if let Some(status) = registry.child.try_wait()? {
                bail!("the registry exited: {status}; {}", run::last_lines(&folder.join("registry.log"), 5));
            }
            if started.elapsed() > TIMEOUT {
                bail!("the registry is not listening; {}", run::last_lines(&folder.join("registry.log"), 5));
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(registry)
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        // Killing fails if the process has already exited.
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Pushes every image with a tag, and reads it back.
///
/// # Errors
/// When an image is missing in the registry, or differs from the built one.
pub(crate) fn run(progress: &Progress) -> Result<()> {
    tools::ensure_registry(progress)?;
    tools::ensure_skopeo(progress)?;
    let folder = tempfile::tempdir()?;
    let registry = progress.step("starting a registry", || Registry::start(folder.path()))?;
    let archives = build::archives(&build::IMAGES, progress)?;
    let images =
        push::to_registry(&archives, &format!("{}/team", registry.address), Some("0.1.0"), progress)?;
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
