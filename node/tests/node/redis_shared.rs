//! Many callers that share one connection to the Redis port, as ioredis, node-redis and Lettuce do.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use crate::large_values::start_nodes;
use crate::redis::Client;
use crate::support::{Cluster, Source, metric, users};
use crate::unread::start_with_memory;

/// Fails if a command waits for an earlier one with other keys, or overtakes one with the same key.
#[tokio::test]
async fn commands_start_while_earlier_ones_wait_and_are_answered_in_order() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.send(&["GET", "slow-1"]).await;
    source.wait_for_slow_loads(1).await;
    client.send_lines("GET slow-2\r\nSET a 1\r\nGET a\r\nSET slow-1 x\r\nGET slow-1\r\nPING").await;
    source.wait_for_slow_loads(1).await;
    let mut other = Client::connect(&cluster, 0).await;
    loop {
        other.send(&["GET", "a"]).await;
        other.read_line().await;
        if other.read_line().await == "1\r\n" {
            break;
        }
    }
    source.release_slow_loads(2);
    client.expect("$6\r\nslow-1\r\n$6\r\nslow-2\r\n+OK\r\n$1\r\n1\r\n+OK\r\n$1\r\nx\r\n+PONG\r\n").await;
}

/// Fails if the commands in progress of many clients may take any amount of memory, or if one is lost for want of it.
#[tokio::test]
async fn commands_wait_for_memory_while_those_of_all_clients_fill_it() {
    let source = Source::start().await;
    let cluster = start_with_memory(&source, 32 << 20).await;
    // Commands of 8 KiB may take half of the budget. The connections and their input buffers take a little of that.
    let fitting = metric(&cluster.nodes[0], "groupcache_connections_budget_bytes").await / 2 / (8 << 10);
    let mut clients = Vec::new();
    for _ in 0..3 {
        let mut client = Client::connect(&cluster, 0).await;
        client.send_lines(&["GET slow-1"; 1000].join("\r\n")).await;
        clients.push(client);
    }
    let begun = async || cluster.nodes[0].groups().get("users").unwrap().stats().gets;
    while begun().await < fitting - 32 {
        sleep(Duration::from_millis(2)).await;
    }
    let mut other = Client::connect(&cluster, 0).await;
    other.call("GET a", "$1\r\na\r\n").await;
    // Each client may always run one command.
    assert!(begun().await <= fitting + 4, "{} of {fitting}", begun().await);
    source.release_slow_loads(1);
    for mut client in clients {
        client.expect(&"$6\r\nslow-1\r\n".repeat(1000)).await;
    }
}

/// Fails if only the bytes of their words count: short words take thirty times as much; or if one transaction may
/// grow without a limit.
#[tokio::test]
async fn a_transaction_of_many_short_words_is_rejected_for_its_memory() {
    let source = Source::start().await;
    let cluster = start_nodes(1, &source, 192 << 20).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call("MULTI", "+OK\r\n").await;
    let command = format!("DEL{}", " k".repeat(1000));
    let mut refusals = Vec::new();
    for _ in 0..250 {
        client.send_lines(&command).await;
        refusals.extend(Some(client.read_line().await).filter(|reply| reply != "+QUEUED\r\n"));
    }
    assert!(
        refusals.len() == 1 && refusals[0].starts_with("-ERR a transaction may take 12 MiB"),
        "{refusals:?}"
    );
    client.call("EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n").await;
}

/// Fails if a write is applied after its client has given up: it would undo what the client did next on another node.
#[tokio::test]
async fn a_write_is_dropped_if_its_client_gives_up_but_not_if_the_input_ends_with_it() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    for (key, gives_up, value) in [("slow-1", true, "$6\r\nslow-1\r\n"), ("slow-2", false, "$1\r\nx\r\n")] {
        let mut client = Client::connect(&cluster, 0).await;
        // The SET waits for the GET, and that for the source.
        client.send_lines(&format!("GET {key}\r\nSET {key} x")).await;
        if !gives_up {
            client.0.shutdown().await.unwrap();
        }
        source.wait_for_slow_loads(1).await;
        // The client's timeout.
        sleep(Duration::from_millis(300)).await;
        if gives_up {
            client.0.shutdown().await.unwrap();
            Client::connect(&cluster, 0).await.call("PING", "+PONG\r\n").await;
        }
        source.release_slow_loads(1);
        assert_eq!(client.read_to_end().await.ends_with("+OK\r\n"), !gives_up);
        // A SET that is dropped still invalidates, so the key is loaded again.
        source.release_slow_loads(usize::from(gives_up));
        Client::connect(&cluster, 0).await.call(&format!("GET {key}"), value).await;
        source.wait_for_slow_loads(u32::from(gives_up)).await;
    }
}

/// Callers that share a connection keep sending until one of them gives up, so the connection is not idle before it
/// closes.
#[tokio::test]
async fn waiting_writes_of_a_busy_client_that_gives_up_are_dropped() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.send_lines(&format!("GET slow-1\r\n{}SET last x", "SET slow-1 x\r\n".repeat(20))).await;
    source.wait_for_slow_loads(1).await;
    // The client's timeout.
    sleep(Duration::from_millis(300)).await;
    client.send_lines("PING").await;
    drop(client);
    let mut other = Client::connect(&cluster, 0).await;
    other.call("PING", "+PONG\r\n").await;
    source.release_slow_loads(1);
    // The 20 writes would have finished by the end of these.
    other.call(&["SET another x"; 200].join("\r\n"), &"+OK\r\n".repeat(200)).await;
    other.call("GET last", "$4\r\nlast\r\n").await;
}

/// Fails if commands that change the connection affect earlier ones, or if those after an invalid command run.
#[tokio::test]
async fn commands_about_the_connection_wait_for_earlier_ones() {
    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.send_lines("GET slow-none\r\nGET none\r\nHELLO 3\r\nGET none\r\nQUIT\r\nSET a 1").await;
    source.wait_for_slow_loads(1).await;
    source.release_slow_loads(1);
    client.expect("$9\r\nslow-none\r\n$-1\r\n%7\r\n").await;
    assert!(client.read_to_end().await.ends_with("*0\r\n_\r\n+OK\r\n"));
    Client::connect(&cluster, 0).await.call("GET a", "$1\r\na\r\n").await;
}

/// Fails if a client that writes first and reads afterwards blocks itself, as it would not with Redis.
#[tokio::test(flavor = "multi_thread")]
async fn many_commands_can_be_written_before_the_first_reply_is_read() {
    const COMMANDS: usize = 100_000;
    let source = Source::start().await;
    let key = "k".repeat(40);
    let value = "v".repeat(100);
    source.put(&key, &value);
    let cluster = start_nodes(1, &source, 256 << 20).await;
    let mut client = Client::connect(&cluster, 0).await;
    let commands = vec![format!("GET {key}"); COMMANDS].join("\r\n");
    let written = client.send_lines(&commands);
    timeout(Duration::from_secs(15), written).await.expect("the node does not read ahead");
    let reply = format!("$100\r\n{value}\r\n");
    let mut replies = vec![0; COMMANDS * reply.len()];
    timeout(Duration::from_secs(60), client.0.read_exact(&mut replies)).await.unwrap().unwrap();
    assert!(replies.chunks(reply.len()).all(|part| part == reply.as_bytes()));
}
