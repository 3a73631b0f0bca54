//! nginx and Express work as sources without any change for the cache.
//!
//! This covers content types, paths, 304, gzip, refusals and `Retry-After`, and that no key leaves the URL's path. The
//! commands in `docs/existing-api.md` and `docs/tags.md` work as documented.

mod outages;
pub(crate) mod servers;

use std::env;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::node::Nodes;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::{http, page, ports, program, settings, wait};
use serde_json::json;

use self::servers::Server;

const LIMIT: Duration = Duration::from_secs(60);

/// Two nodes, so that every result also travels between nodes.
struct Cache(Nodes);

impl Cache {
    /// The groups `lasting` and `expiring` load from the first URL, and `other` from the second.
    fn start(name: &str, [url, other_url]: [String; 2]) -> Result<Self> {
        let group = |name: &str, loader: &str, ttl: u32| {
            json!({
                "name": name, "loaderName": loader, "maxBytes": "16Mi",
                "ttlSeconds": ttl, "negativeTtlSeconds": ttl, "staleIfErrorSeconds": 3600,
            })
        };
        let loader = |name: &str, url: String| json!({"name": name, "http": {"url": url}, "timeoutMilliseconds": 20_000});
        let configuration = json!({
            "resources": {"limits": {"memory": "512Mi"}},
            "groups": [group("lasting", "api", 3600), group("expiring", "api", 1), group("other", "other", 3600)],
            "loaders": [loader("api", url), loader("other", other_url)],
        });
        let nodes = Nodes::start_with(name, 2, &configuration)?;
        nodes.wait_serving()?;
        Ok(Cache(nodes))
    }

    /// The responses of both nodes, with their headers.
    fn get(&self, group: &str, key: &str) -> Result<Vec<Reply>> {
        self.0.data().into_iter().map(|node| Reply::of(node, &path(group, key))).collect()
    }

    /// Checks that both nodes answer with this status and a body that contains `text`.
    fn expect(&self, group: &str, key: &str, status: u16, text: &str) -> Result<Vec<Reply>> {
        let replies = self.get(group, key)?;
        ensure!(replies.iter().all(|it| it.status == status && it.body.contains(text)), "{key}: {replies:?}");
        Ok(replies)
    }
}

fn path(group: &str, key: &str) -> String {
    let key: String = key.bytes().map(|byte| format!("%{byte:02X}")).collect();
    format!("/v1/groups/{group}/keys/{key}")
}

#[derive(Debug)]
struct Reply {
    status: u16,
    head: String,
    body: String,
}

impl Reply {
    fn of(node: SocketAddr, path: &str) -> Result<Self> {
        let url = format!("http://{node}{path}");
        let text = program::output(Command::new("curl").args(["-si", "--noproxy", "*", &url]), None)?;
        let (head, body) = text.split_once("\r\n\r\n").with_context(|| format!("no response: {text}"))?;
        let status = head.split(' ').nth(1).unwrap_or_default().parse()?;
        Ok(Reply { status, head: head.to_owned(), body: body.to_owned() })
    }

    fn header(&self, name: &str) -> &str {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
    }
}

/// Runs every check against a server with the routes of [`servers`].
fn check(name: &str, server: &Server) -> Result<()> {
    let url = format!("http://{}/api/{{+key}}", server.address);
    let cache = Cache::start(name, [url.clone(), url])?;
    values(&cache, server).context("values")?;
    refusals(&cache, server).context("refusals")?;

    for _ in 0..3 {
        for reply in cache.expect("other", "busy", 429, "429 Too Many Requests")? {
            ensure!((1..=60).contains(&reply.header("retry-after").parse::<u32>()?), "{reply:?}");
        }
    }
    ensure!(server.wait_for("429 /api/busy")? == 1, "the source was called before its Retry-After");
    Ok(())
}

fn values(cache: &Cache, server: &Server) -> Result<()> {
    const ORDER: &str = "shops/s1/orders/7";
    // Large enough for Express to compress it.
    let order = |state: &str| json!({"state": state, "items": vec!["tea"; 500]}).to_string();
    let expect_order = |group: &str, state: &str| {
        for reply in cache.expect(group, ORDER, 200, "")? {
            ensure!(reply.body == order(state), "{reply:?}");
            ensure!(reply.header("content-type").starts_with("application/json"), "{reply:?}");
        }
        Ok(())
    };
    server.write("order", &order("open"))?;
    expect_order("lasting", "open")?;
    ensure!(server.wait_for(&format!("200 /api/{ORDER} gzip"))? == 1, "both nodes share one load");
    cache.expect("lasting", "search?q=a b&page=2", 200, "/api/search?q=a%20b&page=2")?;

    wait::until("a 304", LIMIT, || {
        expect_order("expiring", "open")?;
        ensure!(server.count(&format!("304 /api/{ORDER}")) > 0, "there is none");
        Ok(())
    })?;
    expect_order("expiring", "open")?;
    server.write("order", &order("delivered"))?;
    wait::until("the changed value", LIMIT, || expect_order("expiring", "delivered"))?;

    expect_order("lasting", "open")?;
    ensure!(http::send("DELETE", cache.0.data()[0], &path("lasting", ORDER))?.status == 204);
    expect_order("lasting", "delivered")?;

    let mut explain = Command::new(settings::path("GROUPCACHECTL")?);
    let shown = program::output(
        explain.args(["--address", &cache.0.addresses(), "explain", "lasting", ORDER]),
        None,
    )?;
    ensure!(shown.contains(&format!("GET http://{}/api/{ORDER}", server.address)), "{shown}");
    ensure!(shown.contains("Response:   200 OK"), "{shown}");
    Ok(())
}

fn refusals(cache: &Cache, server: &Server) -> Result<()> {
    let key = |status: u16| format!("documents/{status}");
    for status in [500, 204, 301, 403, 410] {
        cache.expect("expiring", &key(status), 200, "the document")?;
    }
    server.write("withdrawn", "")?;
    for (status, text) in
        [(204, ""), (301, "/elsewhere"), (403, "it answered 403 Forbidden"), (410, "no-such-key")]
    {
        wait::until("the refusal", LIMIT, || cache.expect("expiring", &key(status), status, text))?;
    }
    wait::until("a failed load", LIMIT, || {
        cache.expect("expiring", &key(500), 200, "the document")?;
        ensure!(server.count("500 /api/documents/500") > 0, "there is none");
        Ok(())
    })?;
    // Only a failure of the source leaves the old value in place.
    cache.expect("expiring", &key(500), 200, "the document")?;

    for _ in 0..3 {
        cache.expect("lasting", "documents/410?again", 410, "no-such-key")?;
    }
    ensure!(server.wait_for("410 /api/documents/410?again")? == 1, "410 is cached like 404");
    Ok(())
}

/// Catches: a lost content type; no revalidation; gzip that is not requested or decoded; a withdrawn value that is
/// still served; an ignored Retry-After.
#[test]
fn nginx_works_as_a_source() {
    let scenario = Scenario::begin("existing_api_nginx");
    check("existing-nginx", &Server::nginx("existing-nginx").unwrap()).unwrap();
    scenario.end("content types, paths, 304, gzip, refusals and Retry-After with nginx");
}

/// Catches the same, and a conditional request that Express takes for a forced reload.
#[test]
fn express_works_as_a_source() {
    let scenario = Scenario::begin("existing_api_express");
    check("existing-express", &Server::express("existing-express").unwrap()).unwrap();
    scenario.end("content types, paths, 304, gzip, refusals and Retry-After with Express");
}

/// Catches: a key that nginx, alone or behind a proxy that decodes the path, resolves to a path outside the template's.
#[test]
fn no_key_leaves_the_path_of_the_template_at_nginx() {
    let scenario = Scenario::begin("existing_api_paths");
    let server = Server::nginx("existing-paths").unwrap();
    for escape in ["/public/%2e%2e/x", "/proxied/%252e%252e/x"] {
        assert_eq!(http::send("GET", server.address, escape).unwrap().body, "outside", "{escape}");
    }
    let urls =
        ["public", "proxied"].map(|prefix| format!("http://{}/{prefix}/{{+key}}?own=1", server.address));
    let cache = Cache::start("existing-paths", urls).unwrap();
    let starts = ["", "a/", "/", "a//", "@x/", "\\", "a/%2e%2e/", "#", "?"];
    let steps = ["a", "..", "%2e%2e", ".%2E", "%252e%252e", "..;", ".\t.", "..%00"];
    let ends = ["", "/x", "%2fx", "%252Fx", "\\x", "%3f", "#", "%0d%0a", "?own=2", "?OWN=2&x"];
    let keys = starts
        .iter()
        .flat_map(|start| steps.iter().flat_map(move |step| ends.map(|end| format!("{start}{step}{end}"))));
    let mut passed = 0;
    let mut refused = 0;
    for key in keys {
        for group in ["lasting", "other"] {
            let response = http::send("GET", cache.0.data()[0], &path(group, &key)).unwrap();
            if response.body.contains("cannot replace {+key}") {
                assert_eq!(response.status, 400, "{key}");
                refused += 1;
            } else {
                assert_eq!((response.status, &*response.body), (200, "inside own=1"), "{key}");
                passed += 1;
            }
        }
    }
    assert!(passed > 50 && refused > 50, "{passed} passed, {refused} refused");
    scenario.end(&format!("{passed} keys stay below the template's path, and {refused} are refused"));
}

/// Catches: a command on the page that fails, or another answer than the page shows.
#[test]
fn the_guide_works_as_documented() {
    let scenario = Scenario::begin("existing_api");
    let folder = tempfile::tempdir().unwrap();
    let example = page::workspace().join("examples/cacheclusters/existing-api.yaml");
    fs::copy(example, folder.path().join("cache.yaml")).unwrap();
    run_page("docs/existing-api.md", folder.path()).unwrap();
    scenario.end("from an API to its first hit, and to the changed value after a Remove");
}

/// Catches the same for the guide to tags.
#[test]
fn the_shop_works_as_documented() {
    let scenario = Scenario::begin("existing_api");
    run_page("docs/tags.md", &page::workspace()).unwrap();
    scenario.end("a price changes on every page after one removal by tag");
}

/// Runs the commands of a page that starts an API on port 8000, and three nodes.
pub(crate) fn run_page(name: &str, folder: &Path) -> anyhow::Result<()> {
    let port = |count| ports::free(count).map(|free| free[0].port());
    let api = port(1)?;
    let data = port(3)?;
    let admin = port(3)?;
    let programs = [settings::path("GROUPCACHE_NODE")?, settings::path("GROUPCACHECTL")?]
        .map(|program| program.parent().map(PathBuf::from).unwrap_or_default());
    let path = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect::<Vec<_>>();
    let path = env::join_paths(programs.into_iter().chain(path))?;
    // The ports of the page may be in use on this machine.
    let mut script = page::script(&page::file(name)?, "sh local")?
        .replace("; do ", "; do [ $SECONDS -lt 120 ]; ")
        .replace(" --loader ", &format!(" --port={data} --admin-port={admin} --loader "));
    for (old, new) in
        [(":8000", api), (" 8000", api), (":8080", data), (":8081", data + 1), (":8082", data + 2)]
    {
        script = script.replace(old, &format!("{}{new}", &old[..1]));
    }
    let mut bash = Command::new("bash");
    let output = program::run(bash.args(["-c", &script]).current_dir(folder).env("PATH", path), None)?;
    anyhow::ensure!(output.success, "the page's commands failed: {}{}", output.stdout, output.stderr);
    Ok(())
}
