//! The binary under the limit of 256 open files that macOS gives a shell.

use std::process::{Command, Stdio};
use std::time::Duration;

use groupcache_launcher::node::{Ports, member_flags};
use groupcache_launcher::process::Process;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const CONNECTIONS: usize = 400;

#[tokio::test]
async fn a_node_accepts_more_connections_than_the_soft_limit_that_it_inherits() {
    rlimit::increase_nofile_limit(u64::MAX).unwrap();
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&config, r#"{"groups": [], "loaders": []}"#).unwrap();
    let ports = Ports::free().unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", r#"ulimit -S -n 256 && exec "$0" "$@""#, env!("CARGO_BIN_EXE_groupcache-node")]);
    command.args(member_flags(&[ports], 0, config.path())).arg("--log=error");
    let _node = Process::start(command.stdin(Stdio::null())).unwrap();

    let mut connections = Vec::new();
    let connect = async {
        while TcpStream::connect(ports.redis).await.is_err() {
            sleep(Duration::from_millis(10)).await;
        }
        for _ in 0..CONNECTIONS {
            let mut connection = TcpStream::connect(ports.redis).await.unwrap();
            connection.write_all(b"*1\r\n$4\r\nPING\r\n").await.unwrap();
            let mut reply = [0; 7];
            connection.read_exact(&mut reply).await.unwrap();
            assert_eq!(&reply, b"+PONG\r\n");
            connections.push(connection);
        }
    };

    let result = timeout(Duration::from_secs(60), connect).await;
    assert!(result.is_ok(), "the node served only {} connections", connections.len());
}
