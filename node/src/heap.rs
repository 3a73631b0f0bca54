//! Makes glibc return large blocks of the heap to the OS.
//!
//! At first glibc maps each block of 128 KiB or more separately, so that the OS gets it back when it is freed. But with
//! the first such `free` it raises that threshold, and places blocks of that size among the others. Values of many
//! sizes then leave holes that the next ones do not fit: with caches of 140 MiB a process needed 260 MiB.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

/// An explicit threshold stays fixed. The heap may use a quarter of the mappings that Linux allows a process; further
/// large blocks are placed among the others.
const SETTINGS: [(&str, &str); 2] = [("MALLOC_MMAP_THRESHOLD_", "131072"), ("MALLOC_MMAP_MAX_", "16384")];

/// Fixes the threshold for the lifetime of the process. glibc reads it from the environment before `main`, so the
/// process re-executes itself. Must be called before other threads start. Does nothing if the user has set either
/// variable.
pub fn set_up() {
    let is_set = SETTINGS.iter().any(|(name, _)| env::var_os(name).is_some());
    if is_set || !cfg!(all(target_os = "linux", target_env = "gnu")) {
        return;
    }
    let mut arguments = env::args_os();
    let name = arguments.next();
    if let Some(program) = env::current_exe().ok().filter(|program| can_execute(program)) {
        let mut command = Command::new(&program);
        command.arg0(name.as_deref().unwrap_or(OsStr::new("groupcache-node"))).args(arguments).envs(SETTINGS);
        // Returns only on failure. The process then runs with glibc's defaults.
        let _ = command.exec();
    }
}

/// False under an emulator such as qemu-user that the kernel does not start by itself. `exec` would not fail there, but
/// run the binary as a shell script. Such an emulator hides itself in `/proc/self`, but not in `/proc/thread-self`.
fn can_execute(program: &Path) -> bool {
    let is_native = fs::read_link("/proc/thread-self/exe").is_ok_and(|running| running == program);
    let help = || Command::new(program).arg("--help").envs(SETTINGS).output();
    is_native || help().is_ok_and(|output| output.status.success())
}
