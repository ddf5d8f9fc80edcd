//! What nodes ask of each other besides raft: whether the channel is new, what became of it, the newest config, and blocks.

use configtx::block_verify::verify_block;
use consensus::raft::core::{Candidate, Event};
use prost::Message as _;
use protos::block::{Hash, is_config_block};
use protos::wire::common::Block;
use protos::wire::etcdraft::Consenter;
use protos::{BlockNumber, Height, SealedBlock};

use super::config::{consenters, in_force, is_raft};
use super::material::{Material, NODES};
use super::node::Member;
use super::seed::Micros;
use super::timeline::{Happening, Run};
use super::world::{Holds, Plant, World};
use crate::invariants::Violation;

/// How often a node that lacks blocks asks for them.
pub(super) const PULL_EVERY: Micros = Micros::millis(120);
/// How often a node asks whether the channel is new.
const ASK_EVERY: Micros = Micros::millis(400);
/// Blocks that one answer holds at most.
const PULLED_MAX: u64 = 12;

impl World {
    /// The consenters of the config in force, if the node runs and its member is so.
    fn consenters_if(
        &mut self,
        run: Run,
        is_so: impl Fn(&Member) -> bool,
    ) -> Result<Option<Vec<Consenter>>, Violation> {
        let Some(process) = self
            .process(run)
            .filter(|process| process.member.as_ref().is_some_and(is_so))
        else {
            return Ok(None);
        };
        Ok(Some(consenters(process.checks.rules())?))
    }

    pub(super) fn asks_whether_new(&mut self, run: Run) -> Holds {
        let Some(consenters) = self.consenters_if(run, |member| member.asks_whether_new)? else {
            return Ok(());
        };
        let members = consenters
            .iter()
            .filter_map(|consenter| Material::get().owner(&consenter.server_tls_cert));
        let is_new = |node: &usize| {
            let answers = *node == run.node || self.network.connects(run.node, *node);
            answers && self.nodes[*node].process.is_some() && self.height(*node) == Height(1)
        };
        let has_more = (0..self.nodes.len())
            .any(|node| self.network.connects(run.node, node) && self.height(node) > Height(1));
        let new = members.filter(is_new).count();
        let event = if has_more {
            Event::ChannelHasBlocks { is_known: false }
        } else if new > consenters.len() / 2 {
            Event::ChannelIsNew
        } else {
            self.after(ASK_EVERY, Happening::AsksWhetherNew(run));
            return Ok(());
        };
        if let Some(member) = self.member(run) {
            member.asks_whether_new = false;
        }
        self.step(run, event)
    }

    /// Of two chains that could have been made of one genesis block there is but one here.
    pub(super) fn asks_what_became(&mut self, run: Run, first: Hash) -> Holds {
        let former = self
            .member(run)
            .and_then(|member| member.asks_what_became.clone());
        let Some(former) = former else {
            return Ok(());
        };
        let consenters = self.consenters_if(run, |_| true)?.unwrap_or_default();
        let owners = consenters
            .iter()
            .filter_map(|one| Material::get().owner(&one.server_tls_cert));
        let members: Vec<_> = owners.chain(former).filter(|owner| *owner != run.node).collect();
        let answers =
            |node: &usize| self.network.connects(run.node, *node) && self.nodes[*node].process.is_some();
        let told: Vec<_> = (0..self.nodes.len())
            .filter(|node| *node != run.node && answers(node))
            .collect();
        let shown = told.iter().find(|node| self.height(**node) > Height(1));
        let event = if let Some(source) = shown {
            let source = self.nodes[*source].process.as_ref().ok_or("no process")?;
            let Ok(origin) = source.origin() else {
                self.after(ASK_EVERY, Happening::AsksWhatBecame(run, first));
                return Ok(()); // its machine is going down
            };
            let is_known = origin.first == Some(first);
            Event::ChannelHasBlocks { is_known }
        } else if !members.is_empty() && members.iter().all(|member| told.contains(member)) {
            return Err(format!(
                "node {} takes the channel for a new one, which it is not",
                run.node
            ));
        } else {
            // The only consenter has nobody to wait for, and would begin anew: its operator lets it join where a follower
            // that has the blocks answers.
            self.after(ASK_EVERY, Happening::AsksWhatBecame(run, first));
            return Ok(());
        };
        if let Some(member) = self.member(run) {
            member.asks_what_became = None;
        }
        self.step(run, event)
    }

    /// Others say which config block is their newest, if they can be reached.
    pub(super) fn asks_for_newest_config(&mut self, run: Run) -> Holds {
        let shown = self.certificate(run.node);
        let answers = |other: &usize| {
            let is_up = self.nodes[*other].paused_until <= self.now;
            *other != run.node && is_up && self.network.connects(run.node, *other)
        };
        let others = (0..NODES).filter(answers);
        let processes = others.filter_map(|other| self.nodes[other].process.as_ref());
        let in_force = processes.filter(|process| process.last_config.0 < process.store.height().0);
        let Some(newest) = in_force.max_by_key(|process| process.last_config) else {
            return Ok(());
        };
        let is_raft = is_raft(newest.checks.rules());
        let consenters = consenters(newest.checks.rules())?;
        let is_listed = !is_raft || consenters.iter().any(|one| one.client_tls_cert == *shown);
        if !is_listed && self.plant == Plant::RemovedIsNotTold {
            return Ok(());
        }
        let event = Event::NewestConfig {
            number: newest.last_config,
            lists_this_node: Ok(is_listed),
        };
        self.step(run, event)
    }

    /// A candidate reports its height, if it can be reached.
    pub(super) fn asks_candidate(&mut self, run: Run, candidate: Candidate, node: usize) -> Holds {
        let responds = self.nodes[node].paused_until <= self.now && self.network.connects(run.node, node);
        let height = self.height(node);
        let Some(process) = self.process(run).filter(|_| responds) else {
            return Ok(());
        };
        let event = Event::CandidateHeight {
            candidate,
            height,
            last_config: process.last_config,
        };
        self.step(run, event)
    }

    /// A node that lacks blocks, or follows, takes some of another's.
    pub(super) fn pull(&mut self, run: Run) -> Holds {
        let Some(process) = self.process(run) else {
            return Ok(());
        };
        let through = match &process.member {
            None if !is_raft(process.checks.rules()) => return Ok(()), // it only serves what it has
            None => None,
            Some(Member {
                catch_up: Some(through),
                ..
            }) => Some(*through),
            Some(_) => return Ok(()),
        };
        let height = self.height(run.node);
        if through.is_some_and(|through| height.0 > through.0) {
            return self.has_caught_up(run);
        }
        self.after(PULL_EVERY, Happening::Pull(run));
        let Some(source) = self.source_of(run.node, height) else {
            return if through.is_none() {
                self.take_part(run) // it has what can be had
            } else {
                Ok(())
            };
        };
        let last = through
            .map_or(u64::MAX, |through| through.0)
            .min(height.0 + PULLED_MAX - 1);
        for number in height.0..=last {
            let Some(block) = self.block_of(source, BlockNumber(number))? else {
                break;
            };
            if !self.append_pulled(run, &block)? {
                break;
            }
        }
        Ok(())
    }

    /// A node with more blocks that can be reached.
    fn source_of(&mut self, node: usize, height: Height) -> Option<usize> {
        let has_more = |other: &usize| {
            *other != node
                && self.network.connects(node, *other)
                && self.nodes[*other].paused_until <= self.now
                && self.height(*other) > height
        };
        let sources: Vec<_> = (0..self.nodes.len()).filter(has_more).collect();
        (!sources.is_empty()).then(|| sources[self.chance.index(sources.len())])
    }

    /// The durable height of a node; 0 while it is down.
    pub(super) fn height(&self, node: usize) -> Height {
        self.nodes[node]
            .process
            .as_ref()
            .map_or(Height(0), |process| process.store.height())
    }

    /// A block as another node hands it out: perhaps not at all, perhaps forged.
    fn block_of(&mut self, source: usize, number: BlockNumber) -> Result<Option<Block>, String> {
        let Some(process) = &self.nodes[source].process else {
            return Ok(None);
        };
        let Ok(sealed) = process.store.reader().get(number) else {
            return Ok(None); // its machine is going down
        };
        let Some(mut block) = sealed
            .map(|sealed| sealed.decode())
            .transpose()
            .map_err(|error| error.to_string())?
        else {
            return Ok(None);
        };
        if self.is_faulty && self.chance.happens(self.options.bad_sources) {
            if self.chance.happens(500) {
                return Ok(None);
            }
            self.forge(&mut block);
        }
        Ok(Some(block))
    }

    fn forge(&mut self, block: &mut Block) {
        let data = block.data.get_or_insert_default();
        match self.chance.index(3) {
            0 => data.data.push(Material::get().envelopes[0].clone()),
            1 => data.data.clear(),
            _ => block.header.get_or_insert_default().number += 1,
        }
    }

    /// Verifies and appends another node's block; false if it is not what it should be.
    fn append_pulled(&mut self, run: Run, block: &Block) -> Result<bool, String> {
        let Some(process) = self.nodes[run.node].process.as_mut() else {
            return Ok(false);
        };
        if let Err(error) = verify_block(&process.tip, block, process.checks.rules().bundle()) {
            self.trace
                .line(self.now, run.node, || format!("refuses a pulled block: {error}"));
            return Ok(false);
        }
        let sealed =
            SealedBlock::from_bytes(block.encode_to_vec().into()).map_err(|error| error.to_string())?;
        if process.store.append(&sealed).is_err() || process.store.sync().is_err() {
            self.disk_failed(run)?;
            return Ok(false);
        }
        process.advance(block);
        if is_config_block(block) {
            let rules = self.configs.after(process.checks.rules(), block)?;
            process.checks.comes_into_force(rules);
            process.last_config = sealed.number();
        }
        self.say(run.node, || format!("has pulled block {}", sealed.number()));
        self.block_is_durable(run, block)?;
        Ok(true)
    }

    fn has_caught_up(&mut self, run: Run) -> Holds {
        let shown = self.certificate(run.node);
        let Some(process) = self.process(run) else {
            return Ok(());
        };
        if let Some(member) = &mut process.member {
            member.catch_up = None;
        }
        let first = process
            .member
            .as_ref()
            .and_then(|member| member.core.unseen_from());
        let height = process.store.height().0;
        let unseen = first.map_or(height, |first| first.0)..height;
        for number in unseen.map(BlockNumber) {
            let Some(process) = self.process(run) else {
                return Ok(());
            };
            let Ok(block) = process.block(number) else {
                return self.disk_failed(run);
            };
            self.step(run, Event::Pulled { block })?;
        }
        let Some(process) = self.process(run) else {
            return Ok(());
        };
        let config = in_force(process.checks.rules(), shown)?;
        let Ok(tip) = process.chain_tip() else {
            return self.disk_failed(run);
        };
        let event = match config {
            Some(config) => Event::CaughtUp { tip, config },
            None => Event::CaughtUpToOtherType,
        };
        self.step(run, event)
    }
}
