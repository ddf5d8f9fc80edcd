//! Clients that trust no single orderer. They run the SDK's acknowledgement tally and its block checks.

use bytes::Bytes;
use consensus::bft::request::RequestId;
use protos::block::header_hash;
use protos::envelope::height_prefix;
use protos::wire::common::Status;
use protos::{BlockNumber, Height, SealedBlock};
use sdk::broadcast::{Acknowledge, Tally};

use super::invariants::requests_of;
use super::{Bft, NODES};
use crate::kernel::{Material, SimResult, World, violation};

impl World<Bft> {
    /// Sends an envelope with the current height to all nodes. Some copies arrive many blocks or a restart later.
    pub(super) fn send_late_copies(&mut self) -> SimResult {
        let prefix = height_prefix(Height(self.invariants.no_fork.chain().len() as u64));
        let copy = Bytes::from([prefix, Material::get().envelopes[self.next_envelope()].clone()].concat());
        for node in 0..NODES {
            if self.rng.chance(500) {
                self.submit_bytes(node, &copy)?;
                continue;
            }
            let (delay, copy) = (self.rng.millis(1, 8_000), copy.clone());
            self.schedule_on(node, delay, move |world| {
                if world.in_fault_phase {
                    world.submit_bytes(node, &copy)?;
                }
                Ok(())
            });
        }
        Ok(())
    }

    /// Tallies the responses to the newest envelope from a random subset of the members. Byzantine members acknowledge
    /// everything.
    pub(super) fn tally_responses(&mut self) -> SimResult {
        let envelope = &Material::get().envelopes[self.envelopes.saturating_sub(1)];
        let request = RequestId::from_entry(envelope).ok_or("an envelope is unreadable")?;
        let members = self.newest_rules().members.clone();
        let mut listed = self.rng.permutation(members.len());
        listed.truncate(1 + self.rng.index(members.len()));
        let mut tally = Tally::for_level(listed.len(), members.len(), Some(Acknowledge::Committed));
        tally.add();
        for (orderer, index) in listed.into_iter().enumerate() {
            let node = &self.nodes[members[index].key.node];
            if node.is_byzantine || node.state.acknowledged.contains(&request) {
                tally.accept(orderer, 0);
            }
        }
        let is_committed = tally
            .next_answer()
            .is_some_and(|response| response.status() == Status::Success);
        let mut chain = self.invariants.no_fork.chain();
        if is_committed && !chain.any(|block| requests_of(block).contains(&request)) {
            return Err("client: an envelope is reported as committed, but is in no block".to_owned());
        }
        Ok(())
    }

    /// Reads a block from a random node, possibly after a gap, starting from the state of an honest ledger.
    pub(super) fn read_block(&mut self) -> SimResult {
        let honest = self.honest();
        let (known, source) = (self.rng.pick(&honest), self.rng.index(NODES));
        let mut chain = self.ledger(known).verifier()?;
        let number = BlockNumber(chain.next().0 + self.rng.pick(&[0, 0, 1, 5]));
        let Some(block) = self.serve(source, number) else {
            return Ok(());
        };
        let block = SealedBlock::seal(&block).map_err(violation)?;
        if sdk::history::jump(&mut chain, &block).is_err() || chain.check(&block).is_err() {
            return Ok(());
        }
        let written = self.invariants.no_fork.get(block.number());
        let written = written
            .and_then(|written| written.header.as_ref())
            .map(header_hash);
        if written.or(self.protocol.invariants.decided.hash(block.number())) != Some(*block.hash()) {
            return Err(format!(
                "client: node {source} serves a false block {number}, which verifies"
            ));
        }
        Ok(())
    }
}
