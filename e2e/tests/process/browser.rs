//! A node's status page works in Chromium: with and without a token, at desktop and phone widths, with markup in keys.

use std::fs;
use std::process::Command;

use groupcache_e2e::browser::Browser;
use groupcache_e2e::echo;
use groupcache_e2e::node::Nodes;
use groupcache_e2e::program;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;
use serde_json::json;

const TOKEN: &str = "reader-0123456789abcdef";

/// A long key that would add an element if it were interpreted as markup.
const MARKUP: &str =
    "<img/id=injected/src=x>\u{1b}</script>0123456789012345678901234567890123456789012345678901234567890";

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
    browser.open(&format!("http://{}/", nodes.nodes[0].addresses()[2])).unwrap();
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

    browser.type_into("#token", "a-token-that-is-not-known\n").unwrap();
    browser.wait_for("unknown token").unwrap();
    get_markup();
    browser.type_into("#token", &format!("{TOKEN}\n")).unwrap();
    browser.wait_for(r"<img/id=injected/src=x>\u{1b}</script>").unwrap();
    assert_eq!(browser.evaluate("document.images.length").unwrap(), 0);
    for width in [1280, 360] {
        browser.set_width(width).unwrap();
        let overflows =
            "[...document.querySelectorAll('html, section')].some(e => e.scrollWidth > e.clientWidth)";
        assert_eq!(browser.evaluate(&format!("[innerWidth, {overflows}]")).unwrap(), json!([width, false]));
    }
    nodes.stop(0).unwrap();
    browser.wait_for("The node does not answer").unwrap();
    scenario.end("keys only with a token, markup as text, no horizontal scrolling at 360 and 1280 pixels");
}
