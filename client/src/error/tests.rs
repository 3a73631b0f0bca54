//! Tests the conversion of gRPC statuses to errors.

use super::*;

#[test]
fn a_partial_remove_names_the_nodes() {
    let detail = PartialDetail {
        failures: vec![groupcache_proto::cache::NodeFailure {
            node: "quickstart-1".into(),
            reason: "timed out".into(),
        }],
    };
    let status = tonic_types::pb::Status {
        code: Code::Unavailable as i32,
        message: "partial".into(),
        details: vec![prost_types::Any {
            type_url: "type.googleapis.com/groupcache.v1.PartialDetail".into(),
            value: detail.encode_to_vec(),
        }],
    };
    let status = Status::with_details(Code::Unavailable, "partial", status.encode_to_vec().into());
    let error = RemoveError::from(Failure::Status(status));
    let node = NodeFailure { node: "quickstart-1".into(), reason: "timed out".into() };
    assert_eq!(error, RemoveError::Partial(vec![node]));
    assert_eq!(error.to_string(), "not every node has removed the old value: quickstart-1: timed out");
}

#[test]
fn the_reason_distinguishes_failures_with_the_same_code() {
    for (code, reason, kind) in [
        (Code::FailedPrecondition, "UNKNOWN_GROUP", "unknown_group"),
        (Code::FailedPrecondition, "OUTDATED", "failed"),
        (Code::FailedPrecondition, "LOADER_FAILED", "failed"),
        (Code::ResourceExhausted, "OVERLOADED", "overloaded"),
        (Code::ResourceExhausted, "TOO_LARGE", "invalid_argument"),
    ] {
        let failure = cache::Failure {
            code: code as i32,
            message: "why".into(),
            reason: reason.into(),
            ..Default::default()
        };
        assert_eq!(GetError::from(Failure::from(failure)).kind(), kind, "{reason}");
    }
}

#[test]
fn a_status_without_details_is_mapped_by_its_code() {
    for (code, kind) in [
        (Code::Unavailable, "unavailable"),
        (Code::DeadlineExceeded, "deadline_exceeded"),
        (Code::ResourceExhausted, "overloaded"),
        (Code::FailedPrecondition, "unknown_group"),
        (Code::InvalidArgument, "invalid_argument"),
        (Code::Internal, "failed"),
    ] {
        match RemoveError::from(Failure::Status(Status::new(code, "why"))) {
            RemoveError::Call(error) => assert_eq!(error.kind(), kind),
            RemoveError::Partial(_) => panic!("{code:?} names no node"),
        }
    }
}

#[test]
fn a_full_group_is_neither_overload_nor_an_unknown_outcome() {
    for (reason, is_full) in [(GROUP_FULL, true), (Reason::NoRoom.as_str(), false)] {
        let code = Code::ResourceExhausted.into();
        let failure = || Failure::from(cache::Failure { code, reason: reason.into(), ..Default::default() });
        assert_eq!(RemoveError::from(failure()).is_group_full(), is_full);
        assert_eq!(failure().effect(), Effect::None);
        assert_eq!(crate::client::UpdateError::Refused(failure().into()).is_group_full(), is_full);
    }
}

#[test]
fn only_a_refusal_proves_that_a_write_had_no_effect() {
    for (code, reason, effect) in [
        (Code::Unavailable, "NOT_READY", Effect::None),
        (Code::Unimplemented, "", Effect::None),
        (Code::Unavailable, "PARTIAL", Effect::Unknown),
        (Code::DeadlineExceeded, "DEADLINE", Effect::Unknown),
        (Code::OutOfRange, "", Effect::Unknown),
        (Code::Unavailable, "", Effect::MayFollow),
        (Code::DeadlineExceeded, "", Effect::MayFollow),
    ] {
        let failure = cache::Failure { code: code.into(), reason: reason.into(), ..Default::default() };
        assert_eq!(Failure::from(failure).effect(), effect, "{code:?} with the reason {reason:?}");
    }
}
