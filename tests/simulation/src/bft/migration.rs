//! The state that a migration from Raft leaves behind: blocks with a single signature, and a Raft log.

use std::sync::Arc;

use bytes::Bytes;
use consensus::wal::{EntryKind, HardState, Identity, LogEntry, LogWrite};
use prost::Message as _;
use protos::block::{self, header_hash};
use protos::wire::common::{Block, Metadata};
use protos::wire::etcdraft::BlockMetadata;
use protos::wire::msp::SerializedIdentity;
use protos::{BlockNumber, ConsenterId};

use super::cache::Cache;
use super::checks::Checks;
use super::config::{MemberEntry, Settings, raft_genesis, set_members, set_settings};
use crate::kernel::{
    Material, Node, Protocol, RESERVED_ENVELOPES, SimLog, SimResult, block_number, violation,
};

/// Returns a Raft chain whose last block changes the consensus type to BFT.
pub(super) fn chain(
    members: &[MemberEntry],
    settings: &Settings,
    cache: &Arc<Cache>,
) -> SimResult<Vec<Block>> {
    let material = Material::get();
    let genesis = raft_genesis(material.channel.as_str(), members, settings);
    let rules = cache.rules(&genesis)?;
    let mut config = rules.bundle().config().clone();
    set_members(&mut config, members);
    set_settings(&mut config, settings);
    let update = material.update(rules.bundle().config(), &config, 0);
    let checks = Checks::new(0, rules, Arc::clone(cache), 0);
    let migration = checks.propose(&update.ok_or("the migration changes nothing")?)?;
    let envelope = material.envelopes[RESERVED_ENVELOPES.end - 1].clone();
    let first = next_block(&genesis, envelope, members[0]);
    let last = next_block(&first, migration.envelope.into_entry(), members[0]);
    Ok(vec![genesis, first, last])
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

/// Writes a Raft log with the empty entry of a new leader.
pub(super) fn write_raft_log(node: &Node<impl Protocol>, id: ConsenterId) -> SimResult {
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
        ..LogWrite::default()
    };
    let (mut log, _) = SimLog::open(&node.disk.root(), Some(node.disk_generation)).map_err(violation)?;
    log.append(&write).and_then(|()| log.sync()).map_err(violation)
}
