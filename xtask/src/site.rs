//! `cargo xtask site`: builds the manual as a static site with mdBook, from the Markdown files of the repository.

mod navigation;
mod sources;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::progress::Progress;
use groupcache_tools::{cargo, conda, host, run};

use crate::tidy::tree::Tree;

/// mdbook-mermaid contains the script that draws the diagrams, so the site needs no network.
const MDBOOK: &str = "mdbook=0.5.2 mdbook-mermaid=0.17.0";

/// Builds the site, and returns its directory.
///
/// # Errors
/// When no index lists a page, or mdBook cannot be installed or fails.
pub(crate) fn build(progress: &Progress) -> Result<PathBuf> {
    let tree = Tree::read(host::workspace())?;
    let summary = navigation::summary(&tree)?;
    let programs = conda::ensure(MDBOOK, progress)?;
    let book = tempfile::tempdir()?;
    let source = book.path().join("src");
    write(&source.join("SUMMARY.md"), summary.as_bytes())?;
    for (path, content) in sources::collect(&tree, env!("CARGO_PKG_REPOSITORY"))? {
        write(&source.join(path), &content)?;
    }

    // The installer would add its script to every page, so it gets a configuration that is then replaced.
    let configuration = book.path().join("book.toml");
    write(&configuration, b"")?;
    let mermaid = programs.join("mdbook-mermaid");
    run::output(Command::new(&mermaid).arg("install").arg(book.path()))?;
    fs::rename(book.path().join(sources::MERMAID), source.join(sources::MERMAID))?;
    write(&configuration, include_bytes!("site/book.toml"))?;
    write(&book.path().join("style.css"), include_bytes!("site/style.css"))?;

    let site = cargo::target_folder()?.join("site");
    let mut mdbook = Command::new(programs.join("mdbook"));
    mdbook.arg("build").arg(book.path()).arg("--dest-dir").arg(&site);
    mdbook.env("MDBOOK_PREPROCESSOR__MERMAID__COMMAND", format!("'{}'", mermaid.display()));
    progress.step("building the site", || run::inherit_output(&mut mdbook))?;
    Ok(site)
}

fn write(path: &Path, content: &[u8]) -> Result<()> {
    fs::create_dir_all(path.parent().context("a file without a directory")?)?;
    fs::write(path, content).with_context(|| format!("writing {}", path.display()))
}
