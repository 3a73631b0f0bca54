//! Rule: every Rust file starts with a module header that states its purpose.

use crate::tidy::fault::Fault;
use crate::tidy::tree::{File, Tree};

pub(crate) fn check(tree: &Tree) -> Vec<Fault> {
    tree.rust().filter_map(|(file, _)| fault(file)).collect()
}

fn fault(file: &File) -> Option<Fault> {
    const REMEDY: &str = "begin with `//! ` and one sentence that a new reader understands";
    let first = file.text.lines().next().unwrap_or_default();
    if first.strip_prefix("//! ").is_none_or(|sentence| sentence.trim().is_empty()) {
        return Some(Fault::new(&file.path, 1, "the file has no module header", REMEDY));
    }
    let paragraph = file.text.lines().take_while(|line| line.starts_with("//! ")).last().unwrap_or_default();
    let ended = paragraph.trim_end().ends_with(['.', ':', '?', '!']);
    (!ended).then(|| Fault::new(&file.path, 1, "the module header is not a complete sentence", REMEDY))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(text: &str) -> usize {
        check(&Tree::of(&[("crates/ring/src/a.rs", text)])).len()
    }

    #[test]
    fn a_file_without_a_first_comment_is_found() {
        assert_eq!(faults("use std::fmt;\n"), 1);
        assert_eq!(faults("\n//! Late.\n"), 1);
        assert_eq!(faults("//!\n"), 1);
    }

    #[test]
    fn a_first_comment_that_is_no_sentence_is_found() {
        assert_eq!(faults("//! helpers\n"), 1);
    }

    #[test]
    fn a_sentence_may_have_two_lines() {
        assert_eq!(faults("//! Who owns a key.\n"), 0);
        assert_eq!(faults("//! Who owns a key,\n//! and who is second.\n\nfn a() {}\n"), 0);
    }
}
