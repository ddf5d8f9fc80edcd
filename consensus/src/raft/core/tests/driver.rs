//! A manual driver that simulates disks, the network and responses of other nodes.

use prost::Message;
use protos::block;
use protos::wire::common::Block;
use protos::wire::etcdraft::BlockMetadata;
use protos::{BlockNumber, ConsenterId, Height};

use super::world::*;
use crate::BuildJob as _;
use crate::raft::wire::{DEDUPLICATES, READS_KEYS};

impl World {
    pub(super) fn execute(&mut self, id: u64, actions: Vec<Action>) {
        for action in actions {
            let node = self.nodes.get_mut(&id).unwrap();
            match action {
                Action::Persist { number, write } => node.log_writes.push_back((number, write)),
                Action::Send { to, kind, message } => self.wire.push_back((id, to.0, kind, message.into())),
                Action::Forward { to, message } => {
                    self.wire.push_back((id, to.0, MessageKind::Submit, message));
                }
                Action::OpenStreams => {}
                Action::Build(job) => node.builds.push_back(job),
                Action::SetPeers(peers) => node.peers = peers,
                Action::WriteBlock { block, metadata, .. } => {
                    node.writes
                        .push_back((block, BlockMetadata::decode(metadata.0).unwrap(), false));
                }
                Action::WriteConfigBlock { block, metadata, .. } => {
                    node.writes
                        .push_back((block, BlockMetadata::decode(metadata.0).unwrap(), true));
                }
                Action::CatchUp { through } => node.catch_up = Some(through),
                Action::CheckIfNew => node.new_channel_query = true,
                Action::CheckIfRemoved { first, .. } => node.removal_query = Some(first),
                Action::ArmBatchTimer { token, .. } => node.timer = Some(token),
                Action::DisarmBatchTimer => node.timer = None,
                Action::Resolve { tickets, outcome } => {
                    for ticket in tickets {
                        assert_eq!(
                            node.outcomes.insert(ticket.0, outcome.clone()),
                            None,
                            "told twice"
                        );
                    }
                }
                Action::Place(_, placement) => node.placements.push(placement),
                Action::ReadHistory(read) => node.history_read = Some(read),
                Action::Notice(notice) => node.notices.push(notice),
                Action::FetchNewestConfig => node.config_query = true,
                Action::FetchHeight(_) => node.height_query = true,
                Action::FindFork { with } => node.compared.push(with.id.0),
                ended @ (Action::Errored(_) | Action::Broken { .. } | Action::End(_)) => {
                    node.ended = Some(ended);
                }
            }
        }
        self.build(id);
    }

    /// Completes one build.
    pub(super) fn build(&mut self, id: u64) -> bool {
        let node = self.nodes.get_mut(&id).unwrap();
        let is_due = !node.is_build_slow && node.core.is_some();
        let job = node.builds.pop_front_if(|_| is_due);
        job.map(|job| self.step(id, job.run())).is_some()
    }

    /// Runs all work that does not require a tick.
    pub(super) fn run(&mut self) {
        for _ in 0..100_000 {
            let ids: Vec<_> = self.nodes.keys().copied().collect();
            let worked = ids.into_iter().any(|id| self.work(id)) || self.deliver();
            if !worked {
                return;
            }
        }
        panic!("the cluster never becomes idle");
    }

    fn work(&mut self, id: u64) -> bool {
        if self.nodes[&id].core.is_none() {
            return false;
        }
        self.check_if_new(id)
            || self.check_if_removed(id)
            || self.fetch_newest_config(id)
            || self.fetch_height(id)
            || self.build(id)
            || self.sync(id)
            || self.write(id)
            || self.pull(id)
            || self.read_history(id)
            || self.exchange_holds(id)
    }

    pub(super) fn exchange_holds(&mut self, id: u64) -> bool {
        let mut actions = Vec::new();
        let core = self.nodes.get_mut(&id).unwrap().core.as_mut().unwrap();
        core.exchange_holds(true, &mut actions);
        let has_sent = !actions.is_empty();
        self.execute(id, actions);
        has_sent
    }

    fn read_history(&mut self, id: u64) -> bool {
        let node = self.nodes.get_mut(&id).unwrap();
        let block = |number: BlockNumber| Some(node.ledger[usize::try_from(number.0).unwrap()].0.clone());
        let older = node.history_read.take().map(|read| read.run(block));
        older
            .map(|older| self.step(id, Event::HistoryRead(older)))
            .is_some()
    }

    /// Reports the channel as new if all reachable nodes have only the genesis block.
    fn check_if_new(&mut self, id: u64) -> bool {
        if !self.nodes[&id].new_channel_query {
            return false;
        }
        let is_reachable = |other: u64| other == id || !self.cut.contains(&(other, id));
        let names = self.nodes[&id].config.consenters.len();
        let responding = self.nodes.iter();
        let responding = responding.filter(|(other, node)| is_reachable(**other) && node.core.is_some());
        let heights: Vec<_> = responding.map(|(_, node)| node.ledger.len()).collect();
        let event = if heights.iter().any(|height| *height > 1) {
            Event::ChannelHasBlocks { is_known: false }
        } else if heights.len() * 2 > names {
            Event::ChannelIsNew
        } else {
            return false;
        };
        self.nodes.get_mut(&id).unwrap().new_channel_query = false;
        self.step(id, event);
        true
    }

    /// Resolves the removal check once a node has block 1, or all nodes respond without it.
    fn check_if_removed(&mut self, id: u64) -> bool {
        let Some(known) = self.nodes[&id].removal_query else {
            return false;
        };
        let is_reachable =
            |other: &u64| !self.cut.contains(&(*other, id)) && self.nodes[other].core.is_some();
        let others: Vec<_> = self.nodes.keys().filter(|other| **other != id).collect();
        let first = |other: &&u64| {
            origin(&self.nodes[*other].ledger)
                .first
                .filter(|_| is_reachable(other))
        };
        let shown: Vec<_> = others.iter().filter_map(first).collect();
        let event = if !shown.is_empty() {
            let is_known = shown.contains(&known);
            Event::ChannelHasBlocks { is_known }
        } else if others.iter().all(|other| is_reachable(other)) {
            Event::ChannelIsNew
        } else {
            return false;
        };
        self.nodes.get_mut(&id).unwrap().removal_query = None;
        self.step(id, event);
        true
    }

    fn responds(&self, other: u64, to: u64) -> bool {
        other != to && self.nodes[&other].core.is_some() && !self.cut.contains(&(other, to))
    }

    fn last_config(&self, id: u64) -> BlockNumber {
        let mut blocks = self.nodes[&id].ledger.iter();
        BlockNumber(
            blocks
                .rposition(|(block, _)| block::is_config_block(block))
                .unwrap() as u64,
        )
    }

    fn fetch_newest_config(&mut self, id: u64) -> bool {
        if !std::mem::take(&mut self.nodes.get_mut(&id).unwrap().config_query) {
            return false;
        }
        let others = self
            .nodes
            .keys()
            .copied()
            .filter(|other| self.responds(*other, id));
        if let Some(source) = others.max_by_key(|other| self.last_config(*other)) {
            let consenters = self.nodes[&source].config.consenters.clone();
            let newest = Event::NewestConfig {
                number: self.last_config(source),
                lists_this_node: Ok(self.config(id, consenters, 0).lists_this_node),
            };
            self.step(id, newest);
        }
        true
    }

    fn fetch_height(&mut self, id: u64) -> bool {
        if !std::mem::take(&mut self.nodes.get_mut(&id).unwrap().height_query) {
            return false;
        }
        let others = self.nodes.iter().filter(|(other, _)| self.responds(**other, id));
        if let Some(height) = others.map(|(_, node)| node.ledger.len()).max() {
            self.step(id, Event::HeightFetched(Height(height as u64)));
        }
        true
    }

    /// Completes one log write.
    pub(super) fn sync(&mut self, id: u64) -> bool {
        let node = self.nodes.get_mut(&id).unwrap();
        if node.is_log_slow {
            return false;
        }
        let Some((number, write)) = node.log_writes.pop_front() else {
            return false;
        };
        node.log.apply(&write);
        self.step(id, Event::Persisted { number });
        true
    }

    /// Completes one ledger write.
    pub(super) fn write(&mut self, id: u64) -> bool {
        let node = self.nodes.get_mut(&id).unwrap();
        if node.is_ledger_slow {
            return false;
        }
        let Some((block, metadata, is_config)) = node.writes.pop_front() else {
            return false;
        };
        let number = BlockNumber(block.header.as_ref().unwrap().number);
        assert_eq!(number.0, node.ledger.len() as u64);
        node.ledger.push((block.clone(), metadata));
        if !is_config {
            self.step(id, Event::Written { number });
            return true;
        }
        let config = self.config_after(id, &block);
        self.step(id, Event::ConfigApplied { number, config });
        true
    }

    pub(super) fn config_after(&mut self, id: u64, block: &Block) -> ActiveConfig {
        let facts = config_facts::ConfigFacts::read(&block.data.as_ref().unwrap().data[0]).unwrap();
        let sequence = self.nodes[&id].config.sequence.0 + 1;
        let config = self.config(id, facts.consenters.unwrap(), sequence);
        self.nodes.get_mut(&id).unwrap().config = config.clone();
        config
    }

    /// Fetches blocks from any node that has them.
    pub(super) fn pull(&mut self, id: u64) -> bool {
        let Some(through) = self.nodes[&id].catch_up.filter(|_| !self.nodes[&id].cannot_fetch) else {
            return false;
        };
        let source = self.nodes.iter().find(|(other, node)| {
            **other != id && node.ledger.len() as u64 > through.0 && !self.cut.contains(&(**other, id))
        });
        let Some(source) = source.map(|(_, node)| node.ledger.clone()) else {
            return false;
        };
        let have = self.nodes[&id].ledger.len();
        for (block, metadata) in source.into_iter().skip(have) {
            if self.nodes[&id].ledger.len() as u64 > through.0 {
                break;
            }
            if block::is_config_block(&block) {
                self.config_after(id, &block);
            }
            self.nodes.get_mut(&id).unwrap().ledger.push((block, metadata));
        }
        self.end_fetch(id);
        true
    }

    /// Reports the end of a fetch, whether or not it has reached its goal.
    pub(super) fn end_fetch(&mut self, id: u64) {
        let first = self
            .core(id)
            .unseen_from()
            .map_or(usize::MAX, |first| usize::try_from(first.0).unwrap());
        let unseen: Vec<_> = self.nodes[&id].ledger.iter().skip(first).cloned().collect();
        for (block, _) in unseen {
            self.step(id, Event::Pulled { block });
        }
        let node = self.nodes.get_mut(&id).unwrap();
        node.catch_up = None;
        let (tip, config) = (tip(&node.ledger), node.config.clone());
        self.step(id, Event::CaughtUp { tip, config });
    }

    /// Delivers or drops one message.
    pub(super) fn deliver(&mut self) -> bool {
        let Some((from, to, _, mut message)) = self.wire.pop_front() else {
            return false;
        };
        if self.release_0_8.contains(&from) || self.release_0_8.contains(&to) {
            remove_declaration(&mut message, READS_KEYS);
        }
        let runs = self.nodes.get(&to).is_some_and(|node| node.core.is_some());
        if runs && !self.cut.contains(&(from, to)) {
            let from = ConsenterId(from);
            self.step(to, Event::Received { from, message });
        }
        true
    }

    /// Like [`deliver`](Self::deliver), without the fields that distinguish Ordain's messages from Fabric's.
    pub(super) fn deliver_as_fabric(&mut self) -> bool {
        if let Some((.., message)) = self.wire.front_mut() {
            remove_declaration(message, READS_KEYS);
            remove_declaration(message, DEDUPLICATES);
        }
        self.deliver()
    }
}

fn remove_declaration(message: &mut ClusterMessage, declaration: &[u8]) {
    if let ClusterMessage::Consensus { payload, .. } = message {
        *payload = payload.slice_ref(payload.strip_suffix(declaration).unwrap_or(payload));
    }
}
