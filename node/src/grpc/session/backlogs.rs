//! One backlog for each depth of nested getters. In a shared one, misses would take all places, and then wait for
//! the calls that their getters have queued behind them.

use std::task::Context;

use groupcache_ports::outgoing::UnsentResponses;

use crate::grpc::session::answer_parts::AnswerParts;
use crate::grpc::session::backlog::{Backlog, FinishedCall, Protocol};
use crate::grpc::session::slow_call::SlowCall;
use crate::grpc::stream::StreamContext;

pub(super) struct Backlogs {
    /// The first one is for the application's own calls. The others are added when they are needed.
    by_depth: Vec<Backlog>,
}

impl Backlogs {
    pub(super) fn new(protocol: Protocol, context: StreamContext, unsent: UnsentResponses) -> Self {
        Backlogs { by_depth: vec![Backlog::new(protocol, context, unsent)] }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_depth.iter().all(Backlog::is_empty)
    }

    /// True while no further call may be read.
    pub(super) fn blocks_reading(&self) -> bool {
        self.by_depth[0].blocks_reading()
    }

    /// Starts or queues a call. Returns its answer if it is rejected.
    pub(super) fn add(&mut self, call: SlowCall) -> Option<AnswerParts> {
        let depth = call.options.depth;
        while self.by_depth.len() <= depth {
            self.by_depth.push(self.by_depth[0].new_nested());
        }
        self.by_depth[depth].add(call)
    }

    pub(super) fn cancel(&mut self, id: u64) {
        for backlog in &mut self.by_depth {
            backlog.cancel(id);
        }
    }

    /// Starts queued calls. The deepest get the free memory first, because the others wait for them.
    pub(super) fn start_queued(&mut self) {
        for backlog in self.by_depth.iter_mut().rev() {
            backlog.start_queued();
        }
    }

    /// The next call that has ended. Otherwise the task is woken when one does.
    pub(super) fn take_finished(&mut self, cx: &mut Context<'_>) -> Option<FinishedCall> {
        self.by_depth.iter_mut().rev().find_map(|backlog| backlog.take_finished(cx))
    }
}
