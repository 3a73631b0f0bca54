//! Rule: workflows get Rust, Go and micromamba from the actions in `.github/actions/`, which pin their versions, and
//! name no version that moves.

use crate::tidy::tree::{File, Tree};
use crate::tidy::violation::Violation;

const WORKFLOWS: &str = ".github/workflows/";
/// What installs a toolchain, and the action that workflows use instead.
const INSTALLERS: [(&str, &str); 3] =
    [("/rust-toolchain@", "rust"), ("/setup-go@", "go"), ("/setup-micromamba@", "toolchains")];
const ACTIONS_WITH_RUST: [&str; 2] = ["./.github/actions/rust", "./.github/actions/toolchains"];
const MOVING_VERSIONS: [&str; 5] = ["stable", "oldstable", "latest", "nightly", "lts"];

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    tree.files.iter().filter(|file| file.path.starts_with(".github/")).flat_map(violations).collect()
}

fn violations(file: &File) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut job_has_rust = false;
    for (index, line) in file.text.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with('#'))
    {
        let mut report = |problem: &str, remedy: &str| {
            violations.push(Violation::new(&file.path, index + 1, problem, remedy));
        };
        if names_moving_version(line) {
            report("this version changes by itself", "name the version that the tests use");
        }
        if !file.path.starts_with(WORKFLOWS) {
            continue;
        }
        if let Some((_, action)) = INSTALLERS.iter().find(|(installer, _)| line.contains(installer)) {
            report("this states a toolchain's version again", &format!("use ./.github/actions/{action}"));
        }
        if line.trim() == "steps:" {
            job_has_rust = false;
        }
        job_has_rust |= ACTIONS_WITH_RUST.iter().any(|action| line.ends_with(action));
        if line.contains(" cargo ") && !job_has_rust {
            report("this runs whichever Rust the runner has", "use ./.github/actions/rust first");
        }
    }
    violations
}

fn names_moving_version(line: &str) -> bool {
    let mut values = line.split("version:").skip(1).chain(line.split("toolchain:").skip(1));
    values.any(|value| {
        MOVING_VERSIONS.iter().any(|word| value.trim_start_matches([' ', '"', '\'']).starts_with(word))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(path: &str, text: &str) -> usize {
        check(&Tree::of(&[(&format!(".github/{path}"), text)])).len()
    }

    #[test]
    fn only_the_shared_actions_install_toolchains_and_never_a_moving_version() {
        let pinned = "- uses: actions/setup-go@v6\n  with: { go-version: 1.26 }";
        assert_eq!(count("actions/go/action.yml", pinned), 0);
        assert_eq!(count("actions/go/action.yml", &pinned.replace("1.26", "stable")), 1);
        assert_eq!(count("workflows/ci.yml", pinned), 1);
    }

    #[test]
    fn each_job_installs_rust_before_it_runs_cargo() {
        let job = "steps:\n- uses: ./.github/actions/rust\n- run: cargo test\n";
        assert_eq!(count("workflows/ci.yml", job), 0);
        assert_eq!(count("workflows/ci.yml", &format!("{job}steps:\n- run: cargo test")), 1);
    }
}
