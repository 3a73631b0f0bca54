//! Tests `GROUPCACHE_TOKEN`. Only child processes have it, because tests share their environment.

use std::convert::Infallible;
use std::process::{Command, Output, Stdio};

use groupcache_client::client::{Client, Loaded};
use groupcache_client::error::GetError;
use groupcache_client::token::Token;

use crate::stub::{REFUSAL, Reply, Stub};

const VARIABLE: &str = "GROUPCACHE_TOKEN";
const INVALID: &str = "secret with spaces";

fn groupcachectl(stub: &Stub, variable: &str, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_groupcachectl"));
    command.env("GROUPCACHE_ADDRESS", stub.address().to_string()).env(VARIABLE, variable);
    command.args(arguments.split(' ')).stdin(Stdio::null());
    command
}

fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[test]
fn the_variable_is_the_token_unless_it_is_empty() {
    let stub = Stub::start(Reply::Value);
    for (variable, sent) in
        [("secret", Some("Bearer secret")), ("", None), (" secret\n", Some("Bearer secret")), (" \n", None)]
    {
        let output = groupcachectl(&stub, variable, "get g k").output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        assert_eq!(stub.authorization().as_deref(), sent, "{variable:?}");
    }
}

#[test]
fn a_token_file_replaces_the_variable() {
    let stub = Stub::start(Reply::Value);
    let file = std::env::temp_dir().join(format!("groupcachectl-{}-beside-variable", std::process::id()));
    std::fs::write(&file, "from-a-file").unwrap();
    for variable in ["secret", INVALID] {
        let output = groupcachectl(&stub, variable, "get g k --token-file").arg(&file).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(stub.authorization().as_deref(), Some("Bearer from-a-file"));
    }
    std::fs::remove_file(file).unwrap();
}

#[test]
fn errors_and_help_name_the_variable_but_not_its_value() {
    let stub = Stub::start(Reply::Value);
    for (arguments, code) in [("get g k", 1), ("describe", 1), ("--help", 0)] {
        let output = groupcachectl(&stub, INVALID, arguments).output().unwrap();
        let text = printed(&output);
        assert_eq!(output.status.code(), Some(code), "{text}");
        assert!(text.contains("variable GROUPCACHE_TOKEN") && !text.contains("secret"), "{text}");
    }
    assert_eq!(stub.calls(), 0);
}

#[test]
fn a_refused_command_prints_the_message_of_the_node_and_names_the_variable() {
    let stub = Stub::start(Reply::Refused);
    for arguments in ["get g k", "get g k --only-if-cached", "remove g k", "take g k", "fill g k -- true"] {
        let text = printed(&groupcachectl(&stub, "", arguments).output().unwrap());
        assert!(text.contains(REFUSAL) && text.contains(VARIABLE), "{arguments}: {text}");
    }
    stub.set_reply(Reply::Failed(tonic::Code::PermissionDenied, "FLUSH_FORBIDDEN"));
    let text = printed(&groupcachectl(&stub, "", "flush g").output().unwrap());
    assert!(text.contains("simulated failure") && !text.contains(VARIABLE), "{text}");
}

#[tokio::test]
async fn the_fallback_does_not_hide_a_refusal() {
    let stub = Stub::start(Reply::Refused);
    let builder = Client::builder().load_when_unreachable(true);
    let client = builder.connect(&stub.address().to_string()).await.unwrap();
    let result = client.get_or_load("g", "k", |_| async { Ok::<_, Infallible>(Loaded::value("v")) }).await;
    assert_eq!(result, Err(GetError::NotAllowed(REFUSAL.to_owned())));
}

/// Runs itself again, in a process that has the variable.
#[tokio::test]
async fn a_client_does_not_start_with_an_invalid_variable() {
    if std::env::var(VARIABLE).as_deref() != Ok(INVALID) {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", "token_variable::a_client_does_not_start_with_an_invalid_variable"]);
        let text = printed(&child.env(VARIABLE, INVALID).output().unwrap());
        assert!(text.contains("ok. 1 passed"), "{text}");
        return;
    }
    let stub = Stub::start(Reply::Value);
    let address = stub.address().to_string();
    let builder = Client::builder().load_when_unreachable(true);
    let error = builder.clone().connect(&address).await.unwrap_err();
    let text = format!("{error} {error:?} {builder:?}");
    assert!(text.contains(VARIABLE) && !text.contains("secret"), "{text}");

    let client = builder.token(Token::new("explicit").unwrap()).connect(&address).await.unwrap();
    client.get("g", "k").await.unwrap();
    assert_eq!(stub.authorization().as_deref(), Some("Bearer explicit"));
    assert!(!format!("{client:?}").contains("explicit"));
}
