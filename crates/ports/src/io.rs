//! The transport's view of a connection: a bidirectional byte stream.

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// A bidirectional byte stream.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}

/// A connection of any kind. Dynamic dispatch costs nothing compared with the system call behind it.
pub type BoxedIo = Box<dyn Io>;

/// A stream that is directly on top of TCP.
pub(crate) trait Socket: Io {
    fn tcp(&self) -> &TcpStream;
}

impl Socket for TcpStream {
    fn tcp(&self) -> &TcpStream {
        self
    }
}
