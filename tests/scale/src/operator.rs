//! Starts the operator binary with its service account's permissions, and reads its CPU time and memory.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context, Result};
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::api::PostParams;
use kube::{Api, Client};
use serde_yaml::Value;

/// The namespace of the operator's account, as the chart creates it.
const NAMESPACE: &str = "groupcache-system";
/// The release of the chart, which is also the name of the account.
const RELEASE: &str = "groupcache-operator";
/// The validity of the token: longer than any round.
const TOKEN_SECONDS: i64 = 12 * 3600;

/// The account's name in the audit log.
pub(crate) fn user() -> String {
    format!("system:serviceaccount:{NAMESPACE}:{RELEASE}")
}

/// A running operator, which is killed on drop.
pub(crate) struct Operator {
    child: Child,
}

/// The CPU time and memory of a process.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResourceUsage {
    pub(crate) resident_bytes: u64,
    /// The peak.
    pub(crate) peak_bytes: u64,
    pub(crate) cpu: Duration,
}

impl Operator {
    /// Starts the operator. Its token is stored in `folder`, its log in `logs`.
    ///
    /// # Errors
    /// When the account does not exist, or the binary cannot be started.
    pub(crate) async fn start(
        program: &Path,
        client: &Client,
        kubeconfig: &Path,
        folder: &Path,
        logs: &Path,
    ) -> Result<Self> {
        let kubeconfig = own_kubeconfig(client, kubeconfig, folder).await?;
        let log = File::create(logs.join("operator.log"))?;
        let child = Command::new(program)
            .args(["--node-image=groupcache-node:scale", "--admin-address=127.0.0.1:9191"])
            .args(["--lease-name", RELEASE, "--lease-namespace", NAMESPACE, "--identity=scale"])
            .env("KUBECONFIG", kubeconfig)
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("could not start {}", program.display()))?;
        Ok(Self { child })
    }

    /// Its resource usage so far.
    ///
    /// # Errors
    /// If the operator has exited.
    pub(crate) fn usage(&self) -> Result<ResourceUsage> {
        usage_of(self.child.id()).context("the operator has exited; its log is operator.log")
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The resource usage of a process.
///
/// # Errors
/// If there is no process with that ID.
pub(crate) fn usage_of(pid: u32) -> Result<ResourceUsage> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let ticks = ticks(&stat).context("cannot parse /proc/PID/stat")?;
    let cpu = Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64);
    let bytes = |field: &str| kibibytes(&status, field).map(|kibi| kibi * 1024);
    Ok(ResourceUsage {
        resident_bytes: bytes("VmRSS").context("the process has exited")?,
        peak_bytes: bytes("VmHWM").context("the process has exited")?,
        cpu,
    })
}

fn kibibytes(status: &str, field: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    line.trim().strip_suffix(" kB")?.trim().parse().ok()
}

/// User and system CPU time. The binary's name may contain spaces, so fields are counted from the end of it.
fn ticks(stat: &str) -> Option<u64> {
    let (_, rest) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let number = |at: usize| fields.get(at)?.parse::<u64>().ok();
    Some(number(11)? + number(12)?)
}

/// Writes a kubeconfig with a token of the operator's account.
async fn own_kubeconfig(client: &Client, kubeconfig: &Path, folder: &Path) -> Result<PathBuf> {
    let accounts: Api<ServiceAccount> = Api::namespaced(client.clone(), NAMESPACE);
    let request = TokenRequest {
        spec: TokenRequestSpec { expiration_seconds: Some(TOKEN_SECONDS), ..TokenRequestSpec::default() },
        ..TokenRequest::default()
    };
    let granted = accounts.create_token_request(RELEASE, &PostParams::default(), &request).await;
    let token = granted
        .context("requesting a token for the operator's account")?
        .status
        .context("no token was granted")?
        .token;
    let mut config: Value = serde_yaml::from_str(&fs::read_to_string(kubeconfig)?)?;
    config["users"][0]["user"]["token"] = Value::String(token);
    let own = folder.join("kubeconfig");
    fs::write(&own, serde_yaml::to_string(&config)?)?;
    Ok(own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_proc_are_parsed() {
        let stat = "7 (a (b) c) S 1 1 1 0 -1 4194560 100 0 0 0 150 50 0 0 20 0 9 0 1 1 1";
        assert_eq!(ticks(stat), Some(200));
        assert_eq!(kibibytes("VmHWM:\t  2048 kB\nVmRSS:\t 1024 kB\n", "VmRSS"), Some(1024));
    }

    #[test]
    fn the_resource_usage_of_this_process_is_above_zero() {
        let usage = usage_of(std::process::id()).unwrap();
        assert!(usage.resident_bytes > 0 && usage.peak_bytes >= usage.resident_bytes);
    }
}
