//! Runs the Python loader from `docs/your-own-loader.md` on this machine, as the page says.

use std::process::Command;

use groupcache_e2e::page;
use groupcache_e2e::ports;
use groupcache_e2e::program;
use groupcache_e2e::scenario::Scenario;

/// Catches: a loader on the page that does not start, or returns something else than the page shows.
#[test]
fn the_tutorial_loader_works_as_documented() {
    let scenario = Scenario::begin("own_loader");
    let page = page::file("docs/your-own-loader.md").unwrap();
    let port = ports::free(1).unwrap()[0].port().to_string();
    // The port of the page may be in use on this machine.
    let script = page::script(&page, "sh local").unwrap().replace("8000", &port);

    let output =
        program::run(Command::new("bash").args(["-c", &script]).current_dir(page::workspace()), None)
            .unwrap();

    assert!(output.success, "the page's commands failed: {}{}", output.stdout, output.stderr);
    scenario.end("the Python loader of docs/your-own-loader.md works as documented");
}
