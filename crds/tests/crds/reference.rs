//! The reference page has every field and every rule.

use std::collections::BTreeSet;

use groupcache_crds::{manifest, reference};
use serde_json::Value;

fn definition() -> Value {
    manifest::definition().expect("the definition")
}

/// Kubernetes' own types, whose fields the page does not explain.
const KUBERNETES_TYPES: [&str; 6] = [
    ".adminFrom[]",
    ".dataFrom[]",
    ".redisFrom[]",
    ".conditions[]",
    ".scheduling.affinity",
    ".topologySpreadConstraints[]",
];

/// Collects the path of every field, as the page has it.
fn fields(path: &str, schema: &Value, found: &mut BTreeSet<String>) {
    if KUBERNETES_TYPES.iter().any(|end| path.ends_with(end)) {
        return;
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let inner = format!("{path}.{name}");
        found.insert(inner.clone());
        fields(&inner, field, found);
    }
    if schema["items"].is_object() {
        fields(&format!("{path}[]"), &schema["items"], found);
    }
}

/// Splits a row into cells. An escaped pipe is part of its cell.
fn cells(line: &str) -> Vec<String> {
    let hidden = line.replace("\\|", "\0");
    let inner = hidden.trim_start_matches('|').trim_end_matches('|');
    inner.split('|').map(|cell| cell.trim().replace('\0', "|")).collect()
}

/// The rows of all tables of fields: the path of the field, and the cells.
fn rows(page: &str) -> Vec<(String, Vec<String>)> {
    let mut section = "";
    let mut rows = Vec::new();
    for line in page.lines() {
        if line.starts_with("##") {
            section = line.trim_start_matches('#').trim();
        }
        // The names of fields are in backquotes, the column names are not.
        if let Some(name) = line.strip_prefix('|').and_then(|cells| cells.split('`').nth(1))
            && (section.starts_with("spec") || section.starts_with("status"))
        {
            rows.push((format!("{section}.{name}"), cells(line)));
        }
    }
    rows
}

/// Catches: a field that is missing on the page, or a section for a field that does not exist.
#[test]
fn every_field_has_a_row_in_the_section_of_its_object() {
    let definition = definition();
    let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let mut expected = BTreeSet::new();
    for part in ["spec", "status"] {
        fields(part, &schema[part], &mut expected);
    }
    assert!(expected.len() > 50, "{expected:?}");

    let found: BTreeSet<String> =
        rows(&reference::page(&definition)).into_iter().map(|(path, _)| path).collect();

    assert_eq!(found, expected);
}

/// Catches: a missing default, limit or enum description, and an unescaped pipe that breaks a table.
#[test]
fn a_row_has_the_type_the_default_the_limits_and_the_meaning() {
    let rows = rows(&reference::page(&definition()));
    let row = |path: &str| {
        let found = rows.iter().find(|(other, _)| other == path);
        found.map(|(_, cells)| cells[1..].to_vec()).unwrap_or_else(|| panic!("no row for {path}"))
    };
    for (path, cells) in &rows {
        assert_eq!(cells.len(), 5, "{path}: {cells:?}");
        assert!(cells[4].len() > 10, "{path} has no meaning: {cells:?}");
    }
    assert_eq!(row("spec.replicas")[..3], ["integer", "`3`", "0 to 256"]);
    assert_eq!(row("spec.groups[].name")[..3], ["string", "required", "1 to 63 characters"]);
    assert_eq!(row("spec.groups[].ttlSeconds")[..3], ["integer", "", "1 to 31536000"]);
    assert_eq!(row("spec.groups[].maxValueBytes")[..3], ["quantity", "`1Mi`", ""]);
    assert_eq!(
        row("spec.groups[].aliases")[..3],
        ["list of strings", "", "at most 8 entries, no duplicates, each entry: 1 to 253 characters"]
    );
    assert_eq!(row("spec.groups")[..3], ["list of objects", "`[]`", "at most 64 entries, unique by `name`"]);
    assert_eq!(row("spec.resources.limits")[..3], ["map of quantities", "", "at most 8 entries"]);
    let mode = row("spec.tls.peer.mode");
    assert_eq!(
        mode[..3],
        ["string (enum)", "`OperatorManaged`", "`OperatorManaged`, `CaSecret`, `Disabled`"]
    );
    for path in ["spec.tls.peer.mode", "spec.groups[].onQuorumLoss", "spec.groups[].abandonedLoads"] {
        let row = row(path);
        for word in row[2].split(", ") {
            assert!(row[3].contains(&format!("{word}: ")), "{path} does not explain {word}: {row:?}");
        }
    }
}

/// Catches: a rule, a pattern or a column that is missing on the page.
#[test]
fn the_page_has_every_rule_pattern_and_column() {
    let definition = definition();
    let page = reference::page(&definition);
    let mut count = 0;
    visit_texts(&definition["spec"]["versions"][0], &mut |text| {
        count += 1;
        assert!(page.contains(text), "the page lacks {text}");
    });
    assert!(count > 50, "only {count} texts were found");
}

fn visit_texts(value: &Value, visit: &mut impl FnMut(&str)) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                match value {
                    Value::String(text) if ["message", "pattern", "jsonPath"].contains(&name.as_str()) => {
                        visit(text);
                    }
                    _ => visit_texts(value, visit),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| visit_texts(item, visit)),
        _ => {}
    }
}
