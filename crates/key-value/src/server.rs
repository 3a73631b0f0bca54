//! Handles the requests of other nodes.

use tokio::time::Instant;

use crate::layout::participant;
use crate::node::Node;
use crate::read;
use crate::scan;
use crate::wire::message::{Batch, Forward, Forwarded, Request, Response};
use crate::write::primary::{self, Job};

pub(crate) async fn answer(node: &Node, asker: &str, request: Request, deadline: Instant) -> Response {
    let yes_if = |is_true| if is_true { Response::Yes } else { Response::No };
    match request {
        Request::Forward(Forward { epoch, id, sent, key, command }) => {
            let job = Job { epoch, key: &key, command: &command, id: Some(id), from: Some((asker, sent)) };
            let (reply, has_written) = primary::execute(node, job, deadline).await;
            Response::Forwarded(Forwarded { reply, clock: node.micros(node.now()), has_written })
        }
        Request::Replicate(batch) => yes_if(receive(node, batch)),
        Request::Confirm(id) => {
            node.notice_cancellations().await;
            yes_if(node.callers.is_waiting(id))
        }
        Request::Decide(id, value, version) => {
            node.notice_cancellations().await;
            let mut item = value.map(|value| value.into_item(node.now()));
            item.iter_mut().for_each(|item| item.source_version = Some(version));
            let decision = Box::pin(node.callers.decide(id, item));
            decision.await.map_or(Response::No, Response::Decision)
        }
        Request::Missed { id, primary, sent_in, known } => {
            yes_if(node.lock_in(known).inboxes.has_missed(id, primary, sent_in))
        }
        Request::Borrow(epoch, key) => read::lend(node, asker, epoch, &key).unwrap_or(Response::No),
        Request::List(epoch, range) => {
            Box::pin(scan::page(node, epoch, range)).await.map_or(Response::No, Response::Listed)
        }
        Request::Poll(known) => {
            note_poll(node, asker);
            Response::Status(Box::new(participant::status(node, known)))
        }
        Request::Prepare(epoch, preparation) if participant::prepare(node, epoch) => {
            let status = Box::pin(participant::prepared(node, preparation)).await;
            status.map_or(Response::No, |status| Response::Status(Box::new(status)))
        }
        Request::Prepare(..) => Response::No,
        Request::Install(layout) => yes_if(participant::install(node, layout)),
        Request::Wake => {
            node.survey_wanted.notify_one();
            Response::Yes
        }
        Request::Activate(epoch) => {
            participant::activate(node, epoch);
            Response::Yes
        }
        Request::Abort(epoch) => {
            participant::abort(node, epoch);
            Response::Yes
        }
    }
}

fn note_poll(node: &Node, asker: &str) {
    let mut standing = node.standing.lock();
    standing.polled_at = Some(node.now());
    if standing.silent.iter().any(|name| name == asker) && standing.returning.insert(asker.to_owned()) {
        node.survey_wanted.notify_one();
    }
}

/// O2: only the primaries of the active layout are followed.
fn receive(node: &Node, batch: Batch) -> bool {
    let mut replica = node.lock_in(batch.epoch);
    if replica.log_in(batch.epoch).is_none() {
        return false;
    }
    for (key, call) in replica.inboxes.receive(batch, &node.table, node.now()) {
        if call.is_none_or(|call| node.callers.is_first_report(call)) {
            node.table.announce(key.as_ref());
        }
    }
    true
}
