//! Why a call over a stream has failed, and whether the peer can have received it.

use std::io;
use std::sync::Arc;

use groupcache_cluster::peer::PeerError;
use groupcache_process::causes::causes;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StreamError {
    /// The call was not sent, because nothing listens at the peer's address.
    ConnectionRefused,
    /// The call was not sent, because the stream could not be opened for this other reason.
    NotConnected(Arc<str>),
    /// The stream has ended, or the peer is silent. It may have received the call.
    Broken(Arc<str>),
    /// The peer may have received the call.
    DeadlineExceeded,
}

impl StreamError {
    pub(super) fn of_connect(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::ConnectionRefused => StreamError::ConnectionRefused,
            _ => StreamError::NotConnected(causes(error).into()),
        }
    }
}

impl From<StreamError> for PeerError {
    fn from(error: StreamError) -> Self {
        match error {
            StreamError::ConnectionRefused => {
                PeerError::Unreachable("cannot connect: connection refused".into())
            }
            StreamError::NotConnected(why) => PeerError::Unreachable(format!("cannot connect: {why}").into()),
            StreamError::Broken(why) => PeerError::Unreachable(why),
            StreamError::DeadlineExceeded => PeerError::DeadlineExceeded,
        }
    }
}
