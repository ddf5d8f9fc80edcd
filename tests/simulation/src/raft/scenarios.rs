//! Liveness scenarios and final checks on a healed cluster.

use std::collections::BTreeSet;

use bytes::Bytes;
use client::config_edit::consenter::remove_consenter;
use configtx::Bundle;
use configtx::chain_verify::ChainVerifier;
use configtx::encode::encode_config_envelope;
use configtx::maintenance::stops_clients;
use configtx::validator::propose_config_update;
use consensus::raft::Limits;
use consensus::{Submission, SubmissionKind};
use orderer::processor::Rules;
use prost::Message as _;
use protos::block::is_config_block;
use protos::envelope::Opened;
use protos::wire::common::{Config, HeaderType};
use protos::wire::orderer::ConsensusType;
use protos::{BlockNumber, Envelope};
use sdk::envelope::EnvelopeSigner;

use super::config::is_raft;
use super::operator::Change;
use super::{NODES, Raft};
use crate::invariants::batch_limits;
use crate::kernel::material::{address, nonce_of};
use crate::kernel::{
    Material, Micros, Participants, Protocol as _, RESERVED_ENVELOPES, SimResult, World, block_number,
    violation,
};

/// How long a majority may take to elect a leader and order an envelope.
pub(super) const PROGRESS_TIMEOUT: Micros = Micros::secs(30);
const POLL_INTERVAL: Micros = Micros::millis(200);

impl World<Raft> {
    pub(super) fn run_scenarios(&mut self) -> SimResult {
        self.submit_to_each_member()?;
        self.settle("after fresh envelopes")?;
        if self.has_short_timeout() {
            // The fresh envelopes were allowed to expire.
            for node in self.members() {
                self.expect_progress(&[node], &[])?;
            }
            self.settle("after progress on each member")?;
        }
        if self.protocol.options.false_alarms.is_some() {
            self.bound_pauses_after_false_alarms()?;
            self.settle("after false alarms")?;
        }
        let scenarios = self.protocol.options.scenarios;
        if scenarios.lasting_fault {
            self.check_participation(&self.members(), self.detection_time()?)?;
        }
        if scenarios.add_member {
            self.rely_on_new_member()?;
            self.settle("after adding a member")?;
        }
        if scenarios.remove_member {
            self.remove_needed_member()?;
            self.settle("after removing a member")?;
        }
        if scenarios.restart_members {
            self.restart_with_pending_envelopes()?;
        }
        self.lose_any_member()?;
        if scenarios.stay_connected {
            self.stay_connected()?;
        }
        self.run_operation(&self.participants(), |config, node| {
            remove_consenter(config, &address(node)).ok()
        })?;
        if scenarios.change_type {
            self.change_consensus_type()?;
        } else if scenarios.force_recovery {
            self.lose_majority()?;
        }
        Ok(())
    }

    fn participants(&self) -> Participants {
        let nodes = self.members();
        let spare = (nodes.len() - 1) / 2;
        Participants {
            nodes,
            spare,
            blocking: spare + 1,
        }
    }

    /// How long members may take to learn that one of them does not participate (`docs/operating/cluster.md`).
    fn detection_time(&self) -> SimResult<Micros> {
        let options = &self.protocol.options;
        let raft = &options.channel.raft;
        let ticks =
            3 * self.newest_election_ticks()? + 2 * (options.limits.stable_ticks + raft.heartbeat_tick);
        let slowest = self
            .nodes
            .iter()
            .map(|node| node.tick.0)
            .max()
            .unwrap_or_default();
        Ok(Micros(u64::from(ticks) * slowest))
    }

    /// A member that reaches the limit `held_readies` drops all messages, so it is not connected.
    fn stay_connected(&mut self) -> SimResult {
        if self.protocol.options.limits.held_readies < Limits::default().held_readies {
            return Ok(());
        }
        let request =
            |world: &mut Self, node, ticks| world.request_through_any(Change::ElectionTicks(ticks), &[node]);
        // A timeout can be almost a tick short. With less margin, clock drift alone causes elections.
        let ticks_min = self.protocol.options.channel.raft.heartbeat_tick + 2;
        if self.newest_election_ticks()? < ticks_min {
            self.order_update(&self.members(), |world, node| request(world, node, ticks_min))?;
        }
        // Lists from before the last restart may still be in flight.
        self.run_until(self.now + self.detection_time()?)?;
        let timeouts = [self.rng.between_u32(11, 40), self.rng.between_u32(ticks_min, 10)];
        self.check_availability(&self.members(), timeouts, Micros::secs(2), request)
    }

    /// Every member must accept a fresh envelope. Before that, a member may detect that its log is lost and be
    /// replaced, or be removed by an earlier update.
    fn submit_to_each_member(&mut self) -> SimResult {
        for (node, envelope) in self.members().into_iter().zip(RESERVED_ENVELOPES) {
            let deadline = self.now + Raft::SETTLE_TIMEOUT;
            while !self.submit_envelope(node, envelope)? && self.members().contains(&node) {
                if self.now > deadline {
                    return Err(format!("liveness: node {node} accepts no fresh envelope"));
                }
                self.settle("before a fresh envelope")?;
            }
        }
        Ok(())
    }

    /// Restarts each member while the leader may still hold its envelope, which must be ordered only once. During the
    /// fault phase, a leader and its batch rarely outlast a restart.
    fn restart_with_pending_envelopes(&mut self) -> SimResult {
        for (node, envelope) in self.members().into_iter().zip(RESERVED_ENVELOPES.skip(NODES)) {
            self.submit_envelope(node, envelope)?;
            if let Some(run) = self.run_of(node) {
                self.halt(run)?;
                self.poll(&format!("node {node} does not stop"), |world| {
                    Ok(world.member(run).is_none())
                })?;
            }
            self.settle("after a restart")?;
        }
        Ok(())
    }

    /// The others must order all that a member has acknowledged, without that member. It then returns with its saves, and
    /// must repeat nothing. The fault phase also destroys disks, but there the holder often fails too.
    fn lose_any_member(&mut self) -> SimResult {
        let members = self.members();
        if members.len() < 3 {
            return Ok(());
        }
        let leader = members
            .iter()
            .find(|node| self.member_of(**node).is_some_and(|one| one.core.leads()));
        let node = leader.copied().filter(|_| self.rng.chance(500));
        let node = node.unwrap_or_else(|| self.rng.pick(&members));
        for _ in 0..self.rng.between(1, 6) {
            let envelope = self.next_envelope();
            self.submit_envelope(node, envelope)?;
            let delay = self.rng.millis(0, 30);
            self.run_until(self.now + delay)?;
        }
        self.hold_down(node);
        let owed = self.invariants.acknowledged.held_for(node);
        self.poll(
            &format!("the envelopes of node {node} are not ordered without it"),
            |world| {
                let data = world.invariants.no_fork.chain().flat_map(|block| &block.data);
                let entries: BTreeSet<_> = data.flat_map(|data| &data.data).collect();
                Ok(owed.iter().all(|entry| entries.contains(entry)))
            },
        )?;
        self.release(node);
        self.settle("after the loss of a member")
    }

    /// A bare majority must make progress even if it includes a member that starts for the first time.
    fn rely_on_new_member(&mut self) -> SimResult {
        let mut up = self.members();
        let new = (0..NODES).find(|node| !up.contains(node));
        let Some(new) = new else {
            return Ok(());
        };
        self.hold_down(new);
        self.poll(&format!("node {new} is not added"), |world| {
            let counts_it = |node: &usize| {
                world
                    .member_of(*node)
                    .is_some_and(|member| member.state.voters == up.len() + 1)
            };
            if world.members().contains(&new) && up.iter().all(counts_it) {
                return Ok(true);
            }
            world.request_through_any(Change::Add(new), &up).map(|()| false)
        })?;
        let down = self.hold_down_some(up.len() / 2, &mut up);
        self.log(new, || format!("is needed for a quorum; {down:?} are down"));
        self.release(new);
        self.expect_progress(&up, &down)
    }

    /// A removed member must keep voting until the others have a quorum without it.
    fn remove_needed_member(&mut self) -> SimResult {
        let mut up = self.members();
        if up.len() < 2 {
            return Ok(());
        }
        let removed = up.swap_remove(self.rng.index(up.len()));
        let down = self.hold_down_some((up.len() - 1) / 2, &mut up);
        self.log(removed, || format!("is to be removed; {down:?} are down"));
        self.poll(&format!("node {removed} is not removed"), |world| {
            if !world.members().contains(&removed) {
                return Ok(true);
            }
            world
                .request_through_any(Change::Remove(removed), &up)
                .map(|()| false)
        })?;
        self.expect_progress(&up, &down)
    }

    /// Requires that an envelope is ordered through `up`, and then restarts the nodes that are `down`.
    pub(super) fn expect_progress(&mut self, up: &[usize], down: &[usize]) -> SimResult {
        let (start, mut committed) = (self.now, None);
        self.poll(&format!("{up:?} have a quorum but order nothing"), |world| {
            let counts = world.invariants.acknowledged.counts();
            let is_resolved = committed.is_some() && counts.pending == 0;
            let has_expired = is_resolved && world.has_short_timeout() && committed == Some(counts.committed);
            if (committed.is_none() || has_expired) && world.now > start {
                let is_accepted = world.submit_envelope(up[0], RESERVED_ENVELOPES.end - 1)?;
                committed = is_accepted.then_some(counts.committed);
            }
            Ok(is_resolved && !has_expired)
        })?;
        for node in down {
            self.release(*node);
        }
        Ok(())
    }

    /// Every node must get the block that changes the consensus type, and stop its core. One member may be down until all
    /// others have stopped. The envelopes that wait for the end of the maintenance must remain for the next chain.
    fn change_consensus_type(&mut self) -> SimResult {
        let members = self.members();
        if self.rng.chance(700) {
            self.begin_maintenance(&members)?;
        }
        let picked = self.rng.pick(&members);
        let down = (members.len() > 2 && self.rng.chance(500)).then_some(picked);
        if let Some(node) = down {
            self.hold_down(node);
        }
        self.poll("the consensus type does not change", |world| {
            if world.members().is_empty() {
                return Ok(true);
            }
            // Only one of the members can get the config change ordered.
            for run in world.running() {
                if world.member(run).is_some() && is_raft(world.state(run).checks.rules()) {
                    let submission = type_change(run.node, world.state(run).checks.rules())?;
                    world.submit(run, submission)?;
                }
            }
            Ok(false)
        })?;
        self.expect_cores_stopped(down)?;
        if let Some(node) = down {
            self.release(node);
        }
        self.expect_cores_stopped(None)?;
        for run in self.running() {
            let (_, log) = Raft::open_log(self, run.node).map_err(violation)?;
            for saved in Raft::restore(self, run.node, &log.saved)
                .map_err(violation)?
                .envelopes
            {
                self.invariants.acknowledged.carried_over(saved.envelope.entry());
            }
        }
        Ok(())
    }

    fn expect_cores_stopped(&mut self, except: Option<usize>) -> SimResult {
        self.poll(
            "a node stays on Raft after the consensus type has changed",
            |world| {
                let has_stopped = |node: usize| {
                    let has_block = world
                        .state_of(node)
                        .is_some_and(|state| !is_raft(state.checks.rules()));
                    world.nodes[node].runs == 0 || (has_block && world.member_of(node).is_none())
                };
                Ok((0..NODES).all(|node| Some(node) == except || has_stopped(node)))
            },
        )
    }

    /// Calls `attempt` periodically until it returns true. Reports `failure` after the progress timeout.
    pub(super) fn poll(
        &mut self,
        failure: &str,
        mut attempt: impl FnMut(&mut Self) -> SimResult<bool>,
    ) -> SimResult {
        let deadline = self.now + PROGRESS_TIMEOUT;
        while !attempt(self)? {
            if self.now > deadline {
                return Err(format!("liveness: {failure}"));
            }
            self.run_until(self.now + POLL_INTERVAL)?;
        }
        Ok(())
    }

    /// Takes `count` random nodes out of `up`, holds them down and returns them.
    pub(super) fn hold_down_some(&mut self, count: usize, up: &mut Vec<usize>) -> Vec<usize> {
        let hold_down = |_| {
            let node = up.swap_remove(self.rng.index(up.len()));
            self.hold_down(node);
            node
        };
        (0..count).map(hold_down).collect()
    }

    pub(super) fn divergence(&self) -> Option<String> {
        let heights: Vec<_> = self.running().iter().map(|run| self.height(run.node).0).collect();
        if heights.iter().any(|height| *height != heights[0]) {
            return Some(format!("heights are {heights:?}"));
        }
        if let Some(node) = self
            .members()
            .into_iter()
            .find(|node| self.member_of(*node).is_none())
        {
            return Some(format!("node {node} is listed but is not a consenter"));
        }
        let has_pending = |node: &usize| {
            self.member_of(*node)
                .is_some_and(|member| member.core.load().pending > 0 || member.core.held() > 0)
        };
        if let Some(node) = (0..NODES).find(has_pending) {
            return Some(format!("node {node} has pending envelopes"));
        }
        // An envelope leaves the queue when its block is committed, which is before the block is written.
        let is_writing = |node: &usize| {
            self.member_of(*node).is_some_and(|member| {
                !member.state.queued_blocks.is_empty() || !member.state.unsynced_blocks.is_empty()
            })
        };
        if let Some(node) = (0..NODES).find(is_writing) {
            return Some(format!("node {node} is writing a block"));
        }
        let lost = self.protocol.lost_logs.keys().next();
        lost.map(|node| format!("node {node} has lost its log and is not replaced"))
    }

    /// Every ledger must contain exactly the blocks that were written.
    pub(super) fn check_ledgers(&mut self) -> SimResult {
        for run in self.running() {
            let height = self.height(run.node);
            for number in 0..height.0 {
                let block = self.state(run).block(BlockNumber(number))?;
                self.invariants.no_fork.written(run.node, &block)?;
            }
            if height.0 != self.invariants.no_fork.chain().len() as u64 {
                return Err(format!("liveness: node {} has height {height}", run.node));
            }
        }
        Ok(())
    }

    /// The ledger of a random node must pass the verification that the SDK applies to a block stream.
    pub(super) fn verify_as_client(&mut self) -> SimResult {
        let running = self.running();
        let run = self.rng.pick(&running);
        let mut verifier = ChainVerifier::for_channel(Some(Material::get().channel.clone()));
        for number in (0..self.height(run.node).0).map(BlockNumber) {
            let block = self.state(run).store.reader().get(number).map_err(violation)?;
            let result = verifier.check(&block.ok_or("a block below the height is missing")?);
            result
                .map_err(|error| format!("a client rejects block {number} of node {}: {error}", run.node))?;
        }
        Ok(())
    }

    pub(super) fn check_batch_limits(&mut self) -> SimResult {
        let mut rules = self.protocol.configs.first(&self.protocol.genesis)?;
        for block in self.invariants.no_fork.chain() {
            if is_config_block(block) {
                rules = self.protocol.configs.get(block).unwrap_or(rules);
            } else if stops_clients(rules.bundle().orderer()) {
                let number = block_number(block);
                return Err(format!("maintenance: block {number} has envelopes of clients"));
            } else {
                batch_limits::check(block, &rules.batch().limits)?;
            }
        }
        Ok(())
    }
}

/// Builds a config, signed by `node`, that changes the consensus type to solo. Ordain refuses such an update but other
/// implementations admit it, so it bypasses validation.
fn type_change(node: usize, rules: &Rules) -> SimResult<Submission> {
    let bundle = rules.bundle();
    let mut config = bundle.config().clone();
    let orderer = config
        .channel_group
        .as_mut()
        .and_then(|root| root.groups.get_mut("Orderer"));
    let value = orderer.and_then(|orderer| orderer.values.get_mut("ConsensusType"));
    let value = value.ok_or("the config has no consensus type")?;
    let mut consensus = ConsensusType::decode(value.value.clone()).map_err(violation)?;
    "solo".clone_into(&mut consensus.r#type);
    consensus.metadata.clear();
    value.value = consensus.encode_to_vec().into();

    Ok(Submission {
        envelope: Envelope::from_received(config_entry(node, bundle, &config)?).map_err(violation)?,
        kind: SubmissionKind::Config,
        config_seq: bundle.sequence(),
        needs_save: false,
    })
}

/// Returns a CONFIG envelope, signed by `node`, that has not passed the consenter's validation.
pub(super) fn config_entry(node: usize, current: &Bundle, config: &Config) -> SimResult<Bytes> {
    let material = Material::get();
    let update = material
        .update(current.config(), config, current.sequence().0)
        .ok_or("the config is unchanged")?;
    let opened = Opened::open(update.clone()).map_err(violation)?;
    let proposal = propose_config_update(current, opened.data).map_err(violation)?;
    let data = encode_config_envelope(proposal.bundle.config(), &update);
    let signer = EnvelopeSigner::new(material.nodes[node].clone(), material.channel.clone());
    let nonce = nonce_of(u64::MAX - node as u64);
    Ok(signer
        .sign(HeaderType::Config, data.into(), nonce, Material::now())
        .bytes)
}
