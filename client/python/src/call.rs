//! A call in progress: passes its loads and its result from the client's thread to the caller.

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::FutureExt;
use groupcache_client::client::{self, SourceView};
use parking_lot::Mutex;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use tokio::sync::oneshot;

use crate::failure::Failure;
use crate::late_results;
use crate::process_local::ProcessLocal;
use crate::runtime::Runtime;
use crate::values::{Loaded, Lookup};
use crate::waker::ReadyCalls;

type GetterResults = Vec<Result<client::Loaded, String>>;

/// What a successful call returns.
#[derive(IntoPyObject)]
pub(crate) enum Output {
    Nothing(()),
    Answers(Vec<Answer>),
    Applied(bool),
    Previous(Option<Vec<u8>>),
    Sum(i64),
}

#[derive(IntoPyObject)]
pub(crate) enum Answer {
    Found(Lookup),
    Failed(Failure),
}

#[derive(FromPyObject)]
enum Reply {
    Loaded(Loaded),
    Failed(String),
}

enum Event {
    Load { keys: Vec<Bytes>, reply: oneshot::Sender<GetterResults> },
    Ended(Result<Output, Failure>),
}

/// The thread or the task that waits for a call.
pub(crate) struct Caller {
    /// `None` once it has left.
    events: Mutex<Option<VecDeque<Event>>>,
    /// It gets no events while its late results are offered.
    is_offering: AtomicBool,
    ready: Arc<ReadyCalls>,
    call_id: u64,
}

impl Caller {
    pub(crate) fn new(ready: Arc<ReadyCalls>, call_id: u64) -> Arc<Self> {
        Arc::new(Caller {
            events: Mutex::new(Some(VecDeque::new())),
            is_offering: AtomicBool::new(false),
            ready,
            call_id,
        })
    }

    /// Has the caller run its getter. The event is sent before the future is polled, so that a refresh reaches the
    /// caller ahead of the stale answer, after which it would leave.
    pub(crate) fn load(&self, keys: Vec<Bytes>) -> impl Future<Output = GetterResults> + use<> {
        let count = keys.len();
        let (reply, results) = oneshot::channel();
        self.send(Event::Load { keys, reply });
        async move { results.await.unwrap_or_else(|_| vec![Ok(client::Loaded::declined()); count]) }
    }

    fn send(&self, event: Event) {
        match &mut *self.events.lock() {
            Some(events) => events.push_back(event),
            None => return,
        }
        self.ready.push(self.call_id);
    }

    fn next_event(&self) -> Option<Event> {
        if self.is_offering.load(Ordering::SeqCst) {
            return None;
        }
        self.events.lock().as_mut()?.pop_front()
    }

    /// Holds back its events from now until the returned future has run the offer.
    fn wait_for(self: Arc<Self>, offer: impl Future<Output = ()>) -> impl Future<Output = ()> {
        self.is_offering.store(true, Ordering::SeqCst);
        async move {
            offer.await;
            self.is_offering.store(false, Ordering::SeqCst);
            self.ready.push(self.call_id);
        }
    }
}

/// Asks the caller to run its getter.
#[pyclass(frozen, get_all)]
pub(crate) struct Load {
    keys: Vec<Vec<u8>>,
}

#[pymethods]
impl Load {
    #[new]
    fn new(keys: Vec<Vec<u8>>) -> Self {
        Load { keys }
    }
}

/// The result of a call, and what the client has logged since the last one.
#[pyclass(frozen, get_all)]
pub(crate) struct Done {
    value: Py<PyAny>,
    warnings: Vec<String>,
}

#[pymethods]
impl Done {
    #[new]
    fn new(value: Py<PyAny>) -> Self {
        Done { value, warnings: Vec::new() }
    }
}

/// The getter that Python is running. Dropping it declines the load.
struct RunningGetter {
    keys: Vec<Bytes>,
    view: SourceView,
    reply: oneshot::Sender<GetterResults>,
}

struct Running {
    caller: Arc<Caller>,
    group: String,
    getter: Mutex<Option<RunningGetter>>,
    /// Dropping it ends the call.
    _cancel: oneshot::Sender<()>,
    /// Keeps the thread running, even if the client is closed meanwhile.
    runtime: Arc<Runtime>,
}

impl Drop for Running {
    fn drop(&mut self) {
        // Declines the queued loads, and any later ones.
        self.caller.events.lock().take();
    }
}

/// Python's end of a call.
#[pyclass]
pub(crate) struct Call(Option<ProcessLocal<Running>>);

impl Call {
    pub(crate) fn spawn(
        runtime: Arc<Runtime>,
        group: String,
        caller: Arc<Caller>,
        call: impl Future<Output = Result<Output, Failure>> + Send + 'static,
    ) -> Self {
        let waiting = caller.clone();
        let (cancel, canceled) = oneshot::channel();
        runtime.handle.spawn(async move {
            // An aborted task may never be polled, and then the client would not know of a removal to repeat.
            let result = tokio::select! {
                biased;
                result = AssertUnwindSafe(call).catch_unwind() => result,
                _ = canceled => return,
            };
            let result =
                result.unwrap_or_else(|_| Err(Failure::new("failed", "the client panicked".to_owned())));
            waiting.send(Event::Ended(result));
        });
        let running = Running { caller, group, getter: Mutex::default(), _cancel: cancel, runtime };
        Call(Some(ProcessLocal::new(running)))
    }
}

#[pymethods]
impl Call {
    fn poll(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let Some(running) = &self.0 else { return Ok(py.None()) };
        let running = running.get()?;
        while let Some(event) = running.caller.next_event() {
            match event {
                // The load has ended while the caller was busy.
                Event::Load { reply, .. } if reply.is_closed() => {}
                Event::Load { keys, reply } => {
                    let load = Load::new(keys.iter().map(|key| key.to_vec()).collect());
                    let view = running.runtime.client.begin_view();
                    *running.getter.lock() = Some(RunningGetter { keys, view, reply });
                    return load.into_py_any(py);
                }
                Event::Ended(Ok(output)) => {
                    let warnings = running.runtime.warnings.take();
                    return Done { value: output.into_py_any(py)?, warnings }.into_py_any(py);
                }
                Event::Ended(Err(mut failure)) => {
                    failure.warnings = running.runtime.warnings.take();
                    return failure.into_py_any(py);
                }
            }
        }
        Ok(py.None())
    }

    fn reply(&self, results: Vec<Reply>) -> PyResult<()> {
        let Some(running) = &self.0 else { return Ok(()) };
        let results = results.into_iter().map(|result| match result {
            Reply::Loaded(loaded) => Ok(loaded.into()),
            Reply::Failed(message) => Err(message),
        });
        let Running { caller, group, getter, runtime, .. } = running.get()?;
        let Some(RunningGetter { keys, view, reply }) = getter.lock().take() else { return Ok(()) };
        if let Err(late) = reply.send(results.collect()) {
            let loaded = keys.into_iter().zip(late).filter_map(|(key, result)| Some((key, result.ok()?)));
            let offer = late_results::offer(runtime.client.clone(), group.clone(), loaded.collect(), view);
            runtime.handle.spawn(caller.clone().wait_for(offer));
        }
        Ok(())
    }

    fn close(&mut self) {
        self.0 = None;
    }
}
