//! Interprets the responses of Go processes.

use std::time::SystemTime;

use bytes::Bytes;
use groupcache_cluster::answer::{Answer, Source};
use groupcache_cluster::loader::LoadError;
use groupcache_cluster::peer::{FetchOutcome, PeerError};
use groupcache_member::configuration::MAX_VALUE_BYTES;
use groupcache_process::causes::one_line;
use groupcache_proto::family::GetResponse;
use groupcache_settings::go_peers::Library;
use groupcache_sources::loaders::failure::UNKNOWN;
use groupcache_store::value::{Entry, Outcome};
use http::StatusCode;
use prost::Message;
use tokio::time::Instant;

use crate::go_peers::GoPeers;
use crate::go_peers::problems::GoPeerProblem;
use crate::go_peers::process::Response;
use crate::go_peers::timestamp::{Expiry, clock_difference, expiry};

/// The beginning of every library's response for an unknown group. Two libraries use the same status for a missing key.
const UNKNOWN_GROUP: &str = "no such group: ";

/// Maximum length of the text that is quoted from a response.
const MAX_QUOTE_BYTES: usize = 256;

/// Go processes pass on no tags, and a hot copy may outlive its owner's place in the ring.
fn found(entry: Entry, keep: bool) -> FetchOutcome {
    let mut served = Answer { is_hit: false, ..Answer::new(entry.into(), Source::Peer, keep) };
    served.metadata.set_unknown_tags();
    FetchOutcome::Found(served)
}

impl GoPeers {
    /// Converts the response of the process at `url` to a fetch. `now` is the time of the groups' clock.
    pub(super) fn fetch_outcome(
        &self,
        url: &str,
        response: Response,
        now: Instant,
    ) -> Result<FetchOutcome, PeerError> {
        let Response { status, date, body } = response;
        let Some(body) = body else {
            self.problems.report(GoPeerProblem::TooLarge, url, || {
                format!("the Go process {url} returned a value of more than {MAX_VALUE_BYTES} bytes, the limit of nodes: they load it themselves each time")
            });
            return Err(PeerError::Refused("its value exceeds the limit of nodes".into()));
        };
        let text = || quote(&body);
        let has_precise_status = matches!(self.library(), Some(Library::Mailgun | Library::GroupcacheGo));
        match status {
            StatusCode::OK => self.value(url, body, date, now),
            StatusCode::NOT_FOUND if text().starts_with(UNKNOWN_GROUP) => {
                self.problems.report(GoPeerProblem::UnknownGroup, url, || {
                    format!("the Go process {url} responded {:?}: a group must have the same name there as here. Until then nodes load its keys", text())
                });
                Ok(FetchOutcome::UnknownGroup)
            }
            StatusCode::NOT_FOUND if has_precise_status => {
                let entry =
                    Entry { outcome: Outcome::NotFound, loaded: now, expires: None, source_version: None };
                Ok(found(entry, true))
            }
            // Its loader has failed. Like the clients of these libraries, the node does not load the key again.
            StatusCode::SERVICE_UNAVAILABLE if has_precise_status => {
                let message = format!("{url}: {}", text()).into();
                Ok(FetchOutcome::LoadError(LoadError::Failed { code: UNKNOWN, message }.into()))
            }
            // golang/groupcache uses this status for missing keys and for failures of the loader.
            StatusCode::INTERNAL_SERVER_ERROR => {
                Err(PeerError::Refused(format!("it answered {status}: {}", text()).into()))
            }
            status => Err(self.invalid_response(url, &format!("{status}: {}", text()))),
        }
    }

    fn value(
        &self,
        url: &str,
        body: Bytes,
        date: Option<SystemTime>,
        now: Instant,
    ) -> Result<FetchOutcome, PeerError> {
        let response = GetResponse::decode(body).map_err(|error| {
            self.invalid_response(url, &format!("200 without a valid GetResponse: {error}"))
        })?;
        let clock = SystemTime::now();
        let difference = date.and_then(|date| Some((date, clock_difference(date, clock)?)));
        if let Some((_, difference)) = difference {
            self.problems.report(GoPeerProblem::Clock, url, || {
                format!("the clocks of the Go process {url} and this node differ by {} s, so values from nodes expire too early or too late there: synchronize the clocks", difference.as_secs())
            });
        }
        // Use the clock of the process: otherwise its values would expire too early or too late here.
        let clock = difference.map_or(clock, |(date, _)| date);
        let (expires, keep) = match expiry(response.expire.unwrap_or_default(), clock) {
            Expiry::Never => (None, true),
            Expiry::In(left) => (Some(now + left), true),
            Expiry::Past(over) => {
                self.problems.report(GoPeerProblem::Expired, url, || {
                    format!("the Go process {url} returned a value that expired {} s ago; it is passed on, but not cached", over.as_secs())
                });
                (None, false)
            }
        };
        let outcome = Outcome::Value(response.value.unwrap_or_default());
        let entry = Entry { outcome, loaded: now, expires, source_version: None };
        Ok(found(entry, keep))
    }

    /// Reports a response that does not follow the protocol.
    pub(super) fn invalid_response(&self, url: &str, response: &str) -> PeerError {
        self.problems.report(GoPeerProblem::NoGroupcache, url, || {
            format!("{url} is listed in goPeers.processes, but does not respond like a groupcache process: {response}. Until then nodes load its keys")
        });
        PeerError::Refused(format!("it does not respond like a groupcache process: {response}").into())
    }
}

/// The beginning of a body, as one line.
pub(super) fn quote(body: &Bytes) -> String {
    one_line(&body[..body.len().min(MAX_QUOTE_BYTES)])
}
