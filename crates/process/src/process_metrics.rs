//! Process resource metrics (memory, CPU time, threads and open files), read from `/proc` at scrape time.
//!
//! They have the standard Prometheus client names. Without `/proc`, nothing is reported.

use std::fs;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use crate::metrics::Metric;

/// Ticks per second of the times in `/proc`. Linux uses this unit whatever the kernel's own clock rate is.
const TICKS_PER_SECOND: f64 = 100.0;

/// Reports the resources that the process uses.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessMetrics;

/// The values at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Reading {
    resident_bytes: u64,
    virtual_bytes: u64,
    threads: u64,
    cpu_seconds: f64,
    started_seconds: f64,
    open_files: u64,
    max_files: u64,
}

/// Selects one value of a reading.
type Field<N> = fn(&Reading) -> N;

const SECONDS: [(Metric, Field<f64>); 2] = [
    (Metric::read("process_cpu_seconds_total", &[], "User and system CPU time"), |now| now.cpu_seconds),
    (
        Metric::read(
            "process_start_time_seconds",
            &[],
            "Start time of the process, in seconds since the Unix epoch",
        ),
        |now| now.started_seconds,
    ),
];

const SIZES: [(Metric, Field<u64>); 5] = [
    (Metric::read("process_resident_memory_bytes", &[], "Resident memory size"), |now| now.resident_bytes),
    (Metric::read("process_virtual_memory_bytes", &[], "Virtual memory size"), |now| now.virtual_bytes),
    (Metric::read("process_threads", &[], "Threads of the process"), |now| now.threads),
    (Metric::read("process_open_fds", &[], "Open file descriptors"), |now| now.open_files),
    (Metric::read("process_max_fds", &[], "Limit on open file descriptors"), |now| now.max_files),
];

impl Collector for ProcessMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let Some(now) = read() else { return Ok(()) };
        for (metric, field) in SECONDS {
            metric.encode_read(&mut to, [(Vec::new(), field(&now))])?;
        }
        SIZES.iter().try_for_each(|(metric, field)| metric.encode_read(&mut to, [(Vec::new(), field(&now))]))
    }
}

/// The memory that the process uses; `None` without `/proc`.
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    Some(number::<u64>(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:") * 1024)
}

fn read() -> Option<Reading> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let system = fs::read_to_string("/proc/stat").ok()?;
    let limits = fs::read_to_string("/proc/self/limits").ok()?;
    // Field 3 follows the command's name, which is in brackets and may contain any characters.
    let fields: Vec<f64> =
        stat.rsplit_once(')')?.1.split_whitespace().map(|field| field.parse().unwrap_or(0.0)).collect();
    let field = |number: usize| fields.get(number - 3).copied().unwrap_or_default();
    let booted: f64 = number(&system, "btime ");
    Some(Reading {
        resident_bytes: resident_bytes()?,
        virtual_bytes: number::<u64>(&status, "VmSize:") * 1024,
        threads: number(&status, "Threads:"),
        cpu_seconds: (field(14) + field(15)) / TICKS_PER_SECOND,
        started_seconds: booted + field(22) / TICKS_PER_SECOND,
        open_files: fs::read_dir("/proc/self/fd").map_or(0, |files| files.count() as u64),
        max_files: number(&limits, "Max open files"),
    })
}

/// The first number after `label` at the start of a line; 0 if there is none.
fn number<T: std::str::FromStr + Default>(text: &str, label: &str) -> T {
    text.lines()
        .find_map(|line| line.strip_prefix(label))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|word| word.parse().ok())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build_info;
    use crate::metrics::reference;

    #[test]
    fn the_reference_of_metrics_is_fresh() {
        let seconds = SECONDS.iter().map(|(metric, _)| *metric);
        let sizes = SIZES.iter().map(|(metric, _)| *metric);
        reference::check("Both", seconds.chain(sizes).chain([build_info::METRIC]).collect());
    }

    #[test]
    fn this_process_has_memory_threads_and_files() {
        let Some(now) = read() else { return };
        assert!(now.resident_bytes > 64 * 1024, "{now:?}");
        assert!(now.virtual_bytes >= now.resident_bytes, "{now:?}");
        assert!(now.threads >= 1 && now.open_files >= 3 && now.max_files >= now.open_files, "{now:?}");
        // Between 2020 and 2100.
        assert!((1.577e9..4.1e9).contains(&now.started_seconds), "{now:?}");
    }
}
