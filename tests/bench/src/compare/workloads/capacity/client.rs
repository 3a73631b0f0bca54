//! A blocking connection that sets and gets batches of keys in the protocols of Redis and memcached.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Context, ensure};

use crate::compare::protocol::command;
use crate::compare::workloads::capacity::source::SizedKey;
use crate::compare::workloads::costs::servers::connect;

/// Every entry has a TTL, which costs memory in Redis, but none expires during a run.
pub(super) const TTL_SECONDS: u32 = 3_600;

pub(crate) struct Client(BufReader<TcpStream>);

impl Client {
    pub(crate) fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        let stream = connect(address)?;
        stream.set_nodelay(true)?;
        Ok(Client(BufReader::with_capacity(64 << 10, stream)))
    }

    pub(crate) fn redis_set(&mut self, prefix: &str, keys: &[SizedKey]) -> anyhow::Result<()> {
        let ttl = TTL_SECONDS.to_string();
        let set = |key: &SizedKey| command(&["SETEX", &format!("{prefix}{key}"), &ttl, &value(key)]);
        self.send(&keys.iter().map(set).collect::<String>())?;
        keys.iter().try_for_each(|_| self.expect("+OK"))
    }

    /// Returns the keys that have no value.
    pub(crate) fn redis_get(&mut self, prefix: &str, keys: &[SizedKey]) -> anyhow::Result<Vec<SizedKey>> {
        let names: Vec<String> = keys.iter().map(|key| format!("{prefix}{key}")).collect();
        let words: Vec<&str> = ["MGET"].into_iter().chain(names.iter().map(String::as_str)).collect();
        self.send(&command(&words))?;
        self.expect(&format!("*{}", keys.len()))?;
        let mut missing = Vec::new();
        for key in keys {
            let line = self.line()?;
            if line == "$-1" {
                missing.push(*key);
            } else {
                ensure!(line == format!("${}", key.value_bytes), "the reply for {key} is {line:?}");
                self.skip_value(key)?;
            }
        }
        Ok(missing)
    }

    pub(super) fn redis_entries(&mut self) -> anyhow::Result<u64> {
        self.send(&command(&["DBSIZE"]))?;
        Ok(self.line()?.trim_start_matches(':').parse()?)
    }

    pub(super) fn memcached_set(&mut self, keys: &[SizedKey]) -> anyhow::Result<()> {
        let set =
            |key: &SizedKey| format!("set {key} 0 {TTL_SECONDS} {}\r\n{}\r\n", key.value_bytes, value(key));
        self.send(&keys.iter().map(set).collect::<String>())?;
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
        self.send(&format!("get {}\r\n", names.join(" ")))?;
        let mut missing = Vec::new();
        let mut line = self.line()?;
        for key in keys {
            if line == format!("VALUE {key} 0 {}", key.value_bytes) {
                self.skip_value(key)?;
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

    fn send(&mut self, text: &str) -> anyhow::Result<()> {
        Ok(self.0.get_mut().write_all(text.as_bytes())?)
    }

    fn line(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        ensure!(self.0.read_line(&mut line)? > 0, "a server has closed a connection");
        line.truncate(line.trim_ascii_end().len());
        Ok(line)
    }

    fn expect(&mut self, wanted: &str) -> anyhow::Result<()> {
        let line = self.line()?;
        ensure!(line == wanted, "the reply is {line:?}, not {wanted:?}");
        Ok(())
    }

    fn skip_value(&mut self, key: &SizedKey) -> anyhow::Result<()> {
        Ok(self.0.read_exact(&mut vec![0; key.value_bytes + "\r\n".len()])?)
    }
}

fn value(key: &SizedKey) -> String {
    "v".repeat(key.value_bytes)
}
