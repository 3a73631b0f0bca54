//! Runs the commands in `docs/postgres.md` on this machine, with a PostgreSQL in a temporary folder.
//!
//! They cache the rows of a database without a loader service.

mod feed;

use std::env;
use std::path::PathBuf;

use groupcache_e2e::page;
use groupcache_e2e::ports;
use groupcache_e2e::postgres;
use groupcache_e2e::program;
use groupcache_e2e::scenario::Scenario;
use groupcache_e2e::settings;

/// Catches: a command on the page that fails, or another answer than the page shows.
#[test]
fn the_postgres_tutorial_works_as_documented() {
    let scenario = Scenario::begin("postgres");
    let port = |count| ports::free(count).unwrap()[0].port();
    let data = port(3);
    let admin = port(3);
    let server = postgres::start("postgres").unwrap();

    let programs = ["GROUPCACHE_NODE", "GROUPCACHECTL"]
        .map(|name| settings::path(name).unwrap().parent().map(PathBuf::from).unwrap_or_default());
    let path = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect::<Vec<_>>();
    let path = env::join_paths(programs.into_iter().chain(path)).unwrap();
    // The ports of the page may be in use on this machine.
    let script = page::script(&page::file("docs/postgres.md").unwrap(), "sh local")
        .unwrap()
        .replace("5432", &server.client.address.port().to_string())
        // Without a feed, the loops of the page would wait forever, or until the row expires.
        .replace("; do ", "; do [ $SECONDS -lt 120 ]; ")
        .replace("8080", &data.to_string())
        .replace("node dev ", &format!("node dev --port={data} --admin-port={admin} "));
    let mut bash = server.client.command("bash");
    bash.args(["-c", &script]).current_dir(page::workspace()).env("PATH", path);
    let output = program::run(&mut bash, None).unwrap();
    assert!(output.success, "the page's commands failed: {}{}", output.stdout, output.stderr);
    scenario.end("from a table to a cached row, and to the changed row without a Remove");
}
