//! Compares the chart's files with the tests and the documentation.

use std::fs;

use groupcache_local_kubernetes::install;
use groupcache_tools::host;

use crate::values::{MONITORED, RENDERED};

#[test]
fn every_value_of_the_chart_is_rendered_by_some_test() {
    let values = fs::read_to_string(install::chart().join("values.yaml")).unwrap();
    // These keys are names of a label and of a resource, not values of the chart.
    let ignored = ["dashboard.labels.grafana_dashboard", "resources.requests.memory"];
    let unrendered: Vec<String> =
        unrendered(&values).into_iter().filter(|path| !ignored.contains(&path.as_str())).collect();
    assert_eq!(unrendered, Vec::<String>::new());
    assert!(leaves(&values).contains(&"crds.keep".to_owned()));
    assert_eq!(self::unrendered("a:\n  # why\n  b: 1\nreplicas: 2\n"), ["a.b"]);
}

/// Under memory pressure, pods that exceed their request are killed first.
#[test]
fn the_memory_request_exceeds_the_peak_for_100_clusters_by_a_quarter() {
    let page = fs::read_to_string(host::workspace().join("docs/performance.md")).unwrap();
    let row = page.lines().find(|line| line.starts_with("| 100 × 3 |")).unwrap();
    let peak: u32 =
        row.split('|').find_map(|cell| cell.trim().strip_suffix(" MiB")).unwrap().parse().unwrap();

    let values = fs::read_to_string(install::chart().join("values.yaml")).unwrap();
    let (_, requests) = values.split_once("\nresources:\n  requests:\n").unwrap();
    let memory = requests.lines().find_map(|line| line.trim().strip_prefix("memory: ")).unwrap();
    let request: u32 = memory.strip_suffix("Mi").unwrap().parse().unwrap();
    assert!(request >= peak + peak / 4, "{request} MiB are requested, and {peak} MiB were measured");
}

/// Catches: an Artifact Hub example that differs from the tested one.
#[test]
fn artifact_hub_shows_a_tested_example() {
    let chart = fs::read_to_string(install::chart().join("Chart.yaml")).unwrap();
    let example = fs::read_to_string(host::workspace().join("examples/cacheclusters/minimal.yaml")).unwrap();
    let lines = example.lines().filter(|line| !line.trim_start().starts_with('#')).enumerate();
    let expected: String =
        lines.map(|(at, line)| format!("    {} {line}\n", if at == 0 { "-" } else { " " })).collect();
    assert!(
        chart.contains(&format!("  artifacthub.io/crdsExamples: |\n{expected}")),
        "Chart.yaml lacks\n{expected}"
    );
}

/// The chart values, as `a.b`, that neither [`RENDERED`] nor [`MONITORED`] sets, and that are therefore untested.
fn unrendered(values: &str) -> Vec<String> {
    let rendered = RENDERED.iter().flat_map(|(_, values)| values.iter()).chain(MONITORED);
    let set: Vec<&str> = rendered.filter_map(|value| value.split('=').next()).collect();
    let is_set = |path: &str| {
        set.iter().any(|set| {
            set.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        })
    };
    leaves(values).into_iter().filter(|path| !is_set(path)).collect()
}

/// The paths of all leaf values.
fn leaves(values: &str) -> Vec<String> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let lines: Vec<&str> = values
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'))
        .collect();
    let mut path: Vec<&str> = Vec::new();
    let mut found = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let depth = indent(line) / 2;
        path.truncate(depth);
        path.push(line.trim().split(':').next().unwrap_or_default());
        let has_more = lines.get(at + 1).is_some_and(|next| indent(next) / 2 > depth);
        if !has_more {
            found.push(path.join("."));
        }
    }
    found
}
