//! Evaluates the definition's rules as an API server does: valid objects are accepted, others rejected with a message.

mod group_kinds;
mod loaders;

use kube::core::cel;
use serde_json::{Value, json};

use crate::validation::{SCHEMA, assert_accepted, assert_rejected, errors, valid_object};

#[test]
fn valid_objects_are_accepted() {
    let table: &[&[(&str, Value)]] = &[
        &[],
        &[("/spec/groups", json!([])), ("/spec/resources", Value::Null), ("/spec/loaders", Value::Null)],
        &[("/spec/groups/0/loaderName", json!("people"))],
        &[("/spec/groups/0/maxBytes", json!(1_048_576))],
        &[("/spec/groups/0/maxBytes", json!("179Mi"))],
        &[("/spec/groups/0/maxBytes", json!("200Mi")), ("/spec/memory", json!({"cachePercent": 80}))],
        &[("/spec/resources/limits/memory", json!("0.25Gi"))],
        &[("/spec/resources/limits/memory", json!(268_435_456))],
        &[("/spec/groups/0/ttlSeconds", json!(60)), ("/spec/groups/0/negativeTtlSeconds", json!(60))],
        &[("/spec/groups/0/negativeTtlSeconds", json!(60))],
        &[
            ("/spec/groups/0/ttlSeconds", json!(60)),
            ("/spec/groups/0/staleWhileRevalidateSeconds", json!(60)),
            ("/spec/groups/0/staleIfErrorSeconds", json!(86_400)),
            ("/spec/groups/0/earlyRefreshPercent", json!(50)),
        ],
        &[
            ("/spec/groups/0/earlyRefreshPercent", json!(0)),
            ("/spec/groups/0/sourceLagSeconds", json!(300)),
            ("/spec/groups/0/abandonedLoads", json!("Cancel")),
        ],
        &[("/spec/groups/-", json!({"name": "more", "maxBytes": "100Mi", "maxValueBytes": "8Mi"}))],
        &[("/metadata/name", json!("a234567890123456789012345678901234567890"))],
        &[("/spec/loaders/0", json!({"name": "people", "grpc": {"target": "people:9000"}}))],
        &[(
            "/spec/loaders/0",
            json!({"name": "people", "grpc": {"target": "proxy:1", "authority": "people:443"}}),
        )],
        &[(
            "/spec/loaders/0",
            json!({"name": "people", "grpc": {"target": "proxy:1", "authority": "[::1]"}}),
        )],
        &[("/spec/invalidation", json!({"stalenessBoundSeconds": 1}))],
        &[("/spec/tls", json!({"peer": {"mode": "Disabled"}}))],
        &[("/spec/tls", json!({"peer": {"mode": "CaSecret", "secretName": "mine"}}))],
        &[("/spec/invalidation", json!({"stalenessBoundSeconds": 2, "purgeTimeoutMilliseconds": 2000}))],
        &[("/spec/tls", json!({"data": {"secretName": "shown"}}))],
        &[(
            "/spec/access",
            json!({"secretName": "tokens", "tokens": [
                {"name": "reader", "groups": ["users"], "verbs": ["Get"]},
                {"name": "writer.v2", "verbs": ["Get", "Set", "Remove"]},
            ]}),
        )],
        &[
            ("/spec/loaders/0/retry", json!({"maxAttempts": 5})),
            ("/spec/loaders/0/circuitBreaker", json!({"failurePercent": 100, "openSeconds": 300})),
        ],
    ];
    assert_accepted(table);
}

#[test]
fn invalid_objects_are_rejected_with_the_field_and_the_rule() {
    let other = json!({"name": "other", "http": {"url": "http://other/{key}"}});
    let table: &[(&[(&str, Value)], &str)] = &[
        (&[("/spec/groups/0/maxBytes", json!(0))], "maxBytes must be greater than 0"),
        (&[("/spec/groups/0/maxBytes", json!("0Mi"))], "maxBytes must be greater than 0"),
        (
            &[("/spec/groups/0/maxValueBytes", json!(0))],
            "maxValueBytes must be greater than 0 and at most 8Mi",
        ),
        (
            &[("/spec/groups/0/maxValueBytes", json!("9Mi"))],
            "maxValueBytes must be greater than 0 and at most 8Mi",
        ),
        (&[("/spec/groups/0/maxBytes", json!("512Ki"))], "maxValueBytes must not be greater than maxBytes"),
        (
            &[("/spec/groups/0/ttlSeconds", json!(60)), ("/spec/groups/0/negativeTtlSeconds", json!(61))],
            "negativeTtlSeconds must not be greater than ttlSeconds",
        ),
        (
            &[("/spec/groups/0/staleWhileRevalidateSeconds", json!(60))],
            "staleWhileRevalidateSeconds must be set together with ttlSeconds",
        ),
        (
            &[("/spec/groups/0/staleIfErrorSeconds", json!(60))],
            "staleIfErrorSeconds must be set together with ttlSeconds",
        ),
        (
            &[("/spec/groups/0/earlyRefreshPercent", json!(10))],
            "earlyRefreshPercent must be set together with ttlSeconds",
        ),
        (
            &[("/spec/groups/0/auditPercent", json!(1))],
            "auditPercent must be set only in a read-through group with ttlSeconds",
        ),
        (
            &[("/spec/groups/0/loaderName", json!("nobody"))],
            "groups[].loaderName must name an entry of loaders",
        ),
        (&[("/spec/loaders/-", other)], "groups[].loaderName must name an entry of loaders"),
        (&[("/spec/loaders", json!([]))], "groups[].loaderName must name an entry of loaders"),
        (
            &[("/spec/loaders/0/grpc", json!({"target": "a:1"}))],
            "spec.loaders[0].grpc: exactly one of grpc, http and sql must be set",
        ),
        (&[("/spec/loaders/0/http", Value::Null)], "exactly one of grpc, http and sql must be set"),
        (&[("/spec/loaders/0/http/url", json!("http://people/"))], "url must contain {key} or {+key}"),
        (&[("/spec/resources", Value::Null)], "resources.limits.memory must be set"),
        (&[("/spec/resources/limits", json!({"cpu": 1}))], "resources.limits.memory must be set"),
        (&[("/spec/groups/0/maxBytes", json!("180Mi"))], "are 180Mi and need a limit of 258Mi"),
        (
            &[("/spec/groups/-", json!({"name": "more", "maxBytes": "120Mi"}))],
            "groups[].maxBytes together must not be greater",
        ),
        (&[("/spec/memory", json!({"cachePercent": 10}))], "groups[].maxBytes together must not be greater"),
        (
            &[("/spec/invalidation", json!({"stalenessBoundSeconds": 2, "purgeTimeoutMilliseconds": 2001}))],
            "stalenessBoundSeconds must not be shorter than purgeTimeoutMilliseconds",
        ),
        (
            &[("/spec/invalidation", json!({"purgeTimeoutMilliseconds": 5001}))],
            "stalenessBoundSeconds must not be shorter than purgeTimeoutMilliseconds",
        ),
    ];
    assert_rejected(table);
}

#[test]
fn requests_must_not_exceed_limits() {
    assert_accepted(&[
        &[("/spec/resources/requests", json!({"memory": "256Mi", "cpu": 4, "ephemeral-storage": "1Gi"}))],
        &[
            ("/spec/resources/requests", json!({"memory": "0.25Gi", "cpu": "1500m"})),
            ("/spec/resources/limits/cpu", json!("1.5")),
        ],
        &[
            ("/spec/resources/requests", json!({"memory": "1Gi"})),
            ("/spec/resources/limits", Value::Null),
            ("/spec/groups", json!([])),
        ],
    ]);
    assert_rejected(&[
        (
            &[("/spec/resources/requests", json!({"memory": "257Mi"}))],
            "spec.resources.requests: requests must not be greater than limits",
        ),
        (
            &[
                ("/spec/resources/requests", json!({"cpu": "1001m"})),
                ("/spec/resources/limits/cpu", json!(1)),
            ],
            "requests must not be greater than limits",
        ),
    ]);
}

#[test]
fn names_and_aliases_of_groups_are_unique() {
    let more = |group: Value| ("/spec/groups/-", group);
    assert_accepted(&[&[
        ("/spec/groups/0/aliases", json!(["people", "Users"])),
        ("/spec/groups/-", json!({"name": "more", "maxBytes": "1Mi", "aliases": ["others"]})),
    ]]);
    let message = "names and aliases of groups must be unique";
    assert_rejected(&[
        (&[("/spec/groups/0/aliases", json!(["users"]))], message),
        (&[more(json!({"name": "more", "maxBytes": "1Mi", "aliases": ["users"]}))], message),
        (
            &[
                ("/spec/groups/0/aliases", json!(["a", "people"])),
                more(json!({"name": "more", "maxBytes": "1Mi", "aliases": ["b", "people"]})),
            ],
            message,
        ),
    ]);
}

/// The API server fills in defaults before it evaluates the rules. Here they are written out.
#[test]
fn peer_tls_cannot_be_turned_on_or_off() {
    let with_mode = |mode: &str| {
        let mut object = valid_object();
        object["spec"]["tls"] = json!({"peer": {"mode": mode}});
        object
    };
    let change = |from: &str, to: &str| {
        let result = cel::Validator::new().validate(&SCHEMA, &with_mode(to), Some(&with_mode(from)));
        result.err().into_iter().flatten().map(|error| error.to_string()).collect::<String>()
    };
    let error = change("OperatorManaged", "Disabled");
    assert!(error.contains("must not be changed to or from Disabled"), "{error}");
    assert!(!change("Disabled", "OperatorManaged").is_empty());
    assert_eq!(change("Disabled", "Disabled"), "");
}

#[test]
fn only_the_mode_ca_secret_has_a_secret_name() {
    assert_rejected(&[
        (
            &[("/spec/tls", json!({"peer": {"mode": "CaSecret"}}))],
            "secretName must be set if mode is CaSecret",
        ),
        (
            &[("/spec/tls", json!({"peer": {"mode": "OperatorManaged", "secretName": "mine"}}))],
            "secretName must be set if mode is CaSecret, and only then",
        ),
    ]);
}

#[test]
fn a_token_needs_existing_groups_and_a_name_that_a_file_can_have() {
    let tokens = |token: Value| [("/spec/access", json!({"secretName": "tokens", "tokens": [token]}))];
    assert_rejected(&[
        (
            &tokens(json!({"name": "a", "groups": ["users", "nobody"], "verbs": ["Get"]})),
            "access.tokens[].groups must name entries of groups",
        ),
        (&tokens(json!({"name": ".a", "verbs": ["Get"]})), "tokens[].name must not start with '.'"),
    ]);
}

#[test]
fn a_toleration_that_kubernetes_would_reject_is_rejected() {
    let tolerations = |toleration: Value| [("/spec/scheduling", json!({"tolerations": [toleration]}))];
    assert_eq!(errors(&tolerations(json!({"operator": "Exists"}))), Vec::<String>::new());
    assert_eq!(errors(&tolerations(json!({"key": "a", "effect": "NoSchedule"}))), Vec::<String>::new());
    assert_rejected(&[
        (&tolerations(json!({"value": "a"})), "operator must be Exists if there is no key"),
        (
            &tolerations(json!({"key": "a", "operator": "Exists", "value": "b"})),
            "value must not be set if operator is Exists",
        ),
        (
            &tolerations(json!({"key": "a", "effect": "NoSchedule", "tolerationSeconds": 5})),
            "effect must be NoExecute if tolerationSeconds is set",
        ),
    ]);
}

#[test]
fn topology_spread_constraints_replace_spread() {
    let constraints = json!([{"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}]);
    let with = |spread: &str| {
        [("/spec/scheduling", json!({"spread": spread, "topologySpreadConstraints": constraints.clone()}))]
    };
    for spread in ["Preferred", "Disabled"] {
        assert_eq!(errors(&with(spread)), Vec::<String>::new(), "{spread}");
    }
    let message = "spread must not be Required if there are topologySpreadConstraints";
    assert_rejected(&[(&with("Required"), message)]);
}

#[test]
fn min_zones_needs_a_required_spread() {
    let with = |spread: &str| [("/spec/scheduling", json!({"spread": spread, "minZones": 3}))];
    assert_eq!(errors(&with("Required")), Vec::<String>::new());
    assert_rejected(&[(&with("Preferred"), "minZones must be set only with spread: Required")]);
}

#[test]
fn host_spread_needs_a_required_spread() {
    let with = |spread: &str| [("/spec/scheduling", json!({"spread": spread, "hostSpread": "Preferred"}))];
    assert_eq!(errors(&with("Required")), Vec::<String>::new());
    assert_rejected(&[(&with("Preferred"), "hostSpread must be set only with spread: Required")]);
}

#[test]
fn a_name_that_services_cannot_have_is_rejected() {
    assert_rejected(&[
        (&[("/metadata/name", json!("a".repeat(41)))], "metadata.name must be at most 40 characters"),
        (&[("/metadata/name", json!("a.b"))], "metadata.name must start with a letter"),
        (&[("/metadata/name", json!("1a"))], "metadata.name must start with a letter"),
    ]);
}

#[test]
fn the_sizes_of_the_first_fifteen_groups_are_checked() {
    let last_of = |count: usize, size: Value| {
        let mut groups: Vec<Value> =
            (0..count).map(|n| json!({"name": format!("g{n}"), "maxBytes": "1Mi"})).collect();
        groups[count - 1]["maxBytes"] = size;
        [("/spec/groups", json!(groups))]
    };
    assert_accepted(&[&last_of(64, json!("1Mi"))]);
    assert_rejected(&[
        (&last_of(15, json!("1Gi")), "together must not be greater"),
        (&last_of(15, json!(1024)), "maxValueBytes must not be greater than maxBytes"),
    ]);
}

#[test]
fn sizes_may_have_a_fraction() {
    let with_limit = |limit| {
        [("/spec/groups/0/maxBytes", json!("1.5Gi")), ("/spec/resources/limits/memory", json!(limit))]
    };
    assert_accepted(&[&with_limit("2.5Gi"), &[("/spec/groups/0/maxValueBytes", json!("0.3Mi"))]]);
    assert_rejected(&[(&with_limit("2Gi"), "they are 1536Mi and need a limit of 2195Mi")]);
}

#[test]
fn only_read_through_groups_may_omit_their_budget() {
    let more = |group: Value| ("/spec/groups/-", group);
    assert_accepted(&[
        &[more(json!({"name": "more"}))],
        &[more(json!({"name": "more", "mode": "Replicated", "loaderName": "people"}))],
    ]);
    assert_rejected(&[
        (
            &[more(json!({"name": "more", "loader": "None", "copies": 1, "eviction": "Allowed"}))],
            "a key-value group must have maxBytes",
        ),
        (
            &[more(json!({"name": "more", "mode": "Replicated", "eviction": "Allowed"}))],
            "a key-value group must have maxBytes",
        ),
        (&[("/spec/groups/0/maxBytes", json!("179Mi")), more(json!({"name": "more"}))], "they are 180Mi"),
    ]);
}

#[test]
fn the_largest_sums_do_not_overflow() {
    let group = |n: usize| json!({"name": format!("g{n}"), "maxBytes": "999999999999999"});
    let many: Vec<Value> = (0..64).map(group).collect();
    let errors = errors(&[("/spec/groups", json!(many)), ("/spec/memory", json!({"cachePercent": 10}))]);
    assert!(errors.len() == 1 && errors[0].contains("together must not be greater"), "{errors:#?}");
}

#[test]
fn the_object_in_the_charts_notes_is_valid() {
    let notes = include_str!("../../../charts/groupcache-operator/templates/NOTES.txt");
    let pasted = notes
        .split("\nkubectl apply --server-side -f - <<'EOF'\n")
        .nth(1)
        // A shell ends the document only where EOF is at the start of a line.
        .and_then(|rest| rest.split_once("\nEOF\n"))
        .map(|(object, _)| object)
        .expect("an object to paste");
    let (before, after) = pasted.split_once("{{").expect("the namespace is a template");
    let after = after.split_once("}}").expect("its end").1;
    let object: Value = serde_yaml::from_str(&format!("{before}shop{after}")).expect("YAML");
    let result = cel::Validator::new().validate(&SCHEMA, &object, None);
    assert!(result.is_ok(), "{result:?}");
    serde_json::from_value::<groupcache_crds::CacheCluster>(object).expect("every field is known");
}

#[test]
fn databases_of_redis_name_groups() {
    let redis = |group: Option<&str>, number: i32, of_database: &str| {
        let mut redis = json!({"databases": [{"number": number, "group": of_database}]});
        if let Some(group) = group {
            redis["group"] = json!(group);
        }
        [("/spec/redis", redis)]
    };
    assert_accepted(&[&redis(Some("users"), 1, "users"), &redis(None, 0, "users")]);
    assert_rejected(&[
        (&redis(Some("users"), 1, "carts"), "redis.databases[].group must name an entry of groups"),
        (&redis(None, 1, "users"), "redis.group must be set"),
        (&redis(Some("users"), 0, "users"), "but not both"),
    ]);
}

#[test]
fn only_the_operators_own_labels_are_reserved() {
    let label = |key: &str| [("/spec/commonMetadata", json!({"labels": {key: "shop"}}))];
    assert_accepted(&[&label("app.kubernetes.io/part-of")]);
    assert_rejected(&[(&label("app.kubernetes.io/managed-by"), "labels must not")]);
}
