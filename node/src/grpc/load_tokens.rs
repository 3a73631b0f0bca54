//! The gRPC service for loads with a token.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::caller::TokenAction;
use groupcache_cluster::loader::{LoadError, Loaded, SourceAnswer};
use groupcache_member::wire::millis;
use groupcache_ports::connection::Connection;
use groupcache_ports::deadlines::Timing;
use groupcache_ports::outgoing::response_with;
use groupcache_proto::cache::load_token_service_server::LoadTokenService;
use groupcache_proto::cache::{self as wire, complete_load_request, get_or_load_response};
use groupcache_store::value::Outcome;
use tonic::{Request, Response, Status};

use crate::calls::getter_results::{check_length, load_error, source_answer};
use crate::calls::load_tokens::{self, AnswerOrToken, HeldToken, LoadingGet, NewToken, TokenLifetime};
use crate::calls::reads::Reader;
use crate::calls::responses::{get_response, status};
use crate::calls::{CallError, Calls};
use crate::grpc::server::{caller_of, deadline_of};

/// The path of the call that carries a value.
pub(crate) const COMPLETE_LOAD: &str = "/groupcache.v1.LoadTokenService/CompleteLoad";

/// Serves `LoadTokenService`.
pub(crate) struct LoadTokenServer(pub(crate) Calls);

#[tonic::async_trait]
impl LoadTokenService for LoadTokenServer {
    async fn get_or_load(
        &self,
        request: Request<wire::GetOrLoadRequest>,
    ) -> Result<Response<wire::GetOrLoadResponse>, Status> {
        let timing = Timing::of(request.extensions());
        let calls = self.0.of(caller_of(&request));
        let connection = Connection::of(request.extensions());
        let wire::GetOrLoadRequest { group, mut key, load_ms, renew_ms } = request.into_inner();
        if load_ms == 0 {
            let advice = "set load_ms to the longest time that a load takes, such as 2000";
            return Err(status(&CallError::Invalid(advice.to_owned())));
        }
        let reader = Reader::open(calls, &group).map_err(|error| status(&error))?;
        // The key points into the message's buffer, and the call may wait a long time.
        key = Bytes::copy_from_slice(&key);
        let renew_within = (renew_ms > 0).then(|| Duration::from_millis(renew_ms));
        let lifetime = TokenLifetime { total: Duration::from_millis(load_ms), renew_within };
        let get = LoadingGet { key, lifetime, timing };
        let (result, permit) = match load_tokens::get_or_load(reader, None, get, &connection).await {
            Ok(AnswerOrToken::Answer((answer, permit))) => {
                (get_or_load_response::Result::Response(get_response(&answer, self.0.now())), permit)
            }
            Ok(AnswerOrToken::Token(NewToken { token, lifetime, max_view_age })) => {
                let token = wire::LoadToken {
                    token,
                    expires_in_ms: millis(lifetime.total),
                    renew_ms,
                    max_view_age_ms: max_view_age.map(millis),
                };
                (get_or_load_response::Result::Load(token), None)
            }
            Err(error) => return Err(status(&error)),
        };
        Ok(response_with(wire::GetOrLoadResponse { result: Some(result) }, permit))
    }

    async fn complete_load(
        &self,
        request: Request<wire::CompleteLoadRequest>,
    ) -> Result<Response<wire::CompleteLoadResponse>, Status> {
        let deadline = deadline_of(&request);
        let calls = self.0.of(caller_of(&request));
        let mut request = request.into_inner();
        let token = HeldToken::new(calls, &request.group, request.key.clone(), request.token.as_bytes())
            .map_err(|error| status(&error))?;
        let answer = request.outcome.take().map(|outcome| answer_of(outcome, &request));
        token.send(TokenAction::Complete(answer), deadline).await.map_err(|error| status(&error))?;
        Ok(Response::new(wire::CompleteLoadResponse {}))
    }

    async fn renew_load(
        &self,
        request: Request<wire::RenewLoadRequest>,
    ) -> Result<Response<wire::RenewLoadResponse>, Status> {
        let deadline = deadline_of(&request);
        let calls = self.0.of(caller_of(&request));
        let wire::RenewLoadRequest { group, key, token } = request.into_inner();
        let token = HeldToken::new(calls, &group, key, token.as_bytes()).map_err(|error| status(&error))?;
        token.send(TokenAction::Renew, deadline).await.map_err(|error| status(&error))?;
        Ok(Response::new(wire::RenewLoadResponse {}))
    }
}

fn answer_of(
    outcome: complete_load_request::Outcome,
    request: &wire::CompleteLoadRequest,
) -> Result<SourceAnswer, LoadError> {
    let outcome = match outcome {
        complete_load_request::Outcome::Value(value) => {
            check_length(value.len() as u64)?;
            Outcome::Value(value)
        }
        complete_load_request::Outcome::NotFound(_) => Outcome::NotFound,
        complete_load_request::Outcome::Failure(failure) => return Err(load_error(&failure)),
    };
    let ttl = request.ttl_ms.map(Duration::from_millis);
    source_answer(
        Loaded { outcome, ttl, version: request.source_version },
        &request.content_type,
        &request.tags,
    )
}
