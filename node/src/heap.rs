//! The settings of the node's allocator on Linux, jemalloc.
//!
//! glibc keeps freed memory in one arena per thread, where no other thread can use it, and seldom returns it.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// * `narenas`: the default is four per core of the host, each with partly used slabs.
/// * `dirty_decay_ms`: free pages are returned immediately. When value sizes shift, new entries do not fit where
///   the evicted ones were, so any delay adds all that is loaded in that time.
/// * `thp`: a transparent huge page would make the free pages around a block resident again.
/// * `tcache_ncached_max`: bounds the free blocks that each thread keeps, by their size.
const SETTINGS: &str =
    "narenas:4,dirty_decay_ms:0,thp:never,tcache_ncached_max:1-4096:64|4097-8192:16|8193-524288:2";

/// The settings that `.cargo/config.toml` has compiled into jemalloc.
const BUILT_IN: Option<&str> = option_env!("JEMALLOC_SYS_WITH_MALLOC_CONF");

/// jemalloc reads further settings from this variable before `main`.
const VARIABLE: &str = "_RJEM_MALLOC_CONF";

/// Does nothing in a binary that was built in the repository. `cargo install --git` ignores `.cargo/config.toml`, and
/// setting jemalloc's options in code needs `unsafe`, so such a binary restarts with them in its environment.
pub fn ensure_configured() {
    if BUILT_IN.is_some() || env::var_os(VARIABLE).is_some() || !cfg!(target_os = "linux") {
        return;
    }
    let error = match env::current_exe() {
        Ok(program) => Command::new(program).args(env::args_os().skip(1)).env(VARIABLE, SETTINGS).exec(),
        Err(error) => error,
    };
    eprintln!("warning: cannot configure the allocator: {error}; set {VARIABLE}='{SETTINGS}'");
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
