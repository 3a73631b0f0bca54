//! Access control without sockets.

use std::fs;

use groupcache_tls::mounted::LOOK;
use http::HeaderValue;
use tempfile::TempDir;

use super::*;

const APP: &str = "app-0123456789abcdef";
const OTHER: &str = "other-0123456789abcdef";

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
    let access = Access::with_tokens(folder.path(), AccessMetrics::default()).unwrap();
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
        ("Bearer stray-0123456789abcdef", Denied::Unknown),
        ("Bearer gone", Denied::Unknown),
        ("Bearer app-0123456789abcde", Denied::Unknown),
        ("Bearer app-0123456789abcdefg", Denied::Unknown),
        ("Basic YXBwOmFwcA==", Denied::Malformed),
        (APP, Denied::Malformed),
        ("Bearer", Denied::Malformed),
        ("Bearer ", Denied::Malformed),
        ("Bearer ==", Denied::Malformed),
        ("Bearerapp-0123456789abcdef", Denied::Malformed),
        ("Bearer app-0123456789abcdef, Bearer other-0123456789abcdef", Denied::Malformed),
        ("", Denied::Malformed),
        (&long, Denied::Malformed),
    ] {
        let error = identify(&access, header).unwrap_err();
        assert_eq!(error, denied, "{header:.40}");
        assert!(!error.to_string().contains("0123456789"), "{error}");
    }
    assert_eq!(access.identify(&HeaderMap::new()).unwrap_err(), Denied::Missing);
    let right = format!("Bearer {APP}");
    let two = headers(&[right.as_bytes(), right.as_bytes()]);
    assert_eq!(access.identify(&two).unwrap_err(), Denied::Malformed);
    assert_eq!(access.identify(&headers(&[b"Bearer \xff\xfe"])).unwrap_err(), Denied::Malformed);
    for scheme in ["Bearer", "bearer", "BEARER", "Bearer  "] {
        assert!(identify(&access, &format!("{scheme} {APP}")).unwrap().is_some(), "{scheme}");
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
    let access = Access::with_tokens(folder.path(), AccessMetrics::default()).unwrap();
    assert_eq!(may(&access, APP, Verb::Get, "users"), Err(Denied::NotReady));
    access.set_rules(AccessPolicy::Unspecified);
    assert_eq!(may(&access, APP, Verb::Get, "users"), Err(Denied::Unknown));
    assert_eq!(access.allow(None, Verb::Get, "users", || None), Err(Denied::Unknown));
    access.set_rules(AccessPolicy::Rules(Vec::new()));
    assert_eq!(may(&access, APP, Verb::Get, "users"), Err(Denied::Unknown));
    access.set_rules(AccessPolicy::Rules(vec![rule("app", &[], &[Verb::Get])]));
    assert_eq!(may(&access, APP, Verb::Get, "users"), Ok(()));
    assert_eq!(access.allow(None, Verb::Get, "users", || None), Err(Denied::Missing));
    access.set_rules(AccessPolicy::Open);
    assert!(access.identify(&HeaderMap::new()).unwrap().is_none());
    assert_eq!(access.allow(None, Verb::Remove, "users", || None), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_replaced_token_is_rejected_even_on_an_open_stream() {
    let folder = folder(&[("app", APP)]);
    let access = Access::with_tokens(folder.path(), AccessMetrics::default()).unwrap();
    access.set_rules(AccessPolicy::Rules(vec![rule("app", &[], &[Verb::Get])]));
    let watching = tokio::spawn(access.clone().watch(folder.path().to_owned()));
    let caller = identify(&access, &format!("Bearer {APP}")).unwrap();
    fs::write(folder.path().join("app"), OTHER).unwrap();
    tokio::time::sleep(2 * LOOK).await;
    assert_eq!(access.allow(caller.as_ref(), Verb::Get, "users", || None), Err(Denied::Unknown));
    assert_eq!(may(&access, OTHER, Verb::Get, "users"), Ok(()));
    // An empty file gives no access. If the whole directory is missing, the tokens stay valid.
    fs::write(folder.path().join("app"), "").unwrap();
    tokio::time::sleep(2 * LOOK).await;
    assert_eq!(may(&access, OTHER, Verb::Get, "users"), Err(Denied::Unknown));
    fs::write(folder.path().join("app"), APP).unwrap();
    tokio::time::sleep(2 * LOOK).await;
    drop(folder);
    tokio::time::sleep(2 * LOOK).await;
    assert_eq!(may(&access, APP, Verb::Get, "users"), Ok(()));
    watching.abort();
}
