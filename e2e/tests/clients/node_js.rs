//! Tests the Node.js client.

use anyhow::Result;
use groupcache_e2e::settings;
use groupcache_tools::node_package::NodePackage;
use groupcache_tools::progress::Progress;
use groupcache_tools::run;

/// It includes an installation from a tarball.
#[test]
fn the_suite_passes() -> Result<()> {
    let mut npm = NodePackage::find(&Progress::default())?.command("npm");
    run::inherit_output(npm.arg("test").env("GROUPCACHE_NODE", settings::program("groupcache-node")?))
}
