//! Reads the resources of the process and the host from `/proc`.

use std::fs;

use crate::process_metrics::reading::Reading;

/// Ticks per second of the times in `/proc`. Linux uses this unit whatever the kernel's own clock rate is.
const TICKS_PER_SECOND: f64 = 100.0;

pub(super) fn host_memory_bytes() -> Option<u64> {
    let kibibytes: u64 = number(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:")?;
    Some(kibibytes * 1024)
}

pub(super) fn resident_bytes() -> Option<u64> {
    anonymous_bytes(&fs::read_to_string("/proc/self/status").ok()?)
}

fn anonymous_bytes(status: &str) -> Option<u64> {
    Some(number::<u64>(status, "RssAnon:")? * 1024)
}

pub(super) fn read() -> Option<Reading> {
    read_with(&fs::read_to_string("/proc/self/status").ok()?)
}

fn read_with(status: &str) -> Option<Reading> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let system = fs::read_to_string("/proc/stat").ok()?;
    let limits = fs::read_to_string("/proc/self/limits").ok()?;
    // Field 3 follows the command's name, which is in brackets and may contain any characters.
    let fields: Vec<f64> =
        stat.rsplit_once(')')?.1.split_whitespace().map(|field| field.parse().unwrap_or(0.0)).collect();
    let field = |number: usize| fields.get(number - 3).copied().unwrap_or_default();
    let booted: f64 = number(&system, "btime ").unwrap_or_default();
    Some(Reading {
        // With the code, as in every Prometheus client.
        resident_bytes: number::<u64>(status, "VmRSS:")? * 1024,
        virtual_bytes: number::<u64>(status, "VmSize:")? * 1024,
        threads: number(status, "Threads:"),
        cpu_seconds: (field(14) + field(15)) / TICKS_PER_SECOND,
        started_seconds: booted + field(22) / TICKS_PER_SECOND,
        open_files: fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as u64),
        max_files: number(&limits, "Max open files"),
    })
}

/// The first number after `label` at the start of a line.
fn number<T: std::str::FromStr>(text: &str, label: &str) -> Option<T> {
    text.lines()
        .find_map(|line| line.strip_prefix(label))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|word| word.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_metric_counts_the_code() {
        // It is read once, because other tests allocate and free memory meanwhile.
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let code = number::<u64>(&status, "RssFile:").unwrap() * 1024;

        let used = anonymous_bytes(&status).unwrap();
        let metric = read_with(&status).unwrap().resident_bytes;

        assert!(metric >= used + code, "the metric is {metric}, with {used} bytes used and {code} of code");
    }
}
