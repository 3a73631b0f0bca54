//! Writes results into the documentation, between the markers of their block.
//!
//! Benchmarks write only to the results page. The figures that users read are derived from that page, so that they
//! cannot differ from it.

use std::fs;
use std::num::NonZero;
use std::path::Path;
use std::thread::available_parallelism;

use anyhow::{Context, Result};

use crate::bench::chart::Chart;
use crate::bench::summary::{self, Results};
use crate::bench::{COMPRESSION, COSTS, MAIN, MIXES, compression};

const RESULTS: &str = "tests/bench/results.md";
const PERFORMANCE: &str = "docs/performance.md";
const README: &str = "README.md";
const CHART: &str = "docs/compression.svg";

const END: &str = "<!-- measured: end -->\n";

/// Replaces a section of the results page, names the release and the machine below it, and updates the other pages.
pub(super) fn write(root: &Path, section: &str, results: &str) -> Result<()> {
    let text = format!("{}\n\nRelease {} on {}.", results.trim(), env!("CARGO_PKG_VERSION"), machine());
    let page = replace(&read(root, RESULTS)?, section, &text)?;
    fs::write(root.join(RESULTS), page).with_context(|| format!("writing {RESULTS}"))?;
    update(root).with_context(|| {
        format!("{RESULTS} has the new results, but the other pages need `cargo xtask bench pages`")
    })
}

/// Updates the files that are derived from the results page.
pub(super) fn update(root: &Path) -> Result<()> {
    for (path, text) in derived_files(root)? {
        fs::write(root.join(path), text).with_context(|| format!("writing {path}"))?;
    }
    Ok(())
}

fn derived_files(root: &Path) -> Result<[(&'static str, String); 3]> {
    let page = read(root, RESULTS)?;
    let results =
        Results { main: block(&page, MAIN)?, mixes: block(&page, MIXES)?, costs: block(&page, COSTS)? };
    let compression = compression::table(block(&page, COMPRESSION)?)?;

    let mut performance = read(root, PERFORMANCE)?;
    performance = replace(&performance, "hits", &summary::table(&summary::HITS, &results)?)?;
    performance = replace(&performance, "cluster", &summary::table(&summary::CLUSTER, &results)?)?;
    performance = replace(&performance, COMPRESSION, &compression)?;

    let chart = Chart::parse(&compression)?;
    let image = format!("![{}]({CHART})", chart.description());
    let readme = replace(&read(root, README)?, COMPRESSION, &image)?;
    Ok([(PERFORMANCE, performance), (README, readme), (CHART, chart.svg()?)])
}

fn read(root: &Path, path: &str) -> Result<String> {
    fs::read_to_string(root.join(path)).with_context(|| format!("reading {path}"))
}

fn block<'a>(page: &'a str, name: &str) -> Result<&'a str> {
    let (_, text, _) = split(page, name)?;
    Ok(text.trim())
}

fn replace(page: &str, name: &str, text: &str) -> Result<String> {
    let (before, _, after) = split(page, name)?;
    Ok(format!("{before}{}\n{text}\n{END}{after}", begin(name)))
}

/// The text before, between and after the markers of a block.
fn split<'a>(page: &'a str, name: &str) -> Result<(&'a str, &'a str, &'a str)> {
    let missing = || format!("a page lacks the markers of the block {name}");
    let (before, rest) = page.split_once(&begin(name)).with_context(missing)?;
    let (text, after) = rest.split_once(END).with_context(missing)?;
    Ok((before, text, after))
}

fn begin(name: &str) -> String {
    format!("<!-- measured: {name} -->\n")
}

fn machine() -> String {
    let cores = available_parallelism().map_or(1, NonZero::get);
    let information = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = information.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    format!("{cores} cores, {}", model.map_or("unknown", |(_, model)| model.trim()))
}

#[cfg(test)]
mod tests {
    use groupcache_tools::host;
    use tempfile::TempDir;

    use super::*;
    use crate::bench::SECTIONS;

    fn committed(path: &str) -> String {
        read(host::workspace(), path).unwrap()
    }

    /// What the benchmark of a section printed.
    fn output(section: &str) -> String {
        let page = committed(RESULTS);
        let (output, _release) = block(&page, section).unwrap().rsplit_once('\n').unwrap();
        output.to_owned()
    }

    fn copy_of_pages() -> TempDir {
        let root = tempfile::tempdir().unwrap();
        for path in [RESULTS, PERFORMANCE, README, CHART] {
            let copy = root.path().join(path);
            fs::create_dir_all(copy.parent().unwrap()).unwrap();
            fs::write(copy, committed(path)).unwrap();
        }
        root
    }

    fn without_releases(page: &str) -> Vec<&str> {
        page.lines().filter(|line| !line.starts_with("Release ")).collect()
    }

    #[test]
    fn only_the_named_block_changes() {
        let section = |name: &str, text: &str| format!("# {name}\n{}\n{text}\n{END}", begin(name));
        let page = |text: &str| [section("a", "old"), section("b", text), section("c", "old")].concat();
        assert_eq!(replace(&page("old"), "b", "new").unwrap(), page("new"));
        assert!(replace(&page("old"), "d", "new").is_err());
    }

    #[test]
    fn the_pages_have_no_blocks_that_nothing_writes() {
        for (page, blocks) in [(RESULTS, SECTIONS.len()), (PERFORMANCE, 3), (README, 1)] {
            assert_eq!(committed(page).matches(END).count(), blocks, "{page}");
        }
    }

    #[test]
    fn the_committed_pages_and_the_chart_match_the_results() {
        for (path, text) in derived_files(host::workspace()).unwrap() {
            assert!(committed(path) == text, "run `cargo xtask bench pages`; {path} should be:\n{text}");
        }
    }

    #[test]
    fn writing_the_same_results_changes_only_the_releases() {
        let root = copy_of_pages();
        for section in SECTIONS {
            write(root.path(), section, &output(section)).unwrap();
        }
        for path in [RESULTS, PERFORMANCE, README, CHART] {
            let written = read(root.path(), path).unwrap();
            assert_eq!(without_releases(&written), without_releases(&committed(path)), "{path}");
        }
        let release = format!("\nRelease {} on {}.\n", env!("CARGO_PKG_VERSION"), machine());
        assert_eq!(read(root.path(), RESULTS).unwrap().matches(&release).count(), SECTIONS.len());
        assert_eq!(read(root.path(), PERFORMANCE).unwrap().matches(&release).count(), 3);
    }

    #[test]
    fn new_results_reach_the_table_the_chart_and_its_description() {
        let mut results = "| workload | system under test | ratio | median |\n|---|---|--:|--:|\n".to_owned();
        for values in ["breweries", "go-advisories", "manual-pages", "random bytes"] {
            for workload in ["Entries in 128 MiB", "Loads per 100 reads in 128 MiB, Zipf"] {
                results += &format!("| {workload}, {values} of 99 B | this cache | **7.77** | 12.3 x |\n");
                results += "| | valkey-server, allkeys-lfu | 1 | 45.6 x |\n";
                results += "| | valkey-server, zstd in the client | 2.00 | 30.0 x |\n";
                results += "| | memcached | 1.10 | 40.0 x |\n";
            }
        }
        let root = copy_of_pages();
        write(root.path(), COMPRESSION, &results).unwrap();
        for path in [PERFORMANCE, README, CHART] {
            let text = read(root.path(), path).unwrap();
            for expected in ["7.77", "12.3", "45.6", "99 B", "Valkey with zstd"] {
                assert!(text.contains(expected), "{path} lacks {expected}");
            }
        }
    }

    #[test]
    fn results_without_a_row_of_the_summary_are_kept_and_the_row_is_named() {
        let root = copy_of_pages();
        let results = output(MAIN).replace("this cache, HTTP", "renamed");
        let error = write(root.path(), MAIN, &results).unwrap_err();
        assert!(format!("{error:#}").contains("this cache, HTTP"), "{error:#}");
        assert!(read(root.path(), RESULTS).unwrap().contains("renamed"));
        assert_eq!(read(root.path(), PERFORMANCE).unwrap(), committed(PERFORMANCE));
    }
}
