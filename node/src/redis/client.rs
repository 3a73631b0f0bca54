//! Per-client state, which connection commands modify.

use bytes::Bytes;

use crate::access::{Caller, Denied};
use crate::redis::RedisServer;
use crate::redis::reply::Reply;
use crate::redis::tracking::Tracking;
use crate::redis::transaction::Transactions;

/// The state of one client.
pub(super) struct Client {
    pub(super) id: i64,
    pub(super) name: Bytes,
    /// The version of the protocol: 2 or 3.
    pub(super) version: u8,
    /// The number of the selected database.
    pub(super) database: i32,
    /// The caller, once the client has sent its token.
    pub(super) caller: Option<Caller>,
    pub(super) tracking: Option<Tracking>,
    pub(super) transactions: Transactions,
    /// True once the client has asked to end the connection.
    pub(super) quits: bool,
}

impl Client {
    pub(super) fn new() -> Self {
        let id = i64::from(rand::random::<u32>());
        Client {
            id,
            name: Bytes::new(),
            version: 2,
            database: 0,
            caller: None,
            tracking: None,
            transactions: Transactions::default(),
            quits: false,
        }
    }

    /// True if the client may cache what its current command reads.
    pub(super) fn caches_reads(&self) -> bool {
        self.tracking.as_ref().is_some_and(|tracking| tracking.selection.is_cached())
    }

    /// Checks that the client has sent a token that is still valid, if it must.
    ///
    /// # Errors
    /// If it has not.
    pub(super) fn check_token(&self, server: &RedisServer) -> Result<(), Denied> {
        server.calls.access().verify(self.caller.as_ref())
    }

    /// Identifies the client by its token, which is sent as the password.
    ///
    /// # Errors
    /// If tokens are required, and there is no such token.
    pub(super) fn log_in(&mut self, server: &RedisServer, token: &[u8]) -> Result<(), Reply> {
        let caller = server.calls.access().log_in(token).map_err(|denied| match denied {
            Denied::NotReady => Reply::failure(&denied.into()),
            _ => Reply::error(format!(
                "WRONGPASS invalid username-password pair or user is disabled.{}",
                denied.hint()
            )),
        })?;
        self.caller = Some(caller);
        if let Some(tracking) = &self.tracking {
            tracking.set_caller(caller);
        }
        Ok(())
    }
}
