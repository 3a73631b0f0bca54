//! Rows that are not cached: 100 in one call, which is one query, and one by one.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::postgres;
use groupcache_e2e::scenario::Scenario;

use super::{Fed, LIMIT, ROWS};

const KEYS: usize = 100;
const ROUNDS: usize = 21;

/// Gets these keys with MGET, so many in each command. Returns the time for all.
fn time_of(node: &mut BufReader<TcpStream>, keys: &[String], at_once: usize) -> Result<Duration> {
    let began = Instant::now();
    for keys in keys.chunks(at_once) {
        node.get_mut().write_all(format!("MGET {}\r\n", keys.join(" ")).as_bytes())?;
        let (expected, mut reply) =
            (format!("*{at_once}\r\n{}", "$1\r\n7\r\n".repeat(at_once)), String::new());
        while reply.len() < expected.len() && expected.starts_with(&reply) && node.read_line(&mut reply)? > 0
        {
        }
        ensure!(reply == expected, "the reply is {reply:?}");
    }
    Ok(began.elapsed())
}

/// Catches: a query for each key of a call. The factor depends on the machine, so it is checked only roughly.
#[test]
fn a_hundred_rows_in_one_call_are_quicker_than_one_by_one() {
    let run = || -> Result<String> {
        let fed = Fed::start_with("feed-many", postgres::start("feed-many-database")?, 1)?;
        let last = ROWS + 2 * KEYS * ROUNDS;
        fed.server
            .client
            .run(&format!("insert into items select n, 7 from generate_series({ROWS}, {last}) n"))?;
        let node = TcpStream::connect(fed.nodes.nodes[0].redis())?;
        node.set_read_timeout(Some(LIMIT))?;
        let (mut node, mut unread) = (BufReader::new(node), (ROWS..last).map(|key| format!("items:{key}")));
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..ROUNDS {
            for (times, at_once) in times.iter_mut().zip([KEYS, 1]) {
                times.push(time_of(&mut node, &unread.by_ref().take(KEYS).collect::<Vec<_>>(), at_once)?);
            }
        }
        let [together, singly] = times.map(|mut times| {
            times.sort();
            times[ROUNDS / 2].as_secs_f64() * 1_000.0
        });
        let factor = singly / together;
        let summary = format!(
            "{KEYS} rows in one call take {together:.1} ms, one by one {singly:.1} ms: {factor:.1} x"
        );
        ensure!(factor > 2.0, "{summary}");
        Ok(summary)
    };
    let scenario = Scenario::begin("postgres::feed::many");
    scenario.end(&run().unwrap());
}
