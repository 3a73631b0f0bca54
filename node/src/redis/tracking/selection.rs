//! Decides which reads of a client are tracked: the options OPTIN and OPTOUT, and CLIENT CACHING.

/// Which reads a client may cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    All,
    /// Only those after CLIENT CACHING YES.
    OptIn,
    /// All but those after CLIENT CACHING NO.
    OptOut,
}

/// The argument of CLIENT CACHING.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::redis) enum Caching {
    Yes,
    No,
}

/// The mode of a client, and what it has said about its current command.
#[derive(Debug)]
pub(in crate::redis) struct Selection {
    mode: Mode,
    caching: Option<Caching>,
    follows_client_command: bool,
}

impl Selection {
    pub(super) fn new(mode: Mode) -> Self {
        Selection { mode, caching: None, follows_client_command: false }
    }

    pub(in crate::redis) fn set_caching(&mut self, caching: Caching) {
        self.caching = Some(caching);
    }

    /// Notes that a command has arrived. As in Redis, CLIENT CACHING applies to the next command other than CLIENT. If
    /// that is MULTI, or if it is itself part of a transaction, it applies until the transaction ends.
    pub(in crate::redis) fn note_command(&mut self, name: &[u8], is_in_transaction: bool) {
        if !self.follows_client_command && !is_in_transaction {
            self.caching = None;
        }
        self.follows_client_command = name.eq_ignore_ascii_case(b"client");
    }

    /// True if the client may cache what its current command reads.
    pub(in crate::redis) fn is_cached(&self) -> bool {
        match self.mode {
            Mode::All => true,
            Mode::OptIn => self.caching == Some(Caching::Yes),
            Mode::OptOut => self.caching != Some(Caching::No),
        }
    }
}
