//! `cargo xtask repository`: writes the repository's URL into the manifests, the Go import path and the pages.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use clap::Args;
use groupcache_tools::{go_module, host};

use crate::go_codegen;
use crate::package::location::Location;

/// The arguments of `cargo xtask repository`.
#[derive(Args)]
pub(crate) struct RepositoryCommand {
    /// Such as `https://github.com/OWNER/NAME` [default: `repository` in Cargo.toml]
    #[arg(env = "GROUPCACHE_REPOSITORY")]
    url: Option<String>,
    /// Write nothing, and fail if a file has another URL
    #[arg(long)]
    check: bool,
}

/// A place for the URL, between two strings in one line of a file.
struct Place {
    file: &'static str,
    before: &'static str,
    after: &'static str,
    /// For a line that exists only with a URL: the start of the line that it follows.
    below: Option<&'static str>,
}

const PLACES: [Place; 8] = [
    Place { file: "Cargo.toml", before: "repository = \"", after: "\"", below: None },
    Place {
        file: "client/python/pyproject.toml",
        before: "urls.Repository = \"",
        after: "\"",
        below: Some("requires-python ="),
    },
    Place {
        file: "client/node/package.json",
        before: "  \"repository\": { \"type\": \"git\", \"directory\": \"client/node\", \"url\": \"git+",
        after: ".git\" },",
        below: Some("  \"license\":"),
    },
    Place {
        file: "client/java/pom.xml",
        before: "  <scm child.scm.url.inherit.append.path=\"false\"><url>",
        after: "</url></scm>",
        below: Some("  </licenses>"),
    },
    Place { file: "docs/node.md", before: "npm install git+", after: "\n", below: None },
    Place { file: "docs/python.md", before: "pip install \"git+", after: "#subdirectory", below: None },
    Place { file: "docs/reference/rust-api.md", before: "{ git = \"", after: "\"", below: None },
    Place { file: "docs/releasing.md", before: "--certificate-identity ", after: "/.github/", below: None },
];

/// Sets the URL, or checks it.
///
/// # Errors
/// When the URL is invalid, Go is missing, a file has lost its place for the URL, or the check finds another one.
pub(crate) fn run(command: &RepositoryCommand) -> Result<()> {
    let url = command.url.as_deref().unwrap_or(env!("CARGO_PKG_REPOSITORY"));
    let url = Location::new(url, None)?.repository;
    let url = url.context("no repository is set: run `cargo xtask repository URL`")?;
    if command.check { check(host::workspace(), &url) } else { set(host::workspace(), &url) }
}

fn set(root: &Path, url: &str) -> Result<()> {
    let changed = changed_files(root, url)?;
    go_module::set_import_path(root, &go_codegen::import_path(url)?)?;
    for (file, text) in changed {
        fs::write(root.join(file), text).with_context(|| format!("writing {file}"))?;
    }
    Ok(())
}

fn check(root: &Path, url: &str) -> Result<()> {
    let mut stale: Vec<&str> = changed_files(root, url)?.into_keys().collect();
    if go_module::declared_path(root)? != go_codegen::import_path(url)? {
        stale.push(go_module::FOLDER);
    }
    ensure!(stale.is_empty(), "{url} is not set in {}: run `cargo xtask repository {url}`", stale.join(", "));
    Ok(())
}

/// The new text of each file that does not have this URL yet.
fn changed_files(root: &Path, url: &str) -> Result<BTreeMap<&'static str, String>> {
    let mut changed = BTreeMap::new();
    for place in &PLACES {
        let file = place.file;
        let text = fs::read_to_string(root.join(file)).with_context(|| format!("reading {file}"))?;
        let new = place.fill(&text, url).with_context(|| format!("{file} has no place for the URL"))?;
        if new != text {
            changed.insert(file, new);
        }
    }
    Ok(changed)
}

impl Place {
    /// The text with the URL in this place; `None` if it has no such place.
    fn fill(&self, text: &str, url: &str) -> Option<String> {
        let Place { before, after, .. } = self;
        let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
        let mut is_found = false;
        for line in &mut lines {
            if let Some((start, rest)) = line.split_once(before)
                && let Some((_, end)) = rest.split_once(after)
            {
                *line = format!("{start}{before}{url}{after}{end}");
                is_found = true;
            }
        }
        if !is_found {
            let below = self.below?;
            let index = lines.iter().position(|line| line.starts_with(below))?;
            lines.insert(index + 1, format!("{before}{url}{after}\n"));
        }
        Some(lines.concat())
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    const FIRST: &str = "https://git.example/first/cache";
    const SECOND: &str = "https://zulu.example/second/cache";
    /// It imports the client beside other modules.
    const IMPORTER: &str = "client/go/import.go";

    /// A copy of the files that name the repository.
    fn copy() -> TempDir {
        let root = tempfile::tempdir().unwrap();
        for file in PLACES.iter().map(|place| place.file).chain(["client/go/go.mod", "docs/go.md"]) {
            let target = root.path().join(file);
            fs::create_dir_all(target.parent().unwrap()).unwrap();
            fs::copy(host::workspace().join(file), target).unwrap();
        }
        let path = go_module::declared_path(root.path()).unwrap();
        let code = format!("package cache\n\nimport (\n\t\"google.golang.org/grpc\"\n\t\"{path}\"\n)\n");
        fs::write(root.path().join(IMPORTER), code).unwrap();
        root
    }

    #[test]
    fn the_url_is_set_everywhere_and_can_be_changed() {
        let root = copy();
        let root = root.path();
        let read = |file: &str| fs::read_to_string(root.join(file)).unwrap();
        assert!(check(root, FIRST).is_err());

        set(root, FIRST).unwrap();

        check(root, FIRST).unwrap();
        let sorted = "\t\"git.example/first/cache/client/go\"\n\t\"google.golang.org/grpc\"\n";
        assert!(read(IMPORTER).contains(sorted), "{}", read(IMPORTER));

        set(root, SECOND).unwrap();

        for file in PLACES.iter().map(|place| place.file).chain(["docs/go.md"]) {
            let text = read(file);
            assert!(text.contains("zulu.example/second/cache") && !text.contains("first/cache"), "{file}");
        }
        assert!(read("Cargo.toml").contains(&format!("\nrepository = \"{SECOND}\"\n")));
        let package: serde_json::Value = serde_json::from_str(&read("client/node/package.json")).unwrap();
        assert_eq!(package["repository"]["url"], format!("git+{SECOND}.git"));
        let error = check(root, FIRST).unwrap_err().to_string();
        assert!(error.contains("Cargo.toml") && error.contains("client/go:"), "{error}");
    }

    #[test]
    fn nothing_is_changed_if_a_file_has_lost_its_place() {
        let root = copy();
        fs::write(root.path().join("docs/releasing.md"), "").unwrap();

        let error = set(root.path(), FIRST).unwrap_err().to_string();

        assert_eq!(error, "docs/releasing.md has no place for the URL");
        for file in ["Cargo.toml", "client/go/go.mod"] {
            assert!(!fs::read_to_string(root.path().join(file)).unwrap().contains("first/cache"));
        }
    }
}
