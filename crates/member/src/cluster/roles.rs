//! Authorizes calls on the cluster port by role: the operator pushes memberships, and nodes do everything else.

use axum::body::Body;
use axum::middleware::Next;
use groupcache_tls::identity::Role;
use http::{Request, Response, Version};
use tonic::Status;

use groupcache_ports::connection::Connection;

/// Rejects a call that the role in the caller's certificate does not allow. Without TLS, every call over HTTP/2 is
/// allowed. Browsers then speak only HTTP/1.1, so no web page reaches a port on loopback through DNS rebinding.
pub(crate) async fn authorize(request: Request<Body>, next: Next) -> Response<Body> {
    if request.version() != Version::HTTP_2 {
        return Status::permission_denied("the cluster port accepts calls only over HTTP/2").into_http();
    }
    let caller = request.extensions().get().and_then(|connection: &Connection| connection.caller.as_ref());
    match caller {
        Some(caller) if !is_allowed(caller.role, request.uri().path()) => {
            let call = request.uri().path();
            let role = caller.role;
            Status::permission_denied(format!("{call} is not allowed for callers with the role {role}"))
                .into_http()
        }
        _ => next.run(request).await,
    }
}

/// Whether callers with this role may make the call. `path` ends with its name.
pub(crate) fn is_allowed(role: Role, path: &str) -> bool {
    match path.rsplit('/').next() {
        Some("Apply") => role == Role::Operator,
        // These calls are read-only.
        Some("Describe" | "FetchSnapshot") => true,
        _ => role == Role::Node,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_is_for_one_role_or_only_reads() {
        let descriptors: prost_types::FileDescriptorSet =
            prost::Message::decode(groupcache_proto::DESCRIPTORS).unwrap();
        let services = descriptors.file.iter().flat_map(|file| &file.service);
        let cluster = services.into_iter().find(|service| service.name() == "ClusterService").unwrap();
        let of_both = |name: &str| is_allowed(Role::Node, name) && is_allowed(Role::Operator, name);
        let both: Vec<&str> = cluster
            .method
            .iter()
            .map(prost_types::MethodDescriptorProto::name)
            .filter(|name| of_both(name))
            .collect();
        let of = |role| cluster.method.iter().filter(|method| is_allowed(role, method.name())).count();
        assert_eq!(both, ["FetchSnapshot", "Describe"]);
        assert_eq!((of(Role::Operator), of(Role::Node)), (3, cluster.method.len() - 1));
    }
}
