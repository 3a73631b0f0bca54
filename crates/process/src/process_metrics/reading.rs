//! The resources that the process uses at one time.

/// A value is `None` if the system does not report it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Reading {
    pub(super) resident_bytes: u64,
    pub(super) virtual_bytes: u64,
    pub(super) threads: Option<u64>,
    pub(super) cpu_seconds: f64,
    pub(super) started_seconds: f64,
    pub(super) open_files: Option<u64>,
    pub(super) max_files: Option<u64>,
}
