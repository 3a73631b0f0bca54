//! Tests the exit codes and output of the `groupcachectl` binary.

mod keys;

use std::io::Write;
use std::process::{Command, Output, Stdio};

use groupcache_proto::cache::update_request::Action;
use groupcache_proto::cache::{Condition, NoArguments};
#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tonic::Code;

use crate::stub::{Reply, Stub};

fn groupcachectl(stub: &Stub) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_groupcachectl"));
    command
        .env("GROUPCACHE_ADDRESS", stub.address().to_string())
        .stderr(Stdio::piped())
        .stdout(Stdio::piped());
    command
}

fn run(stub: &Stub, args: &[&str]) -> Output {
    groupcachectl(stub).args(args).output().unwrap()
}

fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn exit_codes_distinguish_values_failures_and_no_such_key() {
    let stub = Stub::start(Reply::Value);
    let found = run(&stub, &["get", "unicode", "U+1F980"]);
    assert_eq!((found.status.code(), found.stdout), (Some(0), stub.address().to_string().into_bytes()));
    stub.set_reply(Reply::NotFound);
    assert_eq!(run(&stub, &["get", "unicode", "U+0378"]).status.code(), Some(3));
    stub.set_reply(Reply::Error(Code::FailedPrecondition));
    assert_eq!(run(&stub, &["get", "nowhere", "U+0378"]).status.code(), Some(1));
    assert_eq!(run(&stub, &["remove", "nowhere", "U+0378"]).status.code(), Some(1));
    assert_eq!(run(&stub, &["got"]).status.code(), Some(2));
    assert_eq!(run(&stub, &["--help"]).status.code(), Some(0));
}

#[test]
fn atomic_operations_send_their_arguments_and_tell_their_result() {
    let stub = Stub::start(Reply::Value);
    let former = stub.address().to_string();
    let nothing = NoArguments {};
    let set = Action::Set("v".into());
    let etag = json(&run(&stub, &["get", "g", "k", "--output", "json"]))["etag"].as_str().unwrap().to_owned();
    let always = Condition::Unspecified;
    let changed = "changed in group g: \"k\"\n";
    for (command, action, condition, ttl_ms, code, printed) in [
        ("set g k v --if-missing --ttl 2s", set.clone(), Condition::Missing, Some(2000), 4, ""),
        ("set g k v --if-present", set.clone(), Condition::Present, None, 0, changed),
        (&format!("set g k v --if-match {etag}"), set.clone(), Condition::Etag, None, 0, changed),
        (
            &format!("remove g k --if-match {etag}"),
            Action::Remove(nothing),
            Condition::Etag,
            None,
            0,
            changed,
        ),
        ("swap g k v", set, always, None, 0, &former),
        ("take g k", Action::Remove(nothing), always, None, 0, &former),
        ("add g k -5 --ttl 1s", Action::Add(-5), always, Some(1000), 0, "42\n"),
        ("expire g k 1m", Action::Expire(nothing), always, Some(60_000), 0, changed),
    ] {
        let output = run(&stub, &command.split(' ').collect::<Vec<_>>());
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(code), printed.as_bytes()), "{command}");
        let sent = stub.updated();
        assert_eq!(
            (sent.condition(), sent.action, sent.ttl_ms),
            (condition, Some(action), ttl_ms),
            "{command}"
        );
        assert_eq!(sent.etag == etag, condition == Condition::Etag);
    }
    stub.set_reply(Reply::NotFound);
    for (command, code) in [
        ("take g k", 3),
        ("expire g k", 3),
        ("swap g k v", 0),
        ("set g k v --if-missing --if-present", 2),
        ("set g k v --if-missing --source-version 1", 2),
        ("set g k v --if-match nonsense", 2),
    ] {
        assert_eq!(
            run(&stub, &command.split(' ').collect::<Vec<_>>()).status.code(),
            Some(code),
            "{command}"
        );
    }
}

/// Fails if a command panics on a broken pipe, as in `groupcachectl ... | head`.
#[test]
fn every_command_exits_quietly_on_a_broken_pipe() {
    let stub = Stub::start(Reply::Value);
    let pipe_without_reader = || {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        writer
    };
    for command in [
        &["get", "pages", "/"][..],
        &["get-many", "pages", "/", "/x"],
        &["fill", "pages", "/", "--", "false"],
        &["set", "pages", "/", "text"],
        &["remove", "pages", "/"],
        &["add", "pages", "/"],
        &["flush", "pages", "--yes"],
        &["describe"],
        &["status"],
        &["check"],
        &["load", "--group", "pages", "--gets", "1", "--quiet"],
    ] {
        for format in ["text", "json"] {
            let output = groupcachectl(&stub)
                .args(["--output", format])
                .args(command)
                .stdout(pipe_without_reader())
                .output()
                .unwrap();
            assert_eq!((output.status.code(), output.stderr), (Some(141), Vec::new()), "{command:?}");
        }
    }
    let endless = ["load", "--group", "pages", "--until-signal"];
    let output = groupcachectl(&stub).args(endless).stderr(pipe_without_reader()).output().unwrap();
    assert_eq!((output.status.code(), output.stdout), (Some(141), Vec::new()));
}

#[test]
fn the_json_of_get_has_the_source_of_the_value() {
    let stub = Stub::start(Reply::Value);
    let value = json(&run(&stub, &["get", "unicode", "U+1F980", "--output", "json"]));
    assert_eq!((&value["found"], &value["source"]), (&Value::from(true), &Value::from("main")));
    assert_eq!(value["value"], stub.address().to_string());
    let removed = json(&run(&stub, &["remove", "unicode", "a", "b", "--output", "json"]));
    assert_eq!(removed["removed"], true);
}

#[test]
fn the_json_of_fill_says_whether_there_is_a_value() {
    let stub = Stub::start(Reply::Value);
    let fill = ["fill", "pages", "/", "--output", "json", "--", "false"];
    let found = json(&run(&stub, &fill));
    assert_eq!((&found["found"], &found["source"]), (&Value::from(true), &Value::from("main")));
    stub.set_reply(Reply::NotFound);
    let missing = run(&stub, &fill);
    assert_eq!((&json(&missing)["found"], missing.status.code()), (&Value::from(false), Some(3)));
}

#[test]
fn set_takes_its_value_from_the_command_line_or_from_standard_input() {
    let stub = Stub::start(Reply::Value);
    let set = json(&run(
        &stub,
        &["set", "pages", "/", "text", "--ttl", "90s", "--source-version", "7", "--output", "json"],
    ));
    assert_eq!((&set["set"], &set["bytes"]), (&Value::from(true), &Value::from(4)));
    let stored = stub.stored();
    assert_eq!((&stored.group[..], &stored.key[..], &stored.value[..]), ("pages", &b"/"[..], &b"text"[..]));
    assert_eq!((stored.ttl_ms, stored.source_version), (Some(90_000), Some(7)));

    for args in [&["set", "pages", "/", "-"][..], &["set", "pages", "/"]] {
        let mut child = groupcachectl(&stub).args(args).stdin(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(b"\xff piped").unwrap();
        assert_eq!(child.wait_with_output().unwrap().status.code(), Some(0));
        assert_eq!((&stub.stored().value[..], stub.stored().ttl_ms), (&b"\xff piped"[..], None));
    }
    let mut child = groupcachectl(&stub).args(["set", "pages", "/"]).stdin(Stdio::piped()).spawn().unwrap();
    // The command stops reading when the input is too long.
    child.stdin.take().unwrap().write_all(&vec![b'x'; 9 << 20]).ok();
    let refused = child.wait_with_output().unwrap();
    assert_eq!(refused.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("longer than 8388608 bytes"), "{refused:?}");
}

#[test]
fn flush_and_remove_print_their_result() {
    let stub = Stub::start(Reply::Value);
    // Standard input is not a terminal, so there is no confirmation.
    let flushed = groupcachectl(&stub).args(["flush", "pages"]).stdin(Stdio::null()).output().unwrap();
    assert_eq!(flushed.stdout, b"flushed at every node: group pages\n");
    assert_eq!(json(&run(&stub, &["flush", "pages", "--yes", "--output", "json"]))["flushed"], true);
    assert_eq!(run(&stub, &["remove", "pages", "/", "--source-version", "9"]).status.code(), Some(0));
    assert_eq!(stub.removed().source_version, Some(9));
    let both = run(&stub, &["remove", "pages", "/", "/x", "--source-version", "9"]);
    assert_eq!(both.status.code(), Some(1));
    stub.set_reply(Reply::Error(Code::ResourceExhausted));
    assert_eq!(run(&stub, &["flush", "pages", "--yes"]).status.code(), Some(1));
    assert_eq!(run(&stub, &["set", "pages", "/", "x"]).status.code(), Some(1));
}

#[test]
fn a_thousand_gets_of_a_cold_key_are_sent_and_counted() {
    let stub = Stub::start(Reply::Value);
    let load =
        ["load", "--group", "unicode", "--cold-key", "U+1F980", "--concurrent", "1000", "--output", "json"];
    // A busy host can take longer than the default deadline for so many callers.
    let output = run(&stub, &[&load[..], &["--deadline", "30s"]].concat());
    let summary = json(&output);
    assert_eq!(output.status.code(), Some(0), "{summary}");
    assert_eq!(
        (summary["gets"].as_u64(), summary["errors"].as_u64(), stub.calls()),
        (Some(1_000), Some(0), 1_000)
    );
    assert_eq!(summary["sources"]["main"], 1_000);
}

#[test]
fn a_load_counts_failed_gets_and_the_attempts_behind_them() {
    let stub = Stub::start(Reply::Error(Code::Unavailable));
    let load =
        ["load", "--group", "unicode", "--gets", "10", "--callers", "2", "--output", "json", "--timeline"];
    let output = run(&stub, &load);
    let summary = json(&output);
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(
        (summary["errors"].as_u64(), summary["errors_by_kind"]["unavailable"].as_u64()),
        (Some(10), Some(10))
    );
    assert_eq!((summary["raw_failed"].as_u64(), summary["retries"].as_u64()), (Some(20), Some(10)));
}

#[test]
fn a_load_in_batches_counts_every_key_as_a_get() {
    let stub = Stub::start(Reply::Value);
    let load = ["load", "--group", "unicode", "--gets", "100", "--callers", "3", "--keys", "50", "--in-turn"];
    let batches = ["--batch", "8", "--rate", "1000000", "--output", "json"];
    let summary = json(&run(&stub, &[&load[..], &batches].concat()));
    assert_eq!(
        (summary["gets"].as_u64(), summary["found"].as_u64(), stub.calls()),
        (Some(100), Some(100), 100)
    );
    // Twelve calls for eight keys and one for four.
    assert_eq!(
        (summary["raw_attempts"].as_u64(), &summary["sources"]["main"]),
        (Some(13), &Value::from(100))
    );

    stub.set_reply(Reply::Error(Code::FailedPrecondition));
    let failed = json(&run(&stub, &[&load[..], &batches].concat()));
    assert_eq!((failed["errors"].as_u64(), failed["raw_failed"].as_u64()), (Some(100), Some(13)));
}

#[cfg(unix)]
#[test]
fn a_load_until_a_signal_ends_with_its_summary() {
    let stub = Stub::start(Reply::Value);
    let load = ["load", "--group", "unicode", "--keys-from", "unicode", "--until-signal", "--output", "json"];
    let child = groupcachectl(&stub).args(load).spawn().unwrap();
    while stub.calls() < 100 {
        std::thread::yield_now();
    }
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    let output = child.wait_with_output().unwrap();
    let summary = json(&output);
    assert_eq!(output.status.code(), Some(0), "{summary}");
    assert_eq!(summary["gets"].as_u64(), Some(stub.calls()));
}

#[test]
fn it_sets_and_shows_content_types_and_looks_without_loading() {
    let stub = Stub::start(Reply::Value);
    assert!(run(&stub, &["set", "g", "k", "{}", "--content-type", "application/json"]).status.success());
    assert_eq!(stub.stored().content_type, "application/json");
    assert_eq!(json(&run(&stub, &["get", "g", "k", "--output=json"]))["content_type"], "text/plain");
    assert_eq!(
        json(&run(&stub, &["get-many", "g", "k", "--output=json"]))["results"][0]["content_type"],
        "text/plain"
    );
    let look = run(&stub, &["get", "g", "k", "--only-if-cached"]);
    assert_eq!((look.status.code(), &look.stdout[..]), (Some(5), &b""[..]));
}

#[test]
fn it_shows_what_the_source_said_without_its_control_characters() {
    let stub = Stub::start(Reply::Forbidden);
    let refused = run(&stub, &["get", "g", "k", "--output=json"]);
    let said = json(&refused);
    assert_eq!(
        (refused.status.code(), said["http_status"].as_u64(), said["about_key"].as_bool()),
        (Some(1), Some(403), Some(true))
    );
    for text in [refused.stderr, run(&stub, &["get-many", "g", "k"]).stdout] {
        let text = String::from_utf8(text).unwrap();
        assert!(text.contains("not yours [2J"), "{text:?}");
    }
}
