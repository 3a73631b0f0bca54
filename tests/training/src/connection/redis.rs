//! Calls over the Redis protocol.

use std::mem;
use std::net::SocketAddr;

use anyhow::{Context, Result, bail};
use groupcache_launcher::redis::{Rest, command};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::call::{Call, Operation};
use crate::connection::socket::{self, Socket};
use crate::security::Security;

/// What rate limiters run.
const SCRIPT: &[u8] = b"local count = redis.call('INCR', KEYS[1]) \
    if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end \
    return {count, redis.call('PTTL', KEYS[1])}";

pub(crate) struct Redis {
    socket: BufReader<Box<dyn Socket>>,
    /// The commands that have not been sent, and their number.
    output: Vec<u8>,
    commands: usize,
}

impl Redis {
    pub(super) async fn open(address: SocketAddr, security: Option<&Security>) -> Result<Self> {
        let socket = BufReader::new(socket::connect(address, security).await?);
        let mut redis = Self { socket, output: Vec::new(), commands: 0 };
        if let Some(security) = security {
            redis.push_command(&[b"AUTH", security.token.as_bytes()]);
        }
        redis.push_command(&[b"HELLO", if rand::random() { b"2" } else { b"3" }]);
        redis.flush().await?;
        Ok(redis)
    }

    pub(super) fn push(&mut self, call: &Call) -> Result<()> {
        let prefix = format!("{}:", call.group.name);
        let key = [prefix.as_bytes(), call.key.as_bytes()].concat();
        match (call.operation, call.ttl) {
            (Operation::Get, _) => self.push_command(&[b"GET", &key]),
            (Operation::GetMany, _) => {
                let keys: Vec<_> = call.keys().iter().map(|key| [prefix.as_bytes(), key].concat()).collect();
                let mut words = vec![b"MGET".as_slice()];
                words.extend(keys.iter().map(Vec::as_slice));
                self.push_command(&words);
            }
            (Operation::Set, None) => self.push_command(&[b"SET", &key, &call.value()]),
            (Operation::Set, Some(ttl)) => {
                self.push_command(&[
                    b"SET",
                    &key,
                    &call.value(),
                    b"EX",
                    ttl.as_secs().to_string().as_bytes(),
                ]);
            }
            (Operation::Remove, _) => self.push_command(&[b"DEL", &key]),
            (Operation::Add, _) => self.push_command(&[b"INCR", &key]),
            (Operation::Lock, _) => self.push_command(&[b"SET", &key, &call.value(), b"NX", b"PX", b"500"]),
            (Operation::Script, _) => self.push_command(&[b"EVAL", SCRIPT, b"1", &key, b"60000"]),
            (other, _) => bail!("the Redis port has no {other:?}"),
        }
        Ok(())
    }

    fn push_command(&mut self, words: &[&[u8]]) {
        self.commands += 1;
        self.output.extend(command(words));
    }

    /// Sends the commands and reads all replies. Fails if one is an error.
    pub(super) async fn flush(&mut self) -> Result<()> {
        self.socket.write_all(&mem::take(&mut self.output)).await?;
        self.socket.flush().await?;
        let mut missing = mem::take(&mut self.commands);
        let mut error = None;
        while missing > 0 {
            missing -= 1;
            let mut line = String::new();
            self.socket.read_line(&mut line).await?;
            match Rest::after(&line).context("the node has disconnected")? {
                Rest::Elements(elements) => missing += elements,
                Rest::Bytes(bytes) => {
                    self.socket.read_exact(&mut vec![0; bytes]).await?;
                }
                Rest::Nothing if line.starts_with('-') => error = Some(line[1..].trim_end().to_owned()),
                Rest::Nothing => {}
            }
        }
        match error {
            Some(error) => bail!("{error}"),
            None => Ok(()),
        }
    }
}
