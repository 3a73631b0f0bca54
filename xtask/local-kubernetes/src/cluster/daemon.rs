//! Starts a cluster's daemons, tracks them with pid files, and kills them.

use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use groupcache_tools::run;
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::cgroup::Cgroups;
use crate::cluster::network;
use crate::cluster::plan::Paths;

/// The cgroup of these components, below that of the cluster.
const GROUP: &str = "programs";
/// How long killed processes may take to end.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// How many of the last lines of a log an error quotes. The cause is usually at the end.
const QUOTED_LINES: usize = 8;

/// A component to start.
pub(crate) struct Component {
    /// A unique name in the cluster, also for the pid file and the log.
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) path: PathBuf,
    pub(crate) arguments: Vec<OsString>,
    /// The standard input: nothing, or a listening socket.
    pub(crate) input: Stdio,
}

impl Component {
    pub(crate) fn new(name: impl Into<String>, namespace: &str, path: PathBuf) -> Self {
        Self {
            name: name.into(),
            namespace: namespace.to_owned(),
            path,
            arguments: Vec::new(),
            input: Stdio::null(),
        }
    }

    pub(crate) fn argument(mut self, argument: impl Into<OsString>) -> Self {
        self.arguments.push(argument.into());
        self
    }
}

/// A component that was started, as described by its pid file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Daemon {
    pub(crate) name: String,
    pub(crate) pid: u32,
    /// The start time in clock ticks since boot. It distinguishes the process from a later one with the same pid.
    started: u64,
}

/// Starts a component in its network namespace and in a new session. Its output goes to a log file, its pid to a pid
/// file.
///
/// # Errors
/// When the component does not start, or its pid file cannot be written.
pub(crate) fn start(component: Component, paths: &Paths, cgroups: &Cgroups) -> Result<Daemon> {
    let log = paths.logs.join(format!("{}.log", component.name));
    let output = File::options().create(true).append(true).open(&log)?;
    let inner = network::enter(&component.namespace, &component.path);
    let mut child = Command::new("setsid")
        .arg(inner.get_program())
        .args(inner.get_args())
        .args(&component.arguments)
        // The components must not inherit proxy settings or Go's variables from the user's shell.
        .env_clear()
        .env("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
        .current_dir("/")
        .stdin(component.input)
        .stdout(output.try_clone()?)
        .stderr(output)
        .spawn()
        .with_context(|| format!("starting {}", component.path.display()))?;
    let daemon = cgroups
        .enter(&paths.cgroup.join(GROUP), child.id())
        .and_then(|()| start_time(child.id()).context("the process has exited"))
        .with_context(|| {
            let end = run::last_lines(&log, QUOTED_LINES);
            format!("{} did not start. The end of {}:\n{end}", component.name, log.display())
        })
        .and_then(|started| write_pid_file(Daemon { name: component.name, pid: child.id(), started }, paths));
    if daemon.is_err() {
        // Without a pid file, no later command would find the process. Killing fails if it has already exited.
        child.kill().ok();
    }
    daemon
}

/// Writes the pid file by which later commands find the component.
fn write_pid_file(daemon: Daemon, paths: &Paths) -> Result<Daemon> {
    let file = pids(paths).join(&daemon.name);
    fs::write(&file, format!("{} {}\n", daemon.pid, daemon.started))
        .with_context(|| format!("writing {}", file.display()))?;
    Ok(daemon)
}

/// All components started for a cluster, including those that have exited.
pub(crate) fn all(paths: &Paths) -> Vec<Daemon> {
    let entries = fs::read_dir(pids(paths)).into_iter().flatten().flatten();
    let mut found: Vec<Daemon> = entries.filter_map(|entry| read_pid_file(&entry.path())).collect();
    found.sort_by(|a, b| a.name.cmp(&b.name));
    found
}

fn read_pid_file(path: &Path) -> Option<Daemon> {
    let text = fs::read_to_string(path).ok()?;
    let (pid, started) = text.trim().split_once(' ')?;
    let name = path.file_name()?.to_str()?.to_owned();
    Some(Daemon { name, pid: pid.parse().ok()?, started: started.parse().ok()? })
}

impl Daemon {
    /// Whether the process is running. Another process with the same pid does not count.
    pub(crate) fn is_running(&self) -> bool {
        start_time(self.pid) == Some(self.started)
    }

    /// Resumes the component if it was stopped by a signal, for example by a test that did not finish.
    pub(crate) fn resume(&self) {
        if let Some(pid) = i32::try_from(self.pid).ok().and_then(Pid::from_raw).filter(|_| self.is_running())
        {
            // This fails if the process has just exited, which the next check reports.
            kill_process(pid, Signal::CONT).ok();
        }
    }

    /// Checks that the component is running.
    ///
    /// # Errors
    /// When the component has exited; the message quotes the end of its log.
    pub(crate) fn check(&self, paths: &Paths) -> Result<()> {
        if self.is_running() {
            return Ok(());
        }
        let log = paths.logs.join(format!("{}.log", self.name));
        bail!(
            "{} has exited. The end of {}:\n{}",
            self.name,
            log.display(),
            run::last_lines(&log, QUOTED_LINES)
        );
    }
}

/// Kills every process of a cluster: those of its pid files, and all in its cgroups.
///
/// # Errors
/// When a process is still running after ten seconds.
pub(crate) fn kill_all(paths: &Paths, cgroups: &Cgroups) -> Result<()> {
    let daemons = all(paths);
    // The components of Kubernetes come first, because they would restart others.
    for daemon in daemons.iter().filter(|daemon| daemon.name.starts_with("kube") && daemon.is_running()) {
        kill(daemon.pid);
    }
    let began = Instant::now();
    loop {
        let mut left = cgroups.processes(&paths.cgroup);
        left.extend(daemons.iter().filter(|daemon| daemon.is_running()).map(|daemon| daemon.pid));
        // Zombies are ignored: they hold no resources, and only wait for their parent.
        left.retain(|pid| start_time(*pid).is_some());
        if left.is_empty() {
            return Ok(());
        }
        if began.elapsed() > KILL_TIMEOUT {
            bail!("processes {left:?} are still running {} s after they were killed", KILL_TIMEOUT.as_secs());
        }
        for pid in left {
            kill(pid);
        }
        thread::sleep(Duration::from_millis(20));
    }
}

fn kill(pid: u32) {
    // This fails if the process has already exited.
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        kill_process(pid, Signal::KILL).ok();
    }
}

/// The directory of pid files.
pub(crate) fn pids(paths: &Paths) -> PathBuf {
    paths.run.join("pids")
}

/// Creates the directories that `start` writes to.
///
/// # Errors
/// When a directory cannot be created.
pub(crate) fn create_folders(paths: &Paths) -> Result<()> {
    for folder in [pids(paths), paths.logs.clone()] {
        fs::create_dir_all(&folder).with_context(|| format!("creating {}", folder.display()))?;
    }
    Ok(())
}

/// The start time of a process in clock ticks since boot; `None` if it has exited or is a zombie.
fn start_time(pid: u32) -> Option<u64> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

fn parse_stat(stat: &str) -> Option<u64> {
    // The second field is the command name in parentheses, which may itself contain spaces and parentheses.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    let state = fields.next()?;
    if matches!(state, "Z" | "X") {
        return None;
    }
    // In proc(5), the state is field 3 and the start time field 22.
    fields.nth(18)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STAT: &str = "42 (a) b) c) S 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 777 20 21";

    #[test]
    fn the_start_time_is_found_after_a_name_with_brackets() {
        assert_eq!(parse_stat(STAT), Some(777));
    }

    #[test]
    fn a_zombie_is_not_running() {
        assert_eq!(parse_stat(&STAT.replace(" S ", " Z ")), None);
    }

    #[test]
    fn a_process_with_the_same_pid_and_another_start_time_is_not_ours() {
        let me = std::process::id();
        let started = start_time(me).unwrap();

        assert!(Daemon { name: "me".into(), pid: me, started }.is_running());
        assert!(!Daemon { name: "me".into(), pid: me, started: started + 1 }.is_running());
    }
}
