//! One of five processes does the work, and all of them get the result.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use groupcache_launcher::ports::free_port;
use groupcache_launcher::process::Process;

#[test]
fn one_of_five_processes_does_the_work() {
    let folder = tempfile::tempdir().unwrap();
    let key = folder.path().join("shared.key");
    std::fs::write(&key, "the key of these five\r\n").unwrap();
    let ports = [(); 5].map(|()| free_port().to_string());
    let start = |(name, listen): (char, &String)| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_work-once"));
        command
            .args(["--name", &name.to_string(), "--listen", listen, "--join", &ports[0], "--key-file"])
            .arg(&key);
        Process::start(command.stdout(Stdio::piped())).unwrap()
    };
    let mut processes: Vec<Process> = ('a'..).zip(&ports).map(start).collect();
    let mut working = 0;
    let mut found = Vec::new();
    for process in &mut processes {
        for line in BufReader::new(process.child.stdout.take().unwrap()).lines() {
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
