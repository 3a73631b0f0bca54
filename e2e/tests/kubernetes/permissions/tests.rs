//! Tests of the comparison, with small audit logs and roles.

use serde_json::json;

use super::*;

const USER: &str = "system:serviceaccount:groupcache-system:groupcache-operator";

/// A line of the audit log, as the API server writes it.
fn line(user: &str, verb: &str, resource: &str, code: u16, decision: &str) -> String {
    let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
    let mut object = json!({"resource": resource, "namespace": "shop", "name": "a", "apiVersion": "v1"});
    if !subresource.is_empty() {
        object["subresource"] = json!(subresource);
    }
    if resource == "statefulsets" {
        object["apiGroup"] = json!("apps");
    }
    let event = json!({
        "kind": "Event", "level": "Metadata", "stage": "ResponseComplete", "verb": verb, "user": {"username": user},
        "objectRef": object, "responseStatus": {"code": code}, "requestReceivedTimestamp": "2026-01-01T00:00:00Z",
        "annotations": {"authorization.k8s.io/decision": decision},
    });
    format!("{event}\n")
}

fn account(lines: &[String]) -> AccountRequests {
    let mut account = AccountRequests::default();
    account.read(&lines.concat(), USER).unwrap();
    account
}

fn used(lines: &[String]) -> Vec<String> {
    account(lines).used.iter().map(ToString::to_string).collect()
}

/// The permissions of the operator when one role with these rules is bound to it, and other roles to other accounts.
fn roles(rules: &Value) -> BTreeSet<(Permission, String)> {
    let binding = |name: &str, account: &str| {
        json!({
            "metadata": {"name": name, "namespace": "groupcache-system"},
            "roleRef": {"kind": "Role", "name": name},
            "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": "groupcache-system"}],
        })
    };
    let role = |name: &str, namespace: &str, rules: &Value| json!({"kind": "Role", "metadata": {"name": name, "namespace": namespace}, "rules": rules});
    let everything = json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]);
    granted(
        &json!({"items": [binding("ours", "groupcache-operator"), binding("theirs", "other")]}),
        &json!({"items": [
            role("ours", "groupcache-system", rules),
            role("ours", "elsewhere", &everything),
            role("theirs", "groupcache-system", &everything),
        ]}),
    )
}

/// Catches: requests that are overlooked, and requests of other accounts that are counted.
#[test]
fn the_requests_of_the_account_are_read_from_the_log() {
    let lines = [
        line(USER, "get", "pods", 200, "allow"),
        line(USER, "create", "pods/eviction", 429, "allow"),
        line("system:admin", "delete", "pods", 200, "allow"),
        "{\"half\": ".to_owned(),
    ];

    assert_eq!(used(&lines), ["get pods", "create pods/eviction"]);
}

/// Catches: reporting the permission to create as unused, because server-side apply creates objects by a patch.
#[test]
fn an_apply_that_creates_the_object_uses_the_create_permission() {
    let patch = |code| [line(USER, "patch", "statefulsets", code, "allow")];

    assert_eq!(used(&patch(201)), ["create statefulsets (apps)", "patch statefulsets (apps)"]);
    assert_eq!(used(&patch(200)), ["patch statefulsets (apps)"]);
}

/// Catches: an unnoticed missing permission, and a request to a terminating namespace being mistaken for one.
#[test]
fn only_requests_that_the_roles_forbid_are_violations() {
    let account =
        account(&[line(USER, "create", "secrets", 403, "allow"), line(USER, "list", "nodes", 403, "forbid")]);

    let violations = violations(&account, &BTreeSet::new(), None);

    assert_eq!(violations.len(), 1, "{violations:?}");
    assert!(violations[0].starts_with("forbidden: list nodes, at 2026"), "{violations:?}");
}

/// Catches: an unused permission that passes, or one that is reported although only some scenarios have run.
#[test]
fn an_unused_permission_is_a_violation_in_a_full_run() {
    let granted = roles(&json!([
        {"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "delete"]},
        {"apiGroups": ["apps"], "resources": ["*"], "verbs": ["patch"]},
    ]));
    let account = account(&[
        line(USER, "get", "pods", 200, "allow"),
        line(USER, "patch", "statefulsets", 200, "allow"),
    ]);

    let full_run = violations(&account, &granted, Some(&[]));

    assert_eq!(full_run.len(), 2, "{full_run:?}");
    assert!(full_run[0].starts_with("granted and never used: delete pods, by the role ours"), "{full_run:?}");
    // A wildcard grants more than any account can use.
    assert!(full_run[1].starts_with("granted and never used: patch * (apps)"), "{full_run:?}");
    assert_eq!(violations(&account, &granted, None), Vec::<String>::new());
}

/// Catches: an allowlist entry that has no effect, or that outlives its permission.
#[test]
fn an_allowlist_entry_is_valid_while_its_permission_is_granted() {
    let granted = roles(&json!([{"apiGroups": [""], "resources": ["pods/eviction"], "verbs": ["create"]}]));
    let may_be_unused = [("create pods/eviction", "only a rollout evicts")];

    assert_eq!(violations(&AccountRequests::default(), &granted, Some(&may_be_unused)), Vec::<String>::new());
    let stale = violations(&AccountRequests::default(), &BTreeSet::new(), Some(&may_be_unused));
    assert!(stale.len() == 1 && stale[0].contains("allowlists create pods/eviction"), "{stale:?}");
}

#[test]
fn only_requests_for_the_lease_may_be_forbidden() {
    let permission = |resource: &str| Permission {
        group: "coordination.k8s.io".to_owned(),
        resource: resource.to_owned(),
        verb: "update".to_owned(),
    };
    let forbidden = ["leases", "others"].map(|resource| (permission(resource), "then".to_owned())).into();
    let account = AccountRequests { forbidden, ..AccountRequests::default() };
    assert_eq!(
        violations(&account, &BTreeSet::new(), None),
        ["forbidden: update others (coordination.k8s.io), at then"]
    );
}
