//! Large values and long pipelines at the Redis port.

use futures::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Builder;

use crate::large_values::start_nodes;
use crate::redis::Client;
use crate::support::{Cluster, Source, users};

/// A value whose bytes depend on their position, so that misplaced parts show.
fn value(bytes: usize) -> String {
    (0..bytes).map(|at| char::from(b'a' + (at % 23) as u8)).collect()
}

fn bulk(value: &str) -> String {
    format!("${}\r\n{value}\r\n", value.len())
}

/// Fails if a GET copies the value, or if a SET allocates more than its input buffer and the entry.
#[test]
fn large_values_are_not_copied() {
    const ROUNDS: usize = 10;
    // The node runs on this thread, whose allocations are counted.
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let source = runtime.block_on(Source::start());
    let cluster = runtime.block_on(start_nodes(1, &source, 1 << 30));
    let mut client = runtime.block_on(Client::connect(&cluster, 0));
    let mut allocated_bytes = |command: &str, expected: &str| {
        let mut reply = vec![0; expected.len()];
        let calls = async {
            for _ in 0..ROUNDS {
                client.0.write_all(command.as_bytes()).await.unwrap();
                client.0.read_exact(&mut reply).await.unwrap();
                assert!(reply == expected.as_bytes(), "a wrong reply");
            }
        };
        let allocations = allocation_counter::measure(|| runtime.block_on(calls));
        usize::try_from(allocations.bytes_total).unwrap() / ROUNDS
    };
    for bytes in [100 << 10, 1 << 20] {
        let value = bulk(&value(bytes));
        let set = allocated_bytes(&format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n{value}"), "+OK\r\n");
        assert!(set < 2 * bytes + (256 << 10), "{set} bytes for a SET of {bytes}");
        let get = allocated_bytes("GET k\r\n", &value);
        assert!(get < bytes / 2, "{get} bytes for a GET of {bytes}");
        let get_many = allocated_bytes("MGET k k\r\n", &format!("*2\r\n{value}{value}"));
        assert!(get_many < bytes / 2, "{get_many} bytes for an MGET of twice {bytes}");
    }
}

#[tokio::test]
async fn large_and_small_replies_keep_their_order() {
    // First, because on a busy host this blocks the runtime for longer than the node's lease.
    let values = [5, 4_095, 4_096, 70_000, 3 << 20].map(value);
    let source = Source::start().await;
    let cluster = start_nodes(1, &source, 1 << 30).await;
    let mut client = Client::connect(&cluster, 0).await;
    for (key, value) in values.iter().enumerate() {
        client.send(&["SET", &key.to_string(), value]).await;
    }
    client.expect(&"+OK\r\n".repeat(values.len())).await;
    client.send_lines("GET 0\r\nGET 4\r\nPING\r\nMGET 3 0 none 2 2 1\r\nGET 3\r\nGET 0").await;
    let [a, b, c, d, e] = values.map(|value| bulk(&value));
    client.expect(&format!("{a}{e}+PONG\r\n*6\r\n{d}{a}$-1\r\n{c}{c}{b}{d}{a}")).await;
}

#[tokio::test]
async fn thousands_of_pipelined_sets_are_all_stored() {
    const SETS: usize = 800;
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let clients = (0..8).map(async |number| {
        let mut client = Client::connect(&cluster, 0).await;
        let commands = |command: fn(String) -> String| {
            (0..SETS).map(|key| command(format!("{number}-{key}"))).collect::<Vec<_>>().join("\r\n")
        };
        client.send_lines(&commands(|key| format!("SET {key} v"))).await;
        for _ in 0..SETS {
            assert_eq!(client.read_line().await, "+OK\r\n");
        }
        client.call(&commands(|key| format!("GET {key}")), &bulk("v").repeat(SETS)).await;
    });
    join_all(clients).await;
}
