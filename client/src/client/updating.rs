//! Atomic operations, for groups without a loader. None is sent again once a node may have processed it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use groupcache_proto::cache::update_request::Action;
use groupcache_proto::cache::{Condition, NoArguments, UpdateRequest, UpdateResponse};
use groupcache_proto::reason::Reason;
use groupcache_ring::etag::ETag;
use thiserror::Error;
use tonic::Code;

use crate::answer::invalid_answer;
use crate::client::{Client, Service, millis};
use crate::error::{Failure, GetError, reason};
use crate::nodes::Connection;

/// Why an atomic operation has no result.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum UpdateError {
    /// The operation may have been made, once: its answer was lost, or a node has not acknowledged it. Get the key
    /// before you call again.
    #[error("the operation may have been made: {0}")]
    Unclear(String),
    /// Nothing was added: the value is no whole number, or the sum does not fit into 64 bits.
    #[error("{0}")]
    NotANumber(String),
    /// Nothing was changed, for one of the reasons for which a Get fails. A group with a loader refuses every operation
    /// with [`GetError::InvalidArgument`].
    #[error(transparent)]
    Refused(#[from] GetError),
}

impl From<Failure> for UpdateError {
    fn from(failure: Failure) -> Self {
        let Failure::Status(status) = &failure else { return unclear(failure) };
        match (reason(status), status.code()) {
            (Some(Reason::NotANumber), _) => UpdateError::NotANumber(status.message().to_owned()),
            (Some(Reason::Partial), _) => UpdateError::Unclear(status.message().to_owned()),
            (None, Code::Unimplemented) => UpdateError::Refused(GetError::Failed {
                code: Code::Unimplemented,
                message: "the node does not know atomic operations: upgrade it".to_owned(),
            }),
            // A status without a reason comes from a proxy, which may have passed the call on.
            (None | Some(Reason::Deadline), _) => unclear(failure),
            (Some(_), _) => UpdateError::Refused(failure.into()),
        }
    }
}

fn unclear(failure: Failure) -> UpdateError {
    UpdateError::Unclear(GetError::from(failure).to_string())
}

/// True if a node has said that it did not begin the operation, and another node may: it is not ready, or of an earlier
/// release.
fn was_not_begun(failure: &Failure) -> bool {
    let Failure::Status(status) = failure else { return false };
    matches!((reason(status), status.code()), (Some(Reason::NotReady), _) | (None, Code::Unimplemented))
}

fn request(action: Action, ttl: Option<Duration>) -> UpdateRequest {
    UpdateRequest { action: Some(action), ttl_ms: ttl.map(millis), ..UpdateRequest::default() }
}

fn only_if(condition: Condition, request: UpdateRequest) -> UpdateRequest {
    UpdateRequest { condition: condition.into(), ..request }
}

fn only_if_tag(etag: ETag, request: UpdateRequest) -> UpdateRequest {
    UpdateRequest { etag: etag.to_string(), ..only_if(Condition::Etag, request) }
}

/// Atomic operations: no other change of the key comes between the look at its value and the change. They need a group
/// without a loader, and a token that allows Get and Set. A `ttl` can shorten that of the group. All fail with an
/// [`UpdateError`].
impl Client {
    /// Stores a value if the key has none. Returns false if it has one.
    pub async fn set_if_missing(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let request = only_if(Condition::Missing, request(Action::Set(value.into()), ttl));
        Ok(self.update(group, key.into(), request).await?.condition_holds)
    }

    /// Stores a value if the key has one. Returns false if it has none.
    pub async fn set_if_present(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let request = only_if(Condition::Present, request(Action::Set(value.into()), ttl));
        Ok(self.update(group, key.into(), request).await?.condition_holds)
    }

    /// Stores a value if the present one has this tag. Returns false if it has another one, or the key is missing. The
    /// next Get then asks a node, also with a near cache.
    ///
    /// ```no_run
    /// # async fn example(client: groupcache_client::client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// while let Some(cart) = client.get("carts", "ada").await? {
    ///     let longer = [&cart.bytes[..], b",tea"].concat();
    ///     if client.compare_and_set("carts", "ada", cart.etag(), longer, None).await? {
    ///         break;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn compare_and_set(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        etag: ETag,
        value: impl Into<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let request = only_if_tag(etag, request(Action::Set(value.into()), ttl));
        Ok(self.update(group, key.into(), request).await?.condition_holds)
    }

    /// Removes a key if its value has this tag. Returns false if it has another one, or the key is missing.
    pub async fn compare_and_remove(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        etag: ETag,
    ) -> Result<bool, UpdateError> {
        let request = only_if_tag(etag, request(Action::Remove(NoArguments {}), None));
        Ok(self.update(group, key.into(), request).await?.condition_holds)
    }

    /// Stores a value, and returns the former one.
    pub async fn swap(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<Option<Bytes>, UpdateError> {
        let request = UpdateRequest { former_value_wanted: true, ..request(Action::Set(value.into()), ttl) };
        Ok(self.update(group, key.into(), request).await?.former_value)
    }

    /// Removes a key, and returns its value. Of several callers only one gets it.
    pub async fn take(&self, group: &str, key: impl Into<Bytes>) -> Result<Option<Bytes>, UpdateError> {
        let request =
            UpdateRequest { former_value_wanted: true, ..request(Action::Remove(NoArguments {}), None) };
        Ok(self.update(group, key.into(), request).await?.former_value)
    }

    /// Adds to a value, which is a whole number in decimal digits, and returns the sum. A missing key counts as 0 and
    /// gets the `ttl`; a present one keeps its expiry.
    pub async fn add(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        amount: i64,
        ttl: Option<Duration>,
    ) -> Result<i64, UpdateError> {
        let response = self.update(group, key.into(), request(Action::Add(amount), ttl)).await?;
        response.sum.ok_or_else(|| UpdateError::Unclear(invalid_answer("it has no sum").to_string()))
    }

    /// Gives a value a new ttl; `None`: that of the group. Zero removes the key. Returns false if the key is missing.
    pub async fn expire(
        &self,
        group: &str,
        key: impl Into<Bytes>,
        ttl: Option<Duration>,
    ) -> Result<bool, UpdateError> {
        let response = self.update(group, key.into(), request(Action::Expire(NoArguments {}), ttl)).await?;
        Ok(response.former_etag.is_some())
    }

    async fn update(
        &self,
        group: &str,
        key: Bytes,
        request: UpdateRequest,
    ) -> Result<UpdateResponse, UpdateError> {
        // Also if nothing is changed: a condition that does not hold shows that the near cache may be behind.
        let _change = self.inner.near.as_ref().map(|near| near.start_change(std::slice::from_ref(&key)));
        let request = UpdateRequest { group: group.to_owned(), key, ..request };
        let was_sent = AtomicBool::new(false);
        let call = |mut client: Service, request| async move { client.update(request).await };
        let attempt = |node: Arc<Connection>, deadline| {
            was_sent.store(true, Ordering::Relaxed);
            self.inner.send(node.channel.clone(), deadline, request.clone(), call)
        };
        let time_limit = self.inner.change_deadline;
        match self.try_nodes(time_limit, Some(&request.key), was_not_begun, attempt).await {
            Err(failure) if !was_sent.load(Ordering::Relaxed) => Err(UpdateError::Refused(failure.into())),
            result => Ok(result?),
        }
    }
}
