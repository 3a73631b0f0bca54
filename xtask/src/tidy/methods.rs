//! Rule: the inherent methods of a type are in one module, and there are not too many of them.

use std::collections::BTreeMap;

use syn::{ImplItem, Item, ItemImpl, Type};

use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

/// A type with more methods has more than one job.
const MAX_METHODS: usize = 60;

/// Types that still have methods in several modules, by the directory of their crate. Do not add any.
const EXCEPTIONS: &[(&str, &[&str])] = &[
    ("client/", &["Builder", "Client"]),
    ("crates/embedded/", &["Group"]),
    ("crates/group/", &["Groups"]),
    ("crates/member/", &["NodeControl"]),
    ("crates/sources/", &["Feed"]),
    ("crates/tls/", &["Authority"]),
    ("node/", &["GoPeerServer", "GoPeers"]),
    ("tests/bench/", &["Bench"]),
    ("tests/model/", &["Model"]),
    ("tests/sim/", &["World"]),
];

/// The methods of one `impl` block.
struct Block<'a> {
    file: &'a str,
    line: usize,
    methods: usize,
}

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    // By unit and name: the files that define such a type, and the blocks with its methods.
    let mut types = BTreeMap::<(String, String), (Vec<&str>, Vec<Block<'_>>)>::new();
    for (file, syntax) in tree.rust() {
        let Some(location) = file.location() else { continue };
        if location.is_test() || !file.path.contains("/src/") {
            continue;
        }
        for item in &syntax.items {
            let (name, block) = match item {
                Item::Struct(item) => (&item.ident, None),
                Item::Enum(item) => (&item.ident, None),
                Item::Impl(item) if item.trait_.is_none() => {
                    let Type::Path(of) = &*item.self_ty else { continue };
                    let Some(name) = of.path.segments.last() else { continue };
                    let line = item.impl_token.span.start().line;
                    (&name.ident, Some(Block { file: &file.path, line, methods: methods(item) }))
                }
                _ => continue,
            };
            if is_exception(&file.path, &name.to_string()) {
                continue;
            }
            let (definitions, blocks) = types.entry((location.unit.clone(), name.to_string())).or_default();
            match block {
                Some(block) => blocks.extend((block.methods > 0).then_some(block)),
                None => definitions.push(&file.path),
            }
        }
    }
    types
        .iter()
        .flat_map(|((_, name), (definitions, blocks))| violations(name, definitions, blocks))
        .collect()
}

fn is_exception(path: &str, name: &str) -> bool {
    EXCEPTIONS.iter().any(|(krate, names)| path.starts_with(krate) && names.contains(&name))
}

fn methods(block: &ItemImpl) -> usize {
    block.items.iter().filter(|item| matches!(item, ImplItem::Fn(_))).count()
}

/// Checks the types of one name. Each file that defines one may have methods; no other file may.
fn violations(name: &str, definitions: &[&str], blocks: &[Block<'_>]) -> Vec<Violation> {
    let mut by_file = BTreeMap::<&str, (usize, usize)>::new();
    for block in blocks {
        by_file.entry(block.file).or_insert((block.line, 0)).1 += block.methods;
    }
    let remedy = "extract a type with its own state";
    let check = |(file, &(line, methods)): (&&str, &(usize, usize))| {
        let problem = if by_file.len() > 1 && !definitions.contains(file) {
            format!("`{name}` has methods in {} modules", by_file.len())
        } else if methods > MAX_METHODS {
            format!("`{name}` has {methods} methods, the limit is {MAX_METHODS}")
        } else {
            return None;
        };
        Some(Violation::new(file, line, problem, remedy))
    };
    by_file.iter().filter_map(check).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFINITION: &str = "//! A.\nstruct A;\nimpl A { fn a() {} }\n";

    fn lines(second: &str) -> Vec<String> {
        let tree = Tree::of(&[("node/src/a.rs", DEFINITION), ("node/src/a/b.rs", second)]);
        check(&tree).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn methods_in_a_second_module_are_found() {
        let lines = lines("//! B.\nimpl A { fn b() {} }\n");

        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(lines[0].starts_with("node/src/a/b.rs:2: `A` has methods in 2 modules"), "{lines:?}");
    }

    #[test]
    fn traits_and_other_types_of_the_same_name_are_allowed() {
        for second in ["impl T for A { fn b() {} }", DEFINITION] {
            assert_eq!(lines(second), [""; 0]);
        }
    }

    #[test]
    fn the_methods_of_all_blocks_count_towards_the_limit() {
        let with = |methods| lines(&format!("struct B;\n{}", "impl B { fn b() {} }\n".repeat(methods)));

        assert_eq!((with(MAX_METHODS).len(), with(MAX_METHODS + 1).len()), (0, 1));
    }
}
