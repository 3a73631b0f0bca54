//! The tables of `docs/operations/metrics.md`, generated from the declarations of the metrics.

use prometheus_client::metrics::MetricType;

use crate::generated_page;
use crate::metrics::Metric;

/// Checks in a test that the table under `heading` is that of these metrics.
///
/// # Panics
/// If the table differs, or the page cannot be read or written.
pub fn check(heading: &str, metrics: Vec<Metric>) {
    generated_page::check("docs/operations/metrics.md", heading, |page| with_table(page, heading, metrics));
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
