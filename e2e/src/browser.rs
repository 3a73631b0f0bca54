//! Drives Chromium, for the scenarios that test a web page.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_launcher::ports;
use serde_json::{Value, json};

use crate::child_process::ChildProcess;
use crate::{program, wait};

const LIMIT: Duration = Duration::from_secs(120);

/// Chromium, driven by the WebDriver protocol. It ends when this is dropped.
pub struct Browser {
    session: String,
    _driver: ChildProcess,
}

impl Browser {
    /// Starts it without a window.
    ///
    /// # Errors
    /// When chromedriver or Chromium does not start.
    pub fn start() -> Result<Self> {
        let address: SocketAddr = ports::free(1)?[0];
        let driver = ChildProcess::start(
            "chromedriver",
            Command::new("chromedriver").arg(format!("--port={}", address.port())),
        )?;
        wait::until("chromedriver", LIMIT, || send("GET", &format!("http://{address}/status"), &json!({})))?;
        let quiet = "--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking \
            --disable-component-update --disable-sync";
        // Chromium does not start as root with its sandbox.
        let as_root = rustix::process::geteuid().is_root().then_some("--no-sandbox");
        let options = json!({"args": quiet.split(' ').chain(as_root).collect::<Vec<_>>()});
        let wanted = json!({"capabilities": {"alwaysMatch": {"goog:chromeOptions": options}}});
        let session = send("POST", &format!("http://{address}/session"), &wanted)?;
        let session =
            format!("http://{address}/session/{}", session["sessionId"].as_str().context("no session")?);
        Ok(Browser { session, _driver: driver })
    }

    /// Sends a command of the WebDriver protocol.
    ///
    /// # Errors
    /// When it fails.
    pub fn post(&self, path: &str, body: &Value) -> Result<Value> {
        send("POST", &format!("{}/{path}", self.session), body)
    }

    /// Loads a page.
    ///
    /// # Errors
    /// When the browser does not answer.
    pub fn open(&self, url: &str) -> Result<()> {
        self.post("url", &json!({"url": url})).map(drop)
    }

    /// Sets the width of the page, in pixels.
    ///
    /// # Errors
    /// When the browser does not answer.
    pub fn set_width(&self, width: u32) -> Result<()> {
        let size = json!({"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false});
        self.post("goog/cdp/execute", &json!({"cmd": "Emulation.setDeviceMetricsOverride", "params": size}))
            .map(drop)
    }

    /// Returns the value of a JavaScript expression.
    ///
    /// # Errors
    /// When it throws.
    pub fn evaluate(&self, expression: &str) -> Result<Value> {
        self.post("execute/sync", &json!({"script": format!("return {expression}"), "args": []}))
    }

    /// Waits until the page shows a text; returns all that it shows.
    ///
    /// # Errors
    /// When the text does not appear.
    pub fn wait_for(&self, wanted: &str) -> Result<String> {
        wait::until(wanted, LIMIT, || {
            let text = self.evaluate("document.body.innerText")?.as_str().unwrap_or_default().to_owned();
            ensure!(text.contains(wanted), "{text}");
            Ok(text)
        })
    }

    /// Replaces the text of a field by typing. A newline presses Enter.
    ///
    /// # Errors
    /// When the page has no such field.
    pub fn type_into(&self, selector: &str, text: &str) -> Result<()> {
        let found = self.post("element", &json!({"using": "css selector", "value": selector}))?;
        let id = found.as_object().and_then(|found| found.values().next()?.as_str()).context("no field")?;
        self.post(&format!("element/{id}/clear"), &json!({}))?;
        self.post(&format!("element/{id}/value"), &json!({"text": text})).map(drop)
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        send("DELETE", &self.session, &json!({})).ok();
    }
}

fn send(method: &str, url: &str, body: &Value) -> Result<Value> {
    let mut curl = Command::new("curl");
    curl.args([
        "--silent",
        "--noproxy",
        "*",
        "--max-time",
        "120",
        "--fail-with-body",
        "--request",
        method,
        url,
    ]);
    let response = program::output(curl.args(["--json", &body.to_string()]), None)?;
    Ok(serde_json::from_str::<Value>(&response)?["value"].take())
}
