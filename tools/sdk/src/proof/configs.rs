//! The verified configs of a proof, and the orderers' signatures that each config accepts.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use configtx::block_verify::verify_signatures;
use configtx::keys::BLOCK_VALIDATION_PATH;
use configtx::tree::Key;
use configtx::{Bundle, validator};
use identity::{Certificate, Identity};
use node_api::statement::Statement;
use prost::Message as _;
use protos::BlockNumber;
use protos::block::{self, Hash};
use protos::wire::common::{Block, BlockHeader, IdentifierHeader, MetadataSignature, SignatureHeader};
use protos::wire::msp::SerializedIdentity;

use super::format::{ConfigRecord, Signature};
use super::{ProofError, invalid};
use crate::verify::keys_for_proof;

/// Distinct orderers whose signatures are sufficient under one config.
#[derive(Clone)]
pub(super) struct Witnesses {
    pub(super) orderers: Vec<Arc<Identity>>,
    pub(super) config: Arc<Bundle>,
}

#[derive(Clone)]
pub(super) struct VerifiedConfig {
    pub(super) number: u64,
    pub(super) hash: Hash,
    pub(super) bundle: Arc<Bundle>,
    /// The orderers that signed the config block.
    pub(super) witnesses: Witnesses,
    /// False if one orderer's key could have made the config without any administrator.
    pub(super) may_end_proof: bool,
}

impl Witnesses {
    pub(super) fn have_signature_quorum(&self) -> bool {
        self.config.orderer().has_signature_quorum()
    }

    pub(super) fn lack_orderer_role(&self) -> bool {
        let has_role = |orderer: &Arc<Identity>| orderer.has_orderer_ou() == Some(true);
        !self.have_signature_quorum() && !self.orderers.is_empty() && !self.orderers.iter().any(has_role)
    }
}

impl VerifiedConfig {
    pub(super) fn trusted(record: &ConfigRecord) -> Result<Self, ProofError> {
        let bundle = Arc::new(Bundle::from_block(&config_block(record)?).map_err(invalid)?);
        Ok(Self {
            number: record.number,
            hash: record.hash(),
            witnesses: Witnesses {
                orderers: Vec::new(),
                config: Arc::clone(&bundle),
            },
            bundle,
            may_end_proof: true,
        })
    }

    /// Verifies the config that follows this one.
    pub(super) fn successor(&self, record: &ConfigRecord) -> Result<Self, ProofError> {
        let (number, header) = (record.number, record.header());
        if number <= self.number {
            return Err(invalid(format!("config block {number} is out of order")));
        }
        let witnesses = self.block_witnesses(&header, number, &record.value, &record.signatures)?;
        let bundle = validator::validate(&self.bundle, &config_block(record)?)
            .map_err(|error| invalid(format!("config block {number}: {error}")))?;
        // An update that writes only orphans needs no signature. A faulty BFT leader can get one committed.
        let may_end_proof = self.has_signature_quorum() || !versions(&bundle).eq(versions(&self.bundle));
        Ok(Self {
            number,
            may_end_proof,
            hash: block::header_hash(&header),
            bundle: Arc::new(bundle),
            witnesses,
        })
    }

    pub(super) fn has_signature_quorum(&self) -> bool {
        self.bundle.orderer().has_signature_quorum()
    }

    pub(super) fn statements_needed(&self) -> usize {
        keys_for_proof(&self.bundle)
    }

    pub(super) fn statement_witnesses(
        &self,
        statement: &Statement,
        signatures: &[Signature],
    ) -> Result<Witnesses, ProofError> {
        let signers = signatures.iter().map(|one| self.statement_signer(statement, one));
        let witnesses = self.witnesses(signers, "the statement")?;
        let (found, needed) = (witnesses.orderers.len(), self.statements_needed());
        if found < needed {
            return Err(invalid(format!(
                "the statement has {found} of the {needed} required signatures"
            )));
        }
        Ok(witnesses)
    }

    /// Verifies the signatures of a block, whose signed `value` must name `last_config`.
    pub(super) fn block_witnesses(
        &self,
        header: &BlockHeader,
        last_config: u64,
        value: &Bytes,
        signatures: &[Signature],
    ) -> Result<Witnesses, ProofError> {
        let mut block = Block {
            header: Some(header.clone()),
            ..Block::default()
        };
        let slot = signatures.iter().map(|one| self.to_metadata(one)).collect();
        block::set_signatures(&mut block, BlockNumber(last_config), value.clone(), slot);
        verify_signatures(&block, &self.bundle).map_err(invalid)?;
        let name = format!("block {}", header.number);
        // The signed bytes do not mark the end of the value, which could be moved to the start of every header.
        if !signatures.iter().any(|one| self.is_canonical(&one.signer)) {
            return Err(invalid(format!("no signature of {name} has a canonical header")));
        }
        if block::last_config(&block) != Ok(BlockNumber(last_config)) {
            return Err(invalid(format!(
                "{name} does not name config block {last_config}"
            )));
        }
        let signers = signatures.iter().map(|one| self.block_signer(header, value, one));
        self.witnesses(signers, &name)
    }

    fn is_canonical(&self, header: &[u8]) -> bool {
        let encoded = if self.has_signature_quorum() {
            IdentifierHeader::decode(header).map(|header| header.encode_to_vec())
        } else {
            SignatureHeader::decode(header).map(|header| header.encode_to_vec())
        };
        encoded.is_ok_and(|encoded| encoded == header)
    }

    /// Under BFT, only signatures by consenter ID count, because the same keys may sign the blocks of a Raft channel.
    fn to_metadata(&self, signature: &Signature) -> MetadataSignature {
        let signer_if = |is_used| {
            if is_used {
                signature.signer.clone()
            } else {
                Bytes::new()
            }
        };
        MetadataSignature {
            signature_header: signer_if(!self.has_signature_quorum()),
            identifier_header: signer_if(self.has_signature_quorum()),
            signature: signature.value.clone(),
        }
    }

    /// Requires that there are signatures, and that all are valid and made with different keys.
    fn witnesses(
        &self,
        signers: impl Iterator<Item = Option<Arc<Identity>>>,
        object: &str,
    ) -> Result<Witnesses, ProofError> {
        let mut keys = SeenKeys::default();
        let orderers: Option<Vec<_>> = signers
            .map(|signer| signer.filter(|signer| keys.insert(signer)))
            .collect();
        let orderers = orderers.filter(|orderers| !orderers.is_empty()).ok_or_else(|| {
            invalid(format!(
                "a signature of {object} is missing, repeated, wrong, or not from an orderer of config block {}",
                self.number
            ))
        })?;
        Ok(Witnesses {
            orderers,
            config: Arc::clone(&self.bundle),
        })
    }

    /// Returns the orderer that made a valid signature of the statement.
    pub(super) fn statement_signer(
        &self,
        statement: &Statement,
        signature: &Signature,
    ) -> Option<Arc<Identity>> {
        let orderer = if self.has_signature_quorum() {
            self.consenter_with_key(&signature.signer)?
        } else {
            let orderer = self.node(&signature.signer)?;
            let policy = self.bundle.policy(BLOCK_VALIDATION_PATH)?;
            policy.evaluate_identities(std::slice::from_ref(&orderer)).ok()?;
            orderer
        };
        let time = signature.time();
        let message = Statement { time, ..*statement }.signed_bytes(&signature.signer);
        has_signed(&orderer, &message, signature).then_some(orderer)
    }

    /// Returns the orderer that made a valid signature of the block.
    pub(super) fn block_signer(
        &self,
        header: &BlockHeader,
        value: &[u8],
        signature: &Signature,
    ) -> Option<Arc<Identity>> {
        let orderer = if self.has_signature_quorum() {
            let named = IdentifierHeader::decode(signature.signer.clone()).ok()?;
            let mut entries = self.bundle.roster().entries().iter();
            entries
                .find(|entry| entry.consenter.id == named.identifier)?
                .witness
                .clone()?
        } else {
            self.node(&SignatureHeader::decode(signature.signer.clone()).ok()?.creator)?
        };
        let message = block::signed_bytes(value, &signature.signer, header);
        has_signed(&orderer, &message, signature).then_some(orderer)
    }

    /// Compares keys, because a node may have renewed the certificate that the config lists.
    fn consenter_with_key(&self, serialized: &[u8]) -> Option<Arc<Identity>> {
        let certificate =
            Certificate::from_pem(&SerializedIdentity::decode(serialized).ok()?.id_bytes).ok()?;
        let entries = self.bundle.roster().entries().iter();
        entries
            .filter_map(|entry| entry.witness.clone())
            .find(|orderer| orderer.public_key().as_bytes() == certificate.public_key().as_bytes())
    }

    /// Returns a valid member of an orderer organisation, unless its MSP shows that it is not an orderer. The roster has
    /// no signing keys for Raft and solo, and the default `BlockValidation` policy also accepts users.
    fn node(&self, serialized: &[u8]) -> Option<Arc<Identity>> {
        let identity = self.bundle.identify(serialized).ok()?;
        let mut organizations = self.bundle.orderer().organizations.values();
        let is_listed = organizations.any(|organization| organization.msp_id == identity.msp_id());
        if !is_listed || identity.validate().is_err() || identity.has_orderer_ou() == Some(false) {
            return None;
        }
        Some(identity)
    }
}

fn config_block(record: &ConfigRecord) -> Result<Block, ProofError> {
    let block = record.block();
    block
        .data
        .iter()
        .try_for_each(block::check_well_formed)
        .map_err(|error| invalid(format!("config block {} is malformed: {error}", record.number)))?;
    Ok(block)
}

fn versions(config: &Bundle) -> impl Iterator<Item = (&Key, u64)> {
    config.tree().iter().map(|(key, element)| (key, element.version))
}

fn has_signed(orderer: &Identity, message: &[u8], signature: &Signature) -> bool {
    let is_padded =
        orderer.public_key().algorithm().is_ecdsa() && signature.unpadded().as_ref() != Some(signature);
    !is_padded && orderer.verify(message, &signature.value)
}

/// Counts each key once, whichever certificate or address it comes with.
#[derive(Default)]
pub(super) struct SeenKeys(BTreeSet<Vec<u8>>);

impl SeenKeys {
    /// Returns whether the key is new.
    pub(super) fn insert(&mut self, signer: &Identity) -> bool {
        self.0.insert(signer.public_key().as_bytes().to_vec())
    }
}
