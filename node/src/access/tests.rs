//! Access control without sockets.

use std::fs;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use groupcache_tls::mounted::LOOK;
use http::HeaderValue;
use http::header::AUTHORIZATION;
use tempfile::TempDir;

use super::*;
use crate::access::denied::SecretHint;
use crate::access::rules::Token;

const APP: &str = "app-0123456789abcdef";
const OTHER: &str = "other-0123456789abcdef";

const MISSING: Denied = Denied::Missing(SecretHint(None));
const MALFORMED: Denied = Denied::Malformed(SecretHint(None));
const UNKNOWN: Denied = Denied::Unknown(SecretHint(None));

fn basic(user_and_password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(user_and_password))
}

fn folder(tokens: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, token) in tokens {
        fs::write(folder.path().join(name), token).unwrap();
    }
    folder
}

fn rule(name: &str, groups: &[&str], verbs: &[Verb]) -> Token {
    let groups: Vec<String> = groups.iter().map(|group| (*group).to_owned()).collect();
    Token { name: name.to_owned(), groups: (!groups.is_empty()).then_some(groups), verbs: verbs.to_vec() }
}

fn access(tokens: &[(&str, &str)], rules: Vec<Token>) -> Access {
    let folder = folder(tokens);
    let access = Access::with_tokens(folder.path(), None, AccessMetrics::default()).unwrap();
    access.set_rules(AccessPolicy::Rules(rules));
    access
}

fn headers(values: &[&[u8]]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for value in values {
        headers.append(AUTHORIZATION, HeaderValue::from_bytes(value).unwrap());
    }
    headers
}

fn identify(access: &Access, value: &str) -> Result<Option<Caller>, Denied> {
    access.identify(&headers(&[value.as_bytes()]))
}

fn may(access: &Access, token: &str, verb: Verb, group: &str) -> Result<(), Denied> {
    let caller = identify(access, &format!("Bearer {token}"))?;
    // The group `users` has an alias.
    let own = || (group == "alias").then(|| Arc::from("users"));
    access.allow(caller.as_ref(), verb, group, own)
}

#[test]
fn a_token_allows_its_verbs_in_its_groups_and_nothing_else() {
    let rules = vec![rule("app", &["users"], &[Verb::Get, Verb::Set]), rule("other", &[], &[Verb::Remove])];
    let access = access(&[("app", APP), ("other", OTHER)], rules);
    for (token, verb, group, allowed) in [
        (APP, Verb::Get, "users", true),
        (APP, Verb::Set, "users", true),
        (APP, Verb::Get, "alias", true),
        (APP, Verb::Remove, "users", false),
        (APP, Verb::Remove, "alias", false),
        (APP, Verb::Get, "orders", false),
        (APP, Verb::Get, "", false),
        (OTHER, Verb::Remove, "users", true),
        (OTHER, Verb::Remove, "no such group", true),
        (OTHER, Verb::Get, "users", false),
    ] {
        assert_eq!(may(&access, token, verb, group).is_ok(), allowed, "{token} {verb} {group}");
    }
    let error = may(&access, APP, Verb::Get, "orders").unwrap_err().to_string();
    assert_eq!(
        error,
        r#"the token "app" does not allow Get in the group "orders"; it allows Get in "users""#
    );
    let error = may(&access, APP, Verb::Remove, "users").unwrap_err().to_string();
    assert!(error.ends_with("it allows Remove in no group"), "{error}");
}

#[test]
fn a_caller_without_a_valid_token_is_rejected_without_a_hint() {
    // `stray` has a token but no rule, and `gone` a rule but no token.
    let tokens = [("app", APP), ("other", OTHER), ("stray", "stray-0123456789abcdef")];
    let access = access(
        &tokens,
        vec![
            rule("app", &[], &[Verb::Get]),
            rule("other", &[], &[Verb::Get]),
            rule("gone", &[], &[Verb::Get]),
        ],
    );
    let long = format!("Bearer {}", "x".repeat(groupcache_tls::token::MAX_BYTES + 1));
    for (header, denied) in [
        ("Bearer stray-0123456789abcdef", UNKNOWN),
        ("Bearer gone", UNKNOWN),
        ("Bearer app-0123456789abcde", UNKNOWN),
        ("Bearer app-0123456789abcdefg", UNKNOWN),
        (&basic("app:app"), UNKNOWN),
        (&basic(&format!("{APP}:")), MALFORMED),
        (&basic(APP), MALFORMED),
        (&format!("Basic {APP}"), MALFORMED),
        (&format!("Digest {APP}"), MALFORMED),
        (APP, MALFORMED),
        ("Bearer", MALFORMED),
        ("Bearer ", MALFORMED),
        ("Bearer ==", MALFORMED),
        ("Bearerapp-0123456789abcdef", MALFORMED),
        ("Bearer app-0123456789abcdef, Bearer other-0123456789abcdef", MALFORMED),
        ("", MALFORMED),
        (&long, MALFORMED),
    ] {
        let error = identify(&access, header).unwrap_err();
        assert_eq!(error, denied, "{header:.40}");
        assert!(!error.to_string().contains("0123456789"), "{error}");
    }
    assert_eq!(access.identify(&HeaderMap::new()).unwrap_err(), MISSING);
    let right = format!("Bearer {APP}");
    let two = headers(&[right.as_bytes(), right.as_bytes()]);
    assert_eq!(access.identify(&two).unwrap_err(), MALFORMED);
    assert_eq!(access.identify(&headers(&[b"Bearer \xff\xfe"])).unwrap_err(), MALFORMED);
    for scheme in ["Bearer", "bearer", "BEARER", "Bearer  "] {
        assert!(identify(&access, &format!("{scheme} {APP}")).unwrap().is_some(), "{scheme}");
    }
    for user in ["", "anyone"] {
        let header = basic(&format!("{user}:{APP}"));
        assert_eq!(identify(&access, &header), identify(&access, &right), "{user}");
        assert_eq!(
            identify(&access, &header.replace("Basic", "BASIC ")),
            identify(&access, &right),
            "{user}"
        );
    }
}

#[test]
fn two_rules_with_the_same_token_add_up() {
    let rules = vec![rule("a", &["users"], &[Verb::Get]), rule("b", &["orders"], &[Verb::Get])];
    let access = access(&[("a", APP), ("b", APP)], rules);
    assert_eq!(may(&access, APP, Verb::Get, "users"), Ok(()));
    assert_eq!(may(&access, APP, Verb::Get, "orders"), Ok(()));
    assert!(may(&access, APP, Verb::Set, "orders").is_err());
}

#[test]
fn without_rules_calls_are_rejected_unless_the_port_is_explicitly_open() {
    let folder = folder(&[("app", APP)]);
    let access = Access::with_tokens(folder.path(), None, AccessMetrics::default()).unwrap();
    assert_eq!(may(&access, APP, Verb::Get, "users"), Err(Denied::NotReady));
    access.set_rules(AccessPolicy::Unspecified);
    assert_eq!(may(&access, APP, Verb::Get, "users"), Err(UNKNOWN));
    assert_eq!(access.allow(None, Verb::Get, "users", || None), Err(MISSING));
    access.set_rules(AccessPolicy::Rules(Vec::new()));
    assert_eq!(may(&access, APP, Verb::Get, "users"), Err(UNKNOWN));
    access.set_rules(AccessPolicy::Rules(vec![rule("app", &[], &[Verb::Get])]));
    assert_eq!(may(&access, APP, Verb::Get, "users"), Ok(()));
    assert_eq!(access.allow(None, Verb::Get, "users", || None), Err(MISSING));
    access.set_rules(AccessPolicy::Open);
    assert!(access.identify(&HeaderMap::new()).unwrap().is_none());
    assert_eq!(access.allow(None, Verb::Remove, "users", || None), Ok(()));
}

/// Catches: a stream that was opened with the right token, and fails when the port is closed.
#[tokio::test(start_paused = true)]
async fn an_open_port_counts_exactly_the_callers_that_closing_it_refuses() {
    let folder = folder(&[("app", APP)]);
    let access = Access::with_tokens(folder.path(), None, AccessMetrics::default()).unwrap();
    let count = || access.anonymous_calls().unwrap().count;
    let right = format!("Bearer {APP}");
    let wrong = format!("Bearer {OTHER}");
    for (values, is_anonymous) in
        [(&[right.as_bytes()][..], false), (&[], true), (&[wrong.as_bytes()], true), (&[b"Bearer"], true)]
    {
        access.set_rules(AccessPolicy::Open);
        let headers = headers(values);
        let before = count();
        let caller = access.identify(&headers).unwrap();
        let hit = || access.authorize_uncounted(Authorization::of(&headers), Verb::Get, "users", || None);
        let call_on_stream = || access.allow(caller.as_ref(), Verb::Set, "users", || None);
        let redis_command = || access.verify(caller.as_ref());
        let served = || [hit().is_ok(), call_on_stream().is_ok(), redis_command().is_ok()];
        assert_eq!(served(), [true; 3]);
        assert_eq!(count() - before, if is_anonymous { 4 } else { 0 }, "{headers:?}");

        access.set_rules(AccessPolicy::Rules(vec![Token::with_full_access("app".into())]));
        let before = count();
        assert_eq!(served(), [!is_anonymous; 3], "{headers:?}");
        assert_eq!(count(), before);
    }
    tokio::time::advance(LOOK).await;
    assert_eq!(u128::from(access.anonymous_calls().unwrap().age_ms), LOOK.as_millis());
}

#[test]
fn debug_output_has_no_token() {
    let access = access(&[("app", APP)], vec![rule("app", &[], &[Verb::Get])]);
    let text = format!("{access:?}");
    assert!(!text.contains(APP) && !text.contains(&format!("{:?}", APP.as_bytes())), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_replaced_token_is_rejected_even_on_an_open_stream() {
    let folder = folder(&[("app", APP)]);
    let access = Access::with_tokens(folder.path(), None, AccessMetrics::default()).unwrap();
    access.set_rules(AccessPolicy::Rules(vec![rule("app", &[], &[Verb::Get])]));
    let watching = tokio::spawn(access.clone().watch(folder.path().to_owned()));
    let caller = identify(&access, &format!("Bearer {APP}")).unwrap();
    fs::write(folder.path().join("app"), OTHER).unwrap();
    tokio::time::sleep(2 * LOOK).await;
    assert_eq!(access.allow(caller.as_ref(), Verb::Get, "users", || None), Err(UNKNOWN));
    assert_eq!(may(&access, OTHER, Verb::Get, "users"), Ok(()));
    // An empty file gives no access. If the whole directory is missing, the tokens stay valid.
    fs::write(folder.path().join("app"), "").unwrap();
    tokio::time::sleep(2 * LOOK).await;
    assert_eq!(may(&access, OTHER, Verb::Get, "users"), Err(UNKNOWN));
    fs::write(folder.path().join("app"), APP).unwrap();
    tokio::time::sleep(2 * LOOK).await;
    drop(folder);
    tokio::time::sleep(2 * LOOK).await;
    assert_eq!(may(&access, APP, Verb::Get, "users"), Ok(()));
    watching.abort();
}
