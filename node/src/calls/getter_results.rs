//! Validates what an application's getter has returned, over any protocol.

use groupcache_cluster::caller::NO_GETTER;
use groupcache_cluster::loader::{LoadError, Loaded, SourceAnswer};
use groupcache_member::configuration::MAX_VALUE_BYTES;
use groupcache_proto::cache::GetterFailure;
use tonic::Code;

use crate::calls::new_value::metadata_with;
use crate::calls::responses::truncate;

/// Every waiting caller gets a copy of a failure's message.
const MAX_FAILURE_BYTES: usize = 1 << 10;

/// The length of a value, unless it is too long for any group.
pub(crate) fn check_length(length: u64) -> Result<usize, LoadError> {
    match usize::try_from(length) {
        Ok(length) if length <= MAX_VALUE_BYTES as usize => Ok(length),
        _ => Err(failed(Code::OutOfRange, &format!("the value has more than {MAX_VALUE_BYTES} bytes"))),
    }
}

pub(crate) fn source_answer(
    loaded: Loaded,
    content_type: &str,
    tags: &[String],
) -> Result<SourceAnswer, LoadError> {
    let mut metadata = metadata_with(content_type.as_bytes())
        .map_err(|error| failed(Code::Internal, &format!("its content_type is not valid: {error}")))?;
    metadata.set_source_tags(tags);
    Ok(SourceAnswer::new(loaded, metadata))
}

/// The error for the waiting callers. Its code must not look like a success or a miss.
pub(crate) fn load_error(failure: &GetterFailure) -> LoadError {
    let code = if matches!(failure.code, 0 | NO_GETTER) { Code::Unknown } else { failure.code.into() };
    failed(code, &failure.message)
}

pub(crate) fn failed(code: Code, message: &str) -> LoadError {
    let message = format!("getter: {}", truncate(message, MAX_FAILURE_BYTES));
    LoadError::Failed { code: code.into(), message: message.into() }
}
