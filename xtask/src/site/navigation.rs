//! Derives the site's navigation from the tables of the index pages.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};

use crate::tidy::links;
use crate::tidy::tree::{File, Tree};

const HOME: &str = "README.md";
const INDEXES: [&str; 2] = ["docs/README.md", "docs/design/README.md"];

/// The end of the header of a table that lists pages.
const PAGES_COLUMN: &str = "| Pages |";

/// The Markdown files, except those in hidden directories, which belong to tools.
pub(super) fn pages(tree: &Tree) -> impl Iterator<Item = &File> {
    let is_hidden = |file: &File| file.path.split('/').any(|name| name.starts_with('.'));
    tree.files.iter().filter(move |file| file.path.ends_with(".md") && !is_hidden(file))
}

/// Returns mdBook's `SUMMARY.md`. Each table of pages becomes a part, and each row a group of pages. A page appears
/// where it is first listed, under its own title.
///
/// # Errors
/// When no index lists a page.
pub(super) fn summary(tree: &Tree) -> Result<String> {
    let mut unlisted: BTreeMap<&str, &File> = pages(tree).map(|page| (page.path.as_str(), page)).collect();
    let mut lines: Vec<String> =
        [HOME, INDEXES[0]].iter().filter_map(|path| unlisted.remove(path)).map(link).collect();
    for path in INDEXES {
        let index =
            pages(tree).find(|page| page.path == path).with_context(|| format!("{path} is missing"))?;
        for section in index.text.split("\n## ") {
            let Some((introduction, table)) = section.split_once(PAGES_COLUMN) else { continue };
            lines.push(format!("\n# {}\n", introduction.lines().next().unwrap_or_default()));
            for row in table.lines().filter_map(|line| line.strip_prefix("| ")) {
                lines.push(format!("- [{}]()", row.split(" |").next().unwrap_or_default()));
                let targets =
                    links::links(row).into_iter().filter_map(|(_, target)| links::joined(path, &target));
                let listed = targets.filter_map(|target| unlisted.remove(target.as_str()));
                lines.extend(listed.map(|page| format!("  - {}", link(page))));
            }
        }
    }
    let unlisted: Vec<&str> = unlisted.into_keys().collect();
    ensure!(
        unlisted.is_empty(),
        "the site's navigation lacks {}: add a link to a table of pages in {}",
        unlisted.join(", "),
        INDEXES.join(" or ")
    );
    Ok(lines.join("\n"))
}

fn link(page: &File) -> String {
    let title = page.text.lines().find_map(|line| line.strip_prefix("# ")).unwrap_or(&page.path);
    format!("[{title}]({})", page.path)
}

#[cfg(test)]
mod tests {
    use groupcache_tools::host;

    use super::*;

    const INDEX: &str = "# Manual\n\n## Start\n\n[b](b.md)\n\n## Guides\n\n| Topic | Pages |\n|---|---|\n\
        | First | [a](a.md), [a section](b.md#one), [a file](c.yaml) |\n\
        | Second | [b](b.md), [a again](a.md), [design](design/README.md) |\n";
    const FILES: [(&str, &str); 6] = [
        ("README.md", "# Home\n"),
        ("docs/README.md", INDEX),
        ("docs/a.md", "# Page A\n"),
        ("docs/b.md", "# Page B\n"),
        ("docs/design/README.md", "# Design\n"),
        (".github/template.md", "# Not a page\n"),
    ];

    #[test]
    fn tables_become_parts_and_rows_become_groups() {
        let expected = "[Home](README.md)\n[Manual](docs/README.md)\n\n# Guides\n\n\
            - [First]()\n  - [Page A](docs/a.md)\n\
            - [Second]()\n  - [Page B](docs/b.md)\n  - [Design](docs/design/README.md)";

        assert_eq!(summary(&Tree::of(&FILES)).unwrap(), expected);
    }

    #[test]
    fn a_page_that_no_index_lists_is_an_error() {
        let files = [&FILES[..], &[("tests/new.md", "# New\n")]].concat();
        let error = summary(&Tree::of(&files)).unwrap_err().to_string();

        assert!(error.contains("lacks tests/new.md:"), "{error}");
    }

    #[test]
    fn every_page_of_the_repository_is_in_the_navigation() {
        let summary = summary(&Tree::read(host::workspace()).unwrap()).unwrap();

        assert!(summary.contains("[Concepts](docs/concepts.md)"), "{summary}");
    }
}
