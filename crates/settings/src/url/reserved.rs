//! Expands `{+key}` (RFC 6570, 3.2.3), which passes a key as a path, a query or both.
//!
//! Keys come from callers, and requests carry the loader's credentials. Servers and proxies disagree on how to read a
//! URL, so a key is refused if any common reading leaves the template's path or changes one of its query parameters.

use percent_encoding::{percent_decode, percent_encode_byte};

/// What stays unencoded in a path, besides letters and digits: the characters of RFC 3986 without `#`.
const IN_PATH: &[u8] = b"-._~:/@!$'()*+,=&;[]";
/// The same in a query. Some servers split parameters at `;`.
const IN_QUERY: &[u8] = b"-._~:/@!$'()*+,=&?[]";
/// The same in the value of one parameter.
const IN_VALUE: &[u8] = b"-._~:/@!$'()*+,=?[]";

/// How many layers of percent-encoding are checked. Each proxy in front of a server may remove one.
const MAX_ENCODINGS: usize = 3;

/// Returns the path and query for a key between these parts of a template, or the reason why the key is refused.
pub(super) fn expand(before: &str, key: &[u8], after: &str) -> Result<String, &'static str> {
    let Some((_, query)) = before.split_once('?') else { return expand_in_path(before, key, after) };
    let key = if query.is_empty() || query.ends_with('&') {
        parameters(key, &format!("{query}{after}"))?
    } else {
        encoded(key, IN_VALUE)
    };
    check_path(before.split('?').next().unwrap_or_default())?;
    Ok(format!("{before}{key}{after}"))
}

/// The rest of the template's path stays in the path, and the key's query follows the template's own.
fn expand_in_path(before: &str, key: &[u8], after: &str) -> Result<String, &'static str> {
    let mut parts = key.splitn(2, |byte| *byte == b'?');
    let key_path = encoded(parts.next().unwrap_or_default(), IN_PATH);
    let key_query = parts.next();
    let (suffix, own_query) = after.split_once('?').unwrap_or((after, ""));
    // Otherwise `/public{+key}` would reach `/public-not/`.
    let below = match key_path.strip_prefix('/') {
        _ if before.ends_with('/') || key_path.is_empty() => &key_path,
        Some(below) => below,
        None => return Err("it must begin with `/` or `?`, because no `/` precedes the placeholder"),
    };
    // A server that appends the rest to a directory or to a base URL would take it for an absolute path or a host.
    if decoded(below)?.first().is_some_and(is_separator) {
        return Err("it must not begin with a slash where the URL already has one");
    }
    // A proxy that forwards the decoded path would cut off the template's query there.
    if !own_query.is_empty() && decoded(&key_path)?.iter().any(|byte| b"?#".contains(byte)) {
        return Err("its path has `#` or an encoded `?`, and the URL has a query");
    }
    let path = format!("{before}{key_path}{suffix}");
    check_path(&path)?;
    let key_query = parameters(key_query.unwrap_or_default(), own_query)?;
    let queries: Vec<&str> = [own_query, &key_query].into_iter().filter(|query| !query.is_empty()).collect();
    Ok(if queries.is_empty() { path } else { format!("{path}?{}", queries.join("&")) })
}

fn check_path(path: &str) -> Result<(), &'static str> {
    if path.contains("//") {
        return Err("its path has `//`");
    }
    let path = decoded(path)?;
    // URL parsers drop tabs and line breaks, and a proxy that forwards the decoded path would split the request.
    if path.iter().any(u8::is_ascii_control) {
        return Err("its path has a control character");
    }
    // Servlet containers drop what follows `;`, Windows drops spaces, and a decoded `?` or `#` may end the path.
    let mut names =
        path.split(is_separator).filter_map(|segment| segment.split(|b| b";?#".contains(b)).next());
    if names.any(|name| matches!(name.trim_ascii(), b"." | b"..")) {
        return Err("its path has a segment `.` or `..`");
    }
    Ok(())
}

fn is_separator(byte: &u8) -> bool {
    matches!(byte, b'/' | b'\\')
}

/// Encodes the query of a key, unless it has a parameter of the template's `own` query.
fn parameters(query: &[u8], own: &str) -> Result<String, &'static str> {
    let query = encoded(query, IN_QUERY);
    let added = names(&query)?;
    let own = names(own)?;
    if added.iter().any(|added| own.iter().any(|own| is_same(added, own))) {
        return Err("it has a query parameter that the URL already sets");
    }
    Ok(query)
}

/// `a[b]` and `a.b` are parts of `a` for many frameworks, and `a_b` for PHP.
fn is_same(one: &Name, other: &Name) -> bool {
    one.starts_with(other) || other.starts_with(one) || one.concat() == other.concat()
}

/// The parts of a parameter's name, reduced to what no server ignores: `Page[Max_Size]` is `page` and `maxsize`.
type Name = Vec<Vec<u8>>;

fn names(query: &str) -> Result<Vec<Name>, &'static str> {
    let mut names = Vec::new();
    for pair in query.split('&') {
        let name = decoded(pair.split('=').next().unwrap_or_default())?;
        let parts = name.split(|byte| b"[].=\0".contains(byte)).map(reduced);
        names.push(parts.filter(|part| !part.is_empty()).collect::<Name>());
    }
    names.retain(|name| !name.is_empty());
    Ok(names)
}

/// A part of a name in lower case, without ASCII punctuation.
fn reduced(part: &[u8]) -> Vec<u8> {
    let significant = part.iter().filter(|byte| byte.is_ascii_alphanumeric() || !byte.is_ascii());
    significant.map(u8::to_ascii_lowercase).collect()
}

/// Percent-encodes all bytes but letters, digits, those in `kept`, and existing percent-encodings.
fn encoded(bytes: &[u8], kept: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for (at, &byte) in bytes.iter().enumerate() {
        let is_escape =
            matches!(bytes[at..], [b'%', a, b, ..] if a.is_ascii_hexdigit() && b.is_ascii_hexdigit());
        if is_escape || byte.is_ascii_alphanumeric() || kept.contains(&byte) {
            text.push(char::from(byte));
        } else {
            text.push_str(percent_encode_byte(byte));
        }
    }
    text
}

/// Removes all layers of percent-encoding.
fn decoded(text: &str) -> Result<Vec<u8>, &'static str> {
    let mut bytes = text.as_bytes().to_vec();
    for _ in 0..=MAX_ENCODINGS {
        let next: Vec<u8> = percent_decode(&bytes).collect();
        if next == bytes {
            return Ok(bytes);
        }
        bytes = next;
    }
    Err("it is percent-encoded too many times")
}

#[cfg(test)]
mod tests {
    use percent_encoding::percent_decode_str;
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use crate::url::UrlTemplate;

    fn of(target: &str, key: &str) -> Result<String, String> {
        let url = UrlTemplate::parse(&format!("http://api{target}")).unwrap().of("g", key.as_bytes());
        url.map(|url| url.path_and_query().unwrap().to_string()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_key_is_passed_as_a_path_and_a_query() {
        for (target, key, expected) in [
            ("/{+key}", "shops/s1/orders/7", "/shops/s1/orders/7"),
            ("/{+key}", "search?q=x&page=2", "/search?q=x&page=2"),
            ("/{group}/{+key}", "a/", "/g/a/"),
            ("/v1/{+key}", "@me/a:b;v=1/.x/..y", "/v1/@me/a:b;v=1/.x/..y"),
            ("/v1/{+key}", "jürgen 100%/a%2Fb#c\\d", "/v1/j%C3%BCrgen%20100%25/a%2Fb%23c%5Cd"),
            ("/v1/{+key}", "{group}?u=//x/../?\n#;", "/v1/%7Bgroup%7D?u=//x/../?%0A%23%3B"),
            ("/v1/{+key}.json?lang=en", "a/b?x=1", "/v1/a/b.json?lang=en&x=1"),
            (
                "/v1/{+key}?page[size]=9&a_b=1",
                "?page[number]=2&a",
                "/v1/?page[size]=9&a_b=1&page[number]=2&a",
            ),
            ("/v1{+key}", "/users/1", "/v1/users/1"),
            ("/search{+key}", "?q=x", "/search?q=x"),
            ("/search?{+key}", "q=x&page=2", "/search?q=x&page=2"),
            ("/search?lang=en&{+key}", "q=x", "/search?lang=en&q=x"),
            ("/file?path={+key}&v=1", "../a&v=2", "/file?path=../a%26v=2&v=1"),
        ] {
            assert_eq!(of(target, key).as_deref(), Ok(expected), "{key} in {target}");
        }
    }

    #[test]
    fn a_key_that_could_leave_the_path_is_refused() {
        let dots = [
            "..",
            "a/./b",
            "%2e%2E/a",
            ".%2e%2fa",
            "..;x/a",
            "..\\a",
            "..%5ca",
            "%252e%252e/a",
            ".. /a",
            "..#",
        ];
        for (keys, reason) in [
            (&dots[..], "a segment `.` or `..`"),
            (&["/etc", "//host/a", "%2Fetc", "\\host"], "must not begin with a slash"),
            (&["a//b"], "has `//`"),
            (&[".\t./a", "a%0D%0A", "a\0", "a\x7f"], "control character"),
            (&["%2525252e"], "too many times"),
        ] {
            for key in keys {
                assert!(of("/v1/{+key}", key).unwrap_err().contains(reason), "{key}");
            }
        }
        assert!(of("/public{+key}", "-not/a").unwrap_err().contains("must begin with `/` or `?`"));
        assert!(of("/public{+key}", "/%2Fetc").is_err());
        assert!(of("/v1/{+key}./a", "b/.").is_err(), "the text beside the key counts");
    }

    #[test]
    fn a_key_cannot_set_a_parameter_of_the_template() {
        for name in [
            "api_key",
            "API_KEY",
            "%61pi_key",
            "api_key[]",
            "[api_key]",
            "api.key",
            "+api+key",
            "api_key%00x",
        ] {
            for (target, key) in [("/{+key}?api_key=secret", "a?x=1&"), ("/a?{+key}&api_key=secret", "")] {
                let error = of(target, &format!("{key}{name}=mine")).unwrap_err();
                assert!(error.contains("already sets") && !error.contains("secret"), "{error}");
            }
        }
        for key in ["a?filter=", "a#", "a%3Ffilter="] {
            assert!(of("/{+key}?filter[tenant]=1", key).is_err(), "{key}");
        }
    }

    #[test]
    fn a_template_has_one_reserved_key_after_its_host() {
        for bad in [
            "{+key}",
            ".{+key}/a",
            "/{+key}/{key}",
            "/{+key}/{+key}",
            "/a?{+key}=1",
            "/../{+key}",
            "/{+group}/{key}",
        ] {
            assert!(UrlTemplate::parse(&format!("http://api{bad}")).is_err(), "{bad}");
        }
    }

    /// The path that a server might serve after decoding it `times`, with every known way to find dot segments.
    fn resolved(path: &str, times: usize) -> Vec<String> {
        let decode = |path: String, _| percent_decode_str(&path).decode_utf8_lossy().into_owned();
        let path = (0..times).fold(path.to_owned(), decode).replace(['\t', '\r', '\n'], "");
        let mut resolved = Vec::new();
        for segment in path.split(['?', '#']).next().unwrap().split(['/', '\\']) {
            match segment.split(';').next().unwrap().trim_end_matches(' ') {
                "" | "." => {}
                ".." => drop(resolved.pop()),
                name => resolved.push(name.to_owned()),
            }
        }
        resolved
    }

    const PIECES: [&str; 28] = [
        "a", "a/", ".", "..", "/", "\\", ";", "?", "?", "#", "@", ":", "&", "=", " ", "\t", "\n", "%", "%2e",
        "%2F", "%5c", "%25", "2e", "%3b", "%3f", "own", "%6Fwn", "é",
    ];

    proptest! {
        #![proptest_config(Config { cases: 5000, rng_seed: RngSeed::Fixed(6570), ..Config::default() })]

        #[test]
        fn no_key_leaves_the_prefix(pieces in prop::collection::vec(prop::sample::select(&PIECES[..]), 1..8)) {
            let template = UrlTemplate::parse("http://api:81/v1/public/{+key}?own=1").unwrap();
            let Ok(url) = template.of("g", pieces.concat().as_bytes()) else { return Ok(()) };
            prop_assert_eq!(url.authority().unwrap().as_str(), "api:81");
            for times in 0..4 {
                prop_assert!(resolved(url.path(), times).starts_with(&["v1".into(), "public".into()]), "{}", url);
            }
            let pairs = url.query().unwrap().split(['&', ';']);
            let is_own = |pair: &&str| percent_decode_str(pair.split('=').next().unwrap()).eq(*b"own");
            prop_assert_eq!(pairs.filter(is_own).collect::<Vec<_>>(), ["own=1"]);
        }
    }
}
