//! Controls an application process that uses one of the client libraries. `drivers/README.md` has the protocol.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, PipeWriter, Write, pipe};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};

use crate::child_process::ChildProcess;
use crate::contract::Language;
use crate::settings;

/// The group that drivers use by default.
pub const GROUP: &str = "app";

/// Longer than the timeouts of a driver's calls.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(30);

type Callback = Box<dyn FnOnce(Result<String>) + Send>;

/// A running driver; killed when dropped.
pub struct Driver {
    /// Its client library.
    pub language: Language,
    process: Mutex<ChildProcess>,
    pipes: Arc<Pipes>,
    next_id: AtomicU64,
}

struct Pipes {
    input: Mutex<Option<PipeWriter>>,
    unanswered: Mutex<HashMap<String, Callback>>,
}

/// A running getter, which waits for the scenario's answer.
pub struct Load {
    /// The keys that it loads.
    pub keys: Vec<String>,
    /// When it started.
    pub started: Instant,
    id: String,
    pipes: Arc<Pipes>,
}

/// A command in progress.
pub struct Call {
    id: u64,
    answer: Receiver<Result<String>>,
}

impl Driver {
    /// Starts a driver and waits until it is connected. Its getters are sent to `loads`.
    ///
    /// # Errors
    /// When it does not connect.
    pub fn start(
        scenario: &str,
        language: Language,
        addresses: &str,
        near_bytes: u64,
        loads: Sender<Load>,
    ) -> Result<Self> {
        Self::start_for(GROUP, scenario, language, addresses, near_bytes, loads)
    }

    /// Like [`Driver::start`], for any group.
    ///
    /// # Errors
    /// When it does not connect.
    pub fn start_for(
        group: &str,
        scenario: &str,
        language: Language,
        addresses: &str,
        near_bytes: u64,
        loads: Sender<Load>,
    ) -> Result<Self> {
        let mut command = command_for(language)?;
        command.args([addresses, group, &near_bytes.to_string()]);
        Self::launch(command, scenario, language, loads)
    }

    /// Like [`Driver::start`], in a zone.
    ///
    /// # Errors
    /// When it does not connect.
    pub fn start_in(
        zone: &str,
        scenario: &str,
        language: Language,
        addresses: &str,
        near_bytes: u64,
        loads: Sender<Load>,
    ) -> Result<Self> {
        let mut command = command_for(language)?;
        command.args([addresses, GROUP, &near_bytes.to_string()]).env("GROUPCACHE_ZONE", zone);
        Self::launch(command, scenario, language, loads)
    }

    /// Starts a driver without a near cache, whose writes fail after this time. Nobody answers its getters.
    ///
    /// # Errors
    /// When it does not connect.
    pub fn start_writer(
        group: &str,
        scenario: &str,
        language: Language,
        addresses: &str,
        timeout: Duration,
    ) -> Result<Self> {
        let mut command = command_for(language)?;
        command.args([addresses, group, "0"]).env("WRITE_TIMEOUT_MS", timeout.as_millis().to_string());
        Self::launch(command, scenario, language, mpsc::channel().0)
    }

    fn launch(command: Command, scenario: &str, language: Language, loads: Sender<Load>) -> Result<Self> {
        let (stdin, input) = pipe()?;
        let (output, stdout) = pipe()?;
        let process = ChildProcess::start_piped(&format!("{scenario}-{language:?}"), command, stdin, stdout)?;
        let mut lines = BufReader::new(output).lines().map_while(Result::ok);
        ensure!(lines.next().as_deref() == Some("ready"), "the driver did not start: {}", process.log_text());
        let pipes = Arc::new(Pipes { input: Mutex::new(Some(input)), unanswered: Mutex::default() });
        let reader = pipes.clone();
        thread::spawn(move || lines.for_each(|line| reader.dispatch(&line, &loads)));
        Ok(Driver { language, process: Mutex::new(process), pipes, next_id: AtomicU64::new(0) })
    }

    /// Sends a command, and returns its id. `callback` gets the words after `ok`, unless the process ends first.
    pub fn send_with(&self, command: &str, callback: impl FnOnce(Result<String>) + Send + 'static) -> u64 {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        lock(&self.pipes.unanswered).insert(id.to_string(), Box::new(callback));
        self.pipes.write(&format!("{id} {command}\n"));
        id
    }

    /// Sends a command.
    pub fn send(&self, command: &str) -> Call {
        let (sender, answer) = mpsc::channel();
        let id = self.send_with(command, move |result| drop(sender.send(result)));
        Call { id, answer }
    }

    /// Runs a command, and returns the words after `ok`.
    ///
    /// # Errors
    /// When it fails.
    pub fn run(&self, command: &str) -> Result<String> {
        self.send(command).wait().with_context(|| format!("`{command}`"))
    }

    /// Cancels a command.
    pub fn cancel(&self, call: &Call) {
        self.pipes.write(&format!("{} cancel\n", call.id));
    }

    /// The number of hits in its near cache, or in the nodes if it has none.
    ///
    /// # Errors
    /// When it does not answer.
    pub fn hits(&self) -> Result<u64> {
        Ok(self.run("hits")?.parse()?)
    }

    /// What it has written to its standard error.
    pub fn log_text(&self) -> String {
        lock(&self.process).log_text()
    }

    /// Sends a signal by its name.
    ///
    /// # Errors
    /// When the process has exited.
    pub fn signal(&self, signal: &str) -> Result<()> {
        lock(&self.process).signal(signal)
    }

    /// Has it close its client and exit.
    ///
    /// # Errors
    /// When it does not exit successfully.
    pub fn stop(&self) -> Result<()> {
        lock(&self.pipes.input).take();
        let status = lock(&self.process).wait(ANSWER_LIMIT)?;
        ensure!(status.success(), "the driver ended with {status}");
        Ok(())
    }
}

impl Pipes {
    fn write(&self, line: &str) {
        if let Some(input) = &mut *lock(&self.input) {
            // Scenarios kill drivers that are in use.
            input.write_all(line.as_bytes()).ok();
        }
    }

    fn dispatch(self: &Arc<Self>, line: &str, loads: &Sender<Load>) {
        let mut words = line.splitn(3, ' ');
        match [(); 3].map(|()| words.next().unwrap_or_default()) {
            ["load", id, keys] => {
                let keys = keys.split(' ').map(str::to_owned).collect();
                loads
                    .send(Load { keys, started: Instant::now(), id: id.to_owned(), pipes: self.clone() })
                    .ok();
            }
            [id, outcome, rest] => {
                let callback = lock(&self.unanswered).remove(id);
                if let Some(callback) = callback {
                    callback(if outcome == "ok" { Ok(rest.to_owned()) } else { Err(anyhow!("{rest}")) });
                }
            }
        }
    }
}

impl Load {
    /// Makes the getter return a result for each key: `=VALUE`, `missing`, `failed` or `@KEY`.
    pub fn answer<T: Into<String>>(&self, result: impl Fn(&str) -> T) {
        let results: Vec<String> = self.keys.iter().map(|key| result(key).into()).collect();
        self.pipes.write(&format!("{} loaded {}\n", self.id, results.join(" ")));
    }

    /// Whether it runs in this driver.
    #[must_use]
    pub fn runs_in(&self, driver: &Driver) -> bool {
        Arc::ptr_eq(&self.pipes, &driver.pipes)
    }
}

impl Call {
    /// Returns the words after `ok`.
    ///
    /// # Errors
    /// When the command fails.
    pub fn wait(&self) -> Result<String> {
        self.answer.recv_timeout(ANSWER_LIMIT).context("the driver did not answer")?
    }
}

/// A data source that answers every getter at once, on its own thread.
pub fn source(result: impl Fn(&str) -> String + Send + 'static) -> Sender<Load> {
    let (sender, loads) = mpsc::channel::<Load>();
    thread::spawn(move || loads.iter().for_each(|load| load.answer(&result)));
    sender
}

fn command_for(language: Language) -> Result<Command> {
    match language {
        Language::Rust => Ok(Command::new(settings::path("RUST_DRIVER")?)),
        Language::Go => Ok(Command::new(settings::path("GO_DRIVER")?)),
        Language::Python => python_command(),
        Language::Java => Ok(java_command(&settings::path("JAVA_DRIVER")?.join("*"), "Driver")),
        Language::Node => node_command(),
        Language::Spring => Ok(java_command(&settings::path("SPRING_CLASS_PATH")?, "SpringDriver")),
    }
}

fn python_command() -> Result<Command> {
    let mut python = Command::new("python3");
    python.arg(settings::path("PYTHON_DRIVER")?).env("PYTHONPATH", settings::text("PYTHON_PATH")?);
    // Without bytecode, each driver would compile the package again.
    python.env_remove("PYTHONDONTWRITEBYTECODE");
    Ok(python)
}

fn node_command() -> Result<Command> {
    let mut node = Command::new(settings::path("NODE_JS")?);
    node.arg(settings::path("NODE_DRIVER")?);
    Ok(node)
}

fn java_command(class_path: &Path, class: &str) -> Command {
    let mut java = Command::new("java");
    // The first two shorten its start. Without the third, each JVM that is killed would leave a file behind.
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "--class-path"]);
    java.arg(class_path).arg(format!("dev.groupcache.driver.{class}"));
    java
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
