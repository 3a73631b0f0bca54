//! The CEL rules that compare quantities, written to fit the cost budget of every supported API server.
//!
//! Before Kubernetes 1.34, the cost estimate ignores the `maxLength` of an int-or-string field and assumes 3 MB. A rule
//! may then call `quantity()` at most 31 times, and never on the result of `string()`, whose size is unknown. So these
//! rules cover only the first groups. The operator and the nodes check all of them.

use kube::core::{Message, Rule};

/// How many groups the rules cover: each rule reads at most two quantities per group.
const CHECKED_GROUPS: usize = 15;

/// Whether the group `i` has its own budget, instead of sharing the pool.
const HAS_BUDGET: &str = "has(self.groups[i].maxBytes)";

/// Every group has some memory.
pub(crate) fn budgets_are_positive() -> Rule {
    every_group(&format!("!{HAS_BUDGET} || {} > 0", bytes("maxBytes")))
        .message("groups[].maxBytes must be greater than 0: a group with no memory caches nothing")
}

/// The size limit of values is within the protocol's.
pub(crate) fn value_limits_are_in_range() -> Rule {
    every_group(&format!("[{}].all(n, n > 0 && n <= 8388608)", bytes("maxValueBytes")))
        .message("groups[].maxValueBytes must be greater than 0 and at most 8Mi")
}

/// The largest value fits in its group. A group without memory has a message of its own.
pub(crate) fn values_fit_their_groups() -> Rule {
    every_group(&format!("!{HAS_BUDGET} || [{}].all(n, n == 0 || {} <= n)", bytes("maxBytes"), bytes("maxValueBytes"))).message(
        "groups[].maxValueBytes must not be greater than maxBytes: such a value could never be cached (maxValueBytes defaults to 1Mi)",
    )
}

/// The groups fit in their share of the memory limit.
pub(crate) fn budgets_fit_the_limit() -> Rule {
    let required = format!("({HAS_BUDGET} ? {} : {})", bytes("maxBytes"), bytes("maxValueBytes"));
    let total = format!("{}.map(i, i < size(self.groups) ? {required} : 0).sum()", indexes());
    let needed = format!("{total} * 100 / self.memory.cachePercent");
    let limit = quantity("self.resources.limits['memory']");
    // It uses `format`, because the API server rejects expressions that concatenate strings of unbounded length.
    let message = format!(
        "'groups[].maxBytes together must not be greater than memory.cachePercent (%d) of resources.limits.memory: \
        they are %dMi and need a limit of %dMi (a group without maxBytes counts with its maxValueBytes)'\
        .format([self.memory.cachePercent, {total} / 1048576, {needed} / 1048576 + 1])"
    );
    Rule::new(format!(
        "!has(self.resources) || !has(self.resources.limits) || !('memory' in self.resources.limits) || \
        !quantity('0').add({needed}).isGreaterThan({limit})"
    ))
    .message(Message::Expression(message))
    .field_path(".groups")
}

/// No resource is requested above its limit.
pub(crate) fn requests_fit_the_limits() -> Rule {
    let request = quantity("self.resources.requests[r]");
    let limit = quantity("self.resources.limits[r]");
    Rule::new(format!(
        "!has(self.resources) || !has(self.resources.requests) || !has(self.resources.limits) || \
        self.resources.requests.all(r, !(r in self.resources.limits) || !{request}.isGreaterThan({limit}))"
    ))
    .message("requests must not be greater than limits of the same resource: Kubernetes rejects such a pod")
    .field_path(".resources.requests")
}

/// A rule with a condition on the group `i`.
fn every_group(condition: &str) -> Rule {
    Rule::new(format!("{}.all(i, i >= size(self.groups) || {condition})", indexes())).field_path(".groups")
}

/// The indexes of the covered groups, as a list.
fn indexes() -> String {
    format!("{:?}", (0..CHECKED_GROUPS).collect::<Vec<_>>())
}

/// A field of the group `i`, as an integer. `asInteger` would fail for `1.5Gi`, and a float is exact in this range.
fn bytes(field: &str) -> String {
    let value = format!("self.groups[i].{field}");
    format!("({} ? int(quantity({value}).asApproximateFloat()) : int({value}))", is_string(&value))
}

/// An int-or-string value, as a quantity.
fn quantity(value: &str) -> String {
    format!("({} ? quantity({value}) : quantity('0').add(int({value})))", is_string(value))
}

/// Whether an int-or-string value is a string. The CEL library of the nodes has no `type()`, and `==` would cost as
/// much as `quantity()`.
fn is_string(value: &str) -> String {
    format!("{value} in ['%s'.format([{value}])]")
}
