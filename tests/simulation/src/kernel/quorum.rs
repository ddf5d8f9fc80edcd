//! The quorum phase, which checks liveness under permanent faults.
//!
//! Only a quorum and the links within it are healed. Every other node and link stays broken in a random way for as
//! long as the phase lasts. The quorum must order fresh envelopes without help from an operator.

use super::workload::QUORUM_ENVELOPES;
use super::{LinkEvent, LinkQuality, Material, Micros, Protocol, SimResult, World};

const PROBE_INTERVAL: Micros = Micros::millis(250);
/// A client resubmits its envelope after this many probes.
const PROBES_PER_SUBMISSION: u64 = 12;

/// The state of a node outside the quorum.
#[derive(Clone, Copy, Debug)]
enum Outage {
    Down,
    Paused,
    /// The node keeps crashing, stalling and restarting.
    Flapping,
    /// The node runs. Its links may be broken, and it may be Byzantine.
    None,
}

/// The state of a link that is not within the quorum.
#[derive(Clone, Copy, Debug)]
enum LinkState {
    Intact,
    Lossy,
    Cut,
}

impl<P: Protocol> World<P> {
    pub(super) fn run_quorum_phase(&mut self) -> SimResult {
        self.in_fault_phase = false;
        let quorum = P::extend_quorum(self)?;
        if quorum.is_empty() {
            return Ok(());
        }
        self.break_links();
        for node in (0..P::NODES).filter(|node| !quorum.contains(node)) {
            self.break_node(node);
        }
        self.add_to_quorum(quorum);
        QUORUM_ENVELOPES
            .into_iter()
            .try_for_each(|index| self.order(index))
    }

    /// Submits an envelope to all nodes of the quorum until one of them has it in a block.
    fn order(&mut self, index: usize) -> SimResult {
        let envelope = &Material::get().envelopes[index];
        let mut deadline = self.now + P::SETTLE_TIMEOUT;
        let mut probes = 0;
        let mut backlog = self.invariants.acknowledged.counts().sent;
        while !self.invariants.no_fork.is_written_by(&self.quorum, envelope) {
            if self.now >= deadline {
                let (quorum, seconds) = (&self.quorum, P::SETTLE_TIMEOUT.0 / 1_000_000);
                return Err(format!(
                    "liveness: the healthy quorum {quorum:?} has not ordered envelope {index} in {seconds} s"
                ));
            }
            if probes % PROBES_PER_SUBMISSION == 0 {
                for node in self.quorum.clone() {
                    self.submit_envelope(node, index)?;
                }
            }
            probes += 1;
            let newest = self.invariants.no_fork.newest_of(&self.quorum);
            self.run_until(self.now + PROBE_INTERVAL)?;
            // A config update from the fault phase may have changed the members.
            let added = P::extend_quorum(self)?;
            if !added.is_empty() {
                self.add_to_quorum(added);
                deadline = self.now + P::SETTLE_TIMEOUT;
            }
            // A delayed quorum only has to keep ordering, because the envelope can wait behind all earlier submissions.
            let has_ordered = self.invariants.no_fork.newest_of(&self.quorum) > newest;
            if has_ordered && backlog > 0 && P::is_quorum_delayed(self) {
                backlog -= 1;
                deadline = self.now + P::SETTLE_TIMEOUT;
            }
        }
        Ok(())
    }

    fn add_to_quorum(&mut self, nodes: Vec<usize>) {
        for node in nodes {
            self.log(node, || "joins the healthy quorum");
            for other in self.quorum.clone() {
                self.set_link(node, other, LinkState::Intact);
                self.set_link(other, node, LinkState::Intact);
            }
            self.quorum.push(node);
            self.heal_node(node);
        }
    }

    /// Each direction is drawn separately, which produces one-way links.
    fn break_links(&mut self) {
        use LinkState::{Cut, Intact, Lossy};
        let mixes: [&[LinkState]; 4] = [&[Intact], &[Cut], &[Intact, Cut], &[Intact, Lossy, Cut]];
        let mix = self.rng.pick(&mixes);
        for (from, to) in self.network.pairs() {
            let state = self.rng.pick(mix);
            self.set_link(from, to, state);
        }
    }

    fn set_link(&mut self, from: usize, to: usize, state: LinkState) {
        let quality = match state {
            LinkState::Lossy => LinkQuality {
                loss: self.rng.between(100, 900),
                ..self.options.links
            },
            LinkState::Intact | LinkState::Cut => LinkQuality::GOOD,
        };
        let is_cut = matches!(state, LinkState::Cut);
        self.log(from, || format!("link to n{to}: {state:?}"));
        if self.network.set_link(from, to, quality, is_cut) != is_cut {
            let event = if is_cut {
                LinkEvent::Cut
            } else {
                LinkEvent::Restored
            };
            P::on_link(self, from, to, event);
        }
    }

    fn break_node(&mut self, node: usize) {
        let outages = [Outage::Down, Outage::Paused, Outage::Flapping, Outage::None];
        let outage = if self.nodes[node].is_byzantine && self.rng.chance(600) {
            Outage::None
        } else {
            self.rng.pick(&outages)
        };
        self.log(node, || format!("stays outside the quorum, outage: {outage:?}"));
        match outage {
            Outage::Down => self.hold_down(node),
            Outage::Paused => self.nodes[node].paused_until = Some(Micros::NEVER),
            Outage::Flapping => self.flap(node),
            Outage::None => {}
        }
    }

    fn flap(&mut self, node: usize) {
        let delay = self.rng.millis(100, 4_000);
        self.schedule(delay, move |world| {
            if world.quorum.is_empty() || world.quorum.contains(&node) {
                return Ok(());
            }
            world.flap(node);
            match (world.run_of(node), world.rng.index(3)) {
                (None, _) => {}
                (Some(_), 0) => world.crash(node),
                (Some(_), 1) => world.pause(node),
                (Some(run), _) => world.halt(run)?,
            }
            Ok(())
        });
    }
}
