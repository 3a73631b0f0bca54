//! A killed, paused or half-connected node delays only its own keys, and does not get healthy nodes fenced.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use groupcache_e2e::fault::Fault;
use groupcache_e2e::key_value::{Setup, redis_ports, wait_until_healed};
use groupcache_e2e::redis::{Connection, send_within};
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::wait;

use crate::key_value::{LIMIT, STATIC};

/// A write that takes longer has waited for a lease to expire. The staleness bound is 5 s.
const PROMPT: Duration = Duration::from_secs(2);

/// Enough keys that every pair of nodes holds some.
const KEYS: usize = 100;

fn set(port: SocketAddr, key: &str, limit: Duration) -> Result<()> {
    let reply = send_within(port, &["SET", key, "value"], limit)?;
    ensure!(reply == "+OK", "SET {key} at {port}: {reply}");
    Ok(())
}

/// Catches: writes that go to the next owner while reads go to the owner that has just resumed.
#[test]
fn a_set_is_visible_right_after_the_only_owner_was_paused() {
    STATIC.run("set_after_pause", |lan, nodes| {
        let ports = redis_ports(&nodes.nodes);
        thread::scope(|scope| {
            // These writes find the node unresponsive.
            scope.spawn(|| (0..KEYS).try_for_each(|n| set(ports[2], &format!("all:other-{n}"), LIMIT)));
            Fault::Pause(Duration::from_millis(1600)).inject(lan, nodes, 1)?;
            let resumed = Instant::now();
            let mut connection = Connection::open(ports[0], LIMIT)?;
            let mut stored = 0;
            while resumed.elapsed() < STATIC.bound || stored < KEYS {
                let key = format!("one:key-{stored}");
                let replies = [connection.call(&["SET", &key, "fresh"])?, connection.call(&["GET", &key])?];
                ensure!(replies == ["+OK", "=fresh"], "SET and GET of {key}: {replies:?}");
                stored += 1;
            }
            Ok(format!("each of {stored} Sets after a pause was visible at once"))
        })
    });
}

/// Catches: a node whose writes time out during its pause, and which then fences the nodes that it wrote to.
#[test]
fn a_node_that_resumes_does_not_fence_the_healthy_ones() {
    STATIC.run("resume_fences_nobody", |lan, nodes| {
        let ports = redis_ports(&nodes.nodes);
        let is_over = AtomicBool::new(false);
        // The first node's callers may fail. They are many, so that its pause interrupts some writes.
        let write = |node: usize| {
            let mut connection = Connection::open(ports[node], LIMIT)?;
            for n in (0..KEYS).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
                let key = format!("two:key-{node}-{n}");
                let replies = [connection.call(&["SET", &key, "value"])?, connection.call(&["GET", &key])?];
                ensure!(
                    node == 0 || replies == ["+OK", "=value"],
                    "{key} at healthy node {node}: {replies:?}"
                );
            }
            Ok(())
        };
        thread::scope(|scope| {
            let writers = [0, 0, 0, 0, 0, 0, 0, 0, 1, 2].map(|node| scope.spawn(move || write(node)));
            let paused = (0..3).try_for_each(|_| {
                wait_until_healed(&nodes.nodes)?;
                Fault::Pause(Duration::from_secs(2)).inject(lan, nodes, 0)?;
                // A fenced node would notice within this time.
                thread::sleep(STATIC.bound);
                anyhow::Ok(())
            });
            is_over.store(true, Ordering::Relaxed);
            writers.into_iter().try_for_each(|writer| writer.join().expect("a writer panicked")).and(paused)
        })?;
        Ok("no call failed at the healthy nodes during three pauses of another".to_owned())
    });
}

/// Catches: two nodes that fence each other, or that wait for each other again on every write.
#[test]
fn a_broken_link_takes_only_one_of_its_nodes_out_of_service() {
    STATIC.run("broken_link", |lan, nodes| {
        lan.cut_link(0, 1)?;
        let keys = || (0..KEYS).flat_map(|n| [format!("two:key-{n}"), format!("all:key-{n}")]);
        let write_all = |port: &SocketAddr| keys().try_for_each(|key| set(*port, &key, PROMPT));
        let ports = redis_ports(&nodes.nodes);
        wait::until("prompt writes at two nodes", LIMIT, || {
            // Twice, because the writes at one node must not fence the other again.
            let results: Vec<Result<()>> = ports.iter().chain(&ports).map(write_all).collect();
            let serving = (0..3).filter(|node| results[*node].is_ok() && results[node + 3].is_ok());
            ensure!(
                serving.count() >= 2,
                "{:?}",
                results.iter().map(|it| it.as_ref().map_err(ToString::to_string)).collect::<Vec<_>>()
            );
            Ok(())
        })?;
        lan.restore(0)?;
        wait_until_healed(&nodes.nodes)?;
        ports.iter().try_for_each(|port| keys().try_for_each(|key| set(*port, &key, LIMIT)))?;
        Ok("two nodes write promptly while a link is broken, and all three afterwards".to_owned())
    });
}

/// Catches: writes that wait for a node which holds no copy of their key, or for more than one lease.
#[test]
fn only_the_keys_of_a_killed_node_wait() {
    Setup { nodes: 5, ..STATIC }.run("killed_node_waits", |_, nodes| {
        let ports = redis_ports(&nodes.nodes[..4]);
        nodes.nodes[4].process()?.signal("KILL")?;
        let write = |n: usize| {
            let started = Instant::now();
            set(ports[n % ports.len()], &format!("two:key-{n}"), LIMIT).map(|()| started.elapsed())
        };
        let times: Vec<Duration> = thread::scope(|scope| {
            let writers: Vec<_> = (0..KEYS).map(|n| scope.spawn(move || write(n))).collect();
            writers.into_iter().map(|writer| writer.join().expect("a writer panicked")).collect::<Result<_>>()
        })?;
        let prompt = times.iter().filter(|time| **time < PROMPT).count();
        let longest = times.into_iter().max().unwrap_or_default();
        let summary =
            format!("{prompt} of {KEYS} writes did not wait, and the longest took {}", format_time(longest));
        // With two copies on five nodes, the node holds no copy of about 60% of the keys.
        ensure!(prompt >= KEYS * 45 / 100 && longest < STATIC.bound + PROMPT, "{summary}");
        Ok(summary)
    });
}

/// Catches: a restart that blocks the keys of a Replicated group for several leases.
#[test]
fn a_replicated_counter_waits_for_at_most_one_lease_after_a_quick_restart() {
    STATIC.run("quick_restart_waits", |lan, nodes| {
        let ports = redis_ports(&nodes.nodes);
        let is_over = AtomicBool::new(false);
        // Returns the longest time without a successful increment.
        let count = |port: SocketAddr| {
            let mut connection = Connection::open(port, LIMIT)?;
            let mut last = Instant::now();
            let mut longest = Duration::ZERO;
            while !is_over.load(Ordering::Relaxed) {
                if connection.call(&["INCR", "all:counter"])?.starts_with(':') {
                    longest = longest.max(std::mem::replace(&mut last, Instant::now()).elapsed());
                }
            }
            anyhow::Ok(longest.max(last.elapsed()))
        };
        let mut longest = Duration::ZERO;
        for at in 0..STATIC.nodes {
            is_over.store(false, Ordering::Relaxed);
            longest = longest.max(thread::scope(|scope| {
                let counters =
                    [1, 2].map(|next| ports[(at + next) % 3]).map(|port| scope.spawn(move || count(port)));
                let healed = Fault::Kill(Duration::ZERO)
                    .inject(lan, nodes, at)
                    .and_then(|()| wait_until_healed(&nodes.nodes));
                is_over.store(true, Ordering::Relaxed);
                let [first, second] = counters.map(|counter| counter.join().expect("a caller panicked"));
                healed.and(Ok(first?.max(second?)))
            })?);
        }
        let summary = format!("a counter was blocked for {} by a quick restart", format_time(longest));
        ensure!(longest < STATIC.bound + PROMPT, "{summary}");
        Ok(summary)
    });
}
