//! The loader of the scenarios: names of Unicode characters from an SQL table, with a counter of loads.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::child_process::ChildProcess;
use crate::http;
use crate::kubectl::Kubectl;
use crate::page;
use crate::settings;
use crate::wait;

/// The name of its Deployment, its Service and its host.
const NAME: &str = "unicode-loader";
const GRPC_PORT: u16 = 9000;
const ADMIN_PORT: u16 = 9090;
/// The image in the manifest of the quickstart.
const PLACEHOLDER: &str = "localhost/unicode-loader:latest";
/// The timeout for a start, in which the loader fills its table.
const START_LIMIT: Duration = Duration::from_secs(60);

/// The loader as a Deployment in a scenario's namespace.
#[derive(Debug)]
pub struct PodLoader<'a> {
    kubectl: &'a Kubectl,
}

impl<'a> PodLoader<'a> {
    /// Deploys the loader and waits until it answers.
    ///
    /// # Errors
    /// When it does not start.
    pub fn deploy(kubectl: &'a Kubectl) -> Result<Self> {
        let manifest = page::file("examples/quickstart/loader.yaml")?;
        ensure!(
            manifest.contains(PLACEHOLDER),
            "examples/quickstart/loader.yaml names another image than {PLACEHOLDER}"
        );
        kubectl.apply(&manifest.replace(PLACEHOLDER, &settings::text("LOADER_IMAGE")?))?;
        kubectl.run(&["rollout", "status", &format!("deployment/{NAME}"), "--timeout=120s"])?;
        Ok(Self { kubectl })
    }

    /// Ends the loader's pod, and waits until it is gone. Its Service stays.
    ///
    /// # Errors
    /// When the pod does not end.
    pub fn stop(&self) -> Result<()> {
        self.kubectl.run(&["scale", &format!("deployment/{NAME}"), "--replicas=0"])?;
        let selector = format!("--selector=app.kubernetes.io/name={NAME}");
        wait::until("the loader's pod to end", START_LIMIT, || {
            let pods = self.kubectl.run(&["get", "pods", &selector, "--output=name"])?;
            ensure!(pods.trim().is_empty(), "{pods} is left");
            Ok(())
        })
    }

    /// Starts a stopped loader again, and waits until it answers.
    ///
    /// # Errors
    /// When it does not start.
    pub fn resume(&self) -> Result<()> {
        let deployment = format!("deployment/{NAME}");
        self.kubectl.run(&["scale", &deployment, "--replicas=1"])?;
        self.kubectl.run(&["rollout", "status", &deployment, "--timeout=120s"]).map(drop)
    }

    /// The gRPC target of the loader.
    #[must_use]
    pub fn target(&self) -> String {
        format!("dns:///{NAME}.{}:{GRPC_PORT}", self.kubectl.namespace())
    }

    /// The number of loads of a key.
    ///
    /// # Errors
    /// When it does not respond.
    pub fn loads_of(&self, key: &str) -> Result<u64> {
        loads(&self.kubectl.raw(&format!("{}/loads?key={key}", self.proxy()))?)
    }

    /// The number of all loads.
    ///
    /// # Errors
    /// When it does not respond.
    pub fn loads(&self) -> Result<u64> {
        loads(&self.kubectl.raw(&format!("{}/loads", self.proxy()))?)
    }

    fn proxy(&self) -> String {
        format!("/api/v1/namespaces/{}/services/{NAME}:{ADMIN_PORT}/proxy", self.kubectl.namespace())
    }
}

/// The loader as a process on loopback.
#[derive(Debug)]
pub struct ProcessLoader {
    /// Its gRPC address.
    pub address: SocketAddr,
    admin: SocketAddr,
    _process: ChildProcess,
}

impl ProcessLoader {
    /// Starts the loader and waits until it answers.
    ///
    /// # Errors
    /// When it does not start.
    pub fn start(scenario: &str) -> Result<Self> {
        let mut command = Command::new(settings::path("UNICODE_LOADER")?);
        command.args(["--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"]);
        let process = ChildProcess::start(&format!("{scenario}-loader"), &mut command)?;
        let (address, admin) = wait::until("the loader's addresses", START_LIMIT, || {
            let log = process.log_text();
            address_in(&log, "listen").zip(address_in(&log, "admin")).context(log)
        })?;
        Ok(Self { address, admin, _process: process })
    }

    /// The number of loads of a key.
    ///
    /// # Errors
    /// When it does not respond.
    pub fn loads_of(&self, key: &str) -> Result<u64> {
        loads(&http::send("GET", self.admin, &format!("/loads?key={key}"))?.body)
    }

    /// The number of all loads.
    ///
    /// # Errors
    /// When it does not respond.
    pub fn loads(&self) -> Result<u64> {
        loads(&http::send("GET", self.admin, "/loads")?.body)
    }

    /// Makes every load slow, or fail.
    ///
    /// # Errors
    /// When it does not respond.
    pub fn set_faults(&self, faults: &Value) -> Result<()> {
        let response = http::send_body("PUT", self.admin, "/faults", &faults.to_string())?;
        ensure!(response.status < 300, "the loader rejected the faults {faults}: {response:?}");
        Ok(())
    }
}

/// Reads `listen=127.0.0.1:9000` from a line of a log, without color codes.
fn address_in(log: &str, name: &str) -> Option<SocketAddr> {
    let mut plain = String::new();
    let mut colored = false;
    for letter in log.chars() {
        match letter {
            '\u{1b}' => colored = true,
            'm' if colored => colored = false,
            letter if !colored => plain.push(letter),
            _ => {}
        }
    }
    let after = plain.split(&format!("{name}=")).nth(1)?;
    after.split_whitespace().next()?.trim_matches('"').parse().ok()
}

fn loads(json: &str) -> Result<u64> {
    let response: Value =
        serde_json::from_str(json).with_context(|| format!("the loader answered {json:?}"))?;
    response["loads"].as_u64().with_context(|| format!("the loader answered {json:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_from_a_log_with_and_without_colors() {
        let log = "INFO serving rows=4 \u{1b}[3mlisten\u{1b}[0m\u{1b}[2m=\u{1b}[0m127.0.0.1:9000 admin=127.0.0.1:9001\n";

        assert_eq!(address_in(log, "listen"), Some("127.0.0.1:9000".parse().unwrap()));
        assert_eq!(address_in(log, "admin"), Some("127.0.0.1:9001".parse().unwrap()));
    }
}
