//! Tells which words of a command are keys.

use bytes::Bytes;

/// Stands for the hashes of all keys.
pub(super) const EVERYTHING: u64 = 0;

/// The words of a command that are keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keys {
    None,
    /// The word after the name.
    First,
    /// The word after a script and the number of its keys, unless that is 0.
    Script,
    /// All words after the name.
    All,
    /// The same, without the value after each.
    EverySecond,
    /// The whole keyspace.
    Everything,
}

impl Keys {
    pub(super) fn of(self, words: &[Bytes]) -> impl Iterator<Item = &Bytes> {
        let (words, step) = match self {
            Keys::None | Keys::Everything => (&[][..], 1),
            Keys::First => (&words[1..2], 1),
            Keys::Script if *words[2] == *b"0" => (&[][..], 1),
            Keys::Script => (&words[3..4], 1),
            Keys::All => (&words[1..], 1),
            Keys::EverySecond => (&words[1..], 2),
        };
        words.iter().step_by(step)
    }

    /// The positions of the first and the last key, and the step between keys, as in a reply to COMMAND.
    pub(super) fn positions(self) -> [i64; 3] {
        match self {
            Keys::None | Keys::Everything | Keys::Script => [0, 0, 0],
            Keys::First => [1, 1, 1],
            Keys::All => [1, -1, 1],
            Keys::EverySecond => [1, -1, 2],
        }
    }
}
