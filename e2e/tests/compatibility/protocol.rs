//! Compares the `.proto` files with those of the previous release.

use std::process::Command;

use anyhow::Result;
use groupcache_tools::conda::{self, BUF};
use groupcache_tools::previous_release::PREVIOUS;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, run};

use crate::deleted_calls;

/// buf's strictest rules: they also protect code that applications have generated from the files.
const BUF_CONFIG: &str = r#"{"version": "v2", "breaking": {"use": ["FILE"]}}"#;

#[test]
fn the_proto_files_have_no_breaking_change() -> Result<()> {
    let previous = tempfile::tempdir()?;
    let previous = previous.path();
    PREVIOUS.extract(previous)?;
    deleted_calls::remove_from(&previous.join("proto/proto"))?;
    let mut buf = Command::new(conda::ensure(BUF, &Progress::default())?.join("buf"));
    buf.args(["breaking", "--config", BUF_CONFIG, "--against-config", BUF_CONFIG]);
    buf.current_dir(host::workspace().join("proto/proto")).arg("--against").arg(previous.join("proto/proto"));
    run::inherit_output(&mut buf)
}
