//! Per-client state, which connection commands modify.

use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};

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

    /// Checks that the client has sent its token, if it must.
    ///
    /// # Errors
    /// If it has not.
    pub(super) fn check_token(&self, server: &RedisServer) -> Result<(), Denied> {
        if self.caller.is_some() {
            return Ok(());
        }
        server.calls.access().identify(&HeaderMap::new()).map(drop)
    }

    /// Like [`Self::authenticate`], with a user name. If tokens are not used, the default user may have any password,
    /// as in Redis.
    pub(super) fn log_in(&mut self, server: &RedisServer, user: &[u8], token: &Bytes) -> Result<(), Reply> {
        if user == b"default" && matches!(server.calls.access().identify(&HeaderMap::new()), Ok(None)) {
            return Ok(());
        }
        self.authenticate(server, token)
    }

    /// Identifies the client by its token, which is sent as the password. The user name may be any.
    ///
    /// # Errors
    /// If there is no such token, or tokens are not used.
    pub(super) fn authenticate(&mut self, server: &RedisServer, token: &Bytes) -> Result<(), Reply> {
        let wrong = || Reply::error("WRONGPASS invalid username-password pair or user is disabled.");
        let header = HeaderValue::from_bytes(&[b"Bearer ", &**token].concat()).map_err(|_| wrong())?;
        match server.calls.access().identify(&HeaderMap::from_iter([(AUTHORIZATION, header)])) {
            Ok(Some(caller)) => {
                self.caller = Some(caller);
                Ok(())
            }
            Ok(None) => Err(Reply::error(
                "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
            )),
            Err(denied @ Denied::NotReady) => Err(Reply::failure(&denied.into())),
            Err(_) => Err(wrong()),
        }
    }
}
