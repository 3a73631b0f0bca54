//! Tests `keys` against nodes whose pages follow a script.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use groupcache_proto::inspect::key_service_server::{KeyService, KeyServiceServer};
use groupcache_proto::inspect::{ListKeysRequest, ListKeysResponse, ListedKey};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

use crate::stub::{Reply, Stub};

/// The revision of a node, and the keys of its two pages.
type State = (&'static str, [&'static str; 2]);

/// One of the members a and b.
struct Scripted {
    name: &'static str,
    /// The state at each call. The last one stays.
    states: Vec<State>,
    calls: AtomicUsize,
}

#[tonic::async_trait]
impl KeyService for Scripted {
    async fn list_keys(
        &self,
        request: Request<ListKeysRequest>,
    ) -> Result<Response<ListKeysResponse>, Status> {
        let call = self.calls.fetch_add(1, Ordering::Relaxed);
        let (revision, pages) = self.states[call.min(self.states.len() - 1)];
        let cursor = request.get_ref().cursor;
        let listed = |key: &'static str| ListedKey { key: key.into(), ..Default::default() };
        Ok(Response::new(ListKeysResponse {
            node: self.name.into(),
            keys: pages[cursor as usize].split_whitespace().map(listed).collect(),
            next_cursor: (cursor == 0).then_some(1),
            revision: revision.into(),
            members: vec!["a".into(), "b".into()],
        }))
    }
}

async fn start(name: &'static str, states: &[State]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let node = KeyServiceServer::new(Scripted { name, states: states.to_vec(), calls: AtomicUsize::new(0) });
    tokio::spawn(
        tonic::transport::Server::builder().serve_with_incoming(node, TcpListenerStream::new(listener)),
    );
    address
}

/// The exit code, the keys, and standard error.
async fn keys(addresses: &[&str], deadline: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_groupcachectl"));
    command.args(["keys", "g", "--deadline", deadline, "--address", &addresses.join(",")]);
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    let lines = String::from_utf8(output.stdout).unwrap();
    let keys: Vec<&str> = lines.lines().map(|line| line.split_once('\t').unwrap().0).collect();
    (output.status.code().unwrap(), keys.join(" "), String::from_utf8(output.stderr).unwrap())
}

#[tokio::test]
async fn a_key_that_moves_behind_the_scan_of_another_node_is_listed() {
    let before = ("1", ["both", "own"]);
    let after = ("2", ["both moved", "own"]);
    for during_or_after_the_scan in [&[before, after][..], &[before, before, after]] {
        let donor = start("a", &[("1", ["both", "moved"]), ("1", ["both", ""])]).await;
        let receiver = start("b", during_or_after_the_scan).await;
        let (code, keys, _) = keys(&[&donor, &receiver], "60s").await;
        assert_eq!((code, &*keys), (0, "both moved own"));
    }
}

#[tokio::test]
async fn a_member_that_cannot_be_listed_is_named_and_fails_the_command() {
    let new = start("a", &[("1", ["one", "two"])]).await;
    let stub = Stub::start(Reply::Value);
    let old = stub.address().to_string();
    let advice = format!(
        "{old}: its release lacks this call, it is not the data port of a node, or a proxy does not allow the call\n"
    );
    assert_eq!(keys(&[&old], "60s").await, (1, String::new(), format!("groupcachectl: {advice}")));

    let gaps = format!("keys may be missing: no answer from b\nkeys may be missing: {advice}");
    assert_eq!(keys(&[&new, &old], "60s").await, (1, "one two".to_owned(), gaps));

    let gap = "keys may be missing: no answer from b; list all nodes in --address\n";
    assert_eq!(keys(&[&new], "5s").await, (1, "one two".to_owned(), gap.to_owned()));
}
