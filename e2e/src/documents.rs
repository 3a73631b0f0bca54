//! An HTTP source of JSON documents that resemble each other, and a reader that checks every value against it.
//!
//! The key `orders-7` is a document of the kind `orders`. Each kind has other field names, and none occurs twice in a
//! document, so documents compress well only with a dictionary for their kind.

use std::collections::HashMap;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::http::{self, Connection, Response};
use crate::noise;

/// The content type of every document.
pub const CONTENT_TYPE: &str = "application/json";

/// The kinds of documents.
pub const KINDS: [&str; 2] = ["orders", "profiles"];

/// The number of different tags.
const TAGS: u64 = 20;

/// The number of values that a field can have.
const CHOICES: u64 = 256;

const LIMIT: Duration = Duration::from_secs(60);

/// The running source, until the process ends.
#[derive(Clone, Debug)]
pub struct Documents {
    address: SocketAddr,
    shared: Arc<SourceState>,
}

#[derive(Debug)]
struct SourceState {
    /// By kind and field, the text of each choice. A debug build would be slow to format them for each document.
    fields: HashMap<&'static str, Vec<Vec<String>>>,
    /// The number of changes, by key.
    editions: Mutex<HashMap<String, u64>>,
    loads: AtomicU64,
}

impl Documents {
    /// Starts a source whose documents have this many fields, of about 25 bytes each.
    ///
    /// # Errors
    /// When no port is free.
    pub fn start(fields: u64) -> Result<Self> {
        let fields_of = |kind| (0..fields).map(|field| choices(noise::seed(kind) ^ field)).collect();
        let shared = Arc::new(SourceState {
            fields: KINDS.into_iter().map(|kind| (kind, fields_of(kind))).collect(),
            editions: Mutex::default(),
            loads: AtomicU64::new(0),
        });
        let handler = Arc::clone(&shared);
        let address =
            http::serve(Ipv4Addr::LOCALHOST.into(), move |key, stream| handler.answer(key, stream))?;
        Ok(Self { address, shared })
    }

    /// The URL for a loader of the kind `http`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}/{{key}}", self.address)
    }

    /// The current document of a key.
    ///
    /// # Errors
    /// When the key has no known kind.
    pub fn value(&self, key: &str) -> Result<String> {
        self.shared.value(key)
    }

    /// Gives a key another document.
    pub fn change(&self, key: &str) {
        *self.shared.editions().entry(key.to_owned()).or_default() += 1;
    }

    /// Loads so far.
    #[must_use]
    pub fn loads(&self) -> u64 {
        self.shared.loads.load(Ordering::Relaxed)
    }

    /// Connects to the data port of a node that loads from here.
    ///
    /// # Errors
    /// When there is no connection.
    pub fn reader(&self, node: SocketAddr) -> Result<Reader<'_>> {
        Ok(Reader { source: self, connection: Connection::open(node, LIMIT, LIMIT)? })
    }
}

/// The tag of a key's documents.
#[must_use]
pub fn tag(key: &str) -> String {
    format!("shelf-{}", noise::seed(key) % TAGS)
}

impl SourceState {
    fn editions(&self) -> MutexGuard<'_, HashMap<String, u64>> {
        self.editions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn value(&self, key: &str) -> Result<String> {
        let kind = key.split('-').next().unwrap_or_default();
        let fields = self.fields.get(kind).with_context(|| format!("{key} has no known kind"))?;
        let edition = self.editions().get(key).copied().unwrap_or(0);
        let mut value = format!(r#"{{"id":"{key}","edition":{edition}"#);
        let mut random = noise::seed(&value);
        for choices in fields {
            random = noise::number(random);
            value.push_str(&choices[(random % CHOICES) as usize]);
        }
        value.push('}');
        Ok(value)
    }

    fn answer(&self, key: &str, stream: &mut TcpStream) -> Result<()> {
        self.loads.fetch_add(1, Ordering::Relaxed);
        let value = self.value(key)?;
        let headers = format!("Content-Type: {CONTENT_TYPE}\r\nCache-Tag: {}\r\n", tag(key));
        let response = format!("HTTP/1.1 200 OK\r\n{headers}Content-Length: {}\r\n\r\n{value}", value.len());
        Ok(stream.write_all(response.as_bytes())?)
    }
}

/// A field with each of its values: counts, flags, dates or words.
fn choices(seed: u64) -> Vec<String> {
    let name = word(seed, 13);
    let value = |choice: u64| match noise::number(seed) % 4 {
        0 => (choice * 37).to_string(),
        1 => choice.is_multiple_of(2).to_string(),
        2 => format!(r#""2024-{:02}-{:02}""#, 1 + choice % 12, 1 + choice / 12),
        _ => format!(r#""{}""#, word(noise::number(seed) ^ choice, 10)),
    };
    (0..CHOICES).map(|choice| format!(r#","{name}":{}"#, value(choice))).collect()
}

fn word(seed: u64, letters: u64) -> String {
    let letter = |at| char::from(b'a' + (noise::number(noise::number(seed) ^ at) % 26) as u8);
    (0..letters).map(letter).collect()
}

/// A connection to a node.
#[derive(Debug)]
pub struct Reader<'a> {
    source: &'a Documents,
    connection: Connection,
}

impl Reader<'_> {
    /// Gets a key, which is loaded if necessary.
    ///
    /// # Errors
    /// Unless the node answers with the current document and its content type.
    pub fn read(&mut self, group: &str, key: &str) -> Result<()> {
        let response = self.request(group, key, "")?;
        self.check(key, &response)
    }

    /// Gets a key without loading it. Returns whether it is cached.
    ///
    /// # Errors
    /// When the node answers with anything but the current document and its content type, or a miss.
    pub fn is_cached(&mut self, group: &str, key: &str) -> Result<bool> {
        let response = self.request(group, key, "Cache-Control: only-if-cached\r\n")?;
        if response.status == 504 {
            return Ok(false);
        }
        self.check(key, &response).map(|()| true)
    }

    /// Sends a GET with these headers, which are complete lines.
    ///
    /// # Errors
    /// When there is no response.
    pub fn request(&mut self, group: &str, key: &str, headers: &str) -> Result<Response> {
        let headers = format!("{headers}groupcache-timeout-ms: 20000\r\n");
        self.connection.send("GET", &format!("/v1/groups/{group}/keys/{key}"), &headers, "")?;
        self.connection.receive()
    }

    /// A header of the last response.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.connection.header(name)
    }

    fn check(&self, key: &str, response: &Response) -> Result<()> {
        let expected = self.source.value(key)?;
        ensure!(response.status == 200 && response.body == expected, "{response:?} instead of {expected}");
        let content_type = self.header("content-type");
        ensure!(content_type == Some(CONTENT_TYPE), "{key} has the content type {content_type:?}");
        Ok(())
    }
}
