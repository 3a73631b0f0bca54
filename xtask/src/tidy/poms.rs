//! Rule: the Java libraries, and the pages that tell how to install them, have the version of the workspace.

use groupcache_tools::java_modules::FOLDER;

use crate::package::output::VERSION;
use crate::tidy::tree::{File, Tree};
use crate::tidy::violation::Violation;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let is_checked = |file: &&File| file.path.starts_with(FOLDER) || file.path.starts_with("docs/");
    tree.files.iter().filter(is_checked).flat_map(violations).collect()
}

fn violations(file: &File) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut previous = "";
    for (index, line) in file.text.lines().map(str::trim).enumerate() {
        let is_ours = previous.starts_with("<artifactId>groupcache-") && line.starts_with("<version>");
        if is_ours && !line.contains("${") && line != format!("<version>{VERSION}</version>") {
            let remedy = format!("set it to {VERSION}");
            violations.push(Violation::new(
                &file.path,
                index + 1,
                "the version is not the workspace's",
                remedy,
            ));
        }
        previous = line;
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(artifact: &str, version: &str) -> usize {
        let pom = format!("  <artifactId>{artifact}</artifactId>\n  <version>{version}</version>\n");
        check(&Tree::of(&[("client/java/pom.xml", &pom)])).len()
    }

    #[test]
    fn only_another_version_of_our_own_artifacts_is_reported() {
        assert_eq!(count("groupcache-parent", "0.1.0"), 1);
        assert_eq!(count("groupcache-parent", VERSION), 0);
        assert_eq!(count("groupcache-client", "${project.version}"), 0);
        assert_eq!(count("caffeine", "0.1.0"), 0);
    }
}
