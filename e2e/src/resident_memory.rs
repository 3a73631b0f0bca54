//! The resident memory of a process, as Linux reports it.

use std::fs;

use anyhow::{Context, Result};

/// The resident memory of a process at one moment.
#[derive(Clone, Copy, Debug)]
pub struct ResidentMemory {
    /// Pages without a file: the heap and the stacks.
    pub anonymous_kib: u64,
    /// Pages of files, which are the code.
    pub file_kib: u64,
    /// The highest sum of both since the start.
    pub peak_kib: u64,
}

impl ResidentMemory {
    /// # Errors
    /// When the process has exited.
    pub fn of(pid: u32) -> Result<Self> {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).context("the process has exited")?;
        Ok(Self {
            anonymous_kib: field(&status, "RssAnon:")?,
            file_kib: field(&status, "RssFile:")?,
            peak_kib: field(&status, "VmHWM:")?,
        })
    }

    /// The peak without the code, in MiB.
    #[must_use]
    pub fn peak_anonymous_mib(&self) -> u64 {
        (self.peak_kib - self.file_kib) / 1024
    }
}

/// The pages of a program in which the dynamic linker has filled in addresses, in KiB. They count as anonymous.
///
/// # Errors
/// When the process has exited.
pub fn relocated_code_kib(pid: u32) -> Result<u64> {
    let mut is_read_only_file = false;
    let mut total = 0;
    for line in fs::read_to_string(format!("/proc/{pid}/smaps"))?.lines() {
        if let Some(size) = line.strip_prefix("Anonymous:") {
            if is_read_only_file {
                total += kibibytes(size)?;
            }
        } else if let Some((addresses, mapping)) = line.split_once(' ')
            && addresses.contains('-')
        {
            is_read_only_file = mapping.starts_with("r--p") && mapping.contains('/');
        }
    }
    Ok(total)
}

/// A process that has exited but was not reaped still has a status, without these fields.
fn field(status: &str, name: &str) -> Result<u64> {
    kibibytes(status.lines().find_map(|line| line.strip_prefix(name)).context("the process has exited")?)
}

fn kibibytes(size: &str) -> Result<u64> {
    Ok(size.trim().trim_end_matches(" kB").parse()?)
}
