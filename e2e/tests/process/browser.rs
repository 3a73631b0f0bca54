//! A node's status page works in Chromium: with and without a token, at desktop and phone widths, with markup in keys.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::echo;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::ports;
use groupcache_e2e::program;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;
use groupcache_e2e::wait;
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(120);
const TOKEN: &str = "reader-0123456789abcdef";

/// A long key that would add an element if it were interpreted as markup.
const MARKUP: &str =
    "<img/id=injected/src=x>\u{1b}</script>0123456789012345678901234567890123456789012345678901234567890";

/// Chromium, driven by the WebDriver protocol. It ends when this is dropped.
struct Browser {
    session: String,
    _driver: ChildProcess,
}

impl Browser {
    fn start() -> Result<Self> {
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

    fn post(&self, path: &str, body: &Value) -> Result<Value> {
        send("POST", &format!("{}/{path}", self.session), body)
    }

    fn evaluate(&self, expression: &str) -> Result<Value> {
        self.post("execute/sync", &json!({"script": format!("return {expression}"), "args": []}))
    }

    /// Waits until the page shows a text; returns all that it shows.
    fn wait_for(&self, wanted: &str) -> Result<String> {
        wait::until(wanted, LIMIT, || {
            let text = self.evaluate("document.body.innerText")?.as_str().unwrap_or_default().to_owned();
            ensure!(text.contains(wanted), "{text}");
            Ok(text)
        })
    }

    /// Types a token into its field, and presses Enter.
    fn enter_token(&self, token: &str) -> Result<()> {
        let found = self.post("element", &json!({"using": "css selector", "value": "#token"}))?;
        let id = found.as_object().and_then(|found| found.values().next()?.as_str()).context("no field")?;
        self.post(&format!("element/{id}/clear"), &json!({}))?;
        self.post(&format!("element/{id}/value"), &json!({"text": format!("{token}\n")})).map(drop)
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

/// Catches: a script or style that the page's own policy forbids; keys without a token; a key that becomes markup; a
/// page that is wider than a phone; stale stats of a dead node without a notice.
#[test]
fn the_page_shows_a_node_and_for_a_token_its_keys() {
    let scenario = Scenario::begin("browser");
    let tokens = tempfile::tempdir().unwrap();
    fs::write(tokens.path().join("reader"), TOKEN).unwrap();
    let configuration = json!({
        "groups": [{"name": "carts", "loader": "shop", "maxBytes": "16Mi"}],
        "loaders": [{"name": "shop", "http": {"url": format!("http://{}/{{key}}", echo::start().unwrap())}}],
        "access": {"tokens": [{"name": "reader", "verbs": ["Get"]}]},
        "stalenessBound": "2s",
    });
    let flags = ["--memory-limit", "512Mi", "--token-dir", tokens.path().to_str().unwrap()];
    let mut nodes = Nodes::start_as(&flags, "browser", 1, &configuration).unwrap();
    let browser = Browser::start().unwrap();
    browser.post("url", &json!({"url": format!("http://{}/", nodes.nodes[0].addresses()[2])})).unwrap();
    let get_markup = || {
        let mut ctl = Command::new(settings::path("GROUPCACHECTL").unwrap());
        ctl.args([
            "--address",
            &nodes.addresses(),
            "--deadline",
            "60s",
            "get",
            "carts",
            MARKUP,
            "--token-file",
        ]);
        program::output(ctl.arg(tokens.path().join("reader")), None).unwrap();
    };
    get_markup();
    let text = browser.wait_for("answers").unwrap();
    assert!(
        text.contains("a Active") && text.contains("shop (carts)") && !text.contains("injected"),
        "{text}"
    );
    browser.wait_for("now 16 MiB, fixed").unwrap();
    assert_eq!(browser.evaluate("document.querySelectorAll('#curves circle').length").unwrap(), 4);

    browser.enter_token("a-token-that-is-not-known").unwrap();
    browser.wait_for("unknown token").unwrap();
    get_markup();
    browser.enter_token(TOKEN).unwrap();
    browser.wait_for(r"<img/id=injected/src=x>\u{1b}</script>").unwrap();
    assert_eq!(browser.evaluate("document.images.length").unwrap(), 0);
    for width in [1280, 360] {
        let size = json!({"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false});
        browser
            .post("goog/cdp/execute", &json!({"cmd": "Emulation.setDeviceMetricsOverride", "params": size}))
            .unwrap();
        let overflows =
            "[...document.querySelectorAll('html, section')].some(e => e.scrollWidth > e.clientWidth)";
        assert_eq!(browser.evaluate(&format!("[innerWidth, {overflows}]")).unwrap(), json!([width, false]));
    }
    nodes.stop(0).unwrap();
    browser.wait_for("The node does not answer").unwrap();
    scenario.end("keys only with a token, markup as text, no horizontal scrolling at 360 and 1280 pixels");
}
