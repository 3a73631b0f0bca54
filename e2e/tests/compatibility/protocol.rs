//! Compares the `.proto` files with those of the previous release.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use groupcache_tools::conda::{self, BUF};
use groupcache_tools::previous_release::PREVIOUS;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, run};

const FOLDER: &str = "proto/proto";

/// buf's strictest rules also protect code that applications have generated from the files. Only nodes and the operator
/// use `groupcache/cluster`, so there it is enough that the encoding stays the same.
const BUF_CONFIGS: [&str; 2] = [
    r#"{"version": "v2", "breaking": {"use": ["FILE"], "ignore": ["groupcache/cluster"]}}"#,
    r#"{"version": "v2", "breaking": {"use": ["WIRE"]}}"#,
];

/// buf compares messages by their names, which are not encoded. These have a new one.
const RENAMED: [(&str, &str); 5] = [
    ("BarRequest", "FenceRequest"),
    ("BarResponse", "FenceResponse"),
    ("Barred", "Fenced"),
    ("Prior", "PreviousMembership"),
    ("RemainingGrant", "RemainingLease"),
];

#[test]
fn the_proto_files_have_no_breaking_change() -> Result<()> {
    let previous = tempfile::tempdir()?;
    PREVIOUS.extract(previous.path())?;
    rename_messages(&previous.path().join(FOLDER).join("groupcache/cluster/v1"))?;
    check(&previous.path().join(FOLDER), &host::workspace().join(FOLDER))
}

fn rename_messages(folder: &Path) -> Result<()> {
    for file in fs::read_dir(folder)? {
        let path = file?.path();
        let mut text = fs::read_to_string(&path)?;
        for (old, new) in RENAMED {
            text = text.replace(old, new);
        }
        fs::write(path, text)?;
    }
    Ok(())
}

fn check(previous: &Path, current: &Path) -> Result<()> {
    let program = conda::ensure(BUF, &Progress::default())?.join("buf");
    for config in BUF_CONFIGS {
        let mut buf = Command::new(&program);
        buf.args(["breaking", "--config", config, "--against-config", config]);
        run::inherit_output(buf.current_dir(current).arg("--against").arg(previous))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn release(folder: &str, fields: &str) -> TempDir {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join(folder);
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("a.proto"), format!("syntax = \"proto3\"; message A {{ {fields} }}")).unwrap();
        root
    }

    fn is_allowed(folder: &str, fields: &str) -> bool {
        check(release(folder, "string old = 1;").path(), release(folder, fields).path()).is_ok()
    }

    #[test]
    fn only_fields_between_nodes_may_be_renamed_and_none_renumbered() {
        assert!(is_allowed("groupcache/v1", "string old = 1; string new = 2;"));
        assert!(!is_allowed("groupcache/v1", "string new = 1;"));
        assert!(is_allowed("groupcache/cluster/v1", "string new = 1;"));
        assert!(is_allowed("groupcache/cluster/v1", "reserved 1;"));
        assert!(!is_allowed("groupcache/cluster/v1", "string old = 2;"));
    }
}
