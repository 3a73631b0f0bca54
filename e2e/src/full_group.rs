//! An application that fills a key-value group with pages, and keeps using its sessions and locks.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::key_value::Group;
use crate::redis::Connection;
use crate::wait;

/// The size of a page.
pub const PAGE_BYTES: usize = 4000;

const SESSIONS: usize = 150;
const LOCKS: usize = 50;

/// The pages that are written between two uses of each session and lock.
const PAGES_PER_STEP: usize = 25;

/// The pause between steps that run in the background. It leaves the nodes CPU time for their leases.
const PAUSE: Duration = Duration::from_millis(50);

/// The number of commands that are sent before their replies are read.
const PIPELINE: usize = 50;

/// How long commands are retried while nodes restart or fail over.
const LIMIT: Duration = Duration::from_secs(60);

/// A Redis client of one group. Its commands must be safe to repeat.
#[derive(Debug)]
pub struct Application {
    group: Group,
    ports: Vec<SocketAddr>,
    /// The number of pages that were written.
    pages: usize,
    /// The sessions that were found missing.
    lost: BTreeSet<String>,
}

impl Application {
    /// A client of the nodes with these Redis ports.
    #[must_use]
    pub fn new(group: Group, ports: Vec<SocketAddr>) -> Self {
        Application { group, ports, pages: 0, lost: BTreeSet::new() }
    }

    /// The keys of this kind with these numbers.
    #[must_use]
    pub fn keys(&self, kind: &str, numbers: Range<usize>) -> Vec<String> {
        numbers.map(|number| format!("{}:{kind}-{number:06}", self.group.name)).collect()
    }

    /// Runs a command on each key at one node, or at the next if that fails. Returns the replies, among which the only
    /// error is `OOM`.
    ///
    /// # Errors
    /// When no node answers in time.
    pub fn call(
        &self,
        mut node: usize,
        command: &str,
        keys: &[String],
        arguments: &[&str],
    ) -> Result<Vec<String>> {
        let mut replies = Vec::new();
        wait::until(&format!("replies to {command}"), LIMIT, || {
            let port = self.ports[node % self.ports.len()];
            node += 1;
            let mut connection = Connection::open(port, LIMIT)?;
            for keys in keys[replies.len()..].chunks(PIPELINE) {
                keys.iter().try_for_each(|key| connection.send(&[&[command, key], arguments].concat()))?;
                for key in keys {
                    let reply = connection.reply()?;
                    ensure!(!reply.starts_with('-') || reply.starts_with("-OOM"), "{key} at {port}: {reply}");
                    replies.push(reply);
                }
            }
            Ok(())
        })?;
        Ok(replies)
    }

    /// The keys that do not have this value at a node.
    ///
    /// # Errors
    /// As [`Application::call`].
    pub fn lacking(&self, node: usize, keys: &[String], value: &str) -> Result<Vec<String>> {
        let replies = keys.iter().zip(self.call(node, "GET", keys, &[])?);
        Ok(replies
            .filter(|(_, reply)| reply.strip_prefix('=') != Some(value))
            .map(|(key, _)| key.clone())
            .collect())
    }

    /// Writes new pages, and returns those that were accepted.
    ///
    /// # Errors
    /// As [`Application::call`].
    pub fn write_pages(&mut self, count: usize) -> Result<Vec<String>> {
        let keys = self.keys("page", self.pages..self.pages + count);
        let replies = self.call(self.pages, "SET", &keys, &[&page()])?;
        self.pages += count;
        Ok(keys.into_iter().zip(replies).filter(|(_, reply)| reply == "+OK").map(|(key, _)| key).collect())
    }

    /// All pages that were written, whether or not they were accepted.
    #[must_use]
    pub fn pages(&self) -> Vec<String> {
        self.keys("page", 0..self.pages)
    }

    /// Creates the sessions, and takes the locks.
    ///
    /// # Errors
    /// When one is not stored.
    pub fn log_in(&mut self) -> Result<()> {
        self.lost.clear();
        let keys = [self.keys("session", 0..SESSIONS), self.keys("lock", 0..LOCKS)].concat();
        let replies = self.call(0, "SET", &keys, &["first", "EX", "3600"])?;
        ensure!(replies.iter().all(|reply| reply == "+OK"), "{replies:?}");
        Ok(())
    }

    /// Writes this many pages while it uses the sessions and locks.
    ///
    /// # Errors
    /// As [`Application::call`].
    pub fn work(&mut self, pages: usize) -> Result<()> {
        (0..pages.div_ceil(PAGES_PER_STEP)).try_for_each(|_| self.step())
    }

    /// Like [`Application::work`], until the flag is set.
    ///
    /// # Errors
    /// As [`Application::call`].
    pub fn work_until(&mut self, is_over: &AtomicBool) -> Result<()> {
        while !is_over.load(Ordering::Relaxed) {
            self.step()?;
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// Each session is read at one node only, so that most reads are hits of hot copies. A lock is used
    /// only by attempts to take it.
    fn step(&mut self) -> Result<()> {
        // A page that was read once must not outrank a new entry.
        let pages = self.write_pages(PAGES_PER_STEP)?;
        self.call(0, "GET", &pages, &[])?;
        let sessions = self.keys("session", 0..SESSIONS);
        for (node, sessions) in sessions.chunks(SESSIONS.div_ceil(self.ports.len())).enumerate() {
            self.lost.extend(self.lacking(node, sessions, "first")?);
        }
        self.call(self.pages, "SET", &self.keys("lock", 0..LOCKS), &["second", "NX"]).map(drop)
    }

    /// Checks that every session was always found, and that every lock has its first holder.
    ///
    /// # Errors
    /// When one was lost.
    pub fn ensure_nothing_in_use_is_lost(&self, when: &str) -> Result<()> {
        let locks = self.lacking(0, &self.keys("lock", 0..LOCKS), "first")?;
        ensure!(
            self.lost.is_empty() && locks.is_empty(),
            "{when}, {} of {SESSIONS} sessions and {} of {LOCKS} locks of the group {} are lost",
            self.lost.len(),
            locks.len(),
            self.group.name
        );
        Ok(())
    }
}

/// The value of every page.
#[must_use]
pub fn page() -> String {
    "p".repeat(PAGE_BYTES)
}
