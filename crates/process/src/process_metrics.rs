//! Process resource metrics (memory, CPU time, threads and open files), read at scrape time.
//!
//! They have the standard Prometheus client names. What the system does not report is omitted.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(not(target_os = "linux"))]
mod portable;
mod reading;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use crate::metrics::Metric;
#[cfg(target_os = "linux")]
use crate::process_metrics::linux as system;
#[cfg(not(target_os = "linux"))]
use crate::process_metrics::portable as system;
use crate::process_metrics::reading::Reading;

/// Reports the resources that the process uses.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessMetrics;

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

const SIZES: [(Metric, Field<Option<u64>>); 5] = [
    (Metric::read("process_resident_memory_bytes", &[], "Resident memory size"), |now| {
        Some(now.resident_bytes)
    }),
    (Metric::read("process_virtual_memory_bytes", &[], "Virtual memory size"), |now| Some(now.virtual_bytes)),
    (Metric::read("process_threads", &[], "Threads of the process"), |now| now.threads),
    (Metric::read("process_open_fds", &[], "Open file descriptors"), |now| now.open_files),
    (Metric::read("process_max_fds", &[], "Limit on open file descriptors"), |now| now.max_files),
];

impl Collector for ProcessMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let Some(now) = system::read() else { return Ok(()) };
        for (metric, field) in SECONDS {
            metric.encode_read(&mut to, [(Vec::new(), field(&now))])?;
        }
        for (metric, field) in SIZES {
            if let Some(value) = field(&now) {
                metric.encode_read(&mut to, [(Vec::new(), value)])?;
            }
        }
        Ok(())
    }
}

/// The memory that the process uses; `None` if the system does not report it. On Linux it omits the code, which the
/// kernel reclaims before it kills a process.
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    system::resident_bytes()
}

/// The physical memory of the host; `None` if the system does not report it.
#[must_use]
pub fn host_memory_bytes() -> Option<u64> {
    system::host_memory_bytes()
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
        let now = system::read().unwrap();
        assert!(now.resident_bytes > 64 * 1024, "{now:?}");
        assert!(now.virtual_bytes >= now.resident_bytes, "{now:?}");
        assert!(host_memory_bytes().unwrap() > resident_bytes().unwrap());
        let open_files = now.open_files.unwrap();
        assert!(open_files >= 3, "{now:?}");
        // A Mac's shell may have no limit.
        let is_unlimited = cfg!(target_os = "macos") && now.max_files.is_none();
        assert!(is_unlimited || now.max_files >= Some(open_files), "{now:?}");
        #[cfg(target_os = "linux")]
        assert!(now.threads >= Some(1), "{now:?}");
        // Between 2020 and 2100.
        assert!((1.577e9..4.1e9).contains(&now.started_seconds), "{now:?}");
    }
}
