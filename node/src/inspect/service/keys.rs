//! `KeyService`: the keys that this node has of a group, in pages that are paced so that Gets do not wait for them.

use std::time::Duration;

use groupcache_group::group::Group;
use groupcache_group::keys::{self, KeyScan, ListedKey, NotServing};
use groupcache_proto::inspect as wire;
use groupcache_proto::inspect::key_service_server::KeyService;
use tokio::sync::Mutex;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};
use tonic::{Request, Response, Status};

use crate::calls::responses::status;
use crate::grpc::server::caller_of;
use crate::inspect::{Inspector, millis};

/// A page ends with the step in which it reaches this size.
const PAGE_BYTES: usize = 128 << 10;

/// About what a page has for each entry beside its key.
const ENTRY_BYTES: usize = 20;

/// The steps of a scan for one page. They take a few milliseconds, however few keys they find.
const PAGE_STEPS: usize = 32;

/// The pause after a page, as a multiple of the time that it took. So all scans together get a quarter of one core.
const PAUSE_FACTOR: u32 = 3;

/// A page that the scheduler has held up must not make the next one miss its deadline.
const MAX_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct KeyServer {
    inspector: Inspector,
    /// When the next page may begin. It stays locked during a page.
    next_page: Mutex<Instant>,
}

impl KeyServer {
    pub(super) fn new(inspector: Inspector) -> Self {
        KeyServer { inspector, next_page: Mutex::new(Instant::now()) }
    }

    async fn page(
        &self,
        group: &Group,
        request: &wire::ListKeysRequest,
    ) -> Result<wire::ListKeysResponse, NotServing> {
        let Inspector { calls, control, .. } = &self.inspector;
        let mut page = wire::ListKeysResponse {
            node: control.name().to_owned(),
            next_cursor: Some(request.cursor),
            ..Default::default()
        };
        let mut bytes = 0;
        for _ in 0..PAGE_STEPS {
            let Some(cursor) = page.next_cursor.filter(|_| bytes < PAGE_BYTES) else { break };
            let scan = KeyScan { prefix: &request.prefix, cursor, now: calls.now() };
            let (keys, next) = keys::step(calls.groups(), group, scan)?;
            bytes += keys.iter().map(|listed| listed.key.as_bytes().len() + ENTRY_BYTES).sum::<usize>();
            page.keys.extend(keys.iter().map(to_wire));
            page.next_cursor = next;
            yield_now().await;
        }
        // Before the members, so that a client that misses a new member sees another revision in its next call.
        page.revision = format!("{:x}/{}", control.boot(), keys::revision(calls.groups(), group));
        if let Some(view) = calls.groups().view() {
            page.members = view.snapshot().members().iter().map(|member| member.name.clone()).collect();
        }
        Ok(page)
    }
}

#[tonic::async_trait]
impl KeyService for KeyServer {
    async fn list_keys(
        &self,
        request: Request<wire::ListKeysRequest>,
    ) -> Result<Response<wire::ListKeysResponse>, Status> {
        let group = self.inspector.calls.of(caller_of(&request)).readable(&request.get_ref().group);
        let group = group.map_err(|error| status(&error))?;
        let mut next_page = self.next_page.lock().await;
        sleep_until(*next_page).await;
        let began = Instant::now();
        let page = self.page(&group, request.get_ref()).await;
        *next_page = Instant::now() + (began.elapsed() * PAUSE_FACTOR).min(MAX_PAUSE);
        page.map(Response::new).map_err(|error| Status::unavailable(error.to_string()))
    }
}

fn to_wire(listed: &ListedKey) -> wire::ListedKey {
    wire::ListedKey {
        key: listed.key.to_bytes(),
        value_bytes: listed.value_bytes.map(|bytes| bytes as u64),
        memory_bytes: listed.charge,
        ttl_ms: listed.ttl.map(millis),
        usage: u8::from(listed.usage).into(),
    }
}
