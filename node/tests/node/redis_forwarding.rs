//! Redis commands that arrive at another node than their key's primary.

use std::sync::{Arc, OnceLock};

use groupcache_proto::cluster::Configuration;
use groupcache_proxy::Proxy;
use groupcache_ring::Version;
use tokio::time::{Duration, sleep};

use crate::redis::Client;
use crate::support::{Cluster, apply, config, snapshot, start};

const LARGE: usize = 500_000;

/// Three nodes that reach each other through proxies. The last has no Redis port, like an embedded member.
async fn start_with_proxies() -> (Cluster, Vec<Proxy>) {
    let mut nodes = Vec::new();
    let mut proxies = Vec::new();
    for name in ["a", "b", "c"] {
        let target = Arc::new(OnceLock::new());
        let chosen = Arc::clone(&target);
        let proxy = Proxy::balancing(move |_| chosen.get().copied()).unwrap();
        let mut config = config(name);
        config.member.advertise = Some(proxy.address.to_string());
        config.redis_address.take_if(|_| name == "c");
        let node = start(config).await;
        target.set(node.cluster).unwrap();
        nodes.push(node);
        proxies.push(proxy);
    }
    let settings = r#"{"groups":[{"name":"app","loader":"None","copies":2,"maxBytes":"16Mi"}]}"#.to_owned();
    let configuration = Configuration { settings, staleness_bound_ms: 5_000, ..Configuration::default() };
    let cluster = Cluster { nodes, configuration };
    let mut members = cluster.members();
    for (member, proxy) in members.iter_mut().zip(&proxies) {
        member.address = proxy.address.to_string();
    }
    for node in &cluster.nodes {
        apply(node, snapshot(Version::new(1, 1), members.clone(), cluster.configuration.clone())).await;
    }
    while cluster.nodes.iter().any(|node| node.groups().are_taking_over()) {
        sleep(Duration::from_millis(10)).await;
    }
    (cluster, proxies)
}

/// Commands on the key `@`, which has [`LARGE`] bytes, with their replies.
const COMMANDS: &[(&str, &str)] = &[
    ("SETNX @ x", ":0"),
    ("TTL @", ":-1"),
    ("EXPIRE @ 600", ":1"),
    ("EXPIRE @ 60 GT", ":0"),
    ("PERSIST @", ":1"),
    ("EXISTS @ none @", ":2"),
    ("TYPE @", "+string"),
    ("APPEND @ abc", ":500003"),
    ("STRLEN @", ":500003"),
    ("INCRBYFLOAT @ 1", "-ERR value is not a valid float"),
    (
        "EVAL \"return {redis.call('strlen', KEYS[1]), {ARGV[1], false}, {ok = 'A'}}\" 1 @ ''",
        "*3\r\n:500003\r\n*2\r\n$0\r\n\r\n$-1\r\n+A",
    ),
    (
        "WATCH @\r\nSETNX @ x\r\nMULTI\r\nEXPIRE @ 600\r\nTTL @\r\nEXEC",
        "+OK\r\n:0\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:600",
    ),
    ("WATCH @\r\nPERSIST @\r\nMULTI\r\nDEL @\r\nEXEC", "+OK\r\n:1\r\n+OK\r\n+QUEUED\r\n*-1"),
    ("MULTI\r\nEXISTS @\r\nEVAL 'return 1' 1 @\r\nEXEC", "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:1"),
    ("EVALSHA_RO e0e1f9fabfc9d4800c877a703b823ac0578ff8db 1 @", ":1"),
    ("SET @ short XX", "+OK"),
];

#[tokio::test]
async fn commands_reply_alike_at_any_primary_and_leave_a_large_value_where_it_is() {
    let (cluster, proxies) = start_with_proxies().await;
    let traffic = || proxies.iter().map(Proxy::bytes).sum::<usize>();
    let mut client = Client::connect(&cluster, 0).await;
    for primary in [1, 0, 2] {
        let key = cluster.key_of(primary, "large");
        let before = traffic();
        client.send(&["SET", &key, &"v".repeat(LARGE)]).await;
        client.expect("+OK\r\n").await;
        assert!(traffic() - before > LARGE);
        for (commands, replies) in COMMANDS {
            // On a busy host these can count as slow, and then run at the origin.
            let is_timed = commands.contains("EVAL") || commands.contains("TTL @\r\nEXEC");
            for attempt in 1.. {
                let before = traffic();
                client.call(&commands.replace('@', &key), &format!("{replies}\r\n")).await;
                if primary == 2 || traffic() - before < LARGE {
                    break;
                }
                assert!(is_timed && attempt < 100, "{commands} has moved the value");
            }
        }
    }
}

#[tokio::test]
async fn a_client_learns_when_a_key_expires_that_its_script_has_read_at_the_primary() {
    let (cluster, _proxies) = start_with_proxies().await;
    let key = cluster.key_of(1, "k");
    let mut client = Client::connect_listening(&cluster, 0).await;
    client.call(&format!("SET {key} x PX 6000"), "+OK\r\n").await;
    // Until then, a read is invalidated because it may have overlapped the write.
    sleep(Duration::from_millis(1200)).await;
    client.call(&format!("EVAL_RO 'return 1' 1 {key}"), ":1\r\n").await;
    client.expect(&format!(">2\r\n$10\r\ninvalidate\r\n*1\r\n${}\r\n{key}\r\n", key.len())).await;
}
