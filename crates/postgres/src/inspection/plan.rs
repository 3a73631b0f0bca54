//! Reads from the output of `explain (verbose, format json)` which columns equal a query's key.

use std::collections::BTreeSet;

use groupcache_settings::change_feed::KeyPart;
use serde_json::Value;

use crate::inspection::expression::{self, PARAMETER, Part};

/// One use of a table.
pub(super) struct Scan {
    /// The table, as `schema.table`.
    pub(super) table: String,
    alias: String,
}

/// A query's plan.
#[derive(Default)]
pub(super) struct Plan {
    /// The expression of the key column.
    key: String,
    /// Whether `limit` or `offset` applies to the query as a whole.
    pub(super) has_limit: bool,
    scans: Vec<Scan>,
    /// Pairs of expressions that a condition compares.
    equalities: Vec<(String, String)>,
    calls: BTreeSet<String>,
    /// The aliases of subqueries that the planner has not merged, and the outputs of all of them.
    subqueries: Vec<String>,
    subquery_outputs: Vec<String>,
}

impl Plan {
    pub(super) fn of(explained: &Value, key_column: usize) -> Self {
        let root = &explained[0]["Plan"];
        let mut plan =
            Plan { key: outputs(root).nth(key_column).unwrap_or_default().to_owned(), ..Plan::default() };
        plan.has_limit = root["Node Type"] == "Limit";
        plan.add(root);
        // Only rows whose key was asked for are used.
        plan.equalities.push((expression::plain(&plan.key), PARAMETER.to_owned()));
        // A plan does not say which output becomes which column of a subquery, so this goes by their names.
        for output in &plan.subquery_outputs {
            let column = output.rsplit('.').next().unwrap_or_default();
            let outer = plan.subqueries.iter().map(|alias| (format!("{alias}.{column}"), output.clone()));
            plan.equalities.extend(outer);
        }
        plan
    }

    fn add(&mut self, node: &Value) {
        let text = |name: &str| node[name].as_str().unwrap_or_default();
        let alias = text("Alias").replace('"', "");
        if matches!(text("Node Type"), "Subquery Scan" | "CTE Scan") {
            self.subqueries.push(alias);
        } else if !text("Relation Name").is_empty() {
            self.scans.push(Scan { table: format!("{}.{}", text("Schema"), text("Relation Name")), alias });
        }
        if text("Parent Relationship") == "Subquery" || text("Subplan Name").starts_with("CTE ") {
            self.subquery_outputs.extend(outputs(node).map(expression::plain));
        }
        for (name, value) in node.as_object().into_iter().flatten() {
            if name.ends_with("Cond") || name.ends_with("Filter") {
                self.equalities.extend(expression::equalities(value.as_str().unwrap_or_default()));
            }
            let texts = value.as_array().into_iter().flatten().chain([value]).filter_map(Value::as_str);
            self.calls.extend(texts.flat_map(expression::calls));
        }
        children(node).for_each(|child| self.add(child));
    }

    pub(super) fn key(&self) -> &str {
        &self.key
    }

    pub(super) fn scans(&self) -> &[Scan] {
        &self.scans
    }

    /// The names of all functions in the plan, among other words.
    pub(super) fn calls(&self) -> &BTreeSet<String> {
        &self.calls
    }

    /// True if a template over a scanned row builds the key of the result that the row contributes to.
    /// `is_in_hierarchy` means that the table has a parent or children.
    pub(super) fn has_key(&self, scan: &Scan, is_in_hierarchy: bool, template: &[KeyPart]) -> bool {
        if let [KeyPart::Column(column)] = template {
            return self.column_equals(scan, is_in_hierarchy, column, PARAMETER);
        }
        let parts = expression::concatenated(&self.key);
        parts.len() == template.len()
            && template.iter().zip(&parts).all(|pair| match pair {
                (KeyPart::Text(text), Part::Text(other)) => text == other,
                (KeyPart::Column(column), Part::Expression(other)) => {
                    self.column_equals(scan, is_in_hierarchy, column, other)
                }
                _ => false,
            })
    }

    /// Whether the query's conditions make a column of the scan equal to the expression `other`.
    fn column_equals(&self, scan: &Scan, is_in_hierarchy: bool, column: &str, other: &str) -> bool {
        let mut names = vec![format!("{}.{column}", scan.alias)];
        // The children of `users` are `users_1` and so on, and joins use the parent's alias.
        if is_in_hierarchy && let Some((parent, _)) = scan.alias.rsplit_once('_') {
            names.push(format!("{parent}.{column}"));
        }
        // A query of a single table leaves the alias out.
        if self.scans.len() == 1 {
            names.push(column.to_owned());
        }
        self.are_equal(names.iter().map(|name| name.replace('"', "")).collect(), other)
    }

    /// True if a chain of equalities leads from one of these expressions to the other one.
    fn are_equal(&self, mut reached: BTreeSet<String>, other: &str) -> bool {
        while !reached.contains(other) {
            let step = self
                .equalities
                .iter()
                .find(|(left, right)| reached.contains(left) != reached.contains(right));
            let Some((left, right)) = step else { return false };
            reached.extend([left.clone(), right.clone()]);
        }
        true
    }
}

fn children(node: &Value) -> impl Iterator<Item = &Value> {
    node["Plans"].as_array().into_iter().flatten()
}

/// The expressions of a node's columns. A node that appends the rows of its children has those of the first.
fn outputs(mut node: &Value) -> impl Iterator<Item = &str> {
    while node["Output"].is_null()
        && let Some(first) = children(node).find(|child| child["Parent Relationship"] != "InitPlan")
    {
        node = first;
    }
    node["Output"].as_array().into_iter().flatten().filter_map(Value::as_str)
}
