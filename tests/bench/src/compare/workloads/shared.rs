//! Many callers that share one connection to the Redis port, as with ioredis or Lettuce, while some Gets miss.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::ensure;

use crate::compare::Bench;
use crate::compare::protocol::{Protocol, command};
use crate::compare::rounds::{self, Workload};
use crate::compare::workloads::wire::{server_system, start_node};
use crate::driver::loader::{SLOW_LOAD, SLOW_PREFIX};
use crate::driver::timed;
use crate::keys;

/// Each caller sends its next Get when it has the reply to the last one.
const CALLERS: usize = 500;

/// One in this many Gets is for a key that has to be loaded.
const MISS_EVERY: usize = 100;

pub(super) fn measure(bench: &Bench) -> anyhow::Result<Workload> {
    let (node, _, address) = start_node(bench.settings.keys, &[])?;
    let system = |(name, misses)| {
        let mut stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        let round = move |length| timed(length, |stop| call(&mut stream, &bench.order, misses, stop));
        anyhow::Ok(server_system(name, &node.program, round))
    };
    let hits = "only hits";
    let misses = format!("1 % misses of {} ms", SLOW_LOAD.as_millis());
    let mut systems = [system((&*misses, true))?, system((hits, false))?];
    let name = format!("Get over the Redis protocol, {CALLERS} callers on one connection");
    rounds::measure(&name, "requests/s", &mut systems, &[hits], bench.rounds())
}

/// Gets keys until the time is up, and waits for the last replies. Returns their number.
fn call(stream: &mut TcpStream, order: &[u32], misses: bool, stop: &AtomicBool) -> anyhow::Result<u64> {
    let index = |number: usize| order[number % order.len()];
    let request = |number: usize| match misses && number.is_multiple_of(MISS_EVERY) {
        true => {
            let key = format!("{}:{SLOW_PREFIX}{}", keys::GROUP, keys::name(index(number) as usize));
            command(&["GET", &key]).into_bytes()
        }
        false => Protocol::Redis.gets(&[index(number)]),
    };
    let mut sent = 0;
    let mut answered = 0;
    let mut arrived = Vec::new();
    let mut buffer = vec![0; 64 << 10];
    loop {
        if !stop.load(Ordering::Relaxed) {
            stream.write_all(&(sent..answered + CALLERS).flat_map(request).collect::<Vec<u8>>())?;
            sent = answered + CALLERS;
        } else if answered == sent {
            return Ok(answered as u64);
        }
        let more = stream.read(&mut buffer)?;
        ensure!(more > 0, "the node has closed the connection");
        arrived.extend_from_slice(&buffer[..more]);
        let mut rest = &arrived[..];
        while let Some((value, end)) = Protocol::Redis.value(rest)? {
            ensure!(keys::is_value_of(&rest[value], index(answered) as usize), "reply {answered} is wrong");
            (rest, answered) = (&rest[end..], answered + 1);
        }
        arrived = rest.to_vec();
    }
}
