//! The settings of the node's allocators on Linux: jemalloc, and the C library's for zstd.
//!
//! glibc keeps freed memory in one arena per thread, where no other thread can use it, and seldom returns it.

use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::{env, fs, io};

/// * `narenas`, `bin_shards`: all threads share their free pages, but not the locks for small blocks.
/// * `slab_sizes`: with the pages of 64 KiB on arm64, blocks of this size would share slabs of up to 448 KiB, which one
///   cached value can keep in memory. Each gets its own pages, as the store assumes.
/// * `tcache_ncached_max`: bounds the free blocks that each thread keeps, by their size.
/// * `tcache_gc_incr_bytes`: by default a thread trims them after every few forwarded calls, only to refill them.
/// * `hpa`: this page allocator bounds free pages by their amount, 2% of those in use. The default one bounds their
///   age. With any delay, a shift in value sizes takes a node over its limit; with none, each large value page-faults.
/// * `hpa_min_purge_delay_ms`: without it, old fragments fill that share, and each large block is returned at once.
/// * `dirty_decay_ms`: blocks of more than 2 MiB come from the default one, and are returned immediately.
/// * `thp` and what follows: a transparent huge page would make the free pages around a block resident again.
const SETTINGS: &str = "narenas:1,bin_shards:1-16384:4,slab_sizes:32769-262144:1,\
    tcache_ncached_max:1-1024:64|1025-4096:32|4097-8192:8|8193-524288:2,tcache_gc_incr_bytes:2097152,\
    hpa:true,hpa_dirty_mult:0.02,hpa_min_purge_delay_ms:1,hpa_min_purge_interval_ms:0,hpa_slab_max_alloc:2097152,\
    hpa_sec_nshards:0,dirty_decay_ms:0,thp:never,hpa_hugify_style:none,experimental_hpa_start_huge_if_thp_always:false";

/// With pages of 64 KiB, slabs have up to 448 KiB. One free block in a thread's cache keeps its whole slab in memory,
/// and each shard has partly used slabs of its own, so many workers would take a node over its limit.
const LARGE_PAGE_SETTINGS: &str =
    "tcache_max:4096,tcache_ncached_max:1-1024:32|1025-4096:4,bin_shards:1-16384:2";

/// The settings that `.cargo/config.toml` has compiled into jemalloc.
const BUILT_IN: Option<&str> = option_env!("JEMALLOC_SYS_WITH_MALLOC_CONF");

/// jemalloc reads further settings from this variable before `main`.
const VARIABLE: &str = "_RJEM_MALLOC_CONF";

/// Makes glibc return each large block when it is freed. By default it learns to keep them, and would keep the 13 MiB
/// with which zstd has trained a dictionary.
const MMAP_THRESHOLD: (&str, &str) = ("MALLOC_MMAP_THRESHOLD_", "131072");

/// Applies the settings. `cargo install --git` ignores `.cargo/config.toml`, and setting either allocator's options in
/// code needs `unsafe`, so the binary restarts with them in its environment.
pub fn ensure_configured() {
    // The setting `thp` does not cover the pages of `hpa`.
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        eprintln!("warning: cannot disable transparent huge pages: {error}");
    }
    let is_built_in = BUILT_IN.is_some() && !cfg!(target_env = "gnu") && !has_large_pages();
    if is_built_in || !cfg!(target_os = "linux") {
        return;
    }
    let mut settings = OsString::from(settings());
    let present = env::var_os(VARIABLE).unwrap_or_default();
    // Only this variable tells whether it has restarted, because glibc removes its own from some environments.
    if present.as_bytes().starts_with(settings.as_bytes()) {
        return;
    }
    if !present.is_empty() {
        // The later value of an option wins, so the user changes only those that they name.
        settings.push(",");
        settings.push(present);
    }
    let Err(error) = restart(&settings);
    eprintln!(
        "warning: cannot configure the allocator, so the node may exceed its memory limit: {error}; set {VARIABLE}='{}' {}={}",
        settings.display(),
        MMAP_THRESHOLD.0,
        MMAP_THRESHOLD.1
    );
}

/// Replaces this process with the same command and these settings.
fn restart(settings: &OsStr) -> io::Result<Infallible> {
    let program = env::current_exe()?;
    // qemu and Valgrind put the emulated program into /proc/self, but not into /proc/thread-self.
    if fs::read_link("/proc/thread-self/exe").is_ok_and(|running| running != program) {
        return Err(io::Error::other("a restart would leave the emulator"));
    }
    // If the node was started through ld.so, that is `program`, and `env::args` lacks its arguments.
    let line = fs::read("/proc/self/cmdline")?;
    let line = line.strip_suffix(&[0]).unwrap_or(&line);
    let mut arguments = line.split(|byte| *byte == 0).map(OsStr::from_bytes);
    let mut command = Command::new(program);
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    Err(command.env(VARIABLE, settings).env(MMAP_THRESHOLD.0, MMAP_THRESHOLD.1).exec())
}

fn settings() -> String {
    if has_large_pages() { format!("{SETTINGS},{LARGE_PAGE_SETTINGS}") } else { SETTINGS.to_owned() }
}

/// Whether jemalloc is built for pages of more than 4 KiB, as it is by default on arm64.
fn has_large_pages() -> bool {
    match option_env!("JEMALLOC_SYS_WITH_LG_PAGE") {
        Some(exponent) => exponent != "12",
        None => cfg!(target_arch = "aarch64"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_builds_have_the_same_settings() {
        let line = format!("JEMALLOC_SYS_WITH_MALLOC_CONF = {SETTINGS:?}");
        assert!(include_str!("../../.cargo/config.toml").contains(&line));
    }
}
