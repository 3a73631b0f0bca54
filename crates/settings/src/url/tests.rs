//! Tests of URL templates with `{key}`.

use proptest::prelude::*;

use super::*;

#[test]
fn a_template_is_http_with_the_key_in_the_path_or_a_query_value() {
    for good in [
        "http://users/users/{key}",
        "https://users:8443/v2/{group}/{key}.json",
        "http://u/x?id={key}&g={group}",
        "http://[::1]:80/{key}",
    ] {
        assert!(UrlTemplate::parse(good).is_ok(), "{good}");
    }
    for bad in [
        "ftp://users/{key}",
        "users/{key}",
        "http:///{key}",
        "http://{key}/x",
        "http://users:{key}/x",
        "http://me@users/{key}",
        "http://users/all",
        "http://169.254.169.254/latest/{key}",
        "http://[fe80::1]:80/{key}",
        "http://[::ffff:169.254.169.254]/{key}",
        "http://users?{key}=1",
        "http://users/x?{key}=1",
        "http://users/x?{key}",
        "http://users/{key}#top",
        "http://users/{key}/{name}",
        "http://users/{key",
        "http://users/a b/{key}",
        "",
    ] {
        assert!(UrlTemplate::parse(bad).is_err(), "{bad}");
    }
}

#[test]
fn without_a_port_the_default_port_is_used() {
    for (url, target, host) in [
        ("http://users/{key}", "users:80", "users"),
        ("http://users:80/{key}", "users:80", "users"),
        ("http://users:443/{key}", "users:443", "users:443"),
        ("https://users/{key}", "users:443", "users"),
        ("https://[::1]:8443/{key}", "[::1]:8443", "[::1]:8443"),
        ("http://[::1]/{key}", "[::1]:80", "[::1]"),
    ] {
        let template = UrlTemplate::parse(url).unwrap();
        assert_eq!((template.target().as_str(), template.host().as_str()), (target, host), "{url}");
    }
}

#[test]
fn keys_with_special_bytes_are_encoded() {
    let template = UrlTemplate::parse("http://users/users/{key}").unwrap();
    for (key, expected) in [
        (&b"a b"[..], "/users/a%20b"),
        (b"...", "/users/..."),
        (b".a/..b", "/users/.a%2F..b"),
        (b"a/b?c#d", "/users/a%2Fb%3Fc%23d"),
        (b"+", "/users/%2B"),
        (b"{group}", "/users/%7Bgroup%7D"),
        (b"\xFF\x00\r\n", "/users/%FF%00%0D%0A"),
    ] {
        assert_eq!(template.of("g", key).unwrap().path(), expected);
    }
}

#[test]
fn a_key_that_would_lead_to_another_path_is_only_accepted_in_a_query() {
    let of = |template: &str, group: &str, key: &str| {
        let template = UrlTemplate::parse(template).unwrap();
        let url = template.of(group, key.as_bytes());
        url.map(|url| url.path_and_query().unwrap().to_string()).map_err(|error| error.to_string())
    };
    for key in [".", "..", "../admin", "a/../../admin", "a/.", "..\\admin"] {
        let error = of("http://users/users/{key}/profile", "g", key).unwrap_err();
        assert!(error.contains("in /users/{key}/profile;") && error.contains("?id={key}"), "{error}");
        of("http://users/{group}?id={key}", "g", key).unwrap();
    }
    assert_eq!(of("http://users/{key}.json", "g", "."), Ok("/..json".to_owned()));
    assert_eq!(of("http://users/users?id={key}", "g", ".."), Ok("/users?id=..".to_owned()));
    assert!(of("http://users/.{key}", "g", ".").is_err(), "the text beside the key counts");
    assert!(of("http://users/{group}/{key}", "..", "k").is_err(), "a group can have this name");
}

proptest! {
    #[test]
    fn no_key_leaves_its_segment(key in proptest::collection::vec(any::<u8>(), 1..200)) {
        let template = UrlTemplate::parse("http://users:81/a/{key}/b?x={key}").unwrap();
        let Ok(url) = template.of("g", &key) else {
            prop_assert!(key.contains(&b'.'));
            return Ok(());
        };
        prop_assert_eq!(url.authority().unwrap().as_str(), "users:81");
        let segments: Vec<_> = url.path().split('/').collect();
        prop_assert_eq!(segments.len(), 4);
        let decoded: Vec<u8> = percent_encoding::percent_decode_str(segments[2]).collect();
        prop_assert_eq!(&decoded, &key);
        let value: Vec<u8> = percent_encoding::percent_decode_str(&url.query().unwrap()[2..]).collect();
        prop_assert_eq!(&value, &key);
    }
}

#[test]
fn likely_typos_are_valid_but_get_a_warning() {
    for (url, warning) in [
        ("http://users/${key}", "has `$` before a placeholder"),
        ("http://users/users?id=${key}", "has `$` before a placeholder"),
        ("http://users/${+key}", "has `$` before a placeholder"),
        ("http://users/:{key}", "begins with `:`"),
        ("http://users/shops/:shop/{key}", "begins with `:`"),
        ("http://users/%7Bgroup%7d/{key}", "percent-encoded braces"),
        ("http://users//{key}", "has `//`"),
        ("http://users/api{+key}", "has no `/` before {+key}"),
    ] {
        let found = UrlTemplate::parse(url).unwrap().likely_typo();
        assert!(found.is_some_and(|found| found.contains(warning)), "{url}: {found:?}");
    }
    for url in ["http://u:80/{key}:get", "http://u/{key}/$value", "http://u/?u=http://x/{key}&f=%7B%7D"] {
        assert_eq!(UrlTemplate::parse(url).unwrap().likely_typo(), None, "{url}");
    }
}

#[test]
fn callers_never_see_the_literal_values_of_the_query() {
    let template = UrlTemplate::parse("http://u/{key}?token=secret&secret&g={group}").unwrap();
    let shown = template.redact(template.of("users", b"a b").unwrap().to_string());
    assert_eq!(shown, "http://u/a%20b?token=[hidden]&[hidden]&g=users");
    let long = UrlTemplate::parse("http://u/{key}?api_key=s3cr3t/key").unwrap();
    let login = "/login?next=%2F1%3Fapi_key%3Ds3cr3t%2Fkey&from=/1%3Fapi_key%3Ds3cr3t/key";
    assert_eq!(long.redact(login.to_owned()).matches("api_key%3D[hidden]").count(), 2);
    assert!(!template.of("users", b"..").unwrap_err().to_string().contains("secret"));
}
