//! The client of one process.

use std::collections::BTreeMap;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;

use groupcache_client::trace::TraceContext;
use parking_lot::Mutex;
use pyo3::prelude::*;
use tokio::net::TcpStream;

use crate::call::{Call, Caller};
use crate::process_local::ProcessLocal;
use crate::request::{self, Request};
use crate::runtime::Runtime;
use crate::settings::{Options, Settings};
use crate::values::{Lookup, duration};
use crate::waker::Waker;

/// The local and the remote port of the last connection that had each descriptor.
type Sockets = BTreeMap<RawFd, (u16, u16)>;

#[pyclass(frozen)]
pub(crate) struct Client {
    runtime: ProcessLocal<Arc<Runtime>>,
    sockets: Arc<Mutex<Sockets>>,
}

#[pymethods]
impl Client {
    /// Connects in the background.
    #[new]
    fn new(settings: &Settings) -> PyResult<Self> {
        let sockets = Arc::new(Mutex::new(Sockets::new()));
        let recorded = sockets.clone();
        let builder = settings.builder.clone().on_connect(move |socket: &TcpStream| {
            if let (Ok(local), Ok(remote)) = (socket.local_addr(), socket.peer_addr()) {
                recorded.lock().insert(socket.as_raw_fd(), (local.port(), remote.port()));
            }
        });
        let runtime = Runtime::start(builder, &settings.address)?;
        Ok(Client { runtime: ProcessLocal::new(Arc::new(runtime)), sockets })
    }

    fn lookup_near(&self, group: &str, key: &[u8]) -> PyResult<Option<Lookup>> {
        Ok(self.runtime.get()?.client.lookup_near(group, key).map(Lookup::from))
    }

    fn start(
        &self,
        request: &Request,
        options: &Options,
        depth: u32,
        waker: &Waker,
        call_id: u64,
    ) -> PyResult<Call> {
        let runtime = self.runtime.get()?;
        let mut client = runtime.client.with_fallback(options.fallback).with_depth(depth);
        if let Some(timeout) = options.timeout {
            client = client.with_deadline(duration(timeout));
        }
        let caller = Caller::new(waker.ready.get()?.clone(), call_id);
        let mut call = request::start(client, options.group.clone(), request, caller.clone());
        if let Some((parent, state)) = &options.trace {
            call = Box::pin(TraceContext::new(parent, state).scope(call));
        }
        Ok(Call::spawn(runtime.clone(), options.group.clone(), caller, call))
    }

    fn stats(&self) -> PyResult<BTreeMap<&'static str, u64>> {
        let client = &self.runtime.get()?.client;
        let stats = client.stats();
        let near = client.near_cache_stats();
        Ok(BTreeMap::from([
            ("connections", stats.connections),
            ("retries", stats.retries),
            ("fallbacks", stats.fallbacks),
            ("throttled", stats.throttled),
            ("pending_removals", stats.pending_removals),
            ("lost_removals", stats.lost_removals),
            ("near_cache_entries", near.entries),
            ("near_cache_bytes", near.bytes),
        ]))
    }

    /// For a forked child, which must not wait for a lock that its parent's thread may have held.
    fn sockets(&self) -> Sockets {
        self.sockets.try_lock().map(|sockets| sockets.clone()).unwrap_or_default()
    }

    fn pause(&self) -> PyResult<()> {
        self.runtime.get()?.pause();
        Ok(())
    }

    fn resume(&self) -> PyResult<()> {
        self.runtime.get()?.resume();
        Ok(())
    }
}
