//! The load tokens that this process has issued for one group. Each stands for an attempt whose caller has no stream.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::channel::oneshot;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use thiserror::Error;

use crate::caller::events::GetterResult;
use crate::loader::{LoadError, SourceAnswer};

/// The random part of a token.
pub type TokenId = [u8; 16];

/// Why the result for a token is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TokenError {
    /// Its attempt has ended.
    #[error("the load token has expired or was already used; the result was not cached")]
    Expired,
    /// It is malformed, or for another key.
    #[error("this is not a load token for this key; send the token as the Get returned it")]
    Foreign,
    /// The result could not be forwarded.
    #[error("the node that issued the load token did not answer; the result may not have been cached")]
    IssuerUnreachable,
}

/// The result that the holder of a token returns.
#[derive(Debug)]
pub struct CompletedLoad {
    /// The token.
    pub token: TokenId,
    /// The key that the caller has loaded.
    pub key: Key,
    /// `None` if the caller declines.
    pub answer: Option<Result<SourceAnswer, LoadError>>,
}

/// The valid tokens. Cheap to clone; clones share them.
#[derive(Clone, Debug, Default)]
pub struct LoadTokens(Arc<Mutex<BTreeMap<TokenId, OpenToken>>>);

#[derive(Debug)]
struct OpenToken {
    key: Key,
    result: oneshot::Sender<GetterResult>,
}

impl LoadTokens {
    /// Makes a token valid until it is redeemed, or the returned handle is dropped.
    #[must_use]
    pub fn issue(&self, id: TokenId, key: Key) -> IssuedToken {
        let (sender, result) = oneshot::channel();
        self.0.lock().insert(id, OpenToken { key, result: sender });
        IssuedToken { tokens: self.clone(), id, result }
    }

    /// Ends a token with its result; `None` declines. It returns when the owner's load has taken the result, so that
    /// the request's memory covers the value until then.
    ///
    /// # Errors
    /// If the token is not valid for this key.
    pub async fn redeem(
        &self,
        CompletedLoad { token, key, answer }: CompletedLoad,
    ) -> Result<(), TokenError> {
        let token = self.take(token, &key)?;
        let Some(answer) = answer else { return Ok(()) };
        let (in_use, released) = oneshot::channel::<()>();
        let result = GetterResult { answer, reservation: Some(Box::new(in_use)) };
        token.result.send(result).map_err(|_| TokenError::Expired)?;
        released.await.ok();
        Ok(())
    }

    fn take(&self, id: TokenId, key: &Key) -> Result<OpenToken, TokenError> {
        let mut tokens = self.0.lock();
        if tokens.get(&id).is_some_and(|token| token.key != *key) {
            return Err(TokenError::Foreign);
        }
        tokens.remove(&id).ok_or(TokenError::Expired)
    }
}

/// The issuer's side of a token.
#[derive(Debug)]
pub struct IssuedToken {
    tokens: LoadTokens,
    id: TokenId,
    result: oneshot::Receiver<GetterResult>,
}

impl IssuedToken {
    /// Waits until the token is redeemed.
    pub async fn result(mut self) -> Option<GetterResult> {
        (&mut self.result).await.ok()
    }
}

impl Drop for IssuedToken {
    fn drop(&mut self) {
        self.tokens.0.lock().remove(&self.id);
    }
}
