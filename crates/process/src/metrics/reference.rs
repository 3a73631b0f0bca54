//! The tables of `docs/operations/metrics.md`, generated from the declarations of the metrics.

use std::path::Path;
use std::{env, fs};

use prometheus_client::metrics::MetricType;

use crate::metrics::Metric;

/// The environment variable that makes the tests write the page instead of checking it. `cargo xtask metrics` sets it.
const WRITE: &str = "GROUPCACHE_WRITE_REFERENCE";

/// Checks in a test that the table under `heading` is that of these metrics.
///
/// # Panics
/// If the table differs, or the page cannot be read or written.
pub fn check(heading: &str, metrics: Vec<Metric>) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations/metrics.md");
    let page = fs::read_to_string(&path).expect("docs/operations/metrics.md");
    let updated = with_table(&page, heading, metrics).expect("a table under the heading");
    if env::var_os(WRITE).is_some() {
        fs::write(path, updated).expect("docs/operations/metrics.md is written");
    } else {
        assert!(
            page == updated,
            "docs/operations/metrics.md is stale under {heading}; run `cargo xtask metrics`"
        );
    }
}

/// The page with the table under `heading` replaced.
fn with_table(page: &str, heading: &str, mut metrics: Vec<Metric>) -> Option<String> {
    let start = page.find(&format!("\n## {heading}\n"))?;
    let start = start + page[start..].find("\n| ")? + 1;
    let end = page[start..].find("\n\n").map_or(page.len(), |end| start + end + 1);
    metrics.sort_by_key(|metric| metric.name);
    let rows: String = metrics.iter().map(row).collect();
    let head = "| metric | kind | labels | means |\n|---|---|---|---|\n";
    Some(format!("{}{head}{rows}{}", &page[..start], &page[end..]))
}

fn row(metric: &Metric) -> String {
    // The type in Prometheus' text format.
    let kind = if let MetricType::Info = metric.kind { "gauge" } else { metric.kind.as_str() };
    let labels: Vec<&str> = metric.labels.iter().map(|(name, _)| *name).collect();
    format!("| `{}` | {kind} | {} | {} |\n", metric.name, labels.join(", "), metric.help)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_table_under_the_heading_is_replaced() {
        let page = "## A\n\n| m |\n\n## B\n\nWords.\n\n| m |\n| old |\n\nMore.\n";
        let metrics =
            vec![Metric::read("b_total", &[("x", &[]), ("y", &[])], "B"), Metric::read("a", &[], "A")];
        let table = "| metric | kind | labels | means |\n|---|---|---|---|\n| `a` | gauge |  | A |\n| `b_total` | counter | x, y | B |\n";
        let updated = with_table(page, "B", metrics);
        assert_eq!(updated, Some(format!("## A\n\n| m |\n\n## B\n\nWords.\n\n{table}\nMore.\n")));
    }
}
