//! The load tokens that this process has issued for one group. Each stands for an attempt whose caller has no stream.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use groupcache_store::value::Key;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::time::{Instant, timeout_at};

use crate::answer::Answer;
use crate::caller::events::GetterResult;
use crate::expiry::after;
use crate::loader::{LoadError, SourceAnswer};

/// The random part of a token.
pub type TokenId = [u8; 16];

/// Why the result or the renewal for a token is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TokenError {
    /// Its attempt has ended.
    #[error("the load token has expired or was already used; the result was not cached")]
    Expired,
    /// It is malformed, or for another key.
    #[error("this is not a load token for this key; send the token as the Get returned it")]
    Foreign,
    /// The request could not be forwarded.
    #[error("the node that issued the load token did not answer; the result may not have been cached")]
    IssuerUnreachable,
}

/// What the holder of a token sends.
#[derive(Debug)]
pub struct TokenRequest {
    /// The token.
    pub token: TokenId,
    /// The key that the caller loads.
    pub key: Key,
    /// What is to happen with the token.
    pub action: TokenAction,
}

/// What a holder can do with its token.
#[derive(Debug)]
pub enum TokenAction {
    /// End it with a result; `None` declines.
    Complete(Option<Result<SourceAnswer, LoadError>>),
    /// Keep it valid.
    Renew,
}

/// The valid tokens. Cheap to clone; clones share them.
#[derive(Clone, Debug, Default)]
pub struct LoadTokens(Arc<Mutex<BTreeMap<TokenId, OpenToken>>>);

#[derive(Debug)]
struct OpenToken {
    key: Key,
    renewed: Instant,
    result: oneshot::Sender<GetterResult>,
    answer: Option<oneshot::Receiver<Answer>>,
}

impl LoadTokens {
    /// Makes a token valid until it is redeemed, or the returned handle is dropped. `answer` is that of the
    /// holder's own Get.
    #[must_use]
    pub fn issue(&self, id: TokenId, key: Key, answer: oneshot::Receiver<Answer>) -> IssuedToken {
        let (sender, result) = oneshot::channel();
        let token = OpenToken { key, renewed: Instant::now(), result: sender, answer: Some(answer) };
        self.0.lock().insert(id, token);
        IssuedToken { tokens: self.clone(), id, result }
    }

    /// The answer to the holder's own Get, if this process has issued the token for this key. It can be taken once.
    #[must_use]
    pub fn take_answer(&self, id: TokenId, key: &Key) -> Option<oneshot::Receiver<Answer>> {
        let mut tokens = self.0.lock();
        tokens.get_mut(&id).filter(|token| token.key == *key)?.answer.take()
    }

    /// Ends or renews a token.
    ///
    /// # Errors
    /// If the token is not valid for this key.
    pub async fn handle(&self, TokenRequest { token, key, action }: TokenRequest) -> Result<(), TokenError> {
        match action {
            TokenAction::Complete(answer) => self.redeem(token, &key, answer).await,
            TokenAction::Renew => self.renew(token, &key),
        }
    }

    fn renew(&self, id: TokenId, key: &Key) -> Result<(), TokenError> {
        let mut tokens = self.0.lock();
        let token = tokens.get_mut(&id).ok_or(TokenError::Expired)?;
        if token.key != *key {
            return Err(TokenError::Foreign);
        }
        token.renewed = Instant::now();
        Ok(())
    }

    /// Returns when the owner has cached the result, or decided not to. So the caller's next read finds it, and the
    /// request's memory covers the value until then.
    async fn redeem(
        &self,
        id: TokenId,
        key: &Key,
        answer: Option<Result<SourceAnswer, LoadError>>,
    ) -> Result<(), TokenError> {
        let token = self.take(id, key)?;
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

    /// Ends a token that was not renewed for `period`. Returns when to check again, if it is still valid.
    ///
    /// It is checked and removed under one lock, so a renewal that has succeeded always counts.
    fn expire_if_due(&self, id: TokenId, period: Duration) -> Option<Instant> {
        let mut tokens = self.0.lock();
        let due = after(tokens.get(&id)?.renewed, period);
        if Instant::now() < due {
            return Some(due);
        }
        tokens.remove(&id);
        None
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
    /// Waits until the token is redeemed, or was not renewed for the time `renew_within`.
    pub async fn result(mut self, renew_within: Option<Duration>) -> Option<GetterResult> {
        while let Some(due) = renew_within.and_then(|period| self.tokens.expire_if_due(self.id, period)) {
            if let Ok(result) = timeout_at(due, &mut self.result).await {
                return result.ok();
            }
        }
        (&mut self.result).await.ok()
    }
}

impl Drop for IssuedToken {
    fn drop(&mut self) {
        self.tokens.0.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const PERIOD: Duration = Duration::from_secs(2);
    const ID: TokenId = [7; 16];

    fn request(action: TokenAction) -> TokenRequest {
        TokenRequest { token: ID, key: Key::new("key", 100).unwrap(), action }
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_expires_one_period_after_its_last_renewal() {
        let tokens = LoadTokens::default();
        let issued = Instant::now();
        let token = tokens.issue(ID, request(TokenAction::Renew).key, oneshot::channel().1);
        let result = tokio::spawn(token.result(Some(PERIOD)));
        for _ in 0..20 {
            sleep(PERIOD / 2).await;
            assert_eq!(tokens.handle(request(TokenAction::Renew)).await, Ok(()));
        }
        assert!(result.await.unwrap().is_none());
        assert_eq!(issued.elapsed(), PERIOD * 11);
        assert_eq!(tokens.handle(request(TokenAction::Renew)).await, Err(TokenError::Expired));
    }
}
