//! The callers of the mix. A read may be refused, but never be wrong; an invalidation must succeed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use groupcache_e2e::node::Node;
use groupcache_e2e::redis::Connection;
use groupcache_e2e::{compressible, http, noise};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

const LARGE_BYTES: usize = 100_000;
const RATIOS: [usize; 3] = [1, 5, 100];

/// What a caller does all the time.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// Loads new values of all sizes.
    Loads,
    /// Asks for a missing key, and in the same call for a large value 999 times.
    ManyHits,
    /// Asks for 1,000 missing keys in one call.
    ManyMisses,
    /// Reads the same 300 large values, each on a connection of its own, so they wait when those have expired.
    Crowd,
    RemoveKeys,
    RemoveTags,
    Sets,
}

impl Kind {
    pub(super) const MIX: [Kind; 15] = [
        Kind::Loads,
        Kind::Loads,
        Kind::Loads,
        Kind::ManyHits,
        Kind::ManyHits,
        Kind::ManyHits,
        Kind::ManyMisses,
        Kind::ManyMisses,
        Kind::ManyMisses,
        Kind::ManyMisses,
        Kind::Crowd,
        Kind::RemoveKeys,
        Kind::RemoveKeys,
        Kind::RemoveTags,
        Kind::Sets,
    ];
}

pub(super) struct Caller<'a> {
    node: &'a Node,
    groups: &'a [String],
    redis: Connection,
    random: u64,
}

impl<'a> Caller<'a> {
    pub(super) fn new(node: &'a Node, groups: &'a [String], seed: u64) -> Result<Self> {
        Ok(Caller {
            node,
            groups,
            redis: Connection::open(node.redis(), TIMEOUT)?,
            random: noise::number(seed),
        })
    }

    pub(super) fn run(&mut self, kind: Kind, is_over: &AtomicBool) -> Result<()> {
        while !is_over.load(Ordering::Relaxed) {
            match kind {
                Kind::Loads => self.load_any_value()?,
                Kind::ManyHits => self.get_many_hits()?,
                Kind::ManyMisses => self.get_many_misses()?,
                Kind::Crowd => self.crowd(is_over)?,
                Kind::RemoveKeys => self.remove_keys()?,
                Kind::RemoveTags => self.remove_tags()?,
                Kind::Sets => self.set()?,
            }
        }
        Ok(())
    }

    pub(super) fn load_large_values(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            let group = self.group();
            let key = self.new_key(group, LARGE_BYTES);
            self.get(&key)?;
        }
        Ok(())
    }

    fn next(&mut self) -> u64 {
        self.random = noise::number(self.random);
        self.random
    }

    fn pick<'b, T>(&mut self, items: &'b [T]) -> &'b T {
        &items[self.next() as usize % items.len()]
    }

    fn group(&mut self) -> &'a str {
        self.pick::<String>(self.groups)
    }

    fn new_key(&mut self, group: &str, bytes: usize) -> String {
        let ratio = *self.pick(&RATIOS);
        format!("{group}:{}", compressible::key(bytes, ratio, self.next()))
    }

    fn new_keys(&mut self, count: usize) -> Vec<String> {
        let group = self.group();
        (0..count).map(|_| self.new_key(group, 200)).collect()
    }

    fn get(&mut self, key: &str) -> Result<()> {
        check_read(key, &self.redis.call(&["GET", key])?)
    }

    fn load_any_value(&mut self) -> Result<()> {
        let group = self.group();
        let bytes = *self.pick(&[200, 2_000, 20_000, LARGE_BYTES]);
        let key = self.new_key(group, bytes);
        self.get(&key)
    }

    fn get_many_hits(&mut self) -> Result<()> {
        let group = self.group();
        let large = self.new_key(group, LARGE_BYTES);
        self.get(&large)?;
        let mut keys = vec![large; 1_000];
        keys[0] = self.new_key(group, 200);
        self.get_many(&keys)
    }

    fn get_many_misses(&mut self) -> Result<()> {
        let keys = self.new_keys(1_000);
        self.get_many(&keys)
    }

    fn get_many(&mut self, keys: &[String]) -> Result<()> {
        let reply = self.call("MGET", keys)?;
        if reply.starts_with('-') {
            return Ok(());
        }
        ensure!(reply == format!("*{}", keys.len()), "MGET: {reply:.200}");
        for key in keys {
            check_read(key, &self.redis.reply()?)?;
        }
        Ok(())
    }

    fn crowd(&mut self, is_over: &AtomicBool) -> Result<()> {
        let mut readers = Vec::new();
        for _ in 0..300 {
            let group = self.group();
            let key = self.new_key(group, LARGE_BYTES) + compressible::SHORT_LIVED;
            readers.push((key, Connection::open(self.node.redis(), TIMEOUT)?));
        }
        while !is_over.load(Ordering::Relaxed) {
            // The node may refuse a client, or disconnect one whose turn to read comes too late.
            readers.retain_mut(|(key, reader)| reader.send(&["GET", key]).is_ok());
            for (key, reader) in &mut readers {
                if let Ok(reply) = reader.reply() {
                    check_read(key, &reply)?;
                }
            }
        }
        Ok(())
    }

    fn remove_keys(&mut self) -> Result<()> {
        let keys = self.new_keys(500);
        let reply = self.call("DEL", &keys)?;
        ensure!(reply.starts_with(':'), "DEL: {reply}");
        Ok(())
    }

    fn remove_tags(&mut self) -> Result<()> {
        let tags: Vec<String> = (0..500).map(|_| format!("{:x}", self.next())).collect();
        let [data, _, _] = self.node.addresses();
        let target = format!("/v1/groups/{}/tags", self.group());
        let headers = format!("Surrogate-Key: {}\r\n", tags.join(" "));
        let response = http::Call::begin("DELETE", data, &target, &headers)?.finish()?;
        ensure!(response.status == 204, "{target}: {response:?}");
        Ok(())
    }

    fn set(&mut self) -> Result<()> {
        let group = self.group();
        let key = self.new_key(group, 2_000);
        let reply = self.redis.call(&["SET", &key, &value(&key)?])?;
        ensure!(reply == "+OK", "SET: {reply}");
        Ok(())
    }

    fn call(&mut self, command: &str, keys: &[String]) -> Result<String> {
        let mut words = vec![command];
        words.extend(keys.iter().map(String::as_str));
        Ok(self.redis.call(&words)?)
    }
}

/// The value of a key that begins with its group.
fn value(key: &str) -> Result<String> {
    compressible::value(key.split_once(':').map_or(key, |(_, key)| key))
}

fn check_read(key: &str, reply: &str) -> Result<()> {
    ensure!(reply.starts_with('-') || reply.strip_prefix('=') == Some(&value(key)?), "{key}: {reply:.200}");
    Ok(())
}
