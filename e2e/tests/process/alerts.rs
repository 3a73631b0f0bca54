//! Every alert fires when it should, by its tests under promtool, and has a runbook.

use std::process::Command;

use groupcache_e2e::page::{self, workspace};
use groupcache_e2e::program;
use groupcache_e2e::scenario::Scenario;

/// The folder with the rules and their tests.
const FOLDER: &str = "charts/groupcache-operator/alerts";
/// The address of the runbooks, unless the chart sets another.
const RUNBOOKS: &str = "docs/operations/alerts.md";

/// Catches: a rule that does not parse, or fires at another time than its test expects; an alert without a test or a
/// runbook, or on an unknown metric or condition.
#[test]
fn every_alert_fires_when_it_should_and_has_a_runbook() {
    let scenario = Scenario::begin("alerts");
    let folder = workspace().join(FOLDER);
    for arguments in [["check", "rules", "rules.yaml"], ["test", "rules", "tests.yaml"]] {
        let mut promtool = Command::new("promtool");
        let output = program::run(promtool.args(arguments).current_dir(&folder), None).unwrap();
        assert!(output.success, "promtool {arguments:?} reports: {}{}", output.stdout, output.stderr);
    }
    let file = |name: &str| page::file(&format!("{FOLDER}/{name}")).unwrap();
    let rules = file("rules.yaml");
    let tests = file("tests.yaml");
    let reference = |name: &str| page::file(&format!("docs/operations/{name}")).unwrap();
    let runbooks = reference("alerts.md");
    let alerts: Vec<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert!(alerts.len() >= 19, "{alerts:?}");
    for alert in &alerts {
        assert!(tests.contains(&format!("alertname: {alert}\n")), "no test says when {alert} fires");
        assert!(runbooks.contains(&format!("## {alert}\n")), "docs/operations/alerts.md lacks {alert}");
        let link = format!("runbook_url: {RUNBOOKS}#{}\n", alert.to_lowercase());
        assert!(rules.contains(&link), "{alert} does not name its runbook");
    }
    let metrics = reference("metrics.md");
    let conditions = reference("conditions.md");
    for line in rules.lines().filter(|line| !line.trim().starts_with('#')) {
        let words = line.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        for metric in words.filter(|word| word.starts_with("groupcache_")) {
            assert!(metrics.contains(&format!("| `{metric}` | ")), "there is no {metric}");
        }
        if line.contains("_cluster_condition{") {
            for word in line.split('"').skip(1).step_by(2) {
                let known = [format!("| {word} | "), format!("## {word}\n")];
                assert!(
                    known.iter().any(|text| conditions.contains(text)),
                    "there is no condition or reason {word}"
                );
            }
        }
    }
    let headings = runbooks.lines().filter(|line| line.starts_with("## ")).count();
    assert_eq!(headings, alerts.len(), "the page has a runbook without an alert");
    scenario
        .end(&format!("promtool accepts the {} alerts and their tests; each has a runbook", alerts.len()));
}
