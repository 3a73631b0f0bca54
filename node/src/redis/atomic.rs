//! Runs a transaction or a script on a working copy of its key, and stores the result as one atomic write.
//!
//! Nearly all take microseconds, and run while the key's other writes wait: at its primary if that can run them, or
//! else here. One that takes longer would stall the other clients of its worker thread, so it starts over here, on a
//! thread for blocking work. Its result counts only if the key has not changed meanwhile; otherwise it runs again.

use std::sync::Arc;

use groupcache_cluster::answer::GetError;
use groupcache_cluster::operation::Update;
use groupcache_key_value::program::{Decided, Program};
use groupcache_memory::working_memory::{Purpose, WorkingMemory};
use groupcache_store::value::Entry;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use crate::calls::writes::{self, Writer};
use crate::redis::call::{Call, CallResult, CommandResult, Failure};
use crate::redis::draft::Draft;
use crate::redis::reply::Reply;
use crate::redis::watch::{GroupKey, KeyState};

/// The heap of a slow script may use 1/64 of the memory limit, within these bounds.
const MEMORY_DIVISOR: u64 = 64;
const MIN_MEMORY: u64 = 4 << 20;
const MAX_MEMORY: u64 = 16 << 20;

/// Admits one slow transaction or script at a time, which bounds their CPU and memory. Clones share the limit.
#[derive(Clone, Debug)]
pub(super) struct SlowRuns {
    turn: Arc<Semaphore>,
    budget: WorkingMemory,
    /// The memory limit of a script.
    pub(super) script_memory: usize,
}

impl SlowRuns {
    pub(super) fn new(memory_limit: u64, budget: WorkingMemory) -> Self {
        let script_memory = (memory_limit / MEMORY_DIVISOR).clamp(MIN_MEMORY, MAX_MEMORY) as usize;
        SlowRuns { turn: Arc::new(Semaphore::new(1)), budget, script_memory }
    }

    /// Runs `work` on a thread for blocking work.
    pub(super) async fn run(
        &self,
        work: impl FnOnce() -> CallResult + Send + 'static,
        deadline: Instant,
    ) -> CallResult {
        let turn = timeout_at(deadline, Arc::clone(&self.turn).acquire_owned()).await;
        let turn = turn.ok().filter(|_| Instant::now() < deadline).ok_or(GetError::DeadlineExceeded)?;
        let mut charge = self.budget.charge(Purpose::Call);
        charge.resize(self.script_memory);
        let work = move || {
            // Held by the thread, which goes on if the client leaves.
            let _turn = turn;
            let _charge = charge;
            work()
        };
        let result = tokio::task::spawn_blocking(work).await;
        result.map_err(|error| Reply::error(format!("ERR nothing was changed: {error}")))?
    }
}

/// Runs `work` with a draft of `key`, if there is a key. If `work` fails, nothing is changed. It may be run several
/// times, and must fail with [`Failure::TooSlow`] rather than take long, unless its call may block. `program` does the
/// same as `work`.
pub(super) async fn run(
    call: Call,
    key: Option<GroupKey>,
    mut program: Option<Program>,
    work: impl Fn(&Call) -> CallResult + Send + Sync + 'static,
) -> CallResult {
    let server = &call.connection.server;
    let work = Arc::new(work);
    let run_slowly = |draft| {
        let call = Call { draft, may_block: true, ..call.clone() };
        let deadline = call.deadline;
        let work = Arc::clone(&work);
        server.slow_runs.run(move || work(&call), deadline)
    };
    let Some(name) = key else {
        return match work(&call) {
            Err(Failure::TooSlow) => run_slowly(None).await,
            result => result,
        };
    };
    let (group, key) = Writer::new(call.calls(), &name.0).transactable(name.1.clone())?;
    let new_draft =
        |present: Option<&Entry>| Arc::new(Draft::new(present, group.settings(), server.calls.now()));
    // The result of a slow run, with the state of the key that it depends on.
    let mut prepared: Option<(KeyState, Update, CommandResult)> = None;
    loop {
        let decide = |present: Option<&Entry>| {
            if let Some(watch) = &call.watch {
                watch.note_read(&name, present);
            }
            if let Some((_, update, _)) = prepared.as_ref().filter(|(basis, ..)| basis.is_unchanged(present))
            {
                return (update.clone(), Attempt::Prepared);
            }
            let draft = new_draft(present);
            match work(&Call { draft: Some(Arc::clone(&draft)), ..call.clone() }) {
                Err(Failure::TooSlow) => (Update::Keep, Attempt::TooSlow(present.cloned())),
                Err(failure) => (Update::Keep, Attempt::Ended(Err(failure))),
                Ok(result) => (draft.total(), Attempt::Ended(Ok(result))),
            }
        };
        let sent = Instant::now();
        let attempt = match writes::update(&group, key.clone(), program.take(), decide, call.deadline).await?
        {
            Decided::Here(attempt) => attempt,
            Decided::AtPrimary(output) => return Ok(call.read_output(&name, &output, sent)?.result),
        };
        match attempt {
            Attempt::Ended(result) => return result,
            Attempt::Prepared => return prepared.map(|(.., result)| result).ok_or(Failure::TooSlow),
            Attempt::TooSlow(present) => {
                let draft = new_draft(present.as_ref());
                let result = run_slowly(Some(Arc::clone(&draft))).await?;
                prepared = Some((KeyState::of(present.as_ref()), draft.total(), result));
            }
        }
    }
}

/// What happened during one turn of the key.
enum Attempt {
    Ended(CallResult),
    /// The result of the slow run was stored.
    Prepared,
    /// Nothing was changed; the key has this entry.
    TooSlow(Option<Entry>),
}
