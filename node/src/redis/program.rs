//! Encodes the commands that run at their key's primary, and their results.
//!
//! The encoding is postcard, so a released type may only gain enum variants, at the end. A primary that cannot decode a
//! program leaves it to the origin.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::redis::reply::Reply;
use crate::redis::watch::KeyState;

/// A longer program runs at the origin. Its arguments are then about as large as the value that it would save sending.
const MAX_PROGRAM_BYTES: usize = 256 << 10;

/// Enough for a command with short arguments.
const INITIAL_CAPACITY: usize = 128;

/// Deeper than the reply of a script in a transaction can be.
const MAX_DEPTH: usize = 128;

/// A task, with the state of its client that it depends on.
#[derive(Serialize, Deserialize)]
pub(super) struct Code<'a> {
    pub(super) database: i32,
    pub(super) tracks: bool,
    #[serde(borrow)]
    pub(super) task: Task<'a>,
}

/// What to do with the key. Scripts come with their text, because each node has its own script cache.
#[derive(Serialize, Deserialize)]
pub(super) enum Task<'a> {
    /// Its output is a [`KeyState`]. That of the others is an [`Output`].
    Watch,
    Command(#[serde(borrow)] Vec<&'a [u8]>),
    Transaction {
        watched: Option<KeyState>,
        #[serde(borrow)]
        commands: Vec<Vec<&'a [u8]>>,
    },
}

impl Task<'_> {
    pub(super) fn is_too_long(&self) -> bool {
        let commands = match self {
            Task::Watch => &[],
            Task::Command(words) => std::slice::from_ref(words),
            Task::Transaction { commands, .. } => commands.as_slice(),
        };
        commands.iter().flatten().map(|word| size_of::<Bytes>() + word.len()).sum::<usize>()
            > MAX_PROGRAM_BYTES
    }
}

/// The words of a command, for a [`Task`].
pub(super) fn slices(words: &[Bytes]) -> Vec<&[u8]> {
    words.iter().map(|word| &word[..]).collect()
}

/// The result of a command or a transaction.
#[derive(Serialize, Deserialize)]
pub(super) struct Output<'a> {
    #[serde(borrow)]
    pub(super) reply: Vec<Token<'a>>,
    /// The size of the values in the reply.
    pub(super) bytes: usize,
    /// The names under which the client may keep a value, and for how long.
    #[serde(borrow)]
    pub(super) copies: Vec<(&'a [u8], Duration)>,
    /// True if the key had a value before.
    pub(super) existed: bool,
    pub(super) has_written: bool,
}

/// A part of a reply. A nested type would let a peer choose how deeply the decoder recurses.
#[derive(Serialize, Deserialize)]
pub(super) enum Token<'a> {
    Status(&'a str),
    Error(&'a str),
    Integer(i64),
    Bulk(&'a [u8]),
    Nil,
    NilArray,
    /// So many items follow.
    Array(usize),
}

/// Flattens a reply; `None` for the kinds that no command on a key returns.
pub(super) fn to_tokens(reply: &Reply) -> Option<Vec<Token<'_>>> {
    let mut tokens = Vec::new();
    let mut remaining = vec![reply];
    while let Some(reply) = remaining.pop() {
        tokens.push(match reply {
            Reply::Simple(text) => Token::Status(text),
            Reply::Status(text) => Token::Status(text),
            Reply::Error(text) => Token::Error(text),
            Reply::Integer(number) => Token::Integer(*number),
            Reply::Bulk(bytes) => Token::Bulk(bytes),
            Reply::Nil => Token::Nil,
            Reply::NilArray => Token::NilArray,
            Reply::Array(items) => {
                remaining.extend(items.iter().rev());
                Token::Array(items.len())
            }
            Reply::ArrayOf(_) | Reply::Encoded(_) | Reply::Map(_) | Reply::Push(_) => return None,
        });
    }
    Some(tokens)
}

/// The reverse of [`to_tokens`].
pub(super) fn from_tokens(tokens: &[Token<'_>]) -> Option<Reply> {
    next_reply(&mut tokens.iter(), 0)
}

fn next_reply(tokens: &mut std::slice::Iter<'_, Token<'_>>, depth: usize) -> Option<Reply> {
    Some(match *tokens.next()? {
        Token::Status(text) => Reply::Status(text.to_owned()),
        Token::Error(text) => Reply::error(text),
        Token::Integer(number) => Reply::Integer(number),
        Token::Bulk(bytes) => Reply::Bulk(Bytes::copy_from_slice(bytes)),
        Token::Nil => Reply::Nil,
        Token::NilArray => Reply::NilArray,
        Token::Array(_) if depth == MAX_DEPTH => return None,
        Token::Array(items) => {
            Reply::Array((0..items).map(|_| next_reply(tokens, depth + 1)).collect::<Option<_>>()?)
        }
    })
}

pub(super) fn encode(message: &impl Serialize) -> Option<Bytes> {
    postcard::to_extend(message, Vec::with_capacity(INITIAL_CAPACITY)).ok().map(Bytes::from)
}

pub(super) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}
