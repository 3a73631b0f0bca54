//! A fake API server for tests. It stores objects by path and enforces optimistic concurrency.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};

/// Cheap to clone; clones share the objects.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApiServer {
    state: Arc<Mutex<ServerState>>,
}

#[derive(Debug, Default)]
struct ServerState {
    /// By kind and name, as in `pods/c-0`.
    objects: BTreeMap<String, Value>,
    writes: u64,
    evicted: Vec<String>,
    /// The kind for which it is unresponsive.
    hangs_for: &'static str,
    /// The kind whose objects it does not accept.
    refused: &'static str,
    /// The kind whose objects another client changes after each read.
    contested: &'static str,
    /// The field of the status that the CRD lacks.
    undeclared: &'static str,
}

impl ApiServer {
    pub(crate) fn client(&self) -> Client {
        let server = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let server = server.clone();
            async move {
                let (parts, body) = request.into_parts();
                let body = body.collect().await.map(http_body_util::Collected::to_bytes).unwrap_or_default();
                let body = serde_json::from_slice(&body).unwrap_or_default();
                let (code, answer) = server.state.lock().answer(&parts.method, parts.uri.path(), body);
                let answer = Body::from(answer.to_string().into_bytes());
                Ok::<_, Infallible>(Response::builder().status(code).body(answer).expect("a response"))
            }
        });
        Client::new(service, "shop")
    }

    pub(crate) fn get(&self, path: &str) -> Option<Value> {
        self.state.lock().objects.get(path).cloned()
    }

    /// The recorded events with this reason.
    pub(crate) fn events(&self, reason: &str) -> Vec<Value> {
        let state = self.state.lock();
        let events = state.objects.iter().filter(|(path, _)| path.starts_with("events/"));
        events.map(|(_, event)| event).filter(|event| event["reason"] == reason).cloned().collect()
    }

    /// Writes an object as another client.
    pub(crate) fn put(&self, path: &str, object: Value) {
        self.state.lock().store(path, object);
    }

    pub(crate) fn delete(&self, path: &str) {
        self.state.lock().objects.remove(path);
    }

    /// The pods that were evicted since the last call.
    pub(crate) fn evicted(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().evicted)
    }

    /// Stops responding for this kind. An empty string restores all responses.
    pub(crate) fn hang(&self, kind: &'static str) {
        self.state.lock().hangs_for = kind;
    }

    /// Whether it is unresponsive for some kind.
    pub(crate) fn is_hanging(&self) -> bool {
        !self.state.lock().hangs_for.is_empty()
    }

    /// Rejects all further objects of this kind.
    pub(crate) fn reject(&self, kind: &'static str) {
        self.state.lock().refused = kind;
    }

    /// Rejects every status with this field, as with an outdated CRD.
    pub(crate) fn undeclare(&self, field: &'static str) {
        self.state.lock().undeclared = field;
    }

    /// From now on another client changes each object of this kind after it was read.
    pub(crate) fn contest(&self, kind: &'static str) {
        self.state.lock().contested = kind;
    }
}

impl ServerState {
    fn answer(&mut self, method: &Method, path: &str, body: Value) -> (StatusCode, Value) {
        let path = path.split_once("/namespaces/").and_then(|(_, rest)| rest.split_once('/'));
        let path = path.map(|(_, path)| path.to_owned()).expect("something in a namespace");
        let parts: Vec<&str> = path.split('/').collect();
        if parts[0] == self.hangs_for {
            return failure(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable");
        }
        match (method, &parts[..]) {
            (&Method::GET, [kind]) => {
                let of_kind = |path: &String| path.split('/').next() == Some(kind);
                let items: Vec<&Value> =
                    self.objects.iter().filter(|(path, _)| of_kind(path)).map(|(_, o)| o).collect();
                (StatusCode::OK, json!({"apiVersion": "v1", "kind": "List", "metadata": {}, "items": items}))
            }
            (&Method::GET, _) => match self.objects.get(&path).cloned() {
                Some(object) => {
                    if parts[0] == self.contested {
                        self.store(&path, object.clone());
                    }
                    (StatusCode::OK, object)
                }
                None => failure(StatusCode::NOT_FOUND, "NotFound"),
            },
            _ if parts[0] == self.refused => failure(StatusCode::UNPROCESSABLE_ENTITY, "Invalid"),
            (&Method::POST, ["pods", name, "eviction"]) => {
                // Without the precondition, a real server evicts whichever pod has the name by now.
                let uid = body["deleteOptions"]["preconditions"]["uid"].as_str().expect("a precondition");
                if self.objects.get(&format!("pods/{name}")).is_some_and(|pod| pod["metadata"]["uid"] != uid)
                {
                    return failure(StatusCode::CONFLICT, "Conflict");
                }
                self.evicted.push((*name).to_owned());
                (StatusCode::CREATED, json!({"kind": "Status", "status": "Success"}))
            }
            (&Method::PATCH, ["pods", _]) => {
                let mut pod = self.objects[&path].clone();
                let labels = pod["metadata"]["labels"].as_object_mut().expect("labels");
                labels.extend(body["metadata"]["labels"].as_object().expect("a patch of labels").clone());
                labels.retain(|_, value| !value.is_null());
                (StatusCode::OK, self.store(&path, pod))
            }
            (&Method::POST, [kind]) => {
                let path = format!("{kind}/{}", body["metadata"]["name"].as_str().unwrap_or("unnamed"));
                if self.objects.contains_key(&path) {
                    return failure(StatusCode::CONFLICT, "AlreadyExists");
                }
                (StatusCode::CREATED, self.store(&path, body))
            }
            (_, [kind, name, rest @ ..]) => self.write(&format!("{kind}/{name}"), rest == ["status"], body),
            _ => failure(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed"),
        }
    }

    fn write(&mut self, path: &str, status: bool, mut body: Value) -> (StatusCode, Value) {
        let present = self.objects.get(path).cloned().unwrap_or_default();
        let over = &body["metadata"];
        let now = &present["metadata"];
        if ["resourceVersion", "uid"].iter().any(|of| !over[of].is_null() && over[of] != now[of]) {
            return failure(StatusCode::CONFLICT, "Conflict");
        }
        if status && !body["status"][self.undeclared].is_null() {
            let (code, mut answer) = failure(StatusCode::INTERNAL_SERVER_ERROR, "");
            answer["message"] = json!(format!(".status.{}: field not declared in schema", self.undeclared));
            return (code, answer);
        }
        if status {
            let status_field = body["status"].take();
            body = present;
            body["status"] = status_field;
        } else if !present["status"].is_null() {
            body["status"] = present["status"].clone();
        }
        (StatusCode::OK, self.store(path, body))
    }

    fn store(&mut self, path: &str, mut object: Value) -> Value {
        self.writes += 1;
        let present = self.objects.get(path);
        let generation = |object: &Value| object["metadata"]["generation"].as_u64().unwrap_or(0);
        let changed = present.is_none_or(|present| present["spec"] != object["spec"]);
        let generation = present.map_or(0, generation) + u64::from(changed);
        let uid =
            present.map_or_else(|| json!(format!("uid-{}", self.writes)), |h| h["metadata"]["uid"].clone());
        let metadata = &mut object["metadata"];
        metadata["generation"] = json!(generation);
        metadata["uid"] = uid;
        metadata["resourceVersion"] = json!(self.writes.to_string());
        self.objects.insert(path.to_owned(), object.clone());
        object
    }
}

fn failure(code: StatusCode, reason: &str) -> (StatusCode, Value) {
    let status = json!({"kind": "Status", "status": "Failure", "code": code.as_u16(), "reason": reason, "message": "no"});
    (code, status)
}
