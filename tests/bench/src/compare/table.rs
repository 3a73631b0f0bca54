//! Formats the results as a Markdown table.

use crate::compare::rounds::{SystemResult, Workload};

const HEADER: [&str; 7] =
    ["workload", "system under test", "server µs", "ratio", "median", "min-max", "client µs"];

/// The table of all workloads.
#[must_use]
pub(super) fn table(workloads: &[Workload]) -> String {
    let mut rows = vec![HEADER.map(str::to_owned)];
    for workload in workloads {
        let lines = workload.systems.iter().enumerate();
        rows.extend(lines.map(|(at, result)| row(workload, result, at == 0)));
    }
    let widths: Vec<usize> = (0..HEADER.len())
        .map(|at| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0))
        .collect();
    rows.insert(
        1,
        std::array::from_fn(|at| format!("{}{}", "-".repeat(widths[at] - 1), if at < 2 { "-" } else { ":" })),
    );
    let line = |row: &[String; 7]| {
        let cells = row.iter().zip(&widths).enumerate().map(|(at, (cell, width))| match at {
            0 | 1 => format!(" {cell:<width$} |"),
            _ => format!(" {cell:>width$} |"),
        });
        format!("|{}\n", cells.collect::<String>())
    };
    rows.iter().map(line).collect()
}

fn row(workload: &Workload, result: &SystemResult, is_first: bool) -> [String; 7] {
    let is_ours = result.name.starts_with("this cache");
    let bold = |text: String| if is_ours { format!("**{text}**") } else { text };
    let micros = |time: Option<f64>| time.map(|time| format!("{time:.1}")).unwrap_or_default();
    [
        if is_first { workload.name.clone() } else { String::new() },
        match result.peer_calls {
            Some(calls) => format!("{}, {calls:.1} peer calls", result.name),
            None => result.name.clone(),
        },
        micros(result.server_us),
        if result.is_reference { "1".to_owned() } else { bold(format!("{:.2}", result.ratio)) },
        format!("{} {}", short(result.median), workload.unit),
        format!("{}-{}", short(result.spread.0), short(result.spread.1)),
        micros(result.client_us),
    ]
}

/// A table with one line for each workload. Its first system under test must be this cache.
pub(super) fn compact(workloads: &[Workload]) -> String {
    let lines: String = workloads.iter().filter_map(compact_line).collect();
    format!("| Benchmark | This cache | For comparison |\n|---|---|---|\n{lines}")
}

fn compact_line(workload: &Workload) -> Option<String> {
    let (ours, others) = workload.systems.split_first()?;
    let mut figures = vec![format!("{} {}", short(ours.median), workload.unit)];
    if others.iter().any(|other| other.is_reference) {
        figures.push(format!("ratio {:.2}", ours.ratio));
    }
    figures.extend(ours.peer_calls.map(|calls| format!("{calls:.1} peer calls")));
    let others: Vec<String> =
        others.iter().map(|other| format!("{}: {}", other.name, short(other.median))).collect();
    Some(format!("| {} | {} | {} |\n", workload.name, figures.join(", "), others.join("; ")))
}

/// A number with three digits, and with k for thousands and M for millions.
fn short(value: f64) -> String {
    match value {
        value if value >= 9_995_000.0 => format!("{:.1} M", value / 1e6),
        value if value >= 999_500.0 => format!("{:.2} M", value / 1e6),
        value if value >= 10_000.0 => format!("{:.0} k", value / 1e3),
        value if value >= 1_000.0 => format!("{:.1} k", value / 1e3),
        value if value >= 100.0 => format!("{value:.0}"),
        value => format!("{value:.1}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_is_named_once_and_the_ratio_of_its_reference_is_one() {
        let result = |name: &str, ratio, is_reference| SystemResult {
            name: name.to_owned(),
            ratio,
            is_reference,
            median: 123_456.0,
            spread: (1_000.0, 2_500_000.0),
            server_us: Some(1.25),
            client_us: None,
            peer_calls: None,
        };
        let systems = vec![result("this cache", 1.5, false), result("other", 1.0, true)];
        let workloads = [Workload { name: "Get".to_owned(), unit: "requests/s", systems }];
        assert!(compact(&workloads).ends_with("| Get | 123 k requests/s, ratio 1.50 | other: 123 k |\n"));
        let table = table(&workloads);
        let cells: Vec<Vec<&str>> =
            table.lines().map(|line| line.split('|').map(str::trim).collect()).collect();
        assert_eq!(
            cells[2],
            ["", "Get", "this cache", "1.2", "**1.50**", "123 k requests/s", "1.0 k-2.50 M", "", ""]
        );
        assert_eq!(cells[3][1..5], ["", "other", "1.2", "1"]);
    }
}
