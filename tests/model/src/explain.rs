//! Explains a counterexample: one sentence for each step, and one for the Get that violates the guarantee.

use crate::checker::{Source, Violation};
use crate::model::{Model, Transition};
use crate::network::Reply;
use crate::world::{Flight, FlightKind, OldCopy, Phase, Stage, World, each};

impl Model {
    /// The steps and the violation, one sentence each.
    #[must_use]
    pub fn explain(&self, trace: &[(Transition, World)], violation: &Violation) -> Vec<String> {
        let mut before = self.start();
        let mut lines = Vec::new();
        for &(step, after) in trace {
            let mut line = self.sentence(step, &before, &after);
            line += &self.consequences(step, &before, &after);
            lines.push(line);
            before = after;
        }
        let from = match violation.from {
            Source::Copy(OldCopy::Hot) => "from its hot cache".to_owned(),
            Source::Copy(_) => "from its main cache".to_owned(),
            Source::Flight => "by joining a flight".to_owned(),
            Source::Peer(peer) => format!("by asking {}", letter(peer)),
        };
        lines.push(format!(
            "VIOLATED: a Get at {} that starts now returns the old value {from}",
            letter(violation.node)
        ));
        lines
    }

    fn sentence(&self, step: Transition, before: &World, after: &World) -> String {
        let remove = &before.remove;
        let coordinator = letter(usize::from(remove.at));
        match step {
            Transition::Tick => "a tick passes".to_owned(),
            Transition::Heartbeat(requester, voter) => {
                format!(
                    "{} sends a heartbeat to {}, which renews its lease",
                    letter(requester),
                    letter(voter)
                )
            }
            Transition::DelayedHeartbeat(requester, voter) => {
                format!(
                    "{} sends a heartbeat to {}; the renewal is delayed",
                    letter(requester),
                    letter(voter)
                )
            }
            Transition::LeaseArrives(requester, voter) => {
                format!("the renewal from {} arrives at {}", letter(voter), letter(requester))
            }
            Transition::Adopt(node, view) => format!("{} adopts view {}", letter(node), view + 1),
            Transition::Restart(node, view) => format!("{} restarts with view {}", letter(node), view + 1),
            Transition::Stop(node) => format!("{} stops and sends its release", letter(node)),
            Transition::ReleaseArrives(node, voter) => {
                format!("the release of {} arrives at {}", letter(node), letter(voter))
            }
            Transition::Start(flight) => describe_start(&flight),
            Transition::Answer(slot) => self.describe_answer(before, &before.flights[slot]),
            Transition::Finish(slot) => self.describe_end(&before.flights[slot]),
            Transition::Call(node) => format!("a client calls Remove at {}", letter(node)),
            Transition::Purge(node) => {
                let round = if remove.phase == Phase::Round1 { 1 } else { 2 };
                format!("the purge of round {round} reaches {}, which acknowledges", letter(node))
            }
            Transition::SlowPurge(node) => {
                format!("a purge reaches {}; its acknowledgement is slow", letter(node))
            }
            Transition::AckArrives(node) => format!("the acknowledgement of {} arrives", letter(node)),
            Transition::PurgeUnacknowledged(node) => {
                format!("a purge reaches {}; its acknowledgement is late or lost", letter(node))
            }
            Transition::EndRound1 => {
                format!("{coordinator} stops waiting; unreached: {}", letters(after.remove.unreached))
            }
            Transition::Fence(voter) => {
                format!(
                    "{} fences {}; {coordinator} has to wait {} ticks",
                    letter(voter),
                    letters(remove.unreached),
                    after.remove.wait
                )
            }
            Transition::Round2 => format!("{coordinator} begins round 2"),
            Transition::UnfenceByOther(voter) => {
                format!("{} removes its fences for another Remove", letter(voter))
            }
            Transition::Confirm(voter) => format!("{} confirms its fence", letter(voter)),
            Transition::Succeed => "the Remove returns SUCCESS".to_owned(),
        }
    }

    /// Describes the automatic changes after a step.
    fn consequences(&self, step: Transition, before: &World, after: &World) -> String {
        let mut text = String::new();
        for node in 0..self.scenario.nodes {
            let restarted = matches!(step, Transition::Restart(other, _) if other == node);
            if before.nodes[node].lease_expires_in > 0
                && after.nodes[node].lease_expires_in == 0
                && !restarted
            {
                text += &format!("; the lease of {} expires", letter(node));
            }
            if matches!(step, Transition::Tick)
                && before.nodes[node].fences > 0
                && after.nodes[node].fences == 0
            {
                text += &format!("; the fence at {} expires", letter(node));
            }
        }
        if after.settled > before.settled {
            text += &format!("; view {} is settled", after.settled + 1);
        }
        if after.remove.view > before.remove.view && !matches!(step, Transition::Call(_)) {
            text += &format!("; the coordinator learns view {}", after.remove.view + 1);
        }
        text
    }

    fn describe_answer(&self, world: &World, flight: &Flight) -> String {
        let target = usize::from(flight.target);
        let (request, reply) = match flight.kind {
            FlightKind::Fetch => ("fetch", self.fetch_reply(world, target)),
            _ => ("peek", self.peek_reply(world, target)),
        };
        let requester = letter(usize::from(flight.at));
        let target = letter(target);
        match reply {
            Reply::Old => format!("{target} answers the {request} of {requester} with the old value"),
            Reply::New => format!("{target} answers the {request} of {requester} with a new value or none"),
            Reply::AwaitPeek(_) => format!("the {request} of {requester} joins the peek at {target}"),
            Reply::Forward(owner) => {
                format!("{target} forwards the {request} of {requester} to {}", letter(usize::from(owner)))
            }
        }
    }

    fn describe_end(&self, flight: &Flight) -> String {
        let kind = match flight.kind {
            FlightKind::Load => "load",
            FlightKind::Peek => "peek",
            _ => "fetch",
        };
        let result = if flight.stage == Stage::Checked {
            "is stored"
        } else if !flight.keep {
            "ends and is not kept"
        } else if self.rules.has(crate::rules::Rule::K1OneStep) {
            "ends and is kept"
        } else {
            "ends and passes the check"
        };
        format!("the {kind} at {} {result}", letter(usize::from(flight.at)))
    }
}

fn describe_start(flight: &Flight) -> String {
    let at = letter(usize::from(flight.at));
    let target = letter(usize::from(flight.target));
    match flight.kind {
        FlightKind::Load => format!("a Get at {at} starts a load"),
        FlightKind::Peek => format!("a Get at {at} starts a peek at {target}"),
        _ => format!("a Get at {at} starts a fetch from {target}"),
    }
}

fn letter(node: usize) -> char {
    char::from(b'A' + node as u8)
}

fn letters(set: u8) -> String {
    if set == 0 { "none".to_owned() } else { each(set).map(letter).collect() }
}
