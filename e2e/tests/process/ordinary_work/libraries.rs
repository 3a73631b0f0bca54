//! Runs a job with a client library, through its driver.

use std::sync::LazyLock;
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use groupcache_e2e::driver::{Call, Driver, Load};
use groupcache_e2e::noise;

use super::job::{self, Job, Operation, Report};

/// Just under the drivers' timeout of 20 s. A call that fails later has timed out.
const LATE: Duration = Duration::from_secs(18);

/// Values are parts of this. The drivers take no spaces or control characters.
static LETTERS: LazyLock<String> =
    LazyLock::new(|| noise::text(0, 4 << 20).bytes().map(|byte| char::from(b'a' + byte % 26)).collect());

/// Answers each getter with the value of its key, after the time in that key.
pub(super) fn source() -> Sender<Load> {
    let (sender, loads) = mpsc::channel::<Load>();
    thread::spawn(move || {
        for load in loads {
            let end = load.started + Duration::from_millis(number_in(&load.keys[0], 1));
            // This sleep is the duration of the load.
            thread::sleep(end.saturating_duration_since(Instant::now()));
            load.answer(|key| format!("={}", value_of(key)));
        }
    });
    sender
}

/// A key starts with the size of its value and the duration of its load.
fn number_in(key: &str, position: usize) -> u64 {
    key.split('-').nth(position).and_then(|number| number.parse().ok()).expect("a key has two numbers")
}

fn value_of(key: &str) -> &'static str {
    let size = number_in(key, 0) as usize;
    let start = noise::seed(key) as usize % (LETTERS.len() - size);
    &LETTERS[start..start + size]
}

/// Makes one call for each caller, all at once. A value that was set is then read back.
pub(super) fn run(driver: &Driver, job: &Job, scale: usize) -> Report {
    let prefix = format!("{}-{}-{}", job.value_bytes, job.source_ms, job::new_key_prefix());
    let keys: Vec<String> = (0..job.callers * scale).map(|number| format!("{prefix}-{number}")).collect();
    let is_set = job.operation == Operation::Set;
    // They are prepared first, so that the calls overlap.
    let mut commands = Vec::new();
    for key in &keys {
        commands.push(if is_set { format!("set {key} {}", value_of(key)) } else { format!("get {key}") });
    }
    let started = Instant::now();
    let calls: Vec<Call> = commands.iter().map(|command| driver.send(command)).collect();
    let mut report = Report::default();
    for (key, call) in keys.iter().zip(calls) {
        let expected = if is_set { String::new() } else { format!("={}", value_of(key)) };
        count(&mut report, call.wait(), &expected, started);
    }
    if is_set {
        for key in &keys[..job.callers] {
            let answer = driver.run(&format!("get {key}"));
            count(&mut report, answer, &format!("={}", value_of(key)), started);
        }
    }
    report
}

fn count(report: &mut Report, answer: Result<String>, expected: &str, started: Instant) {
    let mut outcome = Report::default();
    match &answer {
        Ok(answer) if answer == expected => outcome.served = 1,
        Ok(_) => outcome.wrong = 1,
        Err(_) if started.elapsed() > LATE => outcome.timed_out = 1,
        Err(_) => outcome.refused = 1,
    }
    if let Err(error) = answer {
        outcome.first_error = format!("{error:#}").chars().take(200).collect();
    }
    report.add(outcome);
}
