//! The status of a pod as a kubelet reports it.

use jiff::Timestamp;
use serde_json::{Value, json};

/// The status of a pod with a running process, ready or not.
pub(crate) fn running(address: &str, ready: bool) -> Value {
    let now = Timestamp::now();
    let ready_text = if ready { "True" } else { "False" };
    let condition = |kind: &str, status: &str| json!({"type": kind, "status": status, "lastProbeTime": null, "lastTransitionTime": now});
    json!({"status": {
        "phase": "Running",
        "hostIP": "10.250.255.254",
        "podIP": address,
        "podIPs": [{"ip": address}],
        "startTime": now,
        "conditions": [
            condition("Initialized", "True"),
            condition("ContainersReady", ready_text),
            condition("Ready", ready_text),
        ],
        "containerStatuses": [{
            "name": "cache", "image": "", "imageID": "", "containerID": "scale://cache",
            "ready": ready, "started": true, "restartCount": 0, "state": {"running": {"startedAt": now}},
        }],
    }})
}
