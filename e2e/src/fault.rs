//! The faults that scenarios inject into one node in a network namespace.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::lan::Lan;
use crate::node::{Node, Nodes, OWN_PORTS};

/// What happens to a node, and for at least how long.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// SIGSTOP, and then SIGCONT.
    Pause(Duration),
    /// SIGKILL, and then a new process.
    Kill(Duration),
    /// SIGTERM, and then a new process.
    Stop(Duration),
    /// A partition from its peers, but not from clients.
    Cut(Duration),
    /// Its peers cannot call it, but it can call them.
    InboundCut(Duration),
    /// A partition from the next node only.
    BrokenLink(Duration),
}

impl Fault {
    /// Injects the fault, ends it, and waits until all nodes are ready.
    ///
    /// # Errors
    /// When a node does not recover.
    pub fn inject(self, lan: &Lan, nodes: &mut Nodes, at: usize) -> Result<()> {
        self.inject_during(lan, nodes, at, || Ok(()))
    }

    /// Like [`Fault::inject`], but the fault also lasts until `steps` have ended.
    ///
    /// # Errors
    /// When the steps fail, or a node does not recover.
    pub fn inject_during(
        self,
        lan: &Lan,
        nodes: &mut Nodes,
        at: usize,
        steps: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        match self {
            Fault::Pause(_) => nodes.nodes[at].process()?.signal("STOP")?,
            Fault::Kill(_) => nodes.nodes[at].process()?.signal("KILL")?,
            Fault::Stop(_) => nodes.stop(at)?,
            Fault::Cut(_) => lan.cut_off(at, &[OWN_PORTS[1]])?,
            Fault::InboundCut(_) => lan.cut_inbound(at, OWN_PORTS[1])?,
            Fault::BrokenLink(_) => lan.cut_link(at, (at + 1) % nodes.nodes.len())?,
        }
        let began = Instant::now();
        steps()?;
        thread::sleep(self.duration().saturating_sub(began.elapsed()));
        match self {
            Fault::Pause(_) => nodes.nodes[at].process()?.signal("CONT")?,
            Fault::Kill(_) | Fault::Stop(_) => nodes.launch(at)?,
            Fault::Cut(_) | Fault::InboundCut(_) | Fault::BrokenLink(_) => lan.restore(at)?,
        }
        nodes.nodes.iter().try_for_each(Node::wait_ready)
    }

    fn duration(self) -> Duration {
        match self {
            Fault::Pause(time)
            | Fault::Kill(time)
            | Fault::Stop(time)
            | Fault::Cut(time)
            | Fault::InboundCut(time)
            | Fault::BrokenLink(time) => time,
        }
    }
}
