//! Reads the resources of the process and the host on systems without `/proc`, such as macOS.

use std::fs;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use sysinfo::{MemoryRefreshKind, Pid, ProcessRefreshKind, ProcessesToUpdate, System};

use crate::process_metrics::reading::Reading;

pub(super) fn host_memory_bytes() -> Option<u64> {
    let mut system = System::new();
    system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
    Some(system.total_memory()).filter(|bytes| *bytes > 0)
}

pub(super) fn resident_bytes() -> Option<u64> {
    Some(read()?.resident_bytes)
}

pub(super) fn read() -> Option<Reading> {
    let pid = Pid::from_u32(std::process::id());
    let wanted = ProcessRefreshKind::nothing().with_memory().with_cpu();
    let mut system = System::new();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, wanted);
    let process = system.process(pid)?;
    Some(Reading {
        resident_bytes: process.memory(),
        virtual_bytes: process.virtual_memory(),
        threads: None,
        cpu_seconds: Duration::from_millis(process.accumulated_cpu_time()).as_secs_f64(),
        started_seconds: process.start_time() as f64,
        // For these two, sysinfo returns the capacity of the descriptor table and a constant on macOS.
        open_files: fs::read_dir("/dev/fd").ok().map(|files| files.count() as u64),
        max_files: getrlimit(Resource::Nofile).current,
    })
}
