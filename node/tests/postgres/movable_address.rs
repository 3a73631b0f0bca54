//! An address that can be moved to another server, like a Service or a DNS name. Open connections stay where they are.

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The SSLRequest message.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// It forwards connections until it is dropped.
pub(crate) struct MovableAddress {
    pub(crate) address: SocketAddr,
    target: watch::Sender<SocketAddr>,
    holds: watch::Sender<()>,
    _task: JoinSet<()>,
}

impl MovableAddress {
    pub(crate) async fn to(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (target, current) = watch::channel(target);
        let holds = watch::Sender::new(());
        let mut task = JoinSet::new();
        let holder = holds.clone();
        task.spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(forward(near, *current.borrow(), holder.subscribe()));
            }
        });
        MovableAddress { address, target, holds, _task: task }
    }

    pub(crate) fn move_to(&self, target: SocketAddr) {
        self.target.send_replace(target);
    }

    /// Holds back what the server sends on the replication connections that are open now.
    pub(crate) fn hold_replication(&self) {
        self.holds.send_replace(());
    }
}

async fn forward(mut near: TcpStream, target: SocketAddr, mut holds: watch::Receiver<()>) -> io::Result<()> {
    let mut far = TcpStream::connect(target).await?;
    let mut startup = Vec::with_capacity(1024);
    near.set_nodelay(true).and(far.set_nodelay(true))?;
    near.read_buf(&mut startup).await?;
    if startup == TLS_REQUEST {
        // TLS would hide which connections are for replication.
        near.write_all(b"N").await?;
        startup.clear();
        near.read_buf(&mut startup).await?;
    }
    far.write_all(&startup).await?;
    let is_replication = String::from_utf8_lossy(&startup).contains("replication\0");
    let (mut near_input, mut near_output) = near.split();
    let (mut far_input, mut far_output) = far.split();
    let requests = async {
        copy(&mut near_input, &mut far_output).await?;
        far_output.shutdown().await
    };
    let responses = async {
        tokio::select! {
            biased;
            _ = holds.changed(), if is_replication => Ok(()),
            _ = copy(&mut far_input, &mut near_output) => near_output.shutdown().await,
        }
    };
    tokio::try_join!(requests, responses).map(drop)
}
