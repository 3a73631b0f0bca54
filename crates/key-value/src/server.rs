//! Handles the requests of other nodes.

use tokio::time::Instant;

use crate::layout::participant;
use crate::node::Node;
use crate::read;
use crate::scan;
use crate::wire::message::{Forward, Forwarded, Request, Response};
use crate::write::evaluation::{Forwarder, Job};
use crate::write::primary::{self, Executed};

pub(crate) async fn answer(node: &Node, asker: &str, request: Request, deadline: Instant) -> Response {
    let yes_if = |is_true| if is_true { Response::Yes } else { Response::No };
    match request {
        Request::Forward(Forward { epoch, id, sent, key, command }) => {
            let forwarder = Some(Forwarder { name: asker, sent });
            let job = Job { epoch, key: &key, command: &command, id: Some(id), forwarder };
            let Executed { reply, has_written } = primary::execute(node, job, deadline).await;
            Response::Forwarded(Forwarded { reply, clock: node.callers.micros(node.now()), has_written })
        }
        Request::Replicate(batch) => yes_if(node.in_layout(batch.epoch).receive(batch).is_ok()),
        Request::Confirm(id) => {
            node.wait_for_cancellations().await;
            yes_if(node.callers.is_waiting(id))
        }
        Request::Decide(id, value, version) => {
            node.wait_for_cancellations().await;
            let mut item = value.map(|value| value.into_item(node.now()));
            if let Some(item) = &mut item {
                item.source_version = Some(version);
            }
            let decision = Box::pin(node.callers.decide(id, item));
            decision.await.map_or(Response::No, Response::Decision)
        }
        Request::Missed { id, primary, sent_in, known } => {
            yes_if(node.replica.has_missed(id, primary, sent_in, known))
        }
        Request::Borrow(epoch, key) => read::lend(node, asker, epoch, &key),
        Request::List(epoch, range) => {
            Box::pin(scan::page(node, epoch, range)).await.map_or(Response::No, Response::Listed)
        }
        Request::Poll(known) => {
            node.local.note_polled_by(asker, node.now());
            Response::Status(Box::new(participant::status(node, known)))
        }
        Request::Prepare(epoch, preparation) => {
            if !participant::prepare(node, epoch) {
                return Response::No;
            }
            let status = Box::pin(participant::prepared(node, preparation)).await;
            Response::Status(Box::new(status))
        }
        Request::Install(layout) => yes_if(participant::install(node, layout)),
        Request::Wake => {
            node.local.request_poll();
            Response::Yes
        }
        Request::Activate(epoch) => {
            node.replica.activate(epoch);
            Response::Yes
        }
        Request::Abort(epoch) => {
            node.replica.abort(epoch);
            Response::Yes
        }
    }
}
