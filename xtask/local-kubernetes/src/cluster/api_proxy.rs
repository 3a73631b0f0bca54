//! A TCP proxy from a host port to the API server in its network namespace. Runs as the `host-door` subcommand.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context, Result};

/// The limit of open connections. Each needs two threads. kubectl, Helm and a test run use a few dozen.
const MAX_CONNECTIONS: usize = 512;
/// The stack size of a proxy thread, which only copies data.
const STACK_BYTES: usize = 64 * 1024;

/// Accepts connections on standard input, which is a listening socket, and forwards them to `target`.
///
/// # Errors
/// When standard input is not a listening socket.
pub(crate) fn serve(target: &str) -> Result<()> {
    let listener = TcpListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    listener
        .local_addr()
        .context("standard input is not a listening socket; `cluster up` starts this command")?;
    let open = Arc::new(AtomicUsize::new(0));
    for caller in listener.incoming() {
        let caller = match caller {
            Ok(caller) => caller,
            Err(error) => {
                // The process may have too many open files: other connections may close soon.
                eprintln!("accepting a connection failed: {error}");
                thread::sleep(std::time::Duration::from_millis(100));
                continue;
            }
        };
        if open.load(Ordering::Relaxed) >= MAX_CONNECTIONS {
            eprintln!("rejected a connection: {MAX_CONNECTIONS} are open");
            continue;
        }
        let target = target.to_owned();
        let open = Arc::clone(&open);
        open.fetch_add(1, Ordering::Relaxed);
        let worker = thread::Builder::new().stack_size(STACK_BYTES).spawn({
            let open = Arc::clone(&open);
            move || {
                if let Err(error) = forward(&caller, &target) {
                    eprintln!("{target}: {error}");
                }
                open.fetch_sub(1, Ordering::Relaxed);
            }
        });
        if let Err(error) = worker {
            open.fetch_sub(1, Ordering::Relaxed);
            eprintln!("starting a thread failed: {error}");
        }
    }
    Ok(())
}

fn forward(caller: &TcpStream, target: &str) -> io::Result<()> {
    let server = TcpStream::connect(target)?;
    for stream in [caller, &server] {
        stream.set_nodelay(true)?;
    }
    thread::scope(|scope| {
        let up =
            thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, || copy(caller, &server))?;
        copy(&server, caller);
        up.join().ok();
        Ok(())
    })
}

/// Copies data until one side closes or resets the connection, and then closes the other side.
fn copy(mut from: &TcpStream, mut to: &TcpStream) {
    io::copy(&mut from, &mut to).ok();
    to.shutdown(Shutdown::Write).ok();
    from.shutdown(Shutdown::Read).ok();
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    #[test]
    fn data_and_the_end_of_a_stream_are_forwarded_both_ways() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let target = server.local_addr().unwrap().to_string();
        let front = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut caller = TcpStream::connect(front.local_addr().unwrap()).unwrap();
        let (inner, _) = front.accept().unwrap();
        let proxy = thread::spawn(move || forward(&inner, &target));
        let (mut served, _) = server.accept().unwrap();

        caller.write_all(b"question").unwrap();
        caller.shutdown(Shutdown::Write).unwrap();
        let mut question = String::new();
        served.read_to_string(&mut question).unwrap();
        served.write_all(b"answer").unwrap();
        drop(served);
        let mut answer = String::new();
        caller.read_to_string(&mut answer).unwrap();

        assert_eq!((question.as_str(), answer.as_str()), ("question", "answer"));
        proxy.join().unwrap().unwrap();
    }
}
