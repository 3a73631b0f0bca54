//! A blocking connection that sets and gets batches of keys in the protocols of Redis and memcached.
//!
//! It compares every value that it gets with the right one.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Context, ensure};

use crate::compare::protocol::command;
use crate::compare::workloads::capacity::values::{KEY_BYTES, SizedKey, Values};
use crate::compare::workloads::costs::servers::connect;

/// Every entry has a TTL, which costs memory in Redis, but none expires during a run.
pub(super) const TTL_SECONDS: u32 = 3_600;

pub(crate) struct Client {
    stream: BufReader<TcpStream>,
    values: Values,
}

impl Client {
    pub(crate) fn connect(address: SocketAddr, values: Values) -> anyhow::Result<Self> {
        let stream = connect(address)?;
        stream.set_nodelay(true)?;
        Ok(Client { stream: BufReader::with_capacity(64 << 10, stream), values })
    }

    pub(crate) fn redis_set(&mut self, prefix: &str, keys: &[SizedKey]) -> anyhow::Result<()> {
        let ttl = TTL_SECONDS.to_string();
        let ttl = format!("${}\r\n{ttl}\r\n", ttl.len());
        let name_bytes = prefix.len() + KEY_BYTES;
        let mut request = Vec::new();
        for key in keys {
            let value = self.values.of(*key);
            let length = value.len();
            let head = format!("*4\r\n$5\r\nSETEX\r\n${name_bytes}\r\n{prefix}{key}\r\n{ttl}${length}\r\n");
            append(&mut request, &head, value);
        }
        self.send(request)?;
        keys.iter().try_for_each(|_| self.expect("+OK"))
    }

    /// Returns the keys that have no value.
    pub(crate) fn redis_get(&mut self, prefix: &str, keys: &[SizedKey]) -> anyhow::Result<Vec<SizedKey>> {
        let name_bytes = prefix.len() + KEY_BYTES;
        let mut request = format!("*{}\r\n$4\r\nMGET\r\n", keys.len() + 1);
        for key in keys {
            request.push_str(&format!("${name_bytes}\r\n{prefix}{key}\r\n"));
        }
        self.send(request)?;
        self.expect(&format!("*{}", keys.len()))?;
        let mut missing = Vec::new();
        for key in keys {
            if !self.receive_redis_value(*key)? {
                missing.push(*key);
            }
        }
        Ok(missing)
    }

    pub(super) fn send_redis_get(&mut self, prefix: &str, key: SizedKey) -> anyhow::Result<()> {
        self.send(format!("*2\r\n$3\r\nGET\r\n${}\r\n{prefix}{key}\r\n", prefix.len() + KEY_BYTES))
    }

    /// Returns whether the key has a value.
    pub(super) fn receive_redis_value(&mut self, key: SizedKey) -> anyhow::Result<bool> {
        let line = self.line()?;
        if line == "$-1" {
            return Ok(false);
        }
        ensure!(line == format!("${}", self.values.of(key).len()), "the reply for {key} is {line:?}");
        self.check_value(key)?;
        Ok(true)
    }

    pub(super) fn redis_entries(&mut self) -> anyhow::Result<u64> {
        self.send(command(&["DBSIZE"]))?;
        Ok(self.line()?.trim_start_matches(':').parse()?)
    }

    pub(super) fn memcached_set(&mut self, keys: &[SizedKey]) -> anyhow::Result<()> {
        let mut request = Vec::new();
        for key in keys {
            let value = self.values.of(*key);
            append(&mut request, &format!("set {key} 0 {TTL_SECONDS} {}\r\n", value.len()), value);
        }
        self.send(request)?;
        for _ in keys {
            let reply = self.line()?;
            // A full memcached refuses a value if it can evict none of that size. The next read is then a miss.
            ensure!(
                matches!(&*reply, "STORED" | "SERVER_ERROR out of memory storing object"),
                "the reply is {reply:?}"
            );
        }
        Ok(())
    }

    /// Returns the keys that have no value.
    pub(super) fn memcached_get(&mut self, keys: &[SizedKey]) -> anyhow::Result<Vec<SizedKey>> {
        let names: Vec<String> = keys.iter().map(SizedKey::to_string).collect();
        self.send(format!("get {}\r\n", names.join(" ")))?;
        let mut missing = Vec::new();
        let mut line = self.line()?;
        for key in keys {
            if line == format!("VALUE {key} 0 {}", self.values.of(*key).len()) {
                self.check_value(*key)?;
                line = self.line()?;
            } else {
                missing.push(*key);
            }
        }
        ensure!(line == "END", "unexpected reply {line:?}");
        Ok(missing)
    }

    pub(super) fn memcached_entries(&mut self) -> anyhow::Result<u64> {
        self.send("stats\r\n")?;
        let mut entries = None;
        loop {
            let line = self.line()?;
            if let Some(number) = line.strip_prefix("STAT curr_items ") {
                entries = Some(number.parse()?);
            } else if line == "END" {
                return entries.context("memcached does not report curr_items");
            }
        }
    }

    fn send(&mut self, request: impl AsRef<[u8]>) -> anyhow::Result<()> {
        Ok(self.stream.get_mut().write_all(request.as_ref())?)
    }

    fn line(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        ensure!(self.stream.read_line(&mut line)? > 0, "a server has closed a connection");
        line.truncate(line.trim_ascii_end().len());
        Ok(line)
    }

    fn expect(&mut self, wanted: &str) -> anyhow::Result<()> {
        let line = self.line()?;
        ensure!(line == wanted, "the reply is {line:?}, not {wanted:?}");
        Ok(())
    }

    fn check_value(&mut self, key: SizedKey) -> anyhow::Result<()> {
        let value = self.values.of(key);
        let mut received = vec![0; value.len() + "\r\n".len()];
        self.stream.read_exact(&mut received)?;
        ensure!(received.starts_with(value), "the value of {key} is wrong");
        Ok(())
    }
}

fn append(request: &mut Vec<u8>, head: &str, value: &[u8]) {
    request.extend_from_slice(head.as_bytes());
    request.extend_from_slice(value);
    request.extend_from_slice(b"\r\n");
}
