//! Reading 100 rows that are not cached is faster in one call, which is one query, than one by one.
//!
//! Guarantee: P11.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::postgres;
use groupcache_e2e::scenario::Scenario;

use super::{FeedCluster, LIMIT, ROWS};

const KEYS: usize = 100;
const ROUNDS: usize = 21;

/// Gets these keys with MGET, this many in each command. Returns the time for all.
fn time_of(node: &mut BufReader<TcpStream>, keys: &[String], batch_size: usize) -> Result<Duration> {
    let started = Instant::now();
    for keys in keys.chunks(batch_size) {
        node.get_mut().write_all(format!("MGET {}\r\n", keys.join(" ")).as_bytes())?;
        let expected = format!("*{batch_size}\r\n{}", "$1\r\n7\r\n".repeat(batch_size));
        let mut reply = String::new();
        while reply.len() < expected.len() && expected.starts_with(&reply) && node.read_line(&mut reply)? > 0
        {
        }
        ensure!(reply == expected, "the reply is {reply:?}");
    }
    Ok(started.elapsed())
}

/// Catches: a query for each key of a call. The factor depends on the machine, so it is checked only roughly.
#[test]
fn a_batch_of_a_hundred_rows_is_faster_than_single_gets() {
    let run = || -> Result<String> {
        let cluster = FeedCluster::start_with("feed-many", postgres::start("feed-many-database")?, 1)?;
        let last = ROWS + 2 * KEYS * ROUNDS;
        cluster
            .server
            .client
            .run(&format!("insert into items select n, 7 from generate_series({ROWS}, {last}) n"))?;
        let node = TcpStream::connect(cluster.nodes.nodes[0].redis())?;
        node.set_read_timeout(Some(LIMIT))?;
        let mut node = BufReader::new(node);
        let mut unread = (ROWS..last).map(|key| format!("items:{key}"));
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..ROUNDS {
            for (times, batch_size) in times.iter_mut().zip([KEYS, 1]) {
                times.push(time_of(&mut node, &unread.by_ref().take(KEYS).collect::<Vec<_>>(), batch_size)?);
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
