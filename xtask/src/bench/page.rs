//! Writes results into a page of the documentation, between the markers of their section.

use std::fs;
use std::num::NonZero;
use std::thread::available_parallelism;

use anyhow::{Context, Result};
use groupcache_local_kubernetes::tools::host;

pub(super) const PERFORMANCE: &str = "docs/performance.md";
pub(super) const README: &str = "README.md";

const END: &str = "<!-- measured: end -->\n";

/// Replaces a section's results, and names the release and the machine below them.
pub(super) fn write(page: &str, section: &str, results: &str) -> Result<()> {
    let path = host::workspace().join(page);
    let before = fs::read_to_string(&path).with_context(|| format!("reading {page}"))?;
    let text = format!("{}\n\nRelease {} on {}.", results.trim(), env!("CARGO_PKG_VERSION"), machine());
    let after =
        replace(&before, section, &text).with_context(|| format!("{page} has no markers for {section}"))?;
    fs::write(&path, after).with_context(|| format!("writing {page}"))
}

fn replace(page: &str, section: &str, text: &str) -> Option<String> {
    let begin = format!("<!-- measured: {section} -->\n");
    let (before, rest) = page.split_once(begin.as_str())?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{begin}\n{text}\n{END}{after}"))
}

fn machine() -> String {
    let cores = available_parallelism().map_or(1, NonZero::get);
    let information = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = information.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    format!("{cores} cores, {}", model.map_or("unknown", |(_, model)| model.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::{MAIN, SECTIONS};

    #[test]
    fn only_the_named_section_changes() {
        let section =
            |name: &str, text: &str| format!("# {name}\n<!-- measured: {name} -->\n\n{text}\n{END}");
        let page = |text: &str| [section("a", "old"), section("b", text), section("c", "old")].concat();
        assert_eq!(replace(&page("old"), "b", "new"), Some(page("new")));
        assert_eq!(replace(&page("old"), "d", "new"), None);
    }

    #[test]
    fn the_pages_have_markers_for_exactly_the_measured_sections() {
        for (page, sections) in [(PERFORMANCE, SECTIONS.to_vec()), (README, vec![MAIN])] {
            let text = fs::read_to_string(host::workspace().join(page)).unwrap();
            assert_eq!(text.matches(END).count(), sections.len(), "{page}");
            for section in sections {
                assert!(replace(&text, section, "").is_some(), "{page} lacks {section}");
            }
        }
    }
}
