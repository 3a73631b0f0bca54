//! The transport's view of a connection: a bidirectional byte stream.

use tokio::io::{AsyncRead, AsyncWrite};

/// A bidirectional byte stream.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}

/// A connection of any kind. Dynamic dispatch costs nothing compared with the system call behind it.
pub type BoxedIo = Box<dyn Io>;
