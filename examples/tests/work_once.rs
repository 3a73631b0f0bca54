//! One of five processes does the work, and all of them get the result.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};

/// A process that is killed when the test ends, also if the test fails.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn one_of_five_processes_does_the_work() {
    let folder = tempfile::tempdir().unwrap();
    let key = folder.path().join("shared.key");
    std::fs::write(&key, "the key of these five\r\n").unwrap();
    // Below the range from which the system chooses ports for connections and for listeners on port 0. It could give
    // those away again before the processes listen. Other test binaries run at the same time, and use other ranges.
    let candidates = (20_000..21_000).map(|port| format!("127.0.0.1:{port}"));
    let ports: Vec<_> = candidates.filter(|port| TcpListener::bind(port).is_ok()).take(5).collect();
    let start = |(name, listen): (char, &String)| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_work-once"));
        command
            .args(["--name", &name.to_string(), "--listen", listen, "--join", &ports[0], "--key-file"])
            .arg(&key);
        Process(command.stdout(Stdio::piped()).spawn().unwrap())
    };
    let mut processes: Vec<Process> = ('a'..).zip(&ports).map(start).collect();
    let mut working = 0;
    let mut found = Vec::new();
    for process in &mut processes {
        for line in BufReader::new(process.0.stdout.take().unwrap()).lines() {
            let line = line.unwrap();
            match line.split_once(": ").unwrap() {
                (_, "working") => working += 1,
                (_, result) => {
                    found.push(result.to_owned());
                    break;
                }
            }
        }
    }
    assert_eq!((working, found.len()), (1, 5), "{found:?}");
    // The sum of the primes below 200,000.
    assert!(
        found.iter().all(|result| *result == found[0] && result.ends_with("has found 1709600813")),
        "{found:?}"
    );
}
