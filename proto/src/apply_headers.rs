//! The response headers in which release 0.3 carries what are now fields of [`ApplyResponse`].
//!
//! Nodes send them for an operator of 0.3, and the operator reads them from nodes of 0.3. Delete this module in the
//! release after 0.4.

use prost::Message;
use tonic::Response;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::cluster::{ApplyResponse, Feature, HandoffProgress, HandoffStatus};
use crate::inspect::ReplicasResponse;

const HANDOFF: &str = "groupcache-handoff-bin";
const REPLICAS: &str = "groupcache-replicas-bin";

/// What a node supports if it sends the headers.
const FEATURES_OF_0_3: [Feature; 3] = [Feature::CallerLoads, Feature::Lending, Feature::OrderedEviction];

/// The response with its headers.
#[must_use]
pub fn attach(message: ApplyResponse) -> Response<ApplyResponse> {
    let HandoffProgress { percent, left_behind } = message.handoff.unwrap_or_default();
    let handoff = HandoffStatus { percent, left_behind }.encode_to_vec();
    let replicas = message.replicas.as_ref().map(Message::encode_to_vec).unwrap_or_default();
    let mut response = Response::new(message);
    response.metadata_mut().insert_bin(HANDOFF, MetadataValue::from_bytes(&handoff));
    response.metadata_mut().insert_bin(REPLICAS, MetadataValue::from_bytes(&replicas));
    response
}

/// The message of a response. If it comes from a node of 0.3, the fields that it lacks are filled from the headers.
#[must_use]
pub fn read(response: Response<ApplyResponse>) -> ApplyResponse {
    let (headers, mut message, _) = response.into_parts();
    if !message.features.is_empty() {
        return message;
    }
    if let Some(HandoffStatus { percent, left_behind }) = decode(&headers, HANDOFF) {
        message.handoff = Some(HandoffProgress { percent, left_behind });
    }
    message.replicas = decode::<ReplicasResponse>(&headers, REPLICAS);
    if message.replicas.is_some() {
        message.features = FEATURES_OF_0_3.map(i32::from).into();
    }
    message
}

fn decode<M: Message + Default>(headers: &MetadataMap, name: &'static str) -> Option<M> {
    M::decode(headers.get_bin(name)?.to_bytes().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message() -> ApplyResponse {
        ApplyResponse {
            boot: 7,
            handoff: Some(HandoffProgress { percent: 40, left_behind: 5 }),
            replicas: Some(ReplicasResponse { machine: "m".into(), ..ReplicasResponse::default() }),
            features: FEATURES_OF_0_3.map(i32::from).into(),
            ..ApplyResponse::default()
        }
    }

    #[test]
    fn the_headers_have_the_names_and_the_bytes_of_0_3() {
        let response = attach(message());
        let header = |name| response.metadata().get_bin(name).unwrap().to_bytes().unwrap();
        assert_eq!(header("groupcache-handoff-bin"), [0x08, 40, 0x10, 5][..]);
        assert_eq!(header("groupcache-replicas-bin"), [0x12, 1, b'm'][..]);
    }

    #[test]
    fn the_headers_of_0_3_fill_the_fields() {
        let response = attach(message()).map(|_| ApplyResponse { boot: 7, ..ApplyResponse::default() });
        assert_eq!(read(response), message());
    }

    #[test]
    fn the_fields_need_no_headers_and_a_node_with_neither_has_no_features() {
        assert_eq!(read(Response::new(message())), message());
        assert_eq!(read(Response::new(ApplyResponse::default())), ApplyResponse::default());
    }
}
