//! Encodes a state in 256 bits, so that a search can hold tens of millions of them and compare them exactly.

use crate::world::{
    FLIGHTS, Flight, FlightKind, Joinable, NODES, Node, OldCopy, Phase, Remove, Stage, VIEWS, World,
};

/// An encoded state; equal states have equal encodings.
pub(crate) type Packed = [u64; 4];

/// Writes or reads fields of a few bits in a row.
struct Bits {
    words: Packed,
    at: usize,
}

impl Bits {
    #[inline]
    fn put(&mut self, value: u64, width: usize) {
        let word = self.at / 64;
        let shift = self.at % 64;
        self.words[word] |= value << shift;
        if shift + width > 64 {
            self.words[word + 1] |= value >> (64 - shift);
        }
        self.at += width;
    }

    #[inline]
    fn take(&mut self, width: usize) -> u64 {
        let word = self.at / 64;
        let shift = self.at % 64;
        let mut value = self.words[word] >> shift;
        if shift + width > 64 {
            value |= self.words[word + 1] << (64 - shift);
        }
        self.at += width;
        value & ((1 << width) - 1)
    }
}

/// A small register that is written and read from the low end.
struct Register {
    value: u64,
    at: u32,
}

impl Register {
    #[inline]
    fn put(&mut self, value: u8, width: u32) {
        self.value |= u64::from(value) << self.at;
        self.at += width;
    }

    #[inline]
    fn take(&mut self, width: u32) -> u8 {
        let value = (self.value >> self.at) & ((1 << width) - 1);
        self.at += width;
        value as u8
    }
}

const NODE_BITS: usize = 42;
const FLIGHT_BITS: usize = 14;
const REMOVE_BITS: usize = 32;
const REST_BITS: usize = 14;
const _: () = assert!(NODES * NODE_BITS + FLIGHTS * FLIGHT_BITS + REMOVE_BITS + REST_BITS <= 256);

/// Encodes a state.
pub(crate) fn pack(world: &World) -> Packed {
    let mut bits = Bits { words: [0; 4], at: 0 };
    for (number, node) in world.nodes.iter().enumerate() {
        bits.put(pack_node(number, node), NODE_BITS);
    }
    for flight in &world.flights {
        bits.put(pack_flight(flight), FLIGHT_BITS);
    }
    bits.put(pack_remove(&world.remove), REMOVE_BITS);
    let mut rest = Register { value: 0, at: 0 };
    rest.put(world.settled, 2);
    rest.put(world.restarts, 2);
    rest.put(world.releases, 4);
    // The first view has no predecessor.
    for &ticks in &world.adopted[1..] {
        rest.put(ticks, 2);
    }
    bits.put(rest.value, REST_BITS);
    bits.words
}

/// Decodes a state.
pub(crate) fn unpack(packed: &Packed) -> World {
    let mut bits = Bits { words: *packed, at: 0 };
    let nodes = std::array::from_fn(|number| unpack_node(number, bits.take(NODE_BITS)));
    let flights = [0; FLIGHTS].map(|_| unpack_flight(bits.take(FLIGHT_BITS)));
    let remove = unpack_remove(bits.take(REMOVE_BITS));
    let mut rest = Register { value: bits.take(REST_BITS), at: 0 };
    let settled = rest.take(2);
    let restarts = rest.take(2);
    let releases = rest.take(4);
    let mut adopted = [0; VIEWS];
    for ticks in &mut adopted[1..] {
        *ticks = rest.take(2);
    }
    World { nodes, flights, remove, settled, adopted, restarts, releases }
}

fn pack_node(number: usize, node: &Node) -> u64 {
    let mut out = Register { value: 0, at: 0 };
    out.put(node.view, 2);
    out.put(node.copy as u8, 2);
    out.put(node.window, 2);
    out.put(node.lease_expires_in, 2);
    out.put(node.restart_wait, 2);
    out.put(node.delayed_ack, 3);
    out.put(node.fences, 4);
    out.put(node.fences_left, 3);
    for other in 0..NODES {
        out.put(node.leases[other], 2);
        // A node's heartbeats to itself are never delayed.
        if other != number {
            out.put(node.delayed_leases[other], 2);
        }
        out.put(node.last_leases[other], 2);
    }
    out.value
}

fn unpack_node(number: usize, value: u64) -> Node {
    let mut from = Register { value, at: 0 };
    let mut node = Node::new(from.take(2));
    node.copy = [OldCopy::Nothing, OldCopy::Hot, OldCopy::Main, OldCopy::Untagged][usize::from(from.take(2))];
    node.window = from.take(2);
    node.lease_expires_in = from.take(2);
    node.restart_wait = from.take(2);
    node.delayed_ack = from.take(3);
    node.fences = from.take(4);
    node.fences_left = from.take(3);
    for other in 0..NODES {
        node.leases[other] = from.take(2);
        if other != number {
            node.delayed_leases[other] = from.take(2);
        }
        node.last_leases[other] = from.take(2);
    }
    node
}

fn pack_flight(flight: &Flight) -> u64 {
    let mut out = Register { value: 0, at: 0 };
    out.put(flight.kind as u8, 3);
    out.put(flight.at, 2);
    out.put(flight.target, 2);
    out.put(flight.stage as u8, 2);
    out.put(u8::from(flight.keep), 1);
    out.put(flight.join as u8, 2);
    out.put(flight.young, 2);
    out.value
}

fn unpack_flight(value: u64) -> Flight {
    let mut from = Register { value, at: 0 };
    let kinds = [FlightKind::Empty, FlightKind::Load, FlightKind::Fetch, FlightKind::Peek, FlightKind::Relay];
    let joins = [Joinable::Never, Joinable::Always, Joinable::AfterWindow, Joinable::WhileYoung];
    Flight {
        kind: kinds[usize::from(from.take(3))],
        at: from.take(2),
        target: from.take(2),
        stage: [Stage::Requested, Stage::Answered, Stage::Checked][usize::from(from.take(2))],
        keep: from.take(1) == 1,
        join: joins[usize::from(from.take(2))],
        young: from.take(2),
    }
}

fn pack_remove(remove: &Remove) -> u64 {
    let mut out = Register { value: 0, at: 0 };
    out.put(remove.phase as u8, 3);
    out.put(remove.at, 2);
    out.put(remove.settled, 2);
    out.put(remove.view, 2);
    out.put(remove.timer, 2);
    out.put(remove.acked, 4);
    out.put(remove.unreached, 4);
    out.put(remove.fencing, 4);
    out.put(remove.confirmed, 4);
    out.put(remove.wait, 2);
    out.put(remove.deadline, 3);
    out.value
}

fn unpack_remove(value: u64) -> Remove {
    let mut from = Register { value, at: 0 };
    let phases = [Phase::Before, Phase::Round1, Phase::Fencing, Phase::Round2, Phase::Done];
    Remove {
        phase: phases[usize::from(from.take(3))],
        at: from.take(2),
        settled: from.take(2),
        view: from.take(2),
        timer: from.take(2),
        acked: from.take(4),
        unreached: from.take(4),
        fencing: from.take(4),
        confirmed: from.take(4),
        wait: from.take(2),
        deadline: from.take(3),
    }
}

#[cfg(test)]
mod tests {
    use super::{pack, unpack};
    use crate::catalogue;
    use crate::model::Model;
    use crate::rules::Rules;

    #[test]
    fn every_state_of_a_search_survives_encoding() {
        for &scenario in catalogue::ALL {
            let model = Model { scenario, rules: Rules::FULL, to_the_end: true };
            let mut worlds = vec![model.start()];
            for number in 0..2_000 {
                let Some(&world) = worlds.get(number) else { break };
                model.each_step(&world, &mut |_, next| worlds.push(next));
            }
            assert!(worlds.len() > 1_000, "{} has too few worlds", scenario.name);
            for world in worlds {
                assert_eq!(unpack(&pack(&world)), world, "in {}", scenario.name);
            }
        }
    }
}
