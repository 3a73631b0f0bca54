//! Rule: every Rust file starts with a module header that states its purpose.

use crate::tidy::tree::{File, Tree};
use crate::tidy::violation::Violation;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    tree.rust().filter_map(|(file, _)| violation(file)).collect()
}

fn violation(file: &File) -> Option<Violation> {
    const REMEDY: &str = "begin with `//! ` and one sentence that a new reader understands";
    let first = file.text.lines().next().unwrap_or_default();
    if first.strip_prefix("//! ").is_none_or(|sentence| sentence.trim().is_empty()) {
        return Some(Violation::new(&file.path, 1, "the file has no module header", REMEDY));
    }
    let paragraph = file.text.lines().take_while(|line| line.starts_with("//! ")).last().unwrap_or_default();
    let ended = paragraph.trim_end().ends_with(['.', ':', '?', '!']);
    (!ended).then(|| Violation::new(&file.path, 1, "the module header is not a complete sentence", REMEDY))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(text: &str) -> usize {
        check(&Tree::of(&[("crates/ring/src/a.rs", text)])).len()
    }

    #[test]
    fn a_missing_header_is_reported() {
        assert_eq!(violations("use std::fmt;\n"), 1);
        assert_eq!(violations("\n//! Late.\n"), 1);
        assert_eq!(violations("//!\n"), 1);
    }

    #[test]
    fn a_header_that_is_not_a_sentence_is_reported() {
        assert_eq!(violations("//! helpers\n"), 1);
    }

    #[test]
    fn a_sentence_may_have_two_lines() {
        assert_eq!(violations("//! Who owns a key.\n"), 0);
        assert_eq!(violations("//! Who owns a key,\n//! and who is second.\n\nfn a() {}\n"), 0);
    }
}
