//! Checks the Grafana dashboard: all expressions parse, and all metrics exist.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use groupcache_e2e::page;
use groupcache_e2e::program;
use groupcache_e2e::scenario::Scenario;
use serde_json::{Value, json};

const DASHBOARD: &str = "charts/groupcache-operator/dashboards/groupcache.json";
/// The metrics reference. Unit tests compare it with those that the binaries export.
const METRICS: &str = "docs/operations/metrics.md";
/// Labels that a scrape adds to every metric, and the label of histogram buckets.
const SCRAPE_LABELS: [&str; 4] = ["namespace", "cluster", "instance", "le"];
/// Variables that Grafana sets itself.
const GRAFANA_VARIABLES: [(&str, &str); 2] = [("$__rate_interval", "5m"), ("$__range", "1h")];
/// The prefixes of our metrics.
const METRIC_PREFIXES: [&str; 2] = ["groupcache_", "process_"];
/// Words of an expression after which there is a list of labels.
const LIST_KEYWORDS: [&str; 6] = [" by", " without", " on", " ignoring", " group_left", " group_right"];
const ROWS: [&str; 7] =
    ["Traffic", "Loads", "Memory", "Invalidation", "Key-value groups", "Ring", "Operator"];

fn dashboard() -> Value {
    serde_json::from_str(&page::file(DASHBOARD).expect("the dashboard")).expect("JSON")
}

fn panels(dashboard: &Value) -> &[Value] {
    dashboard["panels"].as_array().expect("panels")
}

fn variables(dashboard: &Value) -> &[Value] {
    dashboard["templating"]["list"].as_array().expect("variables")
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The metrics of the page with their labels; a histogram as its three series.
fn documented() -> BTreeMap<String, Vec<String>> {
    let page = page::file(METRICS).expect("the page of metrics");
    let mut metrics = BTreeMap::new();
    for line in page.lines() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let ["", name, kind, labels, ..] = cells.as_slice() else { continue };
        let Some(name) = name.strip_prefix('`').and_then(|name| name.strip_suffix('`')) else { continue };
        let labels: Vec<String> = labels
            .split(',')
            .map(|label| label.trim().to_owned())
            .filter(|label| !label.is_empty())
            .collect();
        let endings: &[&str] = if *kind == "histogram" { &["_bucket", "_count", "_sum"] } else { &[""] };
        for ending in endings {
            metrics.insert(format!("{name}{ending}"), labels.clone());
        }
    }
    assert!(metrics.len() > 60, "{METRICS} documents only {metrics:?}");
    metrics
}

/// An expression with all variables replaced, as Prometheus gets it.
fn with_variables(expression: &str, dashboard: &Value) -> String {
    let mut expression = expression.to_owned();
    for (variable, value) in GRAFANA_VARIABLES {
        expression = expression.replace(variable, value);
    }
    for variable in variables(dashboard) {
        expression = expression.replace(&format!("${}", text(&variable["name"])), ".*");
    }
    assert!(!expression.contains('$'), "an expression uses an unknown variable: {expression}");
    expression
}

/// Each expression with the title of its panel and its legend.
fn expressions(dashboard: &Value) -> Vec<(String, String, String)> {
    let mut found = Vec::new();
    for panel in panels(dashboard) {
        for target in panel["targets"].as_array().into_iter().flatten() {
            let expression = with_variables(text(&target["expr"]), dashboard);
            found.push((
                text(&panel["title"]).to_owned(),
                expression,
                text(&target["legendFormat"]).to_owned(),
            ));
        }
    }
    for variable in variables(dashboard) {
        // `label_values(METRIC, LABEL)` fills the choices of a variable.
        if let Some(arguments) = text(&variable["query"]).strip_prefix("label_values(") {
            let (metric, label) = arguments.trim_end_matches(')').rsplit_once(", ").expect("METRIC, LABEL");
            let expression = format!("count by ({label}) ({})", with_variables(metric, dashboard));
            found.push((format!("variable {}", text(&variable["name"])), expression, String::new()));
        }
    }
    found
}

/// The metrics of an expression.
fn metrics(expression: &str) -> impl Iterator<Item = &str> {
    let words = expression.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| METRIC_PREFIXES.iter().any(|prefix| word.starts_with(prefix)))
}

/// The labels of an expression: those that are compared with a text, and those in lists.
fn labels(expression: &str) -> Vec<&str> {
    let compared = expression.split('"').step_by(2).filter_map(|before| {
        let name = before.trim_end_matches(['=', '!', '~']);
        (name.len() < before.len()).then(|| name.rsplit(['{', ',', ' ']).next())?
    });
    let parts: Vec<&str> = expression.split(" (").collect();
    let lists = parts.windows(2).filter(|two| LIST_KEYWORDS.iter().any(|word| two[0].ends_with(word)));
    let listed = lists.flat_map(|two| two[1].split(')').next().unwrap_or_default().split(", "));
    compared.chain(listed).filter(|label| !label.is_empty()).collect()
}

/// The labels in a legend: `{{label}}`.
fn legend_labels(legend: &str) -> impl Iterator<Item = &str> {
    legend.split("{{").skip(1).filter_map(|rest| rest.split_once("}}")).map(|(label, _)| label.trim())
}

/// Catches: an expression that does not parse; an unknown variable; a metric or a label that no page documents.
#[test]
fn the_dashboard_queries_only_metrics_that_exist() {
    let scenario = Scenario::begin("dashboard");
    let dashboard = dashboard();
    let documented = documented();
    let expressions = expressions(&dashboard);
    for (place, expression, legend) in &expressions {
        assert!(metrics(expression).next().is_some(), "{place} asks for no metric: {expression}");
        let mut known_labels: Vec<&str> = SCRAPE_LABELS.to_vec();
        for metric in metrics(expression) {
            let known = documented.get(metric);
            let known =
                known.unwrap_or_else(|| panic!("{place} asks for {metric}, which is not in {METRICS}"));
            known_labels.extend(known.iter().map(String::as_str));
        }
        for label in labels(expression).into_iter().chain(legend_labels(legend)) {
            assert!(
                known_labels.contains(&label),
                "{place} names the label {label}, which {expression} does not have"
            );
        }
    }
    let rules: Vec<Value> = expressions
        .iter()
        .enumerate()
        .map(
            |(index, (_, expression, _))| json!({"record": format!("dashboard:{index}"), "expr": expression}),
        )
        .collect();
    let folder = tempfile::tempdir().unwrap();
    // JSON is YAML.
    let file = json!({"groups": [{"name": "dashboard", "rules": rules}]}).to_string();
    fs::write(folder.path().join("rules.yaml"), file).unwrap();
    let mut promtool = Command::new("promtool");
    promtool.args(["check", "rules", "rules.yaml"]).current_dir(folder.path());
    let output = program::run(&mut promtool, None).unwrap();
    assert!(output.success, "promtool reports: {}{}", output.stdout, output.stderr);
    assert!(expressions.len() > 50, "only {} expressions were found", expressions.len());
    scenario
        .end(&format!("promtool accepts all {} expressions, all metrics are documented", expressions.len()));
}

/// Catches: a panel without an explanation or a data source; two panels with the same number or in the same place; a
/// missing row.
#[test]
fn every_panel_has_a_description_and_overlaps_no_other() {
    let dashboard = dashboard();
    let panels = panels(&dashboard);
    let rows: Vec<&str> =
        panels.iter().filter(|panel| panel["type"] == "row").map(|panel| text(&panel["title"])).collect();
    assert_eq!(rows, ROWS);
    let mut taken = BTreeMap::new();
    let mut numbers = BTreeMap::new();
    for panel in panels {
        let title = text(&panel["title"]);
        let number = panel["id"].as_u64().unwrap();
        assert_eq!(numbers.insert(number, title), None, "{title} has another panel's number {number}");
        let [x, y, w, h] = ["x", "y", "w", "h"].map(|name| panel["gridPos"][name].as_u64().unwrap());
        assert!(w > 0 && h > 0 && x + w <= 24, "{title} does not fit into the width of 24");
        for square in (x..x + w).flat_map(|x| (y..y + h).map(move |y| (x, y))) {
            assert_eq!(taken.insert(square, title), None, "{title} overlaps another panel");
        }
        if panel["type"] != "row" {
            assert!(text(&panel["description"]).len() > 20, "{title} is not explained");
            assert_eq!(
                panel["datasource"]["uid"], "${datasource}",
                "{title} does not use the dashboard's data source"
            );
        }
    }
}
