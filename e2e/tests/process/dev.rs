//! `groupcache-node dev` runs a cluster from a file, applies its changes, and exits gracefully with no process left.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::dev_cluster::{last_event, wait_serving};
use groupcache_e2e::http;
use groupcache_e2e::ports;
use groupcache_e2e::program;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;
use groupcache_e2e::wait;

const LIMIT: Duration = Duration::from_secs(60);

fn edit(file: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(file).expect("it is there");
    assert!(text.contains(from), "{text}");
    fs::write(file, text.replacen(from, to, 1)).expect("it can be written");
}

/// Catches: a second cluster that waits for ports in use; an ignored change of the file; an invalid change that is
/// applied; a port that stays open.
#[test]
fn dev_runs_a_file_and_follows_its_changes() {
    let scenario = Scenario::begin("dev");
    let node = settings::path("GROUPCACHE_NODE").unwrap();
    let folder = settings::path("LOGS").unwrap();
    let file = folder.join("dev.yaml");
    let first_port = ports::free(9).unwrap()[0].port();
    let example = program::output(Command::new(&node).args(["dev", "--example"]), None).unwrap();
    fs::write(&file, example.replace(":9000/", &format!(":{}/", first_port + 8))).unwrap();

    let port_flag = format!("--port={first_port}");
    let mut command = Command::new(&node);
    command.args(["dev", "--output=json", &port_flag, &format!("--admin-port={}", first_port + 4)]);
    let mut dev =
        ChildProcess::start("dev", command.arg(format!("--names={}", first_port + 8)).arg(&file)).unwrap();
    let get_crab = |node: SocketAddr, group: &str| {
        http::send("GET", node, &format!("/v1/groups/{group}/keys/U+1F980")).unwrap()
    };
    for node in wait_serving(&dev, 3).unwrap() {
        assert_eq!(get_crab(node, "unicode").body, "CRAB");
    }
    wait::until("`check` to find all nodes from the address of one", LIMIT, || {
        let mut check = Command::new(settings::path("GROUPCACHECTL")?);
        let report =
            program::output(check.args(["check", &format!("--address=127.0.0.1:{first_port}")]), None)?;
        ensure!(report.contains(" 0 with a warning, 0 failed"), "{report}");
        Ok(())
    })
    .unwrap();
    let page = http::send("GET", SocketAddr::from(([127, 0, 0, 1], first_port + 4)), "/debug/state").unwrap();
    assert!(page.body.contains("U+1F980"), "the page shows no keys: {page:?}");
    let mut second = Command::new(&node);
    let mut second = ChildProcess::start("dev-second", second.args(["dev", &port_flag]).arg(&file)).unwrap();
    assert_eq!(second.wait(LIMIT).unwrap().code(), Some(1));
    assert!(second.log_text().contains("choose others with --port"), "{}", second.log_text());

    edit(&file, "    - name: unicode\n", "    - name: more\n      maxBytes: 8Mi\n    - name: unicode\n");
    edit(&file, "replicas: 3", "replicas: 4");
    for node in wait_serving(&dev, 4).unwrap() {
        assert_eq!(get_crab(node, "more").body, "CRAB");
    }

    edit(&file, "ttlSeconds: 300", "ttlSeconds: 0");
    let rejected =
        wait::until("the error", LIMIT, || last_event(&dev, "refused").with_context(|| dev.log_text()));
    let rejected = rejected.unwrap()["error"].to_string();
    assert!(
        rejected.contains("spec.groups[1].ttlSeconds in body should be greater than or equal to 1"),
        "{rejected}"
    );
    edit(&file, "ttlSeconds: 0", "ttlSeconds: 300");
    edit(&file, "replicas: 4", "replicas: 2");
    let nodes = wait_serving(&dev, 2).unwrap();
    assert_eq!(get_crab(nodes[1], "more").body, "CRAB");

    dev.signal("TERM").unwrap();
    assert_eq!(dev.wait(LIMIT).unwrap().code(), Some(0));
    assert!((0..9).all(|n| TcpListener::bind(("127.0.0.1", first_port + n)).is_ok()), "a port is still open");
    scenario.end(
        "3 nodes from a file, then 4 with another group, an invalid change rejected, then 2; no process or port left",
    );
}
