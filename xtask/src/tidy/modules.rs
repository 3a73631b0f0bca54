//! Rule: certain modules do not import each other, or certain parts of other crates and of std.

use crate::tidy::imports::{self, Import, Target};
use crate::tidy::tree::{Location, Tree};
use crate::tidy::violation::Violation;

/// Sibling modules that must not import each other. Only `joined_by` combines them.
struct Independent {
    unit: &'static str,
    modules: &'static [&'static str],
    joined_by: &'static str,
}

/// A module that must not use certain paths of other crates or of std. An empty `module` is the whole unit.
struct Restricted {
    unit: &'static str,
    module: &'static str,
    forbidden: &'static [&'static str],
    reason: &'static str,
}

const INDEPENDENT: &[Independent] = &[
    Independent {
        unit: "crates/member/src",
        modules: &["cluster", "peers", "membership"],
        joined_by: "member",
    },
    Independent { unit: "node/src", modules: &["http", "redis"], joined_by: "node" },
];

/// Paths that a pure module (no I/O, no clock) must not use.
const IMPURE: &[&str] = &[
    "kube::Client",
    "kube::client",
    "kube::Api",
    "kube::api::Api",
    "kube::runtime",
    "tokio::spawn",
    "tokio::select",
    "tokio::task",
    "tokio::net",
    "tokio::fs",
    "tokio::sync",
    "tokio::time::sleep",
    "tokio::time::timeout",
    "tokio::time::interval",
    "rand",
    // The time is a parameter instead. These paths also match `std::time::Instant::now`.
    "Instant::now",
    "SystemTime::now",
    "std::env",
    "std::fs",
];
const PURE: &str = "the module only computes values, so that tests need no environment";

const IO: &[&str] = &["std::env", "std::fs", "std::net", "tokio::net", "tokio::fs"];
const NO_IO: &str = "the tests of groups run without sockets and files";

const RESTRICTED: &[Restricted] = &[
    Restricted { unit: "operator/src", module: "decide", forbidden: IMPURE, reason: PURE },
    Restricted { unit: "crates/control/src", module: "", forbidden: IMPURE, reason: PURE },
    Restricted { unit: "operator/src", module: "report::status", forbidden: IMPURE, reason: PURE },
    Restricted { unit: "crates/cluster/src", module: "", forbidden: IO, reason: NO_IO },
    Restricted { unit: "crates/read-through/src", module: "", forbidden: IO, reason: NO_IO },
    Restricted { unit: "crates/group/src", module: "", forbidden: IO, reason: NO_IO },
    Restricted {
        unit: "crates/ring/src",
        module: "",
        forbidden: &["std::env", "std::fs", "std::net", "std::time"],
        reason: "the ring must be deterministic",
    },
];

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let imports: Vec<Import> = imports::of(tree).into_iter().filter(|import| !import.in_test).collect();
    let mut violations: Vec<Violation> = imports
        .iter()
        .flat_map(|import| INDEPENDENT.iter().filter_map(|rule| sibling_import(rule, import)))
        .collect();
    violations.extend(
        imports.iter().flat_map(|import| RESTRICTED.iter().filter_map(|rule| forbidden_path(rule, import))),
    );
    violations.extend(stale_rules(tree));
    violations
}

fn sibling_import(rule: &Independent, import: &Import) -> Option<Violation> {
    let Target::Inside(path) = &import.to else { return None };
    let from = import.from.module.first().filter(|_| import.from.unit == rule.unit)?;
    let to = path.first()?;
    let both = [from, to].iter().all(|name| rule.modules.contains(&name.as_str()));
    (both && from != to).then(|| {
        let problem = format!("`{from}` imports from `{to}`, but the two must be independent");
        Violation::new(&import.file, import.line, problem, format!("use both in `{}`", rule.joined_by))
    })
}

fn forbidden_path(rule: &Restricted, import: &Import) -> Option<Violation> {
    let Target::Outside(path) = &import.to else { return None };
    if import.from.unit != rule.unit || !belongs(&import.from, rule.module) {
        return None;
    }
    let path = path.join("::");
    let forbidden =
        rule.forbidden.iter().find(|prefix| path == **prefix || path.starts_with(&format!("{prefix}::")))?;
    let problem = format!("`{}` must not use `{forbidden}`", import.from.module.join("::"));
    let remedy = format!("make the value a parameter: {}", rule.reason);
    Some(Violation::new(&import.file, import.line, problem, remedy))
}

fn belongs(location: &Location, module: &str) -> bool {
    module.is_empty() || location.module.starts_with(&path(module))
}

/// The parts of a module's path, such as `report::status`.
fn path(module: &str) -> Vec<String> {
    module.split("::").map(ToOwned::to_owned).collect()
}

/// Finds rules that name a module that no longer exists, and so check nothing.
fn stale_rules(tree: &Tree) -> Vec<Violation> {
    let known = imports::modules(tree);
    let named = INDEPENDENT
        .iter()
        .flat_map(|rule| rule.modules.iter().chain([&rule.joined_by]).map(|module| (rule.unit, *module)))
        .chain(RESTRICTED.iter().map(|rule| (rule.unit, rule.module)));
    named
        .filter(|(unit, module)| {
            let modules = known.get(*unit);
            // The trees of the tests do not contain every crate.
            modules.is_some_and(|all| !module.is_empty() && !all.contains(&path(module)))
        })
        .map(|(unit, module)| {
            let problem = format!("a rule names the module `{module}` of {unit}, which does not exist");
            Violation::new("xtask/src/tidy/modules.rs", 1, problem, "correct the rule, or remove it")
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(files: &[(&str, &str)]) -> Vec<String> {
        let is_stale_rule = |line: &String| line.contains("a rule names the module");
        check(&Tree::of(files)).iter().map(ToString::to_string).filter(|line| !is_stale_rule(line)).collect()
    }

    #[test]
    fn imports_between_independent_siblings_are_found() {
        let lines = lines(&[
            ("node/src/http/value.rs", "//! A.\nuse crate::redis::reply::Reply;\n"),
            ("node/src/node.rs", "//! A.\nuse crate::{http, redis};\n"),
        ]);

        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(lines[0].starts_with("node/src/http/value.rs:2: `http` imports from `redis`"), "{lines:?}");
    }

    #[test]
    fn a_forbidden_path_is_found_in_imports_and_expressions() {
        let lines = lines(&[
            ("operator/src/decide/service.rs", "//! A.\nuse kube::{Client, ResourceExt};\n"),
            ("crates/control/src/roster.rs", "//! A.\nfn a() { let now = Instant::now(); }\n"),
            ("operator/src/apply.rs", "//! A.\nuse kube::Client;\n"),
        ]);

        assert_eq!(lines.len(), 2, "{lines:?}");
    }

    #[test]
    fn a_rule_for_a_missing_module_is_found() {
        let violations = check(&Tree::of(&[("node/src/redis.rs", "//! A.\n")]));

        assert!(
            violations
                .iter()
                .any(|violation| violation.to_string().contains("names the module `http` of node/src")),
            "{violations:?}"
        );
    }
}
