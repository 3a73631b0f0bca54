//! Loads by callers over HTTP and unary gRPC. See "Load tokens" in `docs/design/caller-loads.md`.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::{BoxFuture, MaybeDone, join, maybe_done};
use groupcache_cluster::answer::{Answer, GetError};
use groupcache_cluster::caller::{self, CallerLoader, TokenAction, TokenError, TokenRequest};
use groupcache_cluster::loader::LoadError;
use groupcache_cluster::peer::Call;
use groupcache_group::group::Group;
use groupcache_memory::refusals::Reason;
use groupcache_memory::working_memory::{Charge, MULTIPLEXED_CALL_BYTES, Purpose, WorkingMemory};
use groupcache_ports::connection::Connection;
use groupcache_ports::deadlines::Timing;
use groupcache_ports::outgoing::{SendPermit, UnsentResponses};
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::access::rules::Verb;
use crate::calls::incoming::BudgetExhausted;
use crate::calls::load_tokens::attempt::{TokenAttempt, TokenOffer};
use crate::calls::load_tokens::token::Token;
use crate::calls::reads::{Admitted, Read, Reader};
use crate::calls::responses::EXHAUSTED_RETRY_AFTER;
use crate::calls::{CallError, CallerCalls};

mod attempt;
mod token;

/// The ordinary Get of a caller that offers to load, which may have its answer already.
type OwnGet = Pin<Box<MaybeDone<BoxFuture<'static, Result<Answer, CallError>>>>>;

/// A Get whose caller offers to load the key.
pub(crate) struct LoadingGet {
    pub(crate) key: Bytes,
    pub(crate) lifetime: TokenLifetime,
    pub(crate) timing: Timing,
}

/// How long a token is valid.
#[derive(Clone, Copy)]
pub(crate) struct TokenLifetime {
    /// The limit, with or without renewals.
    pub(crate) total: Duration,
    /// If set, it also expires this long after it was issued or last renewed.
    pub(crate) renew_within: Option<Duration>,
}

/// The result of a [`LoadingGet`].
pub(crate) enum AnswerOrToken<A = (Answer, Option<SendPermit>)> {
    Answer(A),
    Token(NewToken),
}

/// What the caller that has to load the key is told.
pub(crate) struct NewToken {
    pub(crate) token: String,
    pub(crate) lifetime: TokenLifetime,
    /// See `LoadToken.max_view_age_ms`.
    pub(crate) max_view_age: Option<Duration>,
}

/// Gets a key, or a token with which the caller has to load it.
pub(crate) async fn get_or_load(
    reader: Reader<'_>,
    begun: Option<Read>,
    get: LoadingGet,
    connection: &Connection,
) -> Result<AnswerOrToken, CallError> {
    let mut read = reader.begin_once(begun, &get.key, get.timing)?;
    if let Read::Miss(admitted) = read
        && let Some(miss) = TokenMiss::of(reader, admitted, &get)?
    {
        let wait = Box::pin(miss.wait(connection.unsent.budget()));
        match connection.waiting.run(wait).await.map_err(|_| too_many_waiters())?? {
            AnswerOrToken::Answer(loaded) => read = Read::Hit(loaded),
            AnswerOrToken::Token(token) => return Ok(AnswerOrToken::Token(token)),
        }
    }
    let (answer, permit) =
        reader.finish_with_permit(read, get.key, get.timing.deadline(), &connection.unsent).await?;
    // This caller trusts "not found".
    if answer.lacks_getter {
        return Err(CallError::NotCached);
    }
    Ok(AnswerOrToken::Answer((answer, permit)))
}

fn too_many_waiters() -> GetError {
    let message = "too many Gets wait for loads on this connection, which would block its results; try again";
    GetError::Load(LoadError::Overloaded { message: message.into(), retry_after: EXHAUSTED_RETRY_AFTER })
}

/// A miss in a group whose callers load its values.
struct TokenMiss<'a> {
    calls: CallerCalls<'a>,
    name: &'a str,
    admitted: Admitted,
    request: &'a LoadingGet,
    group: Arc<Group>,
    loader: CallerLoader,
    key: Key,
}

impl<'a> TokenMiss<'a> {
    /// `None` if the group has a loader of its own.
    fn of(
        reader: Reader<'a>,
        admitted: Admitted,
        request: &'a LoadingGet,
    ) -> Result<Option<Self>, CallError> {
        let Reader { calls, name, .. } = reader;
        let group = calls.group(name)?;
        if group.is_key_value() {
            return Err(issues_no_tokens(name));
        }
        let Some(loader) = group.caller_loader() else { return Ok(None) };
        // A caller that may not return a result would only block the others.
        calls.allow(Verb::Set, name)?;
        let key = Key::new(request.key.clone(), group.settings().max_key_bytes)?;
        Ok(Some(TokenMiss { calls, name, admitted, request, group, loader, key }))
    }

    /// Runs an ordinary Get with a getter on offer, until it is answered or that getter is chosen.
    async fn wait(self, budget: &WorkingMemory) -> Result<AnswerOrToken<Answer>, CallError> {
        let mut get = Box::pin(maybe_done(self.detached_get()));
        loop {
            let offer =
                TokenOffer::new(&self.loader, Arc::clone(&self.group.settings().name), self.key.clone());
            tokio::select! {
                biased;
                () = &mut get => {}
                () = sleep_until(self.request.timing.deadline()) => return Err(GetError::DeadlineExceeded.into()),
                () = offer.chosen() => {}
            }
            // An attempt of a Get that is answered is a refresh. This caller runs it, while others get the old value.
            if let Some(attempt) = offer.accept() {
                if let Some(charge) = charge_for_token(budget, MULTIPLEXED_CALL_BYTES) {
                    return self.issue(attempt, get, charge);
                }
                let answer = get.as_mut().take_output();
                let Some(answer) = answer else {
                    budget.refusals().count(Reason::Memory);
                    return Err(BudgetExhausted.into());
                };
                return answer.map(AnswerOrToken::Answer);
            }
            if let Some(answer) = get.as_mut().take_output() {
                return answer.map(AnswerOrToken::Answer);
            }
        }
    }

    /// The Get outlives its call as the holder's place among the waiters, so that the load is not abandoned.
    fn detached_get(&self) -> BoxFuture<'static, Result<Answer, CallError>> {
        let calls = self.calls.calls.clone();
        let caller = self.calls.caller;
        let group = self.name.to_owned();
        let key = self.request.key.clone();
        let deadline = self.request.timing.deadline() + caller::time_for_load(&self.group.settings());
        let read = Read::Miss(self.admitted);
        async move { Reader::open(calls.of(caller), &group)?.finish(read, key, deadline).await }.boxed()
    }

    fn issue(
        self,
        attempt: TokenAttempt,
        get: OwnGet,
        charge: Charge,
    ) -> Result<AnswerOrToken<Answer>, CallError> {
        let view = self.calls.calls.groups().view().ok_or(GetError::NotReady)?;
        let token = Token::random(view.me());
        let now = Instant::now();
        let mut lifetime = self.request.lifetime;
        lifetime.total = lifetime.total.min(attempt.deadline.saturating_duration_since(now));
        let (to_holder, answer) = oneshot::channel();
        let result = self.loader.tokens().issue(token.id, self.key, answer).result(lifetime.renew_within);
        let max_view_age = attempt.wanted.max_view_age();
        let hold = attempt.hold(result, now + lifetime.total);
        tokio::spawn(async move {
            join(hold, keep_answer(get, to_holder, charge.budget())).await;
            drop(charge);
        });
        Ok(AnswerOrToken::Token(NewToken { token: token.encode(), lifetime, max_view_age }))
    }
}

/// Keeps the Get's answer for a holder whose load fails. In a refresh, that is the old value, for as long as the token
/// is valid, so it needs a charge.
async fn keep_answer(
    mut get: OwnGet,
    to_holder: oneshot::Sender<Answer>,
    budget: &WorkingMemory,
) -> Option<Charge> {
    get.as_mut().await;
    let answer = get.as_mut().take_output()?.ok()?;
    if answer.lacks_getter || to_holder.is_canceled() {
        return None;
    }
    let charge = charge_for_token(budget, answer.bytes())?;
    to_holder.send(answer).ok()?;
    Some(charge)
}

/// Tokens outlive their calls, so a caller that returns none could otherwise take all memory for calls.
fn charge_for_token(budget: &WorkingMemory, bytes: usize) -> Option<Charge> {
    if !budget.allows_backlog() {
        return None;
    }
    budget.try_charge(Purpose::Call, bytes)
}

fn issues_no_tokens(group: &str) -> CallError {
    CallError::Invalid(format!("the group {group} issues no load tokens: use a group with loader: Caller"))
}

/// A token that its holder returns or renews, after all checks that do not need the result.
pub(crate) struct HeldToken<'a> {
    calls: CallerCalls<'a>,
    group: Arc<str>,
    loader: CallerLoader,
    key: Key,
    token: Token,
}

impl<'a> HeldToken<'a> {
    pub(crate) fn new(
        calls: CallerCalls<'a>,
        name: &str,
        key: Bytes,
        token: &[u8],
    ) -> Result<Self, CallError> {
        calls.allow(Verb::Set, name)?;
        let group = calls.group(name)?;
        let settings = group.settings();
        Ok(HeldToken {
            calls,
            group: Arc::clone(&settings.name),
            loader: group.caller_loader().ok_or_else(|| issues_no_tokens(name))?,
            key: Key::new(key, settings.max_key_bytes)?,
            token: Token::decode(token).ok_or(TokenError::Foreign)?,
        })
    }

    /// Gives the result or the renewal to the node that has issued the token.
    pub(crate) async fn send(self, action: TokenAction, deadline: Instant) -> Result<(), CallError> {
        let HeldToken { calls, group, loader, key, token } = self;
        let groups = calls.calls.groups();
        let view = groups.view().ok_or(GetError::NotReady)?;
        let request = TokenRequest { token: token.id, key, action };
        if token.issuer == view.me() {
            return Ok(loader.tokens().handle(request).await?);
        }
        let issuer = view.member(&token.issuer).ok_or(TokenError::Expired)?;
        let call = Call { group: group.into(), version: view.version(), deadline, request };
        Ok(groups.peers().forward_token(issuer, call).await?)
    }

    /// Sends a failure, and returns what the waiting callers get instead of it, such as a stale value. Only the node
    /// that has issued the token knows that.
    ///
    /// A new Get could not replace this: only one that was waiting when the load failed gets a stale value.
    pub(crate) async fn fail_and_get(
        self,
        error: LoadError,
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<Option<(Answer, Option<SendPermit>)>, CallError> {
        let group = Arc::clone(&self.group);
        let reader = Reader::open(self.calls, &group)?;
        let key = self.key.to_bytes();
        // Before the failure is sent, which ends the token and would drop its answer.
        let answer = self.loader.tokens().take_answer(self.token.id, &self.key);
        self.send(TokenAction::Complete(Some(Err(error))), deadline).await?;
        let Some(answer) = answer else { return Ok(None) };
        let Ok(Ok(answer)) = timeout_at(deadline, answer).await else { return Ok(None) };
        reader.finish_with_permit(Read::Hit(answer), key, deadline, unsent).await.map(Some)
    }
}
