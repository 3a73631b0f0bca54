//! The demo's results: formats them and checks them against the cache's guarantees.

use std::fmt::Write;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

/// The results of one demo run.
#[derive(Debug)]
pub(crate) struct Results {
    /// 1,000 concurrent Gets of one cold key.
    pub(crate) herd: Report,
    /// The Zipf workload over many keys.
    pub(crate) zipf: Report,
    /// Loads of the cold key, counted by the loader.
    pub(crate) cold_loads: u64,
    /// All loads during `herd` and `zipf`, counted by the loader.
    pub(crate) loads: u64,
    pub(crate) removes: Removes,
    /// `None` if the nodes cannot be paused.
    pub(crate) after_pause: Option<AfterPause>,
    /// Gets during which a node was killed.
    pub(crate) node_killed: Report,
    /// What `groupcachectl check` says about a change without a Remove; `None` on Kubernetes.
    pub(crate) missed_remove: Option<String>,
}

/// The number of Removes, and of the Gets that verified them on every node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Removes {
    pub(crate) succeeded: u64,
    pub(crate) checked: u64,
    /// Gets that returned a stale value.
    pub(crate) stale: u64,
}

/// The cached keys that were read again after a pause of all nodes, and the loads that this caused.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AfterPause {
    pub(crate) keys: u64,
    pub(crate) loads: u64,
}

/// The output of `groupcachectl load --output json`.
#[derive(Debug)]
pub(crate) struct Report(Value);

impl Report {
    /// Parses the report from a log, where it is the last JSON line.
    ///
    /// # Errors
    /// When there is no report; the message quotes the log.
    pub(crate) fn from_log(log: &str) -> Result<Self> {
        let report = log.lines().rev().find_map(|line| serde_json::from_str::<Value>(line).ok());
        let report = report.filter(|report| report["gets"].is_u64());
        report.map(Self).with_context(|| format!("groupcachectl printed no report: {log}"))
    }

    fn number(&self, pointer: &str) -> u64 {
        self.0.pointer(pointer).and_then(Value::as_u64).unwrap_or_default()
    }

    fn milliseconds(&self, quantile: &str) -> f64 {
        self.number(&format!("/latency_us/{quantile}")) as f64 / 1000.0
    }

    fn failure_message(&self) -> String {
        format!("{} Gets failed: {}", self.number("/errors"), self.0["error_examples"])
    }
}

impl Results {
    /// The measurements as a table.
    pub(crate) fn table(&self) -> String {
        let mut text = String::new();
        // Writing to a string cannot fail.
        let mut line =
            |name: &str, value: String| writeln!(text, "  {name:<40}{value:>12}").unwrap_or_default();
        let ms = |report: &Report, quantile: &str| format!("{:.1} ms", report.milliseconds(quantile));
        line("Concurrent Gets of one cold key", grouped(self.herd.number("/gets")));
        line("  loader calls", grouped(self.cold_loads));
        line("  errors", grouped(self.herd.number("/errors")));
        line("  p99 latency", ms(&self.herd, "p99"));
        line("Gets over 10,000 keys (Zipf)", grouped(self.zipf.number("/gets")));
        line("  requests/s", grouped(self.zipf.0["gets_per_second"].as_f64().unwrap_or_default() as u64));
        line("  hit ratio, from an empty cache", format!("{:.1} %", self.hit_percent()));
        line("  errors", grouped(self.zipf.number("/errors")));
        line("  p50 latency", ms(&self.zipf, "p50"));
        line("  p99 latency", ms(&self.zipf, "p99"));
        line("Removes, each verified on every node", grouped(self.removes.succeeded));
        line("  stale reads", grouped(self.removes.stale));
        if let Some(AfterPause { keys, loads }) = self.after_pause {
            line("Cached keys after a pause of all nodes", grouped(keys));
            line("  loader calls", grouped(loads));
        }
        line("Gets while a node was killed", grouped(self.node_killed.number("/gets")));
        line("  errors", grouped(self.node_killed.number("/errors")));
        line("  max latency", ms(&self.node_killed, "max"));
        if let Some(finding) = &self.missed_remove {
            text.push_str("  A change without a Remove, as `groupcachectl check` reports it\n");
            writeln!(text, "    {finding}").unwrap_or_default();
        }
        text
    }

    /// The percentage of Gets in the Zipf workload that caused no load.
    fn hit_percent(&self) -> f64 {
        let loads = self.loads.saturating_sub(self.cold_loads) as f64;
        100.0 * (1.0 - loads / self.zipf.number("/gets").max(1) as f64)
    }

    /// The measurements as JSON: the reports of `groupcachectl load`, and the loader's counters.
    pub(crate) fn json(&self) -> Value {
        let Removes { succeeded, checked, stale } = self.removes;
        json!({
            "cold_key": {"report": self.herd.0, "loads": self.cold_loads},
            "zipf": {"report": self.zipf.0},
            "loads": self.loads,
            "removes": {"succeeded": succeeded, "checked": checked, "stale": stale},
            "after_pause": self.after_pause.map(|after| json!({"keys": after.keys, "loads": after.loads})),
            "node_killed": {"report": self.node_killed.0},
            "missed_remove": self.missed_remove,
            "promises_kept": self.check_guarantees().is_ok(),
        })
    }

    /// Checks the results against the cache's guarantees.
    ///
    /// # Errors
    /// When a guarantee was violated; the message names it and the measured value.
    pub(crate) fn check_guarantees(&self) -> Result<()> {
        if self.cold_loads != 1 {
            bail!("the cold key was loaded {} times instead of once", self.cold_loads);
        }
        if self.removes.stale > 0 {
            let Removes { checked, stale, .. } = self.removes;
            bail!("{stale} of {checked} Gets after a Remove returned a stale value");
        }
        for report in [&self.herd, &self.zipf, &self.node_killed] {
            if report.number("/errors") > 0 {
                bail!("{}", report.failure_message());
            }
        }
        Ok(())
    }
}

/// A number with commas between thousands.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let groups: Vec<&str> =
        digits.as_bytes().rchunks(3).rev().filter_map(|group| std::str::from_utf8(group).ok()).collect();
    groups.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn results(errors: u64, cold_loads: u64) -> Results {
        let report = |errors: u64| {
            let json = format!(
                r#"{{"gets":1000,"errors":{errors},"error_examples":{{}},"latency_us":{{"p50":800,"p99":12000,"max":90000}}}}"#
            );
            Report::from_log(&format!("a warning\n{json}\n")).unwrap()
        };
        let removes = Removes { succeeded: 7, checked: 21, stale: 0 };
        Results {
            herd: report(errors),
            zipf: report(0),
            cold_loads,
            loads: 301,
            removes,
            after_pause: Some(AfterPause { keys: 123, loads: 0 }),
            node_killed: report(0),
            missed_remove: Some("U+1F980".to_owned()),
        }
    }

    #[test]
    fn the_table_shows_every_result() {
        let table = results(0, 1).table();

        for expected in ["1,000", "70.0 %", "12.0 ms", "0.8 ms", "90.0 ms", " 7\n", " 123\n", "U+1F980"] {
            assert!(table.contains(expected), "{expected} is not in\n{table}");
        }
    }

    #[test]
    fn the_json_has_the_results_and_whether_the_guarantees_held() {
        let kept = results(0, 1).json();
        let broken = results(0, 2).json();

        assert_eq!(
            (&kept["cold_key"]["report"]["gets"], &kept["cold_key"]["loads"]),
            (&json!(1000), &json!(1))
        );
        assert_eq!((&kept["promises_kept"], &broken["promises_kept"]), (&json!(true), &json!(false)));
    }

    #[test]
    fn a_second_load_a_failed_get_or_a_stale_read_violates_a_guarantee() {
        results(0, 1).check_guarantees().unwrap();
        assert!(results(0, 2).check_guarantees().is_err());
        assert!(results(0, 0).check_guarantees().is_err());
        assert!(results(1, 1).check_guarantees().is_err());
        let stale = Results { removes: Removes { stale: 1, ..Removes::default() }, ..results(0, 1) };
        assert!(stale.check_guarantees().unwrap_err().to_string().contains("1 of 0 Gets"));
    }
}
