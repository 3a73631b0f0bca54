//! Transactions of Redis clients, with and without a watched key.

use futures::future::join_all;

use crate::redis::Client;
use crate::redis_commands::{start_key_value, start_owned};
use crate::support::{Cluster, Source, users};

/// Sends MULTI, the commands and EXEC, and reads everything but the reply of EXEC.
async fn execute(client: &mut Client, commands: &[&str]) {
    client.call("MULTI", "+OK\r\n").await;
    for command in commands {
        client.call(command, "+QUEUED\r\n").await;
    }
    client.send_lines("EXEC").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_applied_only_if_its_key_was_not_changed() {
    let cluster = start_key_value(2).await;
    let mut client = Client::connect(&cluster, 0).await;
    let mut other = Client::connect(&cluster, 1).await;
    client.call("WATCH k", "+OK\r\n").await;
    other.call("SET another 1", "+OK\r\n").await;
    execute(&mut client, &["INCR k", "EXPIRE k 5000", "APPEND k x", "INCR k", "GET k", "TTL k"]).await;
    client
        .expect(
            "*6\r\n:1\r\n:1\r\n:2\r\n-ERR value is not an integer or out of range\r\n$2\r\n1x\r\n:5000\r\n",
        )
        .await;
    other.call("GET k\r\nPERSIST k", "$2\r\n1x\r\n:1\r\n").await;

    // Writing an equal value also counts as a modification.
    for (change, reply) in [("SET k 1x", "+OK\r\n"), ("DEL k", ":1\r\n"), ("INCR k", ":1\r\n")] {
        client.call("WATCH k", "+OK\r\n").await;
        other.call(change, reply).await;
        execute(&mut client, &["SET k lost"]).await;
        client.expect("*-1\r\n").await;
    }
    // EXEC, DISCARD and UNWATCH end the watch.
    for (end, replies) in
        [("MULTI\r\nEXEC", "+OK\r\n*0\r\n"), ("MULTI\r\nDISCARD", "+OK\r\n+OK\r\n"), ("UNWATCH", "+OK\r\n")]
    {
        client.call(&format!("WATCH k\r\n{end}"), &format!("+OK\r\n{replies}")).await;
        other.call("SET k 2", "+OK\r\n").await;
        execute(&mut client, &["DEL k another none", "SET another 1"]).await;
        client.expect("*2\r\n:2\r\n+OK\r\n").await;
    }
    // The key is missing again, but the client may have computed its change from the value in between.
    let value = "$1\r\n3\r\n";
    for (read, reply) in
        [("GET k", value), ("GETEX k", value), ("SET k 5 NX GET", value), ("TTL k", ":-1\r\n")]
    {
        client.call("WATCH k", "+OK\r\n").await;
        other.call("SET k 3", "+OK\r\n").await;
        client.call(read, reply).await;
        other.call("DEL k", ":1\r\n").await;
        execute(&mut client, &["SET k 4"]).await;
        client.expect("*-1\r\n").await;
    }
}

/// Catches: a write between the check of the key and the commands.
#[tokio::test(flavor = "multi_thread")]
async fn clients_that_check_and_set_through_all_nodes_lose_no_write() {
    let cluster = start_key_value(3).await;
    let add_ten = async |node| {
        let mut client = Client::connect(&cluster, node).await;
        let mut added = 0;
        while added < 10 {
            client.call("WATCH list\r\nSTRLEN list", "+OK\r\n:").await;
            let length: usize = client.read_line().await.trim().parse().unwrap();
            execute(&mut client, &[&format!("SET list {}", "x".repeat(length + 1))]).await;
            if client.read_line().await != "*-1\r\n" {
                client.expect("+OK\r\n").await;
                added += 1;
            }
        }
    };
    join_all((0..3).map(add_ten)).await;
    Client::connect(&cluster, 0).await.call("STRLEN list", ":30\r\n").await;
}

#[tokio::test]
async fn a_transaction_that_cannot_be_atomic_is_rejected_and_changes_nothing() {
    let cluster = start_key_value(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    for (watch, commands, reason) in [
        ("WATCH a b", &["SET a 1"][..], "only one key can be watched"),
        ("WATCH a", &["SET a 1", "SET b 1"], "unlike 'set'"),
        ("WATCH a", &["MSET a 1 b 1"], "unlike 'mset'"),
        ("WATCH a", &["SET a 1", "FLUSHDB"], "unlike 'flushdb'"),
    ] {
        client.call(watch, "+OK\r\n").await;
        execute(&mut client, commands).await;
        let reply = client.read_line().await;
        assert!(reply.starts_with("-EXECABORT") && reply.contains(reason), "{commands:?}: {reply}");
        client.call("EXISTS a b", ":0\r\n").await;
    }
    client.call("MULTI\r\nWATCH a", "+OK\r\n-ERR WATCH inside MULTI is not allowed\r\n").await;

    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call("WATCH a", "+OK\r\n").await;
    execute(&mut client, &["SET a 1"]).await;
    client.expect("-EXECABORT Transaction discarded: WATCH failed: the group users has a loader").await;
}

/// Catches: a transfer between two keys, half of which other clients can see.
#[tokio::test]
async fn a_transaction_that_is_neither_atomic_nor_a_pipeline_is_rejected() {
    let cluster = start_key_value(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let refusal = "-EXECABORT Transaction discarded: it cannot be atomic here";
    for commands in [
        &["DECRBY a 5", "INCRBY b 5"][..],
        &["SET a 1", "INCR b"],
        &["SET a 1 EX 9 nx", "SET b 1"],
        &["SET a 1", "EXPIRE b 9 NX"],
        &["GET b", "SET a 1"],
        &["SET a 1", "EVAL 'return 1' 1 b"],
        &["INCR a", "FLUSHDB"],
    ] {
        execute(&mut client, commands).await;
        let reply = client.read_line().await;
        assert!(reply.starts_with(refusal), "{commands:?}: {reply}");
        client.call("EXISTS a b", ":0\r\n").await;
    }

    let source = Source::start().await;
    let cluster = Cluster::start(1, users(source.address)).await;
    let mut client = Client::connect(&cluster, 0).await;
    execute(&mut client, &["GET a", "DEL a"]).await;
    client.expect(refusal).await;
}

/// As Django, Laravel, Keyv, django-redis and rueidis send them.
#[tokio::test]
async fn transactions_that_frameworks_use_as_pipelines_run() {
    let cluster = start_key_value(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    for (commands, replies) in [
        (&["MSET a 1 b 2", "EXPIRE a 900", "PEXPIRE b 900000"][..], "*3\r\n+OK\r\n:1\r\n:1"),
        (&["SETEX a 900 1", "SET b nx PX 900000"], "*2\r\n+OK\r\n+OK"),
        (&["EXISTS a", "EXISTS c"], "*2\r\n:1\r\n:0"),
        (&["PTTL c", "PTTL d", "MGET c d"], "*3\r\n:-2\r\n:-2\r\n*2\r\n$-1\r\n$-1"),
        (&["SELECT 0", "INCR a", "PING"], "*3\r\n+OK\r\n:2\r\n+PONG"),
        (&["DEL a", "UNLINK b"], "*2\r\n:1\r\n:1"),
    ] {
        execute(&mut client, commands).await;
        client.expect(&format!("{replies}\r\n")).await;
    }
}

/// Catches: a write of another client between two commands, which loses or repeats a token.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_on_one_key_is_atomic_without_watch() {
    let cluster = start_owned(3, 2).await;
    let add_and_take = async |node| {
        let mut client = Client::connect(&cluster, node).await;
        for _ in 0..20 {
            execute(&mut client, &["INCR k", "PEXPIRE k 9000", "PING", "PTTL k", "DEL k"]).await;
            client.expect("*5\r\n:1\r\n:1\r\n+PONG\r\n:9000\r\n:1\r\n").await;
        }
    };
    join_all((0..3).map(add_and_take)).await;
    let mut client = Client::connect(&cluster, 0).await;
    let queued = format!("+OK\r\n{}*1000\r\n", "+QUEUED\r\n".repeat(1000));
    client.call(&format!("MULTI\r\n{}EXEC", "INCR k\r\n".repeat(1000)), &queued).await;
    client.expect(&(1..=1000).map(|sum| format!(":{sum}\r\n")).collect::<String>()).await;
    client.call("GET k", "$4\r\n1000\r\n").await;
}

/// Catches: a write that overtakes an earlier one of another key.
#[tokio::test(flavor = "multi_thread")]
async fn writes_of_a_pipeline_or_a_transaction_become_visible_in_their_order() {
    let cluster = start_owned(3, 2).await;
    let mut writer = Client::connect(&cluster, 0).await;
    let mut reader = Client::connect(&cluster, 0).await;
    for round in 0..20 {
        // The first write takes more calls between nodes than the SET.
        let (commands, replies) = match round % 2 {
            0 => (format!("SETNX value{round} 1\r\nSET ready{round} 1"), ":1\r\n"),
            _ => (
                format!("MULTI\r\nSET value{round} 1 KEEPTTL\r\nSET ready{round} 1\r\nEXEC"),
                "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n",
            ),
        };
        writer.send_lines(&commands).await;
        loop {
            reader.send_lines(&format!("EXISTS ready{round}")).await;
            if reader.read_line().await == ":1\r\n" {
                break;
            }
        }
        reader.call(&format!("EXISTS value{round}"), ":1\r\n").await;
        writer.expect(&format!("{replies}+OK\r\n")).await;
    }
}
