//! Reads configuration files: text in any Unicode encoding that editors write, with YAML or JSON.

use std::fs;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, anyhow, bail};
use serde::Deserialize;
use serde_json::Value;

/// Larger files are rejected. An API server accepts no larger objects either.
const MAX_BYTES: u64 = 3 << 20;

/// From here on, not every integer is a floating-point number.
const MAX_EXACT_FLOAT: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// Reads a file as text; `-` is standard input.
///
/// # Errors
/// If it cannot be read, is too large, or is not text.
pub(crate) fn read(path: &Path) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    let mut source: Box<dyn Read> =
        if path == Path::new("-") { Box::new(std::io::stdin()) } else { Box::new(fs::File::open(path)?) };
    source.by_ref().take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        bail!("it is larger than {} MiB, the limit for such files", MAX_BYTES >> 20);
    }
    decode(&bytes)
}

/// Decodes UTF-8 or UTF-16, with or without a byte-order mark.
///
/// # Errors
/// If it is neither; the message names the first invalid byte.
pub(crate) fn decode(bytes: &[u8]) -> anyhow::Result<String> {
    let decode_utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let units = rest.chunks(2).map(|pair| unit([pair[0], pair.get(1).copied().unwrap_or_default()]));
        char::decode_utf16(units)
            .collect::<Result<String, _>>()
            .context("it begins as UTF-16 text, but is not valid UTF-16; save it as UTF-8")
    };
    match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => decode(rest),
        [0xFF, 0xFE, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        // Settings files begin with an ASCII character. A zero byte next to it means UTF-16.
        [first, 0, ..] if *first != 0 => decode_utf16(bytes, u16::from_le_bytes),
        [0, second, ..] if *second != 0 => decode_utf16(bytes, u16::from_be_bytes),
        _ => match std::str::from_utf8(bytes) {
            Ok(text) => Ok(text.to_owned()),
            Err(error) => {
                let at = error.valid_up_to();
                let line = 1 + bytes[..at].iter().filter(|byte| **byte == b'\n').count();
                bail!("line {line} has an invalid UTF-8 byte ({:#04x}); save the file as UTF-8", bytes[at])
            }
        },
    }
}

/// Parses the documents of a YAML or JSON text, without empty ones. Merge keys (`<<`) are resolved, as by kubectl.
///
/// # Errors
/// If the text is neither, or has a key twice; the message names line and column.
pub(crate) fn parse(text: &str) -> anyhow::Result<Vec<Value>> {
    // Both are read as a YAML value, because a JSON value keeps only the last of two equal keys.
    // JSON may be indented with tabs, which YAML does not allow.
    match serde_json::from_str::<serde_yaml::Value>(text) {
        Ok(value) => return Ok(vec![to_json(value)?]),
        Err(error) if error.is_data() => return Err(error).context("it is not valid JSON"),
        Err(_) => {}
    }
    let mut documents = Vec::new();
    for document in serde_yaml::Deserializer::from_str(text) {
        let value = serde_yaml::Value::deserialize(document).map_err(|error| syntax_error(text, &error))?;
        let mut value = to_json(value)?;
        merge(&mut value)?;
        if !value.is_null() {
            documents.push(value);
        }
    }
    Ok(documents)
}

/// Adds the likely cause to an error of the parser. It often notices a mistake only on the next line.
fn syntax_error(text: &str, error: &serde_yaml::Error) -> anyhow::Error {
    let reported = error.location().map_or(1, |location| location.line()).max(1);
    for number in [reported, reported - 1] {
        if let Some(index) = number.checked_sub(1)
            && let Some(hint) = text.lines().nth(index).and_then(syntax_hint)
        {
            return anyhow!("it is not valid YAML or JSON: {error}\n  hint: line {number} {hint}");
        }
    }
    anyhow!("it is not valid YAML or JSON: {error}")
}

fn syntax_hint(line: &str) -> Option<&'static str> {
    let content = line.trim_start();
    if line.contains('\u{a0}') {
        Some("has a no-break space, as in text from a web page: replace it with a space")
    } else if line.trim_start_matches(' ').starts_with('\t') {
        Some("is indented with a tab: use spaces")
    } else if content.starts_with("```") {
        Some("is a Markdown fence: delete it")
    } else if content.starts_with("//") || content.starts_with("/*") {
        Some("is a comment, which starts with # in YAML")
    } else if content.contains("{{") {
        Some("looks like a template: render it first")
    } else if content.contains("url: http") && content.contains("key}") {
        Some("has a URL with braces: put it in quotes")
    } else {
        None
    }
}

fn to_json(value: serde_yaml::Value) -> anyhow::Result<Value> {
    let mut value = serde_json::to_value(value)
        .context("a value starts with {{, or a key is a list: render a template first, or add quotes")?;
    convert_whole_numbers(&mut value);
    Ok(value)
}

/// Turns a number such as `300.0`, which some generators write, into an integer, as kubectl does.
fn convert_whole_numbers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(convert_whole_numbers),
        Value::Object(fields) => fields.values_mut().for_each(convert_whole_numbers),
        Value::Number(number) if number.is_f64() => {
            let float = number.as_f64().unwrap_or_default();
            if float.fract() == 0.0 && float.abs() < MAX_EXACT_FLOAT {
                *value = Value::from(float as i64);
            }
        }
        _ => {}
    }
}

/// Resolves merge keys. The library's own function misses those within a merged mapping.
fn merge(value: &mut Value) -> anyhow::Result<()> {
    match value {
        Value::Array(items) => items.iter_mut().try_for_each(merge),
        Value::Object(fields) => {
            fields.values_mut().try_for_each(merge)?;
            let sources = match fields.remove("<<") {
                Some(Value::Array(sources)) => sources,
                source => source.into_iter().collect(),
            };
            for source in sources {
                let Value::Object(source) = source else {
                    bail!("a merge key (<<) needs a mapping or a list of mappings, such as <<: *defaults");
                };
                for (name, value) in source {
                    fields.entry(name).or_insert(value);
                }
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_same_text_is_read_in_every_encoding() {
        let text = "name: Käse 🧀\r\n";
        let marked = |mark: &[u8], rest: Vec<u8>| [mark, &rest].concat();
        let wide = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        for bytes in [
            text.as_bytes().to_vec(),
            marked(&[0xEF, 0xBB, 0xBF], text.as_bytes().to_vec()),
            marked(&[0xFF, 0xFE], wide(u16::to_le_bytes)),
            marked(&[0xFE, 0xFF], wide(u16::to_be_bytes)),
            wide(u16::to_le_bytes),
            wide(u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).unwrap(), text, "{bytes:?}");
        }
        assert_eq!(parse(text).unwrap(), [json!({"name": "Käse 🧀"})]);
    }

    #[test]
    fn invalid_text_is_rejected_with_its_place() {
        let error = decode(b"a: 1\nname: K\xE4se\n").unwrap_err().to_string();
        assert!(error.starts_with("line 2 has an invalid UTF-8 byte (0xe4)"), "{error}");
        assert!(decode(&[0xFF, 0xFE, 0x00, 0xD8, 0x41, 0x00]).unwrap_err().to_string().contains("UTF-16"));
    }

    #[test]
    fn a_syntax_error_names_its_likely_cause() {
        for (text, expected) in [
            ("a:\n\tb: 1\n", "line 2 is indented with a tab"),
            ("a:\u{a0}1\nb: 2\n", "line 1 has a no-break space"),
            ("```yaml\na: 1\n```\n", "line 1 is a Markdown fence"),
            ("{\n  // the size\n  \"a\": 1\n}", "line 2 is a comment"),
            ("a: {{ .Values.a }}\n", "render a template first"),
            ("a: 1\n{{- if .Values.b }}\nb: 2\n", "line 2 looks like a template"),
            ("http: {url: http://users/{key}}\n", "line 1 has a URL with braces"),
        ] {
            let error = format!("{:#}", parse(text).unwrap_err());
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn a_whole_number_with_a_point_is_an_integer() {
        for text in ["a: [300.0, 1.0e+3, 0.5, 1.0e+30]", r#"{"a": [300.0, 1e3, 0.5, 1e30]}"#] {
            assert_eq!(parse(text).unwrap(), [json!({"a": [300, 1000, 0.5, 1e30]})]);
        }
    }

    #[test]
    fn a_duplicate_key_is_rejected() {
        for text in ["spec:\n  groups: [a]\n  groups: [b]\n", "{\n\t\"groups\": [1],\n\t\"groups\": [2]}"] {
            let error = format!("{:#}", parse(text).unwrap_err());
            assert!(
                error.contains("duplicate entry with key \"groups\"") && error.contains("line"),
                "{error}"
            );
        }
    }

    #[test]
    fn merge_keys_add_the_fields_that_are_missing() {
        let text = "- &a { x: 1, y: 1 }\n- &b { <<: *a, y: 2 }\n- { z: 3, <<: [*b, { x: 3, z: 4, 80: 5 }] }";
        let merged = json!([{"x": 1, "y": 1}, {"x": 1, "y": 2}, {"x": 1, "y": 2, "z": 3, "80": 5}]);
        assert_eq!(parse(text).unwrap(), [merged]);
        assert!(parse("<<: defaults").unwrap_err().to_string().contains("needs a mapping"));
    }

    #[test]
    fn documents_are_yaml_or_json_and_empty_ones_are_skipped() {
        assert_eq!(parse("{\n\t\"a\": [1]\n}").unwrap(), [json!({"a": [1]})]);
        assert_eq!(
            parse("---\n# nothing\n---\na: 1\n---\nb: 2\n").unwrap(),
            [json!({"a": 1}), json!({"b": 2})]
        );
        let error = format!("{:#}", parse("a: 1\n b: 2\n").unwrap_err());
        assert!(error.contains("line 2"), "{error}");
    }
}
