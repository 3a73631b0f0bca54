//! Prints how long each scenario on Kubernetes took, and warns if all of them together take too long.

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// How long all scenarios together may take on two cores. More is only a warning, because the machine may be busy.
const LIMIT: Duration = Duration::from_secs(25 * 60);

/// The file in the directory of the logs into which each scenario writes its name and duration.
const DURATIONS: &str = "seconds.txt";

/// The table for the end of a run; empty if no scenario ran.
pub(crate) fn table(logs: &Path, total: Duration) -> String {
    let text = fs::read_to_string(logs.join(DURATIONS)).unwrap_or_default();
    let durations: Vec<(&str, f64)> = text.lines().filter_map(parse_line).collect();
    if durations.is_empty() { String::new() } else { format_table(&durations, total) }
}

/// Reads a line such as `scale 81.3`.
fn parse_line(line: &str) -> Option<(&str, f64)> {
    let (scenario, seconds) = line.split_once(' ')?;
    Some((scenario, seconds.parse().ok()?))
}

fn format_table(durations: &[(&str, f64)], total: Duration) -> String {
    let mut text = String::from("\nscenario            minutes\n");
    // The total is less than the sum, because some scenarios run at the same time.
    for (scenario, seconds) in durations.iter().copied().chain([("all", total.as_secs_f64())]) {
        // Writing to a string cannot fail.
        writeln!(text, "{scenario:<19} {:>7.1}", seconds / 60.0).ok();
    }
    if total > LIMIT {
        let limit = LIMIT.as_secs() / 60;
        writeln!(text, "WARNING: the scenarios took more than {limit} minutes, their limit on two cores")
            .ok();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_is_below_the_scenarios_and_the_warning_appears_only_beyond_the_limit() {
        let folder = tempfile::tempdir().unwrap();
        let table = |durations: &str, total: u64| {
            fs::write(folder.path().join(DURATIONS), durations).unwrap();
            table(folder.path(), Duration::from_secs(total))
        };
        let expected = "\nscenario            minutes\n\
                     scale                   1.5\n\
                     herd                    0.3\n\
                     all                     1.7\n";
        assert_eq!(table("scale 90.0\nherd 18.0\n", 100), expected);
        assert!(!table("scale 1500.0\n", 1500).contains("WARNING"));
        assert!(
            table("scale 1500.0\nherd 0.1\n", 1501)
                .contains("WARNING: the scenarios took more than 25 minutes")
        );
        assert_eq!(table("", 1), "");
    }
}
