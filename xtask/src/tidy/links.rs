//! Rule: Markdown links point to existing files and headings.

use std::collections::BTreeSet;

use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

/// Prefixes of links that leave the repository. They are not checked.
const EXTERNAL: [&str; 3] = ["https://", "http://", "mailto:"];

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in tree.files.iter().filter(|file| file.path.ends_with(".md")) {
        for (line, target) in links(&file.text) {
            if let Some(problem) = problem(tree, &file.path, &target) {
                violations.push(Violation::new(&file.path, line, problem, "correct the link"));
            }
        }
    }
    violations
}

/// Describes why a link is broken, or returns `None` if it is valid.
fn problem(tree: &Tree, from: &str, target: &str) -> Option<String> {
    if is_external(target) {
        return None;
    }
    let (path, heading) =
        target.split_once('#').map_or((target, None), |(path, heading)| (path, Some(heading)));
    let to = if path.is_empty() { Some(from.to_owned()) } else { joined(from, path) };
    let Some(to) = to.filter(|to| to.is_empty() || tree.paths.contains(to)) else {
        return Some(format!("the file of the link {target:?} does not exist"));
    };
    let heading = heading.filter(|_| to.ends_with(".md"))?;
    let text = &tree.files.iter().find(|file| file.path == to)?.text;
    (!headings(text).contains(heading))
        .then(|| format!("the heading of the link {target:?} does not exist in {to}"))
}

pub(crate) fn is_external(target: &str) -> bool {
    EXTERNAL.iter().any(|prefix| target.starts_with(prefix))
}

/// Resolves a relative link. Returns `None` if it leaves the workspace.
pub(crate) fn joined(from: &str, link: &str) -> Option<String> {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            part => parts.push(part),
        }
    }
    Some(parts.join("/"))
}

/// The lines outside fenced code, with their numbers.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    text.lines().enumerate().filter_map(move |(index, line)| {
        let fence = line.trim_start().starts_with("```");
        fenced ^= fence;
        (!fenced && !fence).then_some((index + 1, line))
    })
}

/// The targets of a page's links, with their line numbers.
pub(crate) fn links(text: &str) -> Vec<(usize, String)> {
    let mut links = Vec::new();
    for (number, line) in prose(text) {
        // Skip inline code.
        let words: String = line.split('`').step_by(2).collect::<Vec<_>>().join("``");
        for (at, _) in words.match_indices("](") {
            let rest = &words[at + 2..];
            if let Some(end) = rest.find(')') {
                let target = rest[..end].split_whitespace().next().unwrap_or_default();
                links.push((number, target.to_owned()));
            }
        }
    }
    links
}

/// The anchors of a page's headings, as GitHub and similar hosts create them.
fn headings(text: &str) -> BTreeSet<String> {
    let titles = prose(text).filter(|(_, line)| line.starts_with('#'));
    titles
        .map(|(_, line)| {
            let title = line.trim_start_matches('#').trim().to_lowercase();
            let kept = title.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
            kept.map(|c| if c == ' ' { '-' } else { c }).collect()
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        let tree = Tree::of(&[
            ("docs/a.md", text),
            ("docs/b.md", "# The `one` heading\n"),
            ("README.md", "# Top\n"),
        ]);
        check(&tree).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn broken_links_are_reported_with_their_line() {
        let lines = lines("text\n[a](gone.md) [b](b.md#nowhere) [c](../../out.md)\n");

        assert_eq!(lines.len(), 3, "{lines:?}");
        assert!(lines[0].starts_with("docs/a.md:2:"), "{lines:?}");
    }

    #[test]
    fn correct_links_and_code_pass() {
        let text = "[a](b.md) [b](b.md#the-one-heading) [c](../README.md#top) [d](https://x.example/y)\n\
                    `[e](gone.md)`\n```\n[f](gone.md)\n```\n";

        assert_eq!(lines(text), Vec::<String>::new());
    }
}
