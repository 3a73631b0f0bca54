//! Runs the commands in `docs/postgres-removals.md`: a transaction carries a removal to two clusters, although its
//! application is killed right after the commit, and a rollback removes nothing.

use std::env;
use std::path::PathBuf;

use groupcache_e2e::page;
use groupcache_e2e::ports;
use groupcache_e2e::postgres;
use groupcache_e2e::program;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;

/// What the test changes in the page, to limit its loops.
const LIMITS: [(&str, &str); 3] = [
    ("do sleep 1;", "do [ $SECONDS -lt 120 ]; sleep 0.2;"),
    ("for port in 8080 8180; do until app ", "SECONDS=0\nfor port in 8080 8180; do until app "),
    // The longest delay that `docs/postgres.md` allows a feed. The TTL is an hour.
    ("do sleep 0.1;", "do [ $SECONDS -le 10 ] || { echo still stale at $port >&2; exit 1; };"),
];

/// The ports of the page's nodes, which may be in use on this machine.
const PORTS: [&str; 4] = ["8080", "8180", "9090", "9190"];

/// Catches: a key from the client that is not the cached one, a cluster that misses a change because another has read
/// it, and a feed that removes more than the committed keys.
#[test]
fn a_transaction_carries_its_removal_to_two_clusters_when_the_application_is_killed() {
    let scenario = Scenario::begin("postgres_removals");
    let server = postgres::start("postgres_removals").unwrap();
    let mut bash = server.client.command("bash");

    let mut text = page::file("docs/postgres-removals.md").unwrap().replace("5432", "$PGPORT");
    for (original, limited) in LIMITS {
        assert!(text.contains(original), "the page lacks {original:?}");
        text = text.replace(original, limited);
    }
    for port in PORTS {
        text = text.replace(port, &format!("$PORT_{port}"));
        bash.env(format!("PORT_{port}"), ports::free(1).unwrap()[0].port().to_string());
    }

    let programs = ["GROUPCACHE_NODE", "GROUPCACHECTL"]
        .map(|name| settings::path(name).unwrap().parent().map(PathBuf::from).unwrap_or_default());
    let path = env::var_os("PATH").unwrap_or_default();
    bash.env("PATH", env::join_paths(programs.into_iter().chain(env::split_paths(&path))).unwrap());
    bash.env("PYTHONPATH", settings::text("PYTHON_PATH").unwrap());
    // Without bytecode, each run of the application would compile the client again.
    bash.env_remove("PYTHONDONTWRITEBYTECODE");
    bash.args(["-c", &page::script(&text, "sh local").unwrap()]).current_dir(page::workspace());
    let output = program::run(&mut bash, None).unwrap();
    assert!(output.success, "the page's commands failed: {}{}", output.stdout, output.stderr);
    scenario.end("both clusters have the committed change, and keep the entry of the rollback");
}
