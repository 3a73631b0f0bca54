//! Rule: no test is ignored.

use syn::visit::{self, Visit};

use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (file, syntax) in tree.rust() {
        Attributes { path: &file.path, violations: &mut violations }.visit_file(syntax);
    }
    violations
}

struct Attributes<'a> {
    path: &'a str,
    violations: &'a mut Vec<Violation>,
}

impl<'a> Visit<'a> for Attributes<'_> {
    fn visit_attribute(&mut self, attribute: &'a syn::Attribute) {
        if attribute.path().is_ident("ignore") {
            let line = attribute.pound_token.spans[0].start().line;
            let remedy = "make it run in a profile, or assert what happens today and say why that is wrong";
            self.violations.push(Violation::new(self.path, line, "an ignored test never runs", remedy));
        }
        visit::visit_attribute(self, attribute);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ignored_test_is_found_with_and_without_a_reason() {
        let text = "//! A.\n#[test]\n#[ignore]\nfn a() {}\n#[test]\n#[ignore = \"slow\"]\nfn b() {}\n";

        let violations = check(&Tree::of(&[("crates/ring/src/a.rs", text)]));

        assert_eq!(violations.len(), 2);
        assert!(violations[1].to_string().starts_with("crates/ring/src/a.rs:6:"), "{}", violations[1]);
    }
}
