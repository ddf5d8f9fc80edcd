//! Channel configs: building, updating and reading them.

use std::sync::Arc;

use bytes::Bytes;
use configtx::consensus_metadata::BFT;
use configtx::genesis::{Consensus, genesis_block};
use configtx::keys::{ADMINS, BATCH_SIZE, BLOCK_VALIDATION, CONSENSUS_TYPE, ORDERER, ORDERERS};
use configtx::{Bundle, bft};
use consensus::bft::options::BftConfig;
use consensus::member::Member;
use orderer::processor;
use prost::Message;
use protos::wire::common::{
    Block, ChannelHeader, Config, ConfigGroup, Consenter, Envelope, Header, HeaderType, Orderers, Payload,
    SignatureHeader,
};
use protos::wire::etcdraft;
use protos::wire::orderer::{BatchSize, ConsensusType, smartbft};
use protos::{BlockNumber, ConfigSeq, ConsenterId};

use super::keys::Key;
use crate::kernel::material::nonce_of;
use crate::kernel::{Material, SimResult, block_number, violation};

const PORT: u32 = 7050;

/// A config and its position in the chain.
pub(super) struct Rules {
    pub(super) sequence: ConfigSeq,
    /// The number of the config block.
    pub(super) number: BlockNumber,
    /// The BFT members. Empty while the channel uses Raft.
    pub(super) members: Vec<MemberEntry>,
    pub(super) processor: processor::Rules,
    /// The core's config. `None` while the channel uses Raft.
    core: Option<BftConfig>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemberEntry {
    pub(super) id: u32,
    pub(super) key: Key,
}

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) batch: BatchSize,
    pub(super) options: smartbft::Options,
}

impl Rules {
    pub(super) fn read(block: &Block) -> SimResult<Self> {
        let (bundle, number) = (Bundle::from_block(block).map_err(violation)?, block_number(block));
        let entry = |consenter: &Consenter| {
            let key = Key::with_certificate(&consenter.identity)?;
            Some(MemberEntry {
                id: consenter.id,
                key,
            })
        };
        let is_bft = bundle.orderer().consensus_type.kind == BFT;
        let core = is_bft.then(|| BftConfig::new(&bundle, number, Member::listed(&bundle), None));
        Ok(Self {
            sequence: bundle.sequence(),
            number,
            members: bundle.orderer().consenters.iter().filter_map(entry).collect(),
            core: core.transpose().map_err(violation)?,
            processor: processor::Rules::new(Arc::new(bundle), false).map_err(violation)?,
        })
    }

    pub(super) fn bundle(&self) -> &Arc<Bundle> {
        self.processor.bundle()
    }

    /// Returns the config from an observer's point of view, with `own_id` unset.
    pub(super) fn core(&self) -> &BftConfig {
        self.core.as_ref().expect("a BFT config")
    }

    pub(super) fn entry_of(&self, node: usize) -> Option<MemberEntry> {
        self.members.iter().copied().find(|entry| entry.key.node == node)
    }
}

impl MemberEntry {
    pub(super) fn consenter_id(self) -> ConsenterId {
        ConsenterId(self.id.into())
    }

    /// The simulation has no TLS, so the enrolment certificate also fills the TLS fields.
    fn consenter(self) -> Consenter {
        let certificate = self.key.certificate();
        Consenter {
            id: self.id,
            host: format!("o{}", self.key.node),
            port: PORT,
            msp_id: "OrdererMSP".to_owned(),
            identity: certificate.clone(),
            client_tls_cert: certificate.clone(),
            server_tls_cert: certificate.clone(),
        }
    }
}

/// Returns the node that runs a member.
pub(super) fn owner(member: &Member) -> Option<usize> {
    member.host.strip_prefix('o')?.parse().ok()
}

fn consenters(members: &[MemberEntry]) -> Vec<Consenter> {
    members.iter().copied().map(MemberEntry::consenter).collect()
}

pub(super) fn bft_genesis(channel: &str, members: &[MemberEntry], settings: &Settings) -> Block {
    let consensus = Consensus::Bft {
        consenters: consenters(members),
        options: Some(Box::new(settings.options.clone())),
    };
    genesis(channel, consensus, settings)
}

pub(super) fn raft_genesis(channel: &str, members: &[MemberEntry], settings: &Settings) -> Block {
    let consenter = |consenter: Consenter| etcdraft::Consenter {
        host: consenter.host,
        port: consenter.port,
        client_tls_cert: consenter.client_tls_cert,
        server_tls_cert: consenter.server_tls_cert,
    };
    let metadata = etcdraft::ConfigMetadata {
        consenters: consenters(members).into_iter().map(consenter).collect(),
        options: Some(etcdraft::Options::default()),
    };
    genesis(channel, Consensus::Etcdraft(metadata), settings)
}

fn genesis(channel: &str, consensus: Consensus, settings: &Settings) -> Block {
    let mut profile = Material::get().profile.clone();
    profile.orderer.consensus = consensus;
    profile.orderer.batch_size.clone_from(&settings.batch);
    genesis_block(&profile, channel, nonce_of(0), Material::now()).expect("a genesis block")
}

pub(super) fn set_members(config: &mut Config, members: &[MemberEntry]) {
    let (group, consenter_mapping) = (orderer_group(config), consenters(members));
    let policy = group.policies.entry(BLOCK_VALIDATION.to_owned()).or_default();
    policy.policy = Some(bft::block_validation_policy(&consenter_mapping));
    set_value(group, ORDERERS, &Orderers { consenter_mapping });
}

/// Keeps the channel in or out of maintenance mode.
pub(super) fn set_settings(config: &mut Config, settings: &Settings) {
    let current = orderer_group(config).values.get(CONSENSUS_TYPE);
    let current = current.and_then(|value| ConsensusType::decode(value.value.clone()).ok());
    let consensus = ConsensusType {
        r#type: BFT.to_owned(),
        metadata: settings.options.encode_to_vec().into(),
        ..current.unwrap_or_default()
    };
    set_value(orderer_group(config), CONSENSUS_TYPE, &consensus);
    set_value(orderer_group(config), BATCH_SIZE, &settings.batch);
}

fn orderer_group(config: &mut Config) -> &mut ConfigGroup {
    let root = config.channel_group.get_or_insert_default();
    root.groups.entry(ORDERER.to_owned()).or_default()
}

fn set_value(group: &mut ConfigGroup, name: &str, content: &impl Message) {
    let value = group.values.entry(name.to_owned()).or_default();
    value.value = content.encode_to_vec().into();
    ADMINS.clone_into(&mut value.mod_policy);
}

/// Builds an envelope with a placeholder signature, for entries whose signature no simulated check reads.
pub(super) fn envelope(kind: HeaderType, channel: &str, creator: &str, nonce: u64, data: Bytes) -> Bytes {
    let channel_header = ChannelHeader {
        r#type: kind as i32,
        channel_id: channel.to_owned(),
        ..ChannelHeader::default()
    };
    let signature_header = SignatureHeader {
        creator: creator.to_owned().into(),
        nonce: nonce.to_be_bytes().to_vec().into(),
    };
    let payload = Payload {
        header: Some(Header {
            channel_header: channel_header.encode_to_vec().into(),
            signature_header: signature_header.encode_to_vec().into(),
        }),
        data,
    };
    let envelope = Envelope {
        payload: payload.encode_to_vec().into(),
        signature: Bytes::from_static(b"signed"),
    };
    envelope.encode_to_vec().into()
}
