//! Faults that follow protocol events. Timers alone rarely hit the short window after a commit or an election.

use super::{Fault, Micros, Protocol, Rng, Run, World};

/// A protocol event that may trigger a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// A leader has written a block.
    Commit,
    /// A node has become the leader.
    Election,
    /// A node has gained or regained the right to vote.
    Recovery,
    /// A node has applied a config.
    Reconfiguration,
}

/// The triggered faults of a seed. The default has none.
#[derive(Debug)]
pub struct Triggers<F> {
    /// The per mille rate of each [`Trigger`].
    rates: [u64; 4],
    faults: Vec<Fault<F>>,
}

impl<F> Default for Triggers<F> {
    fn default() -> Self {
        Self {
            rates: [0; 4],
            faults: Vec::new(),
        }
    }
}

impl<F: Copy> Triggers<F> {
    /// Draws the rates and a random subset of `faults`. Commits are frequent, so their rate is lower.
    pub fn draw(rng: &mut Rng, faults: &[Fault<F>]) -> Self {
        Self {
            rates: [400, 1000, 1000, 500].map(|max| rng.maybe_rate(900, max).max(rng.maybe_rate(500, max))),
            faults: faults.iter().copied().filter(|_| rng.chance(600)).collect(),
        }
    }
}

impl<P: Protocol> World<P> {
    /// Reports a protocol event. A fault may follow immediately, usually on the same node.
    pub fn trigger(&mut self, run: Run, trigger: Trigger) {
        let rate = self.triggers.rates[trigger as usize];
        if !self.in_fault_phase || rate == 0 || !self.rng.chance(rate) {
            return;
        }
        let Some(fault) = self.rng.try_pick(&self.triggers.faults) else {
            return;
        };
        self.log(run.node, || format!("{trigger:?} triggers {fault:?}"));
        self.schedule_for(run, Micros(0), move |world, run| {
            if world.rng.chance(250) {
                return world.inject(fault);
            }
            world.inject_into(run, fault)?;
            // The messages that announce the event may not have left the machine.
            if world.process(run).is_none() && world.rng.chance(700) {
                world.network.drop_messages_from(run.node);
            }
            Ok(())
        });
    }
}
