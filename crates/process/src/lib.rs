//! Process infrastructure shared by the binaries: logging, metrics, the admin port and shutdown.
//!
//! This crate is internal to the project and has no stable API.
//!
//! * [`telemetry`]: JSON or text logs, with a filter that can be changed at runtime.
//! * [`readiness`]: named conditions that must hold before the process is ready.
//! * [`admin`]: `/healthz`, `/readyz`, `/metrics` and `/debug/*` on a plain HTTP port.
//! * [`causes`]: formats an error chain on one line. [`log_limiter`]: rate-limits repeated warnings.
//! * [`control_thread`]: runs heartbeats and probes. [`scheduling`]: measures how long tasks wait for the CPU.
//! * [`listen`]: opens a dual-stack port. [`host_names`]: the check against DNS rebinding.
//! * [`mod@metrics`]: declares, updates and lists metrics.
//! * [`flag_reference`]: generates the reference page of flags.
//! * [`exposition`]: the Prometheus text formats.
//! * [`process_metrics`] and [`build_info`]: metrics that every process has.
//! * [`shutdown`]: the first signal drains, the second aborts.
//!
//! It knows nothing about caches or Kubernetes, and reads environment variables only as defaults for flags.

pub mod admin;
pub mod build_info;
pub mod causes;
pub mod control_thread;
pub mod exposition;
pub mod flag_reference;
mod generated_page;
pub mod host_names;
pub mod listen;
pub mod log_limiter;
pub mod metrics;
pub mod process_metrics;
pub mod readiness;
pub mod scheduling;
pub mod shutdown;
pub mod telemetry;
