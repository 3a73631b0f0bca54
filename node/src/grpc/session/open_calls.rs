//! The calls of a session, from their start to their answer: a hit is answered at once, a miss enters the backlog.

use std::collections::HashSet;
use std::mem;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer;
use groupcache_ports::outgoing::{SMALL_BYTES, UnsentResponses};
use groupcache_proto::cache as wire;
use groupcache_proto::cache::batch_answer::Answer;
use groupcache_proto::cache::batch_call::Wanted;
use tokio::time::Instant;

use crate::calls::CallError;
use crate::calls::reads::Read;
use crate::calls::responses::get_response;
use crate::grpc::session::answer_parts::AnswerParts;
use crate::grpc::session::backlog::Protocol;
use crate::grpc::session::backlogs::Backlogs;
use crate::grpc::session::cached::{CachedAnswers, response_of};
use crate::grpc::session::getters::Getters;
use crate::grpc::session::options::CallOptions;
use crate::grpc::session::output::Output;
use crate::grpc::session::slow_call::{MissingKeys, SlowCall};
use crate::grpc::stream::StreamContext;

/// What the cache has answered of a GetMany.
enum Lookup {
    Answered,
    /// These keys are missing, or there is no memory to send their values now.
    Missing(MissingKeys),
}

pub(super) struct OpenCalls {
    context: StreamContext,
    unsent: UnsentResponses,
    backlog: Backlogs,
    getters: Getters,
    /// The calls whose callers have left, until their attempts have passed to other callers.
    abandoned: HashSet<u64>,
}

impl OpenCalls {
    pub(super) fn new(
        protocol: Protocol,
        context: StreamContext,
        unsent: UnsentResponses,
        client: Option<SocketAddr>,
    ) -> Self {
        OpenCalls {
            backlog: Backlogs::new(protocol, context.clone(), unsent.clone()),
            getters: Getters::new(&context, client),
            abandoned: HashSet::new(),
            context,
            unsent,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.backlog.is_empty()
    }

    /// True while no further call may begin.
    pub(super) fn blocks_reading(&self) -> bool {
        self.backlog.blocks_reading()
    }

    /// Answers a call from the cache, or adds it to the backlog.
    pub(super) fn begin(
        &mut self,
        call: wire::BatchCall,
        options: &Arc<CallOptions>,
        now: Instant,
        output: &mut Output,
    ) {
        let wire::BatchCall { id, deadline_ms, wanted } = call;
        let timeout = if deadline_ms > 0 { Some(Duration::from_millis(deadline_ms)) } else { None };
        let reader = options.target.reader(self.context.calls.of(self.context.caller));
        let mut queued_hit = None;
        let (missing, admission) = match wanted {
            Some(Wanted::Key(key)) => {
                let admission = match reader.begin(&key, timeout) {
                    Ok(Read::Hit(hit)) => {
                        if self.send_hit(id, &hit, options, now, output) {
                            return options.lend(&key, &hit, id, 0);
                        }
                        let (admitted, queued) = reader.queue_hit(hit, &self.unsent);
                        queued_hit = Some(Box::new(queued));
                        Ok(admitted)
                    }
                    Ok(Read::Miss(admitted)) => Ok(admitted),
                    Err(shed) => Err(shed),
                };
                (MissingKeys::of_get(&key), admission)
            }
            Some(Wanted::Keys(many)) => match self.look_up_many(id, &many, options, now, output) {
                Lookup::Answered => return,
                Lookup::Missing(missing) => (missing, reader.admit(timeout)),
            },
            None => {
                let reason = "the call is empty, or of a kind this release does not support";
                return output.add_failure(id, &CallError::Invalid(reason.to_owned()));
            }
        };
        let admitted = match admission {
            Ok(admitted) => admitted,
            Err(shed) => return output.send(missing.failed(id, &shed.into())),
        };
        let deadline = options.deadline(timeout);
        let getter = options.getter_call(id).map(|call| self.getters.attempts.getter(call));
        let call =
            SlowCall { id, admitted, deadline, options: Arc::clone(options), getter, missing, queued_hit };
        if let Some(rejection) = self.backlog.add(call) {
            output.send(rejection);
        }
    }

    /// Answers a Get. False if there is no memory to send its value now.
    fn send_hit(
        &self,
        id: u64,
        answer: &answer::Answer,
        options: &CallOptions,
        now: Instant,
        output: &mut Output,
    ) -> bool {
        let bytes = answer.bytes();
        let response = get_response(answer, now);
        if bytes < SMALL_BYTES {
            output.add(id, bytes, Answer::Get(response));
        } else if let Some(permit) = self.unsent.try_reserve(&options.target.name, bytes) {
            output.enqueue(AnswerParts::get(id, response_of(response), permit));
        } else {
            return false;
        }
        true
    }

    /// Answers the leading hits of a GetMany, if there is memory to send them.
    fn look_up_many(
        &self,
        id: u64,
        many: &wire::Keys,
        options: &CallOptions,
        now: Instant,
        output: &mut Output,
    ) -> Lookup {
        if many.keys.is_empty() {
            output.add(id, 0, Answer::GetMany(wire::GetManyResponse::default()));
            return Lookup::Answered;
        }
        // They are lent only once it is certain that these answers are the ones that are sent.
        let mut to_lend = Vec::new();
        let cached = CachedAnswers::of(&options.target, &many.keys, many.packed, now, |answer| {
            if options.lease.is_some() {
                to_lend.push(answer);
            }
        });
        let mut answered = 0;
        if cached.len() > 0
            && let Some(permit) = self.unsent.try_reserve(&options.target.name, cached.bytes)
        {
            answered = cached.len();
            output.enqueue(cached.into_parts(id, permit));
            for (index, (key, answer)) in many.keys.iter().zip(&to_lend).enumerate() {
                options.lend(key, answer, id, index);
            }
        }
        if answered == many.keys.len() {
            return Lookup::Answered;
        }
        let keys = many.keys[answered..].iter().map(|key| Bytes::copy_from_slice(key)).collect();
        Lookup::Missing(MissingKeys::GetMany { answered, keys })
    }

    /// Starts queued misses, as far as the limits allow.
    pub(super) fn start_queued(&mut self) {
        self.backlog.start_queued();
    }

    /// Polls the misses, and sends the answers of those that have ended. True if there were any.
    pub(super) fn send_finished(&mut self, output: &mut Output, cx: &mut Context<'_>) -> bool {
        let mut any = false;
        while !output.is_message_full()
            && let Some(call) = self.backlog.take_finished(cx)
        {
            any = true;
            if call.is_abandoned {
                self.abandoned.insert(call.id);
            }
            if let Some(answer) = call.answer {
                output.send(answer);
            }
        }
        any
    }

    /// Ends calls without an answer. Their attempts pass to other callers.
    pub(super) fn cancel(&mut self, ids: &[u64]) {
        for id in ids {
            self.backlog.cancel(*id);
        }
        self.getters.attempts.cancel_calls(&ids.iter().copied().collect());
    }

    /// Tells the client which getters to run, and which to cancel.
    pub(super) fn add_attempts(&mut self, message: &mut wire::SessionResponse, cx: &mut Context<'_>) {
        if !self.abandoned.is_empty() {
            self.getters.attempts.cancel_calls(&mem::take(&mut self.abandoned));
        }
        self.getters.add_events(message, cx);
    }

    /// Handles a getter's result, or a part of one.
    pub(super) fn receive_result(&mut self, result: wire::GetterResult) {
        self.getters.receive(&self.context, result);
    }

    /// Passes all attempts to other callers, because the client sends no more results.
    pub(super) fn close_getters(&mut self) {
        self.getters.close();
    }
}
