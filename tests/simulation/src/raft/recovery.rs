//! The runbook for a lost majority (`docs/operating/emergencies.md`).

use client::config_edit::consenter::{TlsCertificates, set_consenters};
use configtx::validator::consenters::entries;
use consensus::raft::ledger_only::{reset_log, with_new_ids};
use orderer::multichannel::seal;
use protos::block::{header_hash, next};
use protos::wire::common::Block;
use protos::{BlockNumber, ConsenterId};

use super::Raft;
use super::node::block_metadata;
use super::operator::Change;
use super::scenarios::config_entry;
use crate::invariants::acknowledged::identity;
use crate::kernel::material::{address, nonce_of};
use crate::kernel::{Material, Micros, Run, SimResult, World, violation};

/// Long enough for a healed cluster to write every envelope that it still has.
const DRAIN_TIME: Micros = Micros::secs(3);

impl World<Raft> {
    /// A majority is lost permanently. One survivor, which may lag, continues alone. The other survivors keep their old logs,
    /// and must become followers and then members again.
    pub(super) fn lose_majority(&mut self) -> SimResult {
        let mut others = self.members();
        let count = others.len();
        if count < 2 {
            return Ok(());
        }
        let chosen = self.hold_down_some(1, &mut others)[0];
        if count > 2 && self.rng.chance(500) {
            self.expect_progress(&others, &[])?;
        }
        self.run_until(self.now + DRAIN_TIME)?;
        let lost = self.hold_down_some(count.div_ceil(2), &mut others);
        self.log(chosen, || format!("forces a recovery; {lost:?} are lost"));
        self.nodes[chosen].state.recovery_blocks = Some(self.invariants.no_fork.chain().cloned().collect());
        self.release(chosen);
        self.poll("the recovery does not start", |world| {
            Ok(world.members() == [chosen])
        })?;
        self.expect_progress(&[chosen], &[])?;
        for node in others {
            self.add_survivor(node, chosen)?;
        }
        self.run_until(self.now + DRAIN_TIME)?;
        self.poll("the survivors do not converge", |world| {
            Ok(world.divergence().is_none())
        })
    }

    fn add_survivor(&mut self, node: usize, chosen: usize) -> SimResult {
        self.poll(&format!("survivor {node} does not follow"), |world| {
            Ok(world.member_of(node).is_none() && world.height(node) == world.height(chosen))
        })?;
        self.poll(&format!("survivor {node} is not added again"), |world| {
            if world.members().contains(&node) {
                return Ok(true);
            }
            world
                .request_through_any(Change::Add(node), &[chosen])
                .map(|()| false)
        })?;
        self.expect_progress(&[node], &[])
    }

    /// Does what `orderer ledger force-recovery --blocks` does, except that it takes no blocks from the Raft log.
    pub(super) fn force_recovery(&mut self, run: Run, blocks: &[Block]) -> SimResult {
        let height = usize::try_from(self.height(run.node).0).map_err(violation)?;
        for block in &blocks[height..] {
            self.append_for_recovery(run, block)?;
        }
        let block = self.recovery_block(run)?;
        self.append_for_recovery(run, &block)?;
        let metadata = block_metadata(&block).ok_or("the block has no Raft metadata")?;
        let id = ConsenterId(metadata.consenter_ids[0]);
        let channel = &Material::get().channel;
        reset_log(&self.wal(run.node), channel, id, &block, &metadata).map_err(violation)?;
        Ok(())
    }

    fn append_for_recovery(&mut self, run: Run, block: &Block) -> SimResult {
        if self.append_pulled(run, block)? {
            return Ok(());
        }
        Err(format!("node {} refuses a block of its recovery", run.node))
    }

    fn recovery_block(&mut self, run: Run) -> SimResult<Block> {
        let own = TlsCertificates {
            client: self.certificate(run.node).clone(),
            server: Material::get().tls[run.node][0].clone(),
        };
        let state = self.state(run);
        let current = state.checks.rules().bundle();
        let config =
            set_consenters(current.config().clone(), &[(address(run.node), own)]).map_err(violation)?;
        let entry = config_entry(run.node, current, &config)?;
        let metadata =
            with_new_ids(&state.consenter_metadata()?, entries(current).len(), 1).map_err(violation)?;
        let number = BlockNumber(state.tip.number).next();
        let block = next(number, &header_hash(&state.tip), vec![entry.clone()]);
        self.invariants.acknowledged.sent(identity(&entry));
        let signer = &Material::get().nodes[run.node];
        let sealed = seal(block, metadata, number, signer, &nonce_of(number.0)).map_err(violation)?;
        sealed.decode().map_err(violation)
    }
}
