//! What is generated in the Go client: its import path and its protobuf code.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use groupcache_tools::go_module::{FOLDER, NO_REPOSITORY, declared_path, folder};
use groupcache_tools::{go, host, run};

use crate::package::location::Location;

/// The .proto files of the package `groupcache.v1`, without their extension.
const PROTO_FILES: [&str; 3] = ["cache", "lending", "session"];

/// Updates the protobuf code.
///
/// # Errors
/// When Go or protoc is missing, or a file cannot be written.
pub(crate) fn generate() -> Result<()> {
    for (file, code) in messages()? {
        fs::write(file, code)?;
    }
    Ok(())
}

/// Checks the import path, and that [`generate`] would change nothing.
///
/// # Errors
/// When either is stale, or Go or protoc is missing.
pub(crate) fn check() -> Result<()> {
    let path = import_path(env!("CARGO_PKG_REPOSITORY"))?;
    ensure!(
        declared_path(host::workspace())? == path,
        "the Go module must be {path}: run `cargo xtask repository`"
    );
    for (file, code) in messages()? {
        ensure!(fs::read_to_string(&file)? == code, "{} is stale: run `cargo xtask codegen`", file.display());
    }
    Ok(())
}

/// The import path for a repository's URL, or its placeholder for an empty one.
///
/// # Errors
/// When the URL is invalid.
pub(crate) fn import_path(repository: &str) -> Result<String> {
    let repository = Location::new(repository, None)?.repository;
    let root = repository.as_deref().map_or(NO_REPOSITORY, |url| url.trim_start_matches("https://"));
    Ok(format!("{root}/{FOLDER}"))
}

/// Generates the messages in another protobuf package, which cannot conflict with an application's own stubs. Returns
/// the path and the code of each file.
fn messages() -> Result<Vec<(PathBuf, String)>> {
    let scratch = tempfile::tempdir()?;
    fs::create_dir_all(scratch.path().join("groupcache/goclient"))?;
    let plugin = run::output(go::command(&folder())?.args(["tool", "-n", "protoc-gen-go"]))?;
    let mut protoc = Command::new("protoc");
    protoc.arg(format!("--plugin=protoc-gen-go={}", plugin.trim())).arg("--go_out=.");
    for name in PROTO_FILES {
        let source =
            fs::read_to_string(host::workspace().join(format!("proto/proto/groupcache/v1/{name}.proto")))?
                .replace("package groupcache.v1;", "package groupcache.goclient;")
                .replace("import \"groupcache/v1/", "import \"groupcache/goclient/");
        let renamed = format!("groupcache/goclient/{name}.proto");
        fs::write(scratch.path().join(&renamed), source)?;
        protoc.arg(format!("--go_opt=M{renamed}=./cachepb;cachepb")).arg(renamed);
    }
    run::output(protoc.current_dir(scratch.path())).context("generating Go code, which needs protoc")?;

    let mut files = Vec::new();
    for name in PROTO_FILES {
        let file = format!("cachepb/{name}.pb.go");
        let code = fs::read_to_string(scratch.path().join(&file))?;
        // The version of protoc differs between machines.
        let lines = code.split_inclusive('\n').filter(|line| !line.starts_with("// \tprotoc "));
        files.push((folder().join("internal").join(file), lines.collect()));
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_generated_code_is_current() {
        check().unwrap();
    }

    #[test]
    fn the_import_path_follows_the_repository() {
        assert_eq!(
            import_path("https://github.com/Team/cache.git").unwrap(),
            "github.com/Team/cache/client/go"
        );
        assert_eq!(import_path("").unwrap(), "groupcache.example/client/go");
    }
}
