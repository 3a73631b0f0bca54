//! Hints for common mistakes in a file. Each is a line of its own, after the message that an API server would give.

use serde_json::{Map, Value};

/// How similar a name must be to count as misspelled (Jaro-Winkler, from 0 to 1).
const MIN_SIMILARITY: f64 = 0.85;

/// The hint for a size that is not a Kubernetes quantity.
pub(super) const SIZE: &str =
    "write a quantity as in Kubernetes, such as 32Mi or 2G; the units are k, Ki, M, Mi, G, Gi, T and Ti";

/// Appends a hint to an error.
pub(super) fn with(error: String, hint: Option<String>) -> String {
    match hint {
        Some(hint) => format!("{error}\n  hint: {hint}"),
        None => error,
    }
}

/// The hint for a field that is not among the `known` ones. `outer` is the schema one level up.
pub(crate) fn unknown_field(name: &str, known: &Map<String, Value>, outer: &Value) -> Option<String> {
    if outer["properties"].get(name).is_some() {
        return Some(format!("{name} belongs one level up: indent it less"));
    }
    let meant = closest(name, known.keys().map(String::as_str));
    if let Some((parent, _)) = known.iter().find(|(_, schema)| schema["properties"].get(name).is_some()) {
        let indent = format!("{name} is a field of {parent}: indent it below that");
        return Some(match meant {
            Some(meant) => format!("did you mean {meant}? Otherwise, {indent}"),
            None => indent,
        });
    }
    let meant = meant?;
    Some(match unit(meant) {
        Some(unit) => format!("did you mean {meant}? It is a number of {unit}"),
        None => format!("did you mean {meant}?"),
    })
}

/// The hint for a value of the wrong type, such as `false`, if its field has a fixed set of choices.
pub(super) fn choices(schema: &Value) -> Option<String> {
    let choices: Vec<&str> = schema["enum"].as_array()?.iter().filter_map(Value::as_str).collect();
    Some(format!("write {}", choices.join(" or ")))
}

/// The hint for a value that is not of the `expected` type.
pub(super) fn wrong_type(path: &str, value: &Value, expected: &str) -> Option<String> {
    if expected == "string" && (value.is_number() || value.is_boolean()) {
        return Some(format!("put it in quotes: \"{value}\""));
    }
    if expected == "integer"
        && let Some(text) = value.as_str()
        && let Ok(number) = text.replace('_', "").parse::<i64>()
    {
        return Some(format!("write only the digits, without quotes: {number}"));
    }
    wrong_value(path, value)
}

/// The hint for a value of the wrong type, or one that is not among the choices.
pub(super) fn wrong_value(path: &str, value: &Value) -> Option<String> {
    let text = value.as_str()?;
    if path.ends_with("].loader") {
        if let Some(meant) = ["None", "Caller"].into_iter().find(|choice| choice.eq_ignore_ascii_case(text)) {
            return Some(format!("did you mean {meant}? Values are case-sensitive"));
        }
        return Some(format!("to name the group's loader, write loaderName: {}", text.escape_debug()));
    }
    if path.ends_with("].eviction") && text == "noeviction" {
        return Some("write Forbidden for what Redis calls noeviction".to_owned());
    }
    let unit = unit(path)?;
    let time = humantime::parse_duration(text).ok()?;
    let number = if unit == "seconds" { u128::from(time.as_secs()) } else { time.as_millis() };
    Some(format!("write a number of {unit} without a unit, such as {}", number.max(1)))
}

/// The hint for a broken rule of the field at `path`. `spec` is as it was written.
pub(super) fn broken_rule(path: &str, message: &str, spec: &Value) -> Option<String> {
    let entries = |list: &str| spec[list].as_array().into_iter().flatten();
    if let Some((nth, _)) = path.strip_prefix("spec.loaders[").and_then(|rest| rest.split_once(']')) {
        let loader = entries("loaders").nth(nth.parse().ok()?)?;
        let kinds = [("http", "url"), ("grpc", "target"), ("sql", "database and query")];
        let (kind, fields) =
            kinds.into_iter().find(|(kind, _)| loader.get(kind).is_some_and(Value::is_null))?;
        return Some(format!("{kind} is empty: indent its {fields} below it"));
    }
    if message.starts_with("resources.limits.memory must be set") {
        return Some("add to the spec, for example, resources: {limits: {memory: 256Mi}}".to_owned());
    }
    if message.contains("of resources.limits.memory") {
        let amount = spec["resources"]["limits"]["memory"].as_str()?.strip_suffix('m')?;
        return Some(format!("the unit m is a thousandth of a byte: write {amount}Mi"));
    }
    if !message.contains("loaderName must name") {
        return None;
    }
    let loaders: Vec<&str> = entries("loaders").filter_map(|loader| loader["name"].as_str()).collect();
    let unknown = entries("groups").find_map(|group| {
        Some((&group["name"], group["loaderName"].as_str().filter(|name| !loaders.contains(name))?))
    });
    if loaders.is_empty() {
        return Some("there are no loaders: add one, or give the groups loader: Caller or None".to_owned());
    }
    let Some((group, name)) = unknown else {
        return Some(format!("give each group a loaderName; the loaders are {loaders:?}"));
    };
    Some(match closest(name, loaders.iter().copied()) {
        Some(meant) => format!("the group {group} names the loader {name:?}; did you mean {meant:?}?"),
        None => format!("the group {group} names the loader {name:?}; the loaders are {loaders:?}"),
    })
}

fn unit(field: &str) -> Option<&'static str> {
    let units = [("Seconds", "seconds"), ("Milliseconds", "milliseconds")];
    units.into_iter().find(|(suffix, _)| field.ends_with(suffix)).map(|(_, unit)| unit)
}

/// The most similar name, if one is similar enough or only adds a suffix.
fn closest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.to_lowercase();
    let similarity = |other: &str| {
        let other = other.to_lowercase();
        let similarity = strsim::jaro_winkler(&name, &other);
        if other.starts_with(&name) { similarity.max(MIN_SIMILARITY) } else { similarity }
    };
    let similar = known.map(|other| (similarity(other), other)).filter(|(score, _)| *score >= MIN_SIMILARITY);
    similar.max_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, name)| name)
}
