//! Carries a node's [`HandoffStatus`] in a response header, because released messages cannot get new fields in Rust.

use prost::Message;
use tonic::Response;
use tonic::metadata::MetadataValue;

use crate::cluster::HandoffStatus;

const HEADER: &str = "groupcache-handoff-bin";

/// Adds the status to a response.
pub fn attach<T>(response: &mut Response<T>, status: HandoffStatus) {
    response.metadata_mut().insert_bin(HEADER, MetadataValue::from_bytes(&status.encode_to_vec()));
}

/// The status in a response; `None` from a node of release 0.2.
#[must_use]
pub fn read<T>(response: &Response<T>) -> Option<HandoffStatus> {
    HandoffStatus::decode(response.metadata().get_bin(HEADER)?.to_bytes().ok()?).ok()
}
