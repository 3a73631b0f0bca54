//! A temporary API server with etcd on the loopback interface. It validates and stores objects, but runs no pods.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use groupcache_launcher::ports::free_port;
use groupcache_launcher::process::Process;
use groupcache_tools::distribution::Distribution;
use groupcache_tools::programs::KubernetesClients;
use groupcache_tools::progress::Progress;
use groupcache_tools::{conda, programs, run};
use rcgen::KeyPair;
use serde_json::json;
use tempfile::TempDir;

use crate::cluster::certificates::{random_token, write_private};

/// How long a server may take to become ready.
const START_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How many of the last lines of the log an error quotes.
const QUOTED_LINES: usize = 12;

/// The ends of the range of supported Kubernetes releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// The oldest one that the chart accepts.
    Oldest,
    /// The one that a local cluster of this distribution runs.
    Newest(Distribution),
}

impl Release {
    /// The version, as Helm's `--kube-version` takes it.
    #[must_use]
    pub fn version(self) -> &'static str {
        match self {
            Self::Oldest => "1.30",
            Self::Newest(distribution) => distribution.version(),
        }
    }

    /// Returns the directory with its kube-apiserver, after installing or building it if necessary.
    ///
    /// # Errors
    /// When that fails.
    pub fn ensure(self, progress: &Progress) -> Result<PathBuf> {
        match self {
            Self::Oldest => conda::ensure(&format!("kubernetes-server={}", self.version()), progress),
            Self::Newest(distribution) => distribution.ensure_servers(progress),
        }
    }
}

/// A running server. Dropping it ends its processes and removes its data.
pub struct ApiServer {
    /// The Kubernetes release that it runs.
    pub release: Release,
    clients: KubernetesClients,
    processes: Vec<Process>,
    folder: TempDir,
}

impl ApiServer {
    /// Installs what is missing, starts a server, and waits until it is ready.
    ///
    /// # Errors
    /// When a program cannot be installed, or the server does not become ready; the message quotes its log.
    pub fn start(release: Release, progress: &Progress) -> Result<Self> {
        let etcd = programs::ensure_etcd(progress)?;
        let programs = release.ensure(progress)?;
        let clients = programs::ensure_clients(Distribution::quickest(), progress)?;
        let folder = tempfile::tempdir()?;
        let mut server = ApiServer { release, clients, processes: Vec::new(), folder };
        let [port, store, peers] = [(); 3].map(|()| free_port().port());
        server.write_credentials(port)?;
        let store = format!("http://127.0.0.1:{store}");
        server.spawn(Command::new(etcd).args([
            "--data-dir=etcd",
            "--unsafe-no-fsync",
            &format!("--listen-client-urls={store}"),
            &format!("--advertise-client-urls={store}"),
            &format!("--listen-peer-urls=http://127.0.0.1:{peers}"),
        ]))?;
        server.spawn(Command::new(programs.join("kube-apiserver")).args([
            &format!("--etcd-servers={store}"),
            &format!("--secure-port={port}"),
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            // It would refuse to publish a loopback address.
            "--endpoint-reconciler-type=none",
            "--cert-dir=certificates",
            "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key",
            "--service-cluster-ip-range=10.96.0.0/24",
        ]))?;
        progress.step(&format!("starting the API server {}", release.version()), || server.wait())?;
        Ok(server)
    }

    /// A kubectl command for this server, which writes nothing into the user's home.
    pub fn kubectl(&self) -> Command {
        let mut command = Command::new(&self.clients.kubectl);
        command.arg("--kubeconfig").arg(self.path("kubeconfig")).arg("--cache-dir").arg(self.path("cache"));
        command
    }

    /// A Helm command for this server, which writes nothing into the user's home.
    pub fn helm(&self) -> Command {
        let mut command = Command::new(&self.clients.helm);
        command.env("KUBECONFIG", self.path("kubeconfig")).env("KUBECACHEDIR", self.path("cache"));
        command
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write_credentials(&self, port: u16) -> Result<()> {
        let token = random_token()?;
        let cluster = json!({
            "server": format!("https://127.0.0.1:{port}"),
            "certificate-authority": "certificates/apiserver.crt",
        });
        let kubeconfig = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        });
        write_private(&self.path("kubeconfig"), &kubeconfig.to_string())?;
        write_private(&self.path("tokens.csv"), &format!("{token},admin,admin,system:masters\n"))?;
        let accounts = KeyPair::generate()?;
        write_private(&self.path("accounts.key"), &(accounts.serialize_pem() + &accounts.public_key_pem()))
    }

    fn spawn(&mut self, command: &mut Command) -> Result<()> {
        let log = File::options().create(true).append(true).open(self.path("log"))?;
        // The programs must not inherit proxy settings or etcd's variables from the user's shell.
        command.env_clear().current_dir(self.folder.path());
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.processes.push(Process::start(command)?);
        Ok(())
    }

    fn wait(&mut self) -> Result<()> {
        let started = Instant::now();
        while let Err(error) = run::output(self.kubectl().args(["get", "--raw=/readyz"])) {
            let has_exited =
                self.processes.iter_mut().any(|process| !matches!(process.child.try_wait(), Ok(None)));
            if has_exited || started.elapsed() > START_TIMEOUT {
                bail!("{error:#}\nThe end of the log:\n{}", run::last_lines(&self.path("log"), QUOTED_LINES));
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}
