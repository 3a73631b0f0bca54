//! Runs the Python loader from `docs/your-own-loader.md` and a cache on this machine, as the page says.

use groupcache_e2e::page;
use groupcache_e2e::scenario::Scenario;

use crate::existing_api::run_page;

/// Catches: a loader on the page that does not start, or returns something else than the page shows.
#[test]
fn the_tutorial_loader_works_as_documented() {
    let scenario = Scenario::begin("own_loader");
    run_page("docs/your-own-loader.md", &page::workspace()).unwrap();
    scenario.end("the Python loader of docs/your-own-loader.md works as documented");
}
