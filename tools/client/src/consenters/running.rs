//! Compares consenter entries with the keys of running nodes.
//!
//! A node's admin listener reports all its certificates. If the admin listener is unavailable, a TLS handshake provides
//! the server certificate, and on a Raft channel the signature of a block provides the enrolment certificate, since
//! each node signs its own copy.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use configtx::Bundle;
use configtx::keys::BLOCK_VALIDATION_PATH;
use configtx::policy::PolicyError;
use configtx::validator::consenters::{
    self, ConsenterError, Problem, address, check_identity, entries, has_same_key, quorum,
};
use futures::future::join_all;
use identity::{Certificate, TlsAuthorities};
use node_api::participation::keys::KeyStatus;
use prost::Message as _;
use protos::block::{SLOT_SIGNATURES, metadata};
use protos::wire::common::{Consenter, SignatureHeader};
use protos::wire::msp::SerializedIdentity;
use protos::{BlockNumber, SealedBlock};
use sdk::connection::Target;
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use sdk::tls::ClientTls;
use tokio::time::timeout;

use super::{UpdateError, is_bft_tls_fault};
use crate::config_edit::bft_consenter::Enrolment;
use crate::crypto::pem_block;
use crate::diagnostics::channel::authorities;
use crate::diagnostics::dial::dial;
use crate::removal;
use crate::status::NodeAccess;

/// A node that does not respond within this time counts as unreachable.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The nodes that could be reached.
#[derive(Clone, Debug, Default)]
pub struct RunningNodes(pub(super) Vec<RunningNode>);

/// A node that could be reached.
#[derive(Clone, Debug, Default)]
pub struct RunningNode {
    /// The node's addresses. Never empty.
    pub(super) addresses: Vec<String>,
    /// The addresses that were listed together with the node's admin listener, but did not respond when dialled.
    pub(super) unreachable: Vec<String>,
    /// The node's TLS server certificates in PEM: the certificate in use, and any new certificate in the node's files.
    pub(super) servers: Vec<Bytes>,
    pub(super) enrolment: Option<Enrolment>,
    /// The key status reported by the node's admin listener.
    pub(super) keys: Option<KeyStatus>,
    pub(super) serves_blocks: bool,
}

/// An entry whose key does not match that of the node at its address.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error(
    "the node at {} does not use the keys in its consenter entry: the entry has {}",
    address(entry),
    describe(certificate, owner.as_deref())
)]
#[non_exhaustive]
pub struct Mismatch {
    /// The entry.
    pub entry: Consenter,
    /// Which of the entry's certificates differs.
    pub certificate: &'static str,
    /// Address of another node that has this certificate's key.
    pub owner: Option<String>,
}

fn describe(certificate: &str, owner: Option<&str>) -> String {
    match owner {
        Some(owner) => format!("the {certificate} certificate of the node at {owner}"),
        None => format!("a different {certificate} key from the one that the node uses"),
    }
}

impl RunningNode {
    /// Returns the node's enrolment certificate, if known.
    pub fn enrolment(&self) -> Option<&Enrolment> {
        self.enrolment.as_ref()
    }

    /// Returns the key status reported by the node's admin listener, if the listener responded.
    pub fn keys(&self) -> Option<&KeyStatus> {
        self.keys.as_ref()
    }

    /// Whether the node delivered the block that [`RunningNodes::read_signers`] requested.
    pub fn serves_blocks(&self) -> bool {
        self.serves_blocks
    }

    pub(super) fn from_keys(address: &str, keys: KeyStatus) -> Self {
        let newest = keys.tls.as_ref().map(|tls| &tls.server);
        let servers = keys.server_in_use.iter().chain(newest);
        Self {
            addresses: vec![address.to_owned()],
            unreachable: Vec::new(),
            servers: servers.cloned().map(Bytes::from).collect(),
            enrolment: Some(Enrolment {
                msp_id: keys.msp_id.clone(),
                certificate: keys.enrolment.clone().into(),
            }),
            keys: Some(keys),
            serves_blocks: false,
        }
    }

    fn has_server_key(&self, pem: &[u8]) -> bool {
        self.servers.iter().any(|own| has_same_key(own, pem))
    }

    fn has_enrolment_key(&self, pem: &[u8]) -> bool {
        let own = self.enrolment.as_ref();
        own.is_some_and(|own| has_same_key(&own.certificate, pem))
    }

    /// Whether the node is known not to have this enrolment key. During a key rotation the node does not report the key
    /// in use, so the result is false.
    fn lacks_enrolment_key(&self, pem: &[u8]) -> bool {
        let is_rotating = self.keys.as_ref().is_some_and(|keys| keys.has_new_enrolment_key);
        self.enrolment.is_some() && !is_rotating && !self.has_enrolment_key(pem)
    }

    /// Whether the enrolment certificate is from a block that the node has fetched from another organisation's node. A
    /// node that has just joined has no other blocks.
    fn has_foreign_enrolment(&self, config: &Bundle) -> bool {
        let server = self
            .servers
            .first()
            .and_then(|pem| Certificate::from_pem(pem).ok());
        let (None, Some(enrolment), Some(server)) = (&self.keys, &self.enrolment, server) else {
            return false;
        };
        let issuers = config
            .msps()
            .msps()
            .filter(|msp| removal::tls_issuer(msp, &server).is_some());
        let owners: Vec<_> = issuers.map(|msp| msp.name().to_owned()).collect();
        !owners.is_empty() && !owners.contains(&enrolment.msp_id)
    }

    fn lacks_client_key(&self, pem: &[u8]) -> bool {
        let keys = self.keys.as_ref().filter(|keys| !keys.has_new_tls_key);
        let tls = keys.and_then(|keys| keys.tls.as_ref());
        tls.is_some_and(|tls| !has_same_key(tls.client.as_bytes(), pem))
    }
}

impl RunningNodes {
    /// Asks the admin listeners of `nodes` for their keys.
    pub async fn ask(nodes: &[NodeAccess]) -> Self {
        let asked = join_all(nodes.iter().map(query)).await;
        Self(asked.into_iter().flatten().collect())
    }

    /// Adds the listeners at `addresses` that present a TLS certificate which is valid in `config`.
    pub async fn dial(&mut self, addresses: &[String], config: &Bundle, tls: &ClientTls) {
        let cas = authorities(config);
        let dialled = addresses.iter().map(|address| presented(address, tls, &cas));
        let found: Vec<_> = join_all(dialled).await.into_iter().flatten().collect();
        for node in &mut self.0 {
            let has_failed =
                |own: &&String| addresses.contains(own) && found.iter().all(|(at, _)| at != *own);
            node.unreachable = node.addresses.iter().filter(has_failed).cloned().collect();
        }
        for (address, pem) in found {
            if self.at(&address).is_some() {
                continue;
            }
            match self.with_server_key(&pem) {
                Some(index) => self.0[index].addresses.push(address),
                None => self.0.push(RunningNode {
                    addresses: vec![address],
                    servers: vec![pem],
                    ..RunningNode::default()
                }),
            }
        }
    }

    /// Reads the missing enrolment certificates from each node's copy of block `number` of a Raft channel.
    pub async fn read_signers(
        &mut self,
        tls: Option<&ClientTls>,
        signer: &EnvelopeSigner,
        number: BlockNumber,
    ) {
        let unknown = self.0.iter_mut().filter(|node| node.keys.is_none());
        join_all(unknown.map(|node| read_signer(node, tls, signer, number))).await;
    }

    /// Returns the node at the entry's address, or else the node with the entry's TLS key, because the address may be
    /// unreachable from this host.
    pub fn of(&self, entry: &Consenter) -> Option<&RunningNode> {
        let by_key = || Some(&self.0[self.with_server_key(&entry.server_tls_cert)?]);
        self.at(&address(entry)).or_else(by_key)
    }

    /// Returns the entries of `config` that do not match the keys of their nodes.
    pub fn mismatches(&self, config: &Bundle) -> Vec<Mismatch> {
        let is_bft = config.orderer().is_bft();
        let entries = entries(config).into_iter();
        entries.filter_map(|entry| self.mismatch(entry, is_bft)).collect()
    }

    /// Checks the consenters in an update from `old` to `new`, and returns warnings.
    ///
    /// An existing consenter may get a key that its node does not have yet, since the config can be updated before the
    /// node. The update is rejected if the key belongs to another node, or if the mismatched entries would leave the
    /// channel without a quorum.
    pub fn check_update(&self, old: &Bundle, new: &Bundle) -> Result<Vec<String>, UpdateError> {
        let before = entries(old);
        let mismatches = self.mismatches(new);
        let is_same_type = old.orderer().consensus_type.kind == new.orderer().consensus_type.kind;
        let has_no_quorum = mismatches.len() > 1 && entries(new).len() - mismatches.len() < quorum(new);
        let mut warnings = Vec::new();
        for mismatch in mismatches {
            if before.contains(&mismatch.entry) {
                continue;
            }
            let has_address = |known: &Consenter| address(known) == address(&mismatch.entry);
            let is_rotation = is_same_type && before.iter().any(has_address) && mismatch.owner.is_none();
            if has_no_quorum || !is_rotation {
                return Err(UpdateError::Mismatch(Box::new(mismatch)));
            }
            warnings.push(format!(
                "{mismatch}. The node counts as failed until it is restarted with that key"
            ));
        }
        self.check_renewed_tls(old, new)?;
        warnings.extend(self.check_addresses(old, new)?);
        warnings.extend(self.check_signers(old, new)?);
        Ok(warnings)
    }

    /// Finds new addresses at which running nodes do not respond. The update is rejected if the quorum depends on these
    /// nodes, because no later update could correct the addresses.
    fn check_addresses(&self, old: &Bundle, new: &Bundle) -> Result<Vec<String>, UpdateError> {
        let (before, after) = (entries(old), entries(new));
        let is_reached = |entry: &&Consenter| {
            let address = address(entry);
            self.at(&address)
                .is_some_and(|node| !node.unreachable.contains(&address))
        };
        let is_elsewhere = |entry: &&Consenter| !is_reached(entry) && self.of(entry).is_some();
        // If the existing consenters are unreachable from this host too, an unreachable new address is inconclusive.
        let reaches_existing = before.is_empty() || before.iter().any(|entry| is_reached(&entry));
        if !reaches_existing || before.iter().any(|entry| is_elsewhere(&entry)) {
            return Ok(Vec::new());
        }
        let mut errors = after
            .iter()
            .filter(is_elsewhere)
            .map(|entry| UpdateError::Address {
                given: address(entry),
            });
        let has_quorum = after.len() == 1 || after.iter().filter(is_reached).count() >= quorum(new);
        if !has_quorum && let Some(error) = errors.next() {
            return Err(error);
        }
        Ok(errors.map(|error| error.to_string()).collect())
    }

    /// A BFT entry may keep a TLS certificate that the update invalidates, if its node uses a valid one.
    fn check_renewed_tls(&self, old: &Bundle, new: &Bundle) -> Result<(), UpdateError> {
        let now = SystemTime::now();
        for fault in consenters::check_update(old, new, now).unwrap_or_default() {
            let cas = TlsAuthorities::new(new.msps().msp(&fault.entry.msp_id));
            let in_use = self.of(&fault.entry).and_then(|node| node.servers.first());
            let is_renewed = in_use.is_some_and(|pem| cas.check(pem, now).is_ok());
            if is_bft_tls_fault(new, &fault) && !is_renewed {
                return Err(ConsenterError::Invalid(Box::new(fault)).into());
            }
        }
        Ok(())
    }

    /// Checks that the channel would accept the nodes' block signatures. Raft and solo configs do not list enrolment
    /// certificates, but peers use these certificates to verify blocks.
    fn check_signers(&self, old: &Bundle, new: &Bundle) -> Result<Vec<String>, UpdateError> {
        if new.orderer().is_bft() {
            return Ok(Vec::new());
        }
        let (before, after) = (self.consenters_of(old), self.consenters_of(new));
        let mut warnings = Vec::new();
        for node in after {
            let Some(enrolment) = &node.enrolment else {
                continue;
            };
            let Err(problem) = check_signer(new, enrolment) else {
                continue;
            };
            let is_new = before.iter().all(|known| known.addresses != node.addresses);
            let is_leaving = removal::is_in_progress(new, &enrolment.msp_id);
            if !is_new
                && (is_leaving || node.has_foreign_enrolment(old) || check_signer(old, enrolment).is_err())
            {
                continue;
            }
            let is_tolerated = problem.is_revocation() && !is_new;
            let error = UpdateError::Signer {
                address: node.addresses[0].clone(),
                problem: Box::new(problem),
            };
            if !is_tolerated {
                return Err(error);
            }
            warnings.push(format!(
                "{error}. Restart the node with a new enrolment certificate"
            ));
        }
        Ok(warnings)
    }

    /// Counts the consenters of `config`, except for Raft and solo nodes whose block signatures it is known to reject.
    pub fn possible_signers(&self, config: &Bundle) -> usize {
        let enrolments = self
            .consenters_of(config)
            .into_iter()
            .filter(|node| !node.has_foreign_enrolment(config))
            .filter_map(RunningNode::enrolment);
        let rejected =
            enrolments.filter(|one| !config.orderer().is_bft() && check_signer(config, one).is_err());
        entries(config).len().max(1).saturating_sub(rejected.count())
    }

    /// Returns the running nodes of the consenter entries or, for a solo channel, the nodes at the channel's endpoints.
    fn consenters_of(&self, config: &Bundle) -> Vec<&RunningNode> {
        let entries = entries(config);
        if !entries.is_empty() {
            return entries.iter().filter_map(|entry| self.of(entry)).collect();
        }
        let organisations = config.orderer().organizations.values();
        let endpoints = organisations.flat_map(|org| &org.endpoints);
        endpoints.filter_map(|endpoint| self.at(endpoint)).collect()
    }

    /// BFT members recognise each other by their enrolment keys, Raft members by their TLS keys.
    fn mismatch(&self, entry: Consenter, is_bft: bool) -> Option<Mismatch> {
        let node = self.of(&entry)?;
        let mut nodes = self.0.iter();
        let (certificate, owner) = if is_bft {
            if !node.lacks_enrolment_key(&entry.identity) {
                return None;
            }
            let owner = nodes.find(|node| node.has_enrolment_key(&entry.identity));
            ("enrolment", owner)
        } else if !node.has_server_key(&entry.server_tls_cert) {
            let owner = nodes.find(|node| node.has_server_key(&entry.server_tls_cert));
            ("TLS server", owner)
        } else if node.lacks_client_key(&entry.client_tls_cert) {
            ("TLS client", None)
        } else {
            return None;
        };
        Some(Mismatch {
            owner: owner.map(|owner| owner.addresses[0].clone()),
            entry,
            certificate,
        })
    }

    fn at(&self, address: &str) -> Option<&RunningNode> {
        let mut nodes = self.0.iter();
        nodes.find(|node| node.addresses.iter().any(|own| own == address))
    }

    /// Returns the index of the node with this key if there is exactly one. Members of BFT channels may share a TLS
    /// certificate.
    fn with_server_key(&self, pem: &[u8]) -> Option<usize> {
        let mut found = (0..self.0.len()).filter(|index| self.0[*index].has_server_key(pem));
        found.next().filter(|_| found.next().is_none())
    }
}

/// On Raft and solo channels, one node's signature must satisfy the policy for blocks.
fn check_signer(config: &Bundle, enrolment: &Enrolment) -> Result<(), Problem> {
    check_identity(config, &enrolment.msp_id, &enrolment.certificate)?;
    let serialized = SerializedIdentity {
        mspid: enrolment.msp_id.clone(),
        id_bytes: enrolment.certificate.clone(),
    };
    let identity = config.identify(&serialized.encode_to_vec());
    let identities = [identity.map_err(Problem::Identity)?];
    let verdict = match config.policy(BLOCK_VALIDATION_PATH) {
        Some(policy) => policy.evaluate_identities(&identities),
        None => Err(PolicyError::Unknown {
            policy: BLOCK_VALIDATION_PATH.to_owned(),
        }),
    };
    verdict.map_err(Problem::NotWriter)
}

async fn query(node: &NodeAccess) -> Option<RunningNode> {
    let keys = timeout(TIMEOUT, node.admin.as_ref()?.keys()).await.ok()?.ok()?;
    Some(RunningNode::from_keys(&node.name, keys))
}

/// Returns the address with the certificate (PEM) that its listener presents, if that certificate is valid under
/// `cas`.
async fn presented(address: &str, tls: &ClientTls, cas: &[Vec<u8>]) -> Option<(String, Bytes)> {
    let shown = dial(&address.parse().ok()?, tls, cas).await.ok()?;
    shown.verdict.ok()?;
    let pem = pem_block("CERTIFICATE", &shown.certificate);
    Some((address.to_owned(), pem.into()))
}

async fn read_signer(
    node: &mut RunningNode,
    tls: Option<&ClientTls>,
    signer: &EnvelopeSigner,
    number: BlockNumber,
) {
    for address in &node.addresses {
        if let Ok(Some(block)) = timeout(TIMEOUT, fetch(address, tls, signer, number)).await {
            node.serves_blocks = true;
            node.enrolment = signer_of(&block);
            return;
        }
    }
}

/// Fetches a block, waiting for it if the node does not have it yet.
async fn fetch(
    address: &str,
    tls: Option<&ClientTls>,
    signer: &EnvelopeSigner,
    number: BlockNumber,
) -> Option<SealedBlock> {
    let target = Target {
        address: address.parse().ok()?,
        tls: tls.cloned(),
    };
    let connection = target.connect().await.ok()?;
    let seek = Seek {
        best_effort: true,
        ..Seek::range(Position::Number(number), Position::Number(number))
    };
    let mut stream = DeliverStream::new(&connection, signer.clone(), seek, Resume::NEVER);
    stream.next().await.ok()?
}

fn signer_of(block: &SealedBlock) -> Option<Enrolment> {
    let slot = metadata(&block.decode().ok()?, SLOT_SIGNATURES).ok()?;
    let header = SignatureHeader::decode(slot.signatures.first()?.signature_header.clone()).ok()?;
    let creator = SerializedIdentity::decode(header.creator).ok()?;
    (!creator.mspid.is_empty()).then_some(Enrolment {
        msp_id: creator.mspid,
        certificate: creator.id_bytes,
    })
}
