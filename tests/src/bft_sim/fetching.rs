//! Blocks that nodes fetch from each other: members that are behind, and nodes that follow the channel.
//!
//! Traitors show fewer blocks than they have. What they show is real: whoever fetches verifies blocks, which real nodes do outside
//! the core.

use std::sync::Arc;

use consensus::bft::core::Event;
use protos::wire::common::Block;
use protos::{BlockNumber, Height};

use super::options::NODES;
use super::world::{Happening, Holds, World};
use crate::sim::seed::Micros;
use crate::sim::timeline::Run;

/// How often a node that is no member looks for blocks.
const FOLLOW_EVERY: Micros = Micros::millis(300);

impl World {
    /// What a member lacks, from everybody whom it reaches.
    pub(super) fn fetches_blocks(&mut self, run: Run) -> Holds {
        if self.member(run).is_none() {
            return Ok(());
        }
        for block in self.shown_blocks(run) {
            if self.member(run).is_none() {
                return Ok(()); // it has crashed over the last one
            }
            self.takes_block(run, &block, false)?;
            self.invariants.one_vote.fetched(run.node, &block);
            self.step(
                run,
                Event::Pulled {
                    block: (*block).clone(),
                },
            )?;
        }
        if self.member(run).is_none() {
            return Ok(());
        }
        self.ledger_synced(run)?;
        let node = &self.nodes[run.node];
        let Some(process) = &node.process else {
            return Ok(());
        };
        let rules = process.checks.rules();
        let tip = node.ledger.tip(rules)?;
        let config = rules.in_force(run.node);
        self.step(run, Event::CaughtUp { tip, config })
    }

    /// The blocks behind the node's own, as far as anybody shows them.
    fn shown_blocks(&mut self, run: Run) -> Vec<Arc<Block>> {
        let own = self.nodes[run.node].ledger.height();
        let mut best = (own, run.node);
        for other in (0..NODES).filter(|other| *other != run.node) {
            let node = &self.nodes[other];
            let is_up = node.process.is_some() && node.paused_until <= self.now;
            if !is_up || !self.network.connects(run.node, other) {
                continue;
            }
            let mut shown = node.ledger.synced();
            if node.is_traitor {
                shown = Height(self.chance.between(0, shown.0));
            }
            best = best.max((shown, other));
        }
        let (through, source) = best;
        let source = &self.nodes[source].ledger;
        let blocks = (own.0..through.0).filter_map(|number| source.get(BlockNumber(number)));
        blocks.map(Arc::clone).collect()
    }

    /// A node that is no member takes new blocks, and takes part once one of them lists it.
    pub(super) fn follows(&mut self, run: Run) -> Holds {
        let is_following = self.process(run).is_some_and(|process| process.member.is_none());
        if !is_following {
            return Ok(());
        }
        for block in self.shown_blocks(run) {
            self.takes_block(run, &block, false)?;
            let applied = self.ledger_synced(run)?;
            if applied.is_some_and(|rules| rules.id_of(run.node).is_some()) {
                return self.takes_part(run);
            }
        }
        self.after(FOLLOW_EVERY, Happening::Follows(run));
        Ok(())
    }
}
