//! The channel config of simulated Raft nodes, validated by production code.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use configtx::consensus_metadata::{ETCDRAFT, RaftMetadata};
use configtx::{Bundle, Severity, validator};
use consensus::raft::core::ActiveConfig;
use consensus::{Members, Revalidate, RevalidateError, SubmissionKind};
use identity::SigningIdentity;
use orderer::cluster::catchup::endpoints;
use orderer::processor::{self, ProcessError, Proposer, Rules, ValidEnvelope, Verdict, config_update};
use protos::block::{Hash, header_hash};
use protos::wire::common::Block;
use protos::wire::etcdraft::Consenter;
use protos::{BlockNumber, ConfigSeq, Envelope};

use super::NODES;
use crate::kernel::material::{address, nonce_of};
use crate::kernel::{Material, block_number, violation};

/// The node at the only client endpoint in the config.
pub(super) const ENDPOINT_NODE: usize = 0;

/// Validated configs by block hash. Validation depends only on the block and the previous config, so each config is
/// validated once per simulation.
#[derive(Default)]
pub struct Configs {
    rules: BTreeMap<Hash, Arc<Rules>>,
    /// The nodes that each config lists as block sources.
    sources: BTreeMap<BlockNumber, Vec<usize>>,
}

impl Configs {
    /// Returns the rules of a genesis block.
    pub fn first(&mut self, genesis: &Block) -> Result<Arc<Rules>, String> {
        self.get_or_read(genesis, || {
            Bundle::from_block(genesis).map(Arc::new).map_err(violation)
        })
    }

    /// Validates a config block against `current` and returns its rules.
    pub fn after(&mut self, current: &Rules, block: &Block) -> Result<Arc<Rules>, String> {
        self.get_or_read(block, || {
            validator::validate(current.bundle(), block)
                .map(Arc::new)
                .map_err(violation)
        })
    }

    /// Returns the rules of a config block that the caller has validated as `bundle`.
    pub(super) fn adopt(&mut self, block: &Block, bundle: Arc<Bundle>) -> Result<Arc<Rules>, String> {
        self.get_or_read(block, || Ok(bundle))
    }

    /// Returns the rules of a config block that was validated earlier.
    pub(super) fn get(&self, block: &Block) -> Option<Arc<Rules>> {
        self.rules.get(&hash(block)).map(Arc::clone)
    }

    /// Returns the block sources that a validated config block lists.
    pub(super) fn sources(&self, config: BlockNumber) -> &[usize] {
        self.sources.get(&config).map_or(&[], Vec::as_slice)
    }

    fn get_or_read(
        &mut self,
        block: &Block,
        read: impl FnOnce() -> Result<Arc<Bundle>, String>,
    ) -> Result<Arc<Rules>, String> {
        if let Some(known) = self.get(block) {
            return Ok(known);
        }
        let rules = Rules::new(read()?, false).map_err(violation)?;
        let rules = Arc::new(rules);
        self.sources
            .insert(block_number(block), listed_sources(rules.bundle()));
        self.rules.insert(hash(block), Arc::clone(&rules));
        Ok(rules)
    }
}

fn listed_sources(config: &Bundle) -> Vec<usize> {
    let listed = endpoints::sources(config, &consensus::consenters(None));
    let is_listed = |node: &usize| listed.iter().any(|source| source.address == address(*node));
    (0..NODES).filter(is_listed).collect()
}

fn hash(block: &Block) -> Hash {
    block.header.as_ref().map_or_default(header_hash)
}

pub(super) fn is_raft(rules: &Rules) -> bool {
    rules.bundle().orderer().consensus_type.kind == ETCDRAFT
}

/// Returns the consenters of a Raft channel, or an empty list for other consensus types.
pub fn consenters(rules: &Rules) -> Result<Vec<Consenter>, String> {
    if !is_raft(rules) {
        return Ok(Vec::new());
    }
    Ok(read(rules)?.consenters)
}

/// Returns the config for the core of the node with this certificate, or `None` for other consensus types.
pub fn core_config(rules: &Rules, certificate: &Bytes) -> Result<Option<ActiveConfig>, String> {
    if !is_raft(rules) {
        return Ok(None);
    }
    let raft = read(rules)?;
    Ok(Some(ActiveConfig {
        sequence: rules.bundle().sequence(),
        batch: rules.batch(),
        lists_this_node: lists(&raft.consenters, certificate),
        consenters: raft.consenters,
        options: raft.options,
    }))
}

pub(super) fn election_ticks(rules: &Rules) -> Result<u32, String> {
    Ok(read(rules)?.options.election_ticks)
}

fn read(rules: &Rules) -> Result<RaftMetadata, String> {
    let metadata = &rules.bundle().orderer().consensus_type.metadata;
    RaftMetadata::read(metadata, Severity::Commit).map_err(violation)
}

pub(super) fn lists(consenters: &[Consenter], certificate: &Bytes) -> bool {
    consenters
        .iter()
        .any(|consenter| consenter.client_tls_cert == *certificate)
}

pub(super) fn nodes_of(consenters: &[Consenter]) -> Vec<usize> {
    let owner = |consenter: &Consenter| Material::get().owner(&consenter.server_tls_cert);
    consenters.iter().filter_map(owner).collect()
}

/// One node's envelope validation against its current config.
pub struct Checks {
    rules: Arc<Rules>,
    identity: Arc<SigningIdentity>,
    nonce: AtomicU64,
    /// Enables a planted bug.
    pub(super) never_postpones: bool,
}

impl Checks {
    /// `run` keeps the nonces of different runs distinct.
    pub fn new(rules: Arc<Rules>, identity: Arc<SigningIdentity>, run: u64) -> Self {
        let nonce = AtomicU64::new(run << 32);
        Self {
            rules,
            identity,
            nonce,
            never_postpones: false,
        }
    }

    pub fn rules(&self) -> &Arc<Rules> {
        &self.rules
    }

    pub fn set_rules(&mut self, rules: Arc<Rules>) {
        self.rules = rules;
    }

    /// Builds the CONFIG envelope for a config update.
    pub(super) fn propose(&self, update: Bytes, members: &Members) -> Result<ValidEnvelope, ProcessError> {
        match processor::process(update, |_| Some(Arc::clone(&self.rules)), Material::now())? {
            Verdict::Ready(_) => Err(ProcessError::NoLastUpdate),
            Verdict::Update(update) => update.propose(&Proposer {
                identity: &self.identity,
                consenters: &consensus::consenters(None),
                nonce: nonce_of(self.nonce.fetch_add(1, Ordering::Relaxed)),
                members,
                now: Material::now(),
            }),
        }
    }
}

fn refused(error: &ProcessError) -> RevalidateError {
    RevalidateError {
        reason: error.to_string(),
    }
}

impl Revalidate for Checks {
    fn config_seq(&self) -> ConfigSeq {
        self.rules.bundle().sequence()
    }

    /// Like a real node, checks everything except the signature, which no config affects.
    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        let opened = processor::open(envelope.entry().clone());
        let checked = opened.and_then(|opened| self.rules.prepare(opened, Material::now()));
        checked.map(drop).map_err(|error| refused(&error))
    }

    fn postpones(&self, envelope: &Envelope, kind: SubmissionKind) -> bool {
        !self.never_postpones && self.rules.postpones(envelope, kind)
    }

    fn revalidate_config(&self, envelope: &Envelope, members: &Members) -> Result<Envelope, RevalidateError> {
        let update = config_update::last_update(envelope).map_err(|error| refused(&error))?;
        let checked = self.propose(update, members).map_err(|error| refused(&error))?;
        Ok(checked.envelope)
    }
}
