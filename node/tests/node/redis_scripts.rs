//! Lua scripts of Redis clients.

use futures::future::join_all;
use groupcache_proto::cluster::{Access, Configuration, Verb};
use groupcache_ring::Version;
use tokio::time::{Duration, sleep};

use crate::redis::Client;
use crate::redis_commands::{start_key_value, start_owned};
use crate::support::{Cluster, apply};
use crate::tokens::{OTHER, READER, WRITER, rule, start_without_snapshot};

/// Takes more instructions than a worker thread may spend on a script.
const SLOW: &str = "for i = 1, 20000 do end";

#[tokio::test]
async fn scripts_are_cached_and_reply_as_in_redis() {
    let cluster = start_key_value(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let hash = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    let unlock =
        r#"EVAL "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end" 1 k"#;
    for (commands, replies) in [
        (format!("EVALSHA {hash} 0"), "-NOSCRIPT No matching script. Please use EVAL.".to_owned()),
        (format!("SCRIPT LOAD 'return 1'\r\nEVALSHA {hash} 0"), format!("$40\r\n{hash}\r\n:1")),
        (format!("SCRIPT FLUSH\r\nSCRIPT EXISTS {hash}"), "+OK\r\n*1\r\n:0".to_owned()),
        (format!("EVAL 'return 1' 0\r\nEVALSHA {hash} 1 k"), ":1\r\n:1".to_owned()),
        (format!("SET k mine\r\n{unlock} yours\r\n{unlock} mine"), "+OK\r\n$-1\r\n:1".to_owned()),
        (format!("EVAL '{SLOW} return #redis.call(\"time\")' 0"), ":2".to_owned()),
        (r#"EVAL "return {ok = 'a\\r\\nb'}" 0"#.to_owned(), "+a  b".to_owned()),
        // As in Redis, writes before an ordinary error stay.
        (
            "EVAL \"redis.call('set', 'k', 'x') redis.call('incr', 'k')\" 1 k\r\nGET k".to_owned(),
            "-ERR value is not an integer or out of range\r\n$1\r\nx".to_owned(),
        ),
    ] {
        client.call(&commands, &format!("{replies}\r\n")).await;
    }
    for (command, error) in [
        ("SCRIPT LOAD (", "-ERR Error compiling script"),
        ("EVAL x 1", "-ERR Number of keys can't be greater"),
        ("EVAL x 2 a b", "-ERR a script may have only one key"),
        (&format!("EVAL {} 0", "x".repeat(40_000)), "-ERR a script may be at most 32 KiB"),
    ] {
        client.call(command, error).await;
        client.read_line().await;
    }
}

#[tokio::test]
async fn read_only_scripts_cannot_write() {
    let cluster = start_key_value(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call("SET k 1", "+OK\r\n").await;
    let refused = "-ERR Write commands are not allowed from read-only scripts.";
    for (command, first_line, called, reply) in [
        ("EVAL_RO", "", "STRLEN", ":1"),
        ("EVAL_RO", "", "INCR", refused),
        ("EVAL_RO", "#!lua flags=no-writes", "STRLEN", ":1"),
        ("EVAL_RO", "#!lua", "STRLEN", "-ERR Can not execute a script with write flag using *_ro command."),
        ("EVAL", "#!lua flags=allow-stale,no-writes", "DEL", refused),
        ("EVAL", "#!lua flags=allow-oom", "INCR", ":2"),
        ("EVAL", "#!js", "INCR", "-ERR Unexpected engine in script shebang: #!js"),
        ("EVAL", "#!lua name=x", "INCR", "-ERR Unknown lua shebang option: name=x"),
        ("EVAL", "#!lua flags=fast", "INCR", "-ERR Unexpected flag in script shebang: fast"),
    ] {
        let script = format!("{first_line}\nreturn redis.call(ARGV[1], KEYS[1])");
        client.send(&[command, &script, "1", "k", called]).await;
        assert_eq!(client.read_line().await.trim_end(), reply, "{command} {script}");
    }
    // Long enough to be compiled on another thread, which the next command must wait for.
    let script = format!("#!lua flags=no-writes\n{}error('here')", " ".repeat(10_000));
    let hash = groupcache_lua::digest(script.as_bytes());
    client
        .send_lines(&format!("SCRIPT LOAD \"{}\"\r\nEVALSHA_RO {hash} 0", script.replace('\n', "\\n")))
        .await;
    client.expect(&format!("$40\r\n{hash}\r\n-ERR user_script:2: here\r\n")).await;
}

#[tokio::test]
async fn a_client_that_caches_the_reply_of_a_read_only_script_learns_when_its_key_expires() {
    let cluster = start_key_value(1).await;
    let mut client = Client::connect_tracking(&cluster, 0).await;
    client.call("SET k x PX 4000", "+OK\r\n").await;
    client.call("EVAL_RO 'return 1' 1 k", ":1\r\n").await;
    client.expect(">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n").await;
}

#[tokio::test]
async fn a_script_that_is_stopped_changes_nothing() {
    let cluster = start_key_value(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    for (rest, reason) in [
        ("while true do end", "exceeded its limit"),
        ("local s = 'x' while true do s = s .. s end", "exceeded its limit"),
        ("local function f() f() end f()", "exceeded its limit"),
        ("redis.pcall('set', 'other', 1)", "only its declared key"),
        ("redis.pcall('flushall')", "'flushall', which is not allowed in scripts"),
        ("redis.pcall('info')", "'info', which is not allowed in scripts"),
        ("redis.pcall('watch', KEYS[1])", "'watch', which is not allowed in scripts"),
        ("redis.pcall('eval', 'return 1', 0)", "'eval', which is not allowed in scripts"),
        ("redis.pcall('hset', KEYS[1], 1, 1)", "'hset', which this server does not support"),
        ("cmsgpack.pack(1)", "'cmsgpack', which this server does not support"),
    ] {
        let eval = format!("EVAL \"redis.call('set', KEYS[1], 100) {rest}\" 1 k");
        client.call(&eval, "-ERR ").await;
        let reply = client.read_line().await;
        assert!(reply.contains(reason), "{rest}: {reply}");
        assert!(!reply.contains("unknown command"), "Redisson would retry forever: {reply}");
        client.call("DBSIZE", ":0\r\n").await;
        let replies = format!("+OK\r\n{}*3\r\n:1\r\n-ERR ", "+QUEUED\r\n".repeat(3));
        client.call(&format!("MULTI\r\nINCR k\r\n{eval}\r\nGETDEL k\r\nEXEC"), &replies).await;
        client.read_line().await;
        client.expect("$1\r\n1\r\n").await;
    }
}

/// Catches: a write between a script's read and its write, also while the script runs on another thread.
#[tokio::test(flavor = "multi_thread")]
async fn scripts_through_all_nodes_lose_no_write() {
    let cluster = start_owned(3, 2).await;
    let add_ten = async |(node, delay)| {
        let script = format!(
            "local n = redis.call('get', KEYS[1]) or 0 {delay} return redis.call('set', KEYS[1], n + 1)"
        );
        let mut client = Client::connect(&cluster, node).await;
        for _ in 0..10 {
            client.send(&["EVAL", &script, "1", "n"]).await;
            client.expect("+OK\r\n").await;
        }
    };
    join_all([(0, ""), (1, ""), (2, ""), (0, SLOW), (1, SLOW)].map(add_ten)).await;
    Client::connect(&cluster, 2).await.call("GET n", "$2\r\n50\r\n").await;
}

/// Catches: a script or a transaction that checks one permission for all of its commands.
#[tokio::test]
async fn each_command_of_a_script_or_transaction_needs_its_permission() {
    let (node, _folder) = start_without_snapshot().await;
    let tokens = vec![
        rule("reader", &["app"], &[Verb::Get]),
        rule("writer", &["app"], &[Verb::Set]),
        rule("other", &["users"], &[Verb::Get]),
    ];
    let configuration = Configuration {
        settings: r#"{"groups":[{"name":"app","loader":"None","maxBytes":"16Mi"},{"name":"users","loader":"None","maxBytes":"16Mi"}]}"#.to_owned(),
        access: Some(Access { open: false, tokens }),
        staleness_bound_ms: 2_000,
        ..Configuration::default()
    };
    let cluster = Cluster { nodes: vec![node], configuration };
    assert_eq!(
        apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 1))).await.faults,
        Vec::<String>::new()
    );
    cluster.wait_until_serving().await;
    while cluster.nodes[0].groups().waiting_for().is_some() {
        sleep(Duration::from_millis(10)).await;
    }
    let eval = |words: &str| format!("EVAL 'return redis.call(unpack(ARGV))' 1 app:k {words}");
    for (token, commands, reply) in [
        (
            WRITER,
            "MULTI\r\nSET app:k 0\r\nSET app:k 1\r\nEXEC".to_owned(),
            "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK",
        ),
        (WRITER, eval("GET app:k"), "-NOPERM"),
        (WRITER, eval("TTL app:k"), "-NOPERM"),
        (WRITER, eval("GETDEL app:k"), "-NOPERM"),
        (READER, eval("SET app:k 2"), "-NOPERM"),
        (READER, eval("INCR app:k"), "-NOPERM"),
        (READER, eval("DEL app:k"), "-NOPERM"),
        (OTHER, eval("PING"), "-NOPERM"),
        (READER, eval("GET app:k"), "$1\r\n1"),
    ] {
        let mut client = Client::connect(&cluster, 0).await;
        client.call(&format!("AUTH {token}\r\n{commands}"), &format!("+OK\r\n{reply}")).await;
    }
}
