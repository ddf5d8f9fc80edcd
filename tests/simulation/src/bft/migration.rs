//! The state that a migration from Raft leaves behind: blocks with a single signature, and Raft logs with saved envelopes.

use std::sync::Arc;

use bytes::Bytes;
use client::config_edit::settings::set_maintenance;
use consensus::SubmissionKind;
use consensus::ticket::TicketId;
use consensus::wal::{
    EntryKind, HardState, Identity, LogEntry, LogWrite, Save, SavedEnvelope, SavedEnvelopes,
};
use prost::Message as _;
use protos::block::{self, header_hash};
use protos::wire::common::{Block, Metadata};
use protos::wire::etcdraft::BlockMetadata;
use protos::wire::msp::SerializedIdentity;
use protos::{BlockNumber, ConfigSeq, ConsenterId, Envelope};

use super::cache::Cache;
use super::checks::Checks;
use super::config::{MemberEntry, raft_genesis, set_members, set_settings};
use super::options::{BftOptions, Origin};
use super::{Bft, NODES};
use crate::kernel::{
    MIGRATED_ENVELOPES, Material, Node, RESERVED_ENVELOPES, Run, SimLog, SimResult, World, block_number,
    violation,
};

/// The envelope in block 1.
const ORDERED: usize = RESERVED_ENVELOPES.end - 1;

/// Returns a Raft chain whose last block changes the consensus type to BFT.
pub(super) fn chain(
    members: &[MemberEntry],
    options: &BftOptions,
    cache: &Arc<Cache>,
) -> SimResult<Vec<Block>> {
    let (material, settings) = (Material::get(), &options.settings);
    let genesis = raft_genesis(material.channel.as_str(), members, settings);
    let mut rules = cache.rules(&genesis)?;
    let first = next_block(&genesis, material.envelopes[ORDERED].clone(), members[0]);
    let mut blocks = vec![genesis, first];
    let mut configs = Vec::new();
    let mut config = rules.bundle().config().clone();
    if options.origin == Origin::Migrating {
        config = set_maintenance(config, true).map_err(violation)?;
        configs.push(config.clone());
    }
    set_members(&mut config, members);
    set_settings(&mut config, settings);
    configs.push(config);
    for config in configs {
        let update = material.update(rules.bundle().config(), &config, 0);
        let checks = Checks::new(0, rules, Arc::clone(cache), 0);
        let entry = checks.propose(&update.ok_or("the migration changes nothing")?)?;
        let block = next_block(&blocks[blocks.len() - 1], entry.envelope.into_entry(), members[0]);
        rules = cache.rules(&block)?;
        blocks.push(block);
    }
    Ok(blocks)
}

fn next_block(previous: &Block, entry: Bytes, signer: MemberEntry) -> Block {
    let (number, header) = (block_number(previous).next(), previous.header.as_ref());
    let mut next = block::next(number, &header.map_or_default(header_hash), vec![entry]);
    let raft = BlockMetadata {
        raft_index: number.0,
        ..BlockMetadata::default()
    };
    let raft = Metadata {
        value: raft.encode_to_vec().into(),
        signatures: Vec::new(),
    };
    let last_config = if block::is_config_block(&next) {
        number
    } else {
        BlockNumber::GENESIS
    };
    let value = block::orderer_metadata_value(last_config, raft.encode_to_vec().into());
    let creator = SerializedIdentity {
        mspid: "OrdererMSP".to_owned(),
        id_bytes: signer.key.certificate().clone(),
    };
    let sign = |message: &[u8]| signer.key.signer().sign(message).into();
    let header = next.header.clone().unwrap_or_default();
    let signature = block::signature(
        &value,
        &header,
        creator.encode_to_vec().into(),
        Bytes::new(),
        sign,
    );
    block::set_signatures(&mut next, last_config, value, vec![signature]);
    next
}

impl World<Bft> {
    /// In a migrating channel, each member has saved some envelopes, and has not found one of them in its block yet.
    pub(super) fn write_raft_logs(&mut self, members: &[MemberEntry]) -> SimResult {
        let mut fresh = MIGRATED_ENVELOPES;
        for member in members {
            let node = member.key.node;
            let mut indexes = Vec::new();
            if self.protocol.options.origin == Origin::Migrating {
                indexes.push(ORDERED);
                indexes.extend(fresh.by_ref().take(MIGRATED_ENVELOPES.len() / NODES));
            }
            let saved = self.acknowledge_on_raft(node, &indexes)?;
            write_raft_log(&self.nodes[node], member.consenter_id(), saved)?;
        }
        Ok(())
    }

    fn acknowledge_on_raft(&mut self, node: usize, indexes: &[usize]) -> SimResult<SavedEnvelopes> {
        let (run, kind) = (Run { node, number: 0 }, SubmissionKind::Normal);
        let (mut saved, promises) = (SavedEnvelopes::default(), &mut self.invariants.acknowledged);
        for (id, index) in (1..).zip(indexes) {
            let entry = &Material::get().envelopes[*index];
            promises.sent(entry.clone());
            if !self.nodes[node].is_byzantine {
                promises.accepted(run, TicketId(id), kind, entry.clone(), true);
                promises.saved(run, TicketId(id));
            }
            saved.envelopes.push(SavedEnvelope {
                id,
                incarnation: 1,
                envelope: Envelope::from_received(entry.clone()).map_err(violation)?,
                kind,
                config_seq: ConfigSeq(0),
            });
        }
        promises.run_ended(run);
        Ok(saved)
    }
}

/// Writes a Raft log with the empty entry of a new leader.
fn write_raft_log(node: &Node<Bft>, id: ConsenterId, saved: SavedEnvelopes) -> SimResult {
    let write = LogWrite {
        identity: Some(Identity::new(id)),
        hard_state: Some(HardState {
            term: 1,
            vote: id.0,
            commit: 1,
        }),
        entries: vec![LogEntry {
            index: 1,
            term: 1,
            kind: EntryKind::Normal,
            data: Bytes::new(),
        }],
        save: (!saved.envelopes.is_empty()).then(|| Box::new(Save::replacing(saved))),
        ..LogWrite::default()
    };
    let (mut log, _) = SimLog::open(&node.disk.root(), Some(node.disk_generation)).map_err(violation)?;
    log.append(&write).and_then(|()| log.sync()).map_err(violation)
}
