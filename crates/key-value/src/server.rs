//! Handles the requests of other nodes.

use groupcache_cluster::answer::Origin;
use tokio::time::Instant;

use crate::layout::participant;
use crate::node::Node;
use crate::read;
use crate::replication::inbox::Receipt;
use crate::scan;
use crate::summary;
use crate::wire::command::Hint;
use crate::wire::message::{Forward, Forwarded, Request, Response};
use crate::write::evaluation::{Forwarder, Job};
use crate::write::primary::{self, Executed};

pub(crate) async fn answer(node: &Node, asker: &str, request: Request, deadline: Instant) -> Response {
    let yes_if = |is_true| if is_true { Response::Yes } else { Response::No };
    match request {
        Request::Forward(forward) => execute(node, asker, &forward, None, deadline).await,
        Request::ForwardWith(forward, hint) => execute(node, asker, &forward, Some(&hint), deadline).await,
        Request::Replicate(batch) => match node.in_layout(batch.epoch).receive(batch, deadline).await {
            Some(Receipt::Applied) => Response::Yes,
            Some(Receipt::LacksPrefix) => Response::LacksPrefix,
            None => Response::No,
        },
        Request::Summarize(key) => Box::pin(summary::get(node, &key, Origin::Peer, deadline))
            .await
            .map_or(Response::No, Response::Summary),
        Request::Confirm(id) => yes_if(node.callers.is_waiting(id, node.now())),
        Request::Decide(id, value, version) => {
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
        Request::Install(layout) => yes_if(node.replica.install(layout)),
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

async fn execute(
    node: &Node,
    asker: &str,
    forward: &Forward,
    hint: Option<&Hint>,
    deadline: Instant,
) -> Response {
    let job = Job {
        epoch: forward.epoch,
        key: &forward.key,
        command: &forward.command,
        program: hint.and_then(Hint::program),
        id: Some(forward.id),
        forwarder: Some(Forwarder { name: asker, sent: forward.sent }),
        deadlines: deadline.into(),
    };
    let Executed { mut reply, has_written } = primary::execute(node, job).await;
    if matches!(hint, Some(Hint::OmitFormer)) {
        reply = reply.omit_former();
    }
    Response::Forwarded(Forwarded { reply, clock: node.callers.micros(node.now()), has_written })
}
