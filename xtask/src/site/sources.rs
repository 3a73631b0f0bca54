//! Collects what mdBook reads: the pages, their pictures, and the source files that they link to.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::site::navigation;
use crate::tidy::links;
use crate::tidy::tree::{File, Tree};

/// The script that draws diagrams. It has 2.5 MiB, so only the pages with a diagram load it.
pub(super) const MERMAID: &str = "mermaid.min.js";

/// Returns the content of each file by its path. Links to source code lead to `repository`. If that is empty, they
/// lead to copies that end in `.txt`, which browsers show instead of downloading.
///
/// # Errors
/// When a picture cannot be read, or a link leaves the workspace.
pub(super) fn collect(tree: &Tree, repository: &str) -> Result<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for page in navigation::pages(tree) {
        let root = "../".repeat(page.path.matches('/').count());
        let mut text = page.text.clone();
        for (_, target) in links::links(&page.text) {
            let file = target.split('#').next().unwrap_or_default();
            if file.is_empty() || file.ends_with(".md") || links::is_external(file) {
                continue;
            }
            let path = links::joined(&page.path, file).with_context(|| format!("{}: {target}", page.path))?;
            if path.ends_with(".svg") || path.ends_with(".png") {
                let picture = fs::read(Path::new(&tree.root).join(&path));
                files.insert(path, picture.with_context(|| format!("{}: {target}", page.path))?);
                continue;
            }
            let address = if repository.is_empty() {
                files.insert(format!("{path}.txt"), as_text(tree, &path).into());
                format!("{root}{path}.txt")
            } else {
                format!("{repository}/blob/HEAD/{path}")
            };
            text = text.replace(&format!("]({target})"), &format!("]({address})"));
        }
        if text.contains("```mermaid") {
            text = format!("{text}\n<script src=\"{root}{MERMAID}\"></script>\n");
        }
        files.insert(page.path.clone(), text.into());
    }
    Ok(files)
}

/// The text of a file, or the list of the files in a directory.
fn as_text(tree: &Tree, path: &str) -> String {
    if let Some(file) = tree.files.iter().find(|file| file.path == path) {
        return file.text.clone();
    }
    let is_inside = |file: &&File| Path::new(&file.path).starts_with(path);
    let paths: Vec<&str> = tree.files.iter().filter(is_inside).map(|file| file.path.as_str()).collect();
    format!("The files in {path}/ of the repository:\n\n{}\n", paths.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn collected(page: &str, repository: &str) -> BTreeMap<String, String> {
        let tree = Tree::of(&[("docs/a.md", page), ("examples/a.yaml", "a: b\n")]);
        let files = collect(&tree, repository).unwrap();
        files.into_iter().map(|(path, content)| (path, String::from_utf8(content).unwrap())).collect()
    }

    #[test]
    fn without_a_repository_links_to_source_code_lead_to_copies() {
        let files = collected("[a](../examples/a.yaml) [all](../examples/)", "");

        assert_eq!(files["docs/a.md"], "[a](../examples/a.yaml.txt) [all](../examples.txt)");
        assert_eq!(files["examples/a.yaml.txt"], "a: b\n");
        assert!(files["examples.txt"].ends_with("\nexamples/a.yaml\n"), "{files:?}");
    }

    #[test]
    fn with_a_repository_only_links_to_source_code_lead_there() {
        let others = "[b](b.md#c) [c](#c) [d](https://example.org/d)";
        let files = collected(&format!("[a](../examples/a.yaml) {others}"), "https://example.org/r");

        assert_eq!(
            files["docs/a.md"],
            format!("[a](https://example.org/r/blob/HEAD/examples/a.yaml) {others}")
        );
        assert_eq!(files.len(), 1);
    }
}
