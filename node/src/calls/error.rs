//! The errors of application calls.

use std::sync::Arc;

use groupcache_cluster::answer::{GetError, GetFailure};
use groupcache_cluster::caller::TokenError;
use groupcache_cluster::failure::{NodeFailure, RemoveError, SetError};
use groupcache_cluster::loader::SourceStatus;
use groupcache_cluster::operation::AddError;
use groupcache_cluster::selector::RemoveMatchingError;
use groupcache_key_value::results::{FillError, UpdateError};
use groupcache_member::configuration::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use groupcache_ports::deadlines::Refusal;
use groupcache_ports::outgoing::PermitError;
use groupcache_store::tags::TagError;
use groupcache_store::value::KeyError;
use thiserror::Error;

use crate::access::Denied;
use crate::calls::MAX_MANY_BYTES;
use crate::calls::incoming::{BudgetExhausted, ReceiveError};
use crate::protected_mode::refused::Refused;

/// Why a call failed. Each variant calls for a different reaction from the caller.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CallError {
    /// The key is invalid.
    #[error("{}", invalid_key_message(*.0))]
    Key(KeyError),
    /// Another part of the request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The caller has no valid token, or its token does not allow the call.
    #[error(transparent)]
    Denied(Denied),
    /// The node has no tokens, and does not serve this caller.
    #[error(transparent)]
    Protected(Refused),
    /// The group's settings forbid a Flush.
    #[error("the group {0} has flush: Forbidden; remove keys by name, or change that setting")]
    FlushForbidden(Arc<str>),
    /// The configuration has no such group.
    #[error(
        "there is no group {name:?} in this cluster; groups are defined in spec.groups, \
         and this caller may use {usable}"
    )]
    UnknownGroup {
        /// The requested group.
        name: String,
        /// The groups in which the caller may make any call.
        usable: Box<str>,
    },
    /// The group is in the spec, but not in effect yet.
    #[error(
        "the group {0:?} is waiting for a Secret; the CacheCluster's condition ConfigurationApplied says why"
    )]
    PendingGroup(String),
    /// The Get failed.
    #[error(transparent)]
    Get(#[from] GetError),
    /// The load failed, and the source has said more than that.
    #[error(transparent)]
    Source(Box<GetFailure>),
    /// The Get may not load, and there is no fresh entry.
    #[error("the key is not cached, and the request forbids loading it")]
    NotCached,
    /// Some nodes have not acknowledged a Remove, Set or Flush.
    #[error("{}", partial_message(.0))]
    Partial(Vec<NodeFailure>),
    /// Some nodes have not acknowledged an atomic update, so it may or may not have been applied.
    #[error("{}", outcome_unknown_message(.0))]
    OutcomeUnknown(Vec<NodeFailure>),
    /// The value of a Set exceeds the group's size limit.
    #[error("{}", too_large_message(*.bytes, *.limit))]
    ValueTooLarge {
        /// The length of the value; `None` if it was not read completely.
        bytes: Option<u64>,
        /// The group's limit, or that of all groups.
        limit: usize,
    },
    /// The write needs more memory, and the group is full and forbids eviction.
    #[error("{}", SetError::full())]
    GroupFull,
    /// The source version of a Set is lower than that of an earlier Set or Remove.
    #[error(transparent)]
    Outdated(SetError),
    /// The current value does not meet the conditions of a write.
    #[error("the current value does not meet the condition; nothing was changed")]
    Condition,
    /// The current value cannot be incremented.
    #[error(transparent)]
    Add(#[from] AddError),
    /// The owner of the key can never store the value of a Set.
    #[error(transparent)]
    NeverStored(SetError),
    /// Some processes of the cluster cannot remove by tag or prefix.
    #[error(transparent)]
    Unsupported(RemoveMatchingError),
    /// A Fill is rejected because of its token.
    #[error(transparent)]
    Fill(FillError),
    /// The result of a load is rejected because of its token.
    #[error(transparent)]
    LoadToken(#[from] TokenError),
    /// The memory budget for the request is exhausted.
    #[error(transparent)]
    BudgetExhausted(#[from] BudgetExhausted),
    /// The node is short of CPU, and has shed the call before it started.
    #[error("the node is overloaded and did not start the call; retry later")]
    Busy,
    /// The value of a PUT has a content encoding.
    #[error("the Content-Encoding {0:?} is not supported: values are stored as they are sent")]
    Encoded(String),
    /// The response would be too large.
    #[error(
        "the values of this GetMany are more than {MAX_MANY_BYTES} bytes together, with their metadata; ask for fewer keys at a time"
    )]
    TooLarge,
}

fn partial_message(failures: &[NodeFailure]) -> String {
    format!("not every node acknowledged; retry until it succeeds. {}", reasons(failures))
}

fn outcome_unknown_message(failures: &[NodeFailure]) -> String {
    format!(
        "outcome unknown: the update may have been applied; read the key before retrying. {}",
        reasons(failures)
    )
}

fn reasons(failures: &[NodeFailure]) -> String {
    let reasons: Vec<_> = failures.iter().map(|f| format!("{}: {}", f.node, f.reason)).collect();
    reasons.join("; ")
}

/// A Remove is checked against the limit of all groups, which is not that of its own.
fn invalid_key_message(error: KeyError) -> String {
    match error {
        KeyError::TooLong { len, limit } if limit == MAX_KEY_BYTES as usize => {
            format!("the key is {len} bytes long; no group allows more than {limit} bytes")
        }
        KeyError::Empty { limit } if limit == MAX_KEY_BYTES as usize => "the key is empty".to_owned(),
        KeyError::TooLong { .. } => format!("{error} (maxKeyBytes)"),
        KeyError::Empty { .. } => error.to_string(),
    }
}

/// A request can exceed the limit of all groups before its own group is known.
fn too_large_message(bytes: Option<u64>, limit: usize) -> String {
    let bytes = bytes.map_or("too long".to_owned(), |bytes| format!("{bytes} bytes long"));
    if limit == MAX_VALUE_BYTES as usize {
        return format!("the value is {bytes}; no group allows more than {limit} bytes");
    }
    format!(
        "the value is {bytes}; the limit is {limit} bytes: the group's maxValueBytes, but at most half of its cache"
    )
}

impl CallError {
    /// What the source said, if the call failed there.
    pub(crate) fn source_status(&self) -> Option<&SourceStatus> {
        match self {
            CallError::Source(failed) => Some(&failed.status),
            _ => None,
        }
    }
}

impl From<GetFailure> for CallError {
    fn from(failed: GetFailure) -> Self {
        if failed.status == SourceStatus::default() {
            failed.error.into()
        } else {
            CallError::Source(Box::new(failed))
        }
    }
}

impl From<Refusal> for CallError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::InvalidTimeout(_) => CallError::Invalid(refusal.to_string()),
            Refusal::BudgetExhausted => BudgetExhausted.into(),
            Refusal::DeadlineExceeded => GetError::DeadlineExceeded.into(),
        }
    }
}

impl From<ReceiveError> for CallError {
    fn from(receive_error: ReceiveError) -> Self {
        match receive_error {
            ReceiveError::Timeout => GetError::DeadlineExceeded.into(),
            ReceiveError::Slow => BudgetExhausted.into(),
        }
    }
}

impl From<PermitError> for CallError {
    fn from(error: PermitError) -> Self {
        match error {
            PermitError::Overloaded => BudgetExhausted.into(),
            PermitError::Timeout => GetError::DeadlineExceeded.into(),
        }
    }
}

impl From<Denied> for CallError {
    fn from(denied: Denied) -> Self {
        match denied {
            // The same error as for a Get: another node may know the rules already.
            Denied::NotReady => GetError::NotReady.into(),
            denied => CallError::Denied(denied),
        }
    }
}

impl From<RemoveError> for CallError {
    fn from(error: RemoveError) -> Self {
        match error {
            RemoveError::Partial(failures) => CallError::Partial(failures),
            RemoveError::NotReady => GetError::NotReady.into(),
        }
    }
}

impl From<RemoveMatchingError> for CallError {
    fn from(error: RemoveMatchingError) -> Self {
        match error {
            RemoveMatchingError::Remove(error) => error.into(),
            RemoveMatchingError::GoProcesses => CallError::Unsupported(error),
            _ => CallError::Invalid(error.to_string()),
        }
    }
}

impl From<TagError> for CallError {
    fn from(error: TagError) -> Self {
        CallError::Invalid(error.to_string())
    }
}

impl From<KeyError> for CallError {
    fn from(error: KeyError) -> Self {
        CallError::Key(error)
    }
}

impl From<SetError> for CallError {
    fn from(error: SetError) -> Self {
        match error {
            _ if error.is_full() => CallError::GroupFull,
            SetError::TooLarge { bytes, limit } => {
                CallError::ValueTooLarge { bytes: Some(bytes as u64), limit }
            }
            outdated @ SetError::Outdated { .. } => CallError::Outdated(outdated),
            never @ SetError::NeverStored { .. } => CallError::NeverStored(never),
            SetError::Remove(error) => error.into(),
        }
    }
}

impl From<UpdateError> for CallError {
    fn from(error: UpdateError) -> Self {
        match error {
            UpdateError::HasLoader(_) => CallError::Invalid(error.to_string()),
            UpdateError::Set(SetError::Remove(RemoveError::Partial(failures))) => {
                CallError::OutcomeUnknown(failures)
            }
            UpdateError::Set(SetError::Remove(RemoveError::NotReady)) => GetError::NotReady.into(),
            UpdateError::Set(error) => error.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_all_groups_is_not_called_that_of_one_group() {
        let value = |limit| CallError::ValueTooLarge { bytes: None, limit }.to_string();
        let key = |limit| CallError::from(KeyError::TooLong { len: 9000, limit }).to_string();

        assert_eq!(value(8 << 20), "the value is too long; no group allows more than 8388608 bytes");
        assert!(value(1000).contains("1000 bytes: the group's maxValueBytes"));
        assert_eq!(key(8192), "the key is 9000 bytes long; no group allows more than 8192 bytes");
        assert_eq!(
            key(1024),
            "the key is 9000 bytes long; a key of this group is 1 to 1024 bytes (maxKeyBytes)"
        );
    }
}
