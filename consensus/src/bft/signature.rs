//! Signatures of members over blocks and view data (`docs/spec/bft.md` §1.3, §3.5).

use std::collections::BTreeMap;

use bytes::Bytes;
use configtx::bft;
use prost::Message;
use protos::der::{self, OCTET_STRING, Reader, SEQUENCE};
use protos::wire::common::{IdentifierHeader, MetadataSignature};
use protos::wire::smartbftprotos::{Proposal, Signature, SignedViewData, ViewData};
use protos::{BlockTime, ConsenterId};

use crate::bft::options::BftConfig;
use crate::bft::proposal::{self, Decision};
use crate::support::Keys;

/// Why a block signature or signed view data is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    #[error("block signature is from consenter {0}, not from the sender")]
    NotFromSender(u64),
    #[error("cannot decode the signed parts of the block signature")]
    Malformed,
    #[error("the signer id in the block signature does not match the sender")]
    SignerMismatch,
    #[error("block signature is for a different block")]
    WrongBlock,
    #[error("signer {0} is not a member")]
    NotMember(ConsenterId),
    #[error("signature of consenter {0} is not valid")]
    Invalid(ConsenterId),
    #[error("cannot decode view data: {0}")]
    ViewData(#[from] prost::DecodeError),
}

/// Signs the block for a proposal. `nonce` must be unique for each signature. Returns `None` if the HSM fails.
///
/// The proposal must have been validated; otherwise the signature is meaningless.
pub fn sign_block(
    proposal: &Proposal,
    own: ConsenterId,
    nonce: [u8; 24],
    keys: &dyn Keys,
) -> Option<Signature> {
    sign_block_at(proposal, own, nonce, None, keys)
}

/// Like [`sign_block`], with a time in the signature.
pub fn sign_block_at(
    proposal: &Proposal,
    own: ConsenterId,
    nonce: [u8; 24],
    time: Option<BlockTime>,
    keys: &dyn Keys,
) -> Option<Signature> {
    let header = IdentifierHeader {
        // Consenter ids in a config are 32-bit.
        identifier: u32::try_from(own.0).unwrap_or(u32::MAX),
        nonce: protos::block_time::nonce(&nonce, time),
    };
    let signed = SignedMessage {
        identifier_header: header.encode_to_vec().into(),
        block_header: proposal.header.clone(),
        orderer_metadata: proposal::signed_value(proposal).unwrap_or_default(),
    };
    Some(Signature {
        signer: own.0,
        value: keys.try_sign(&signed.message())?,
        msg: signed.encode(),
    })
}

/// Checks the signature of a Commit, or of a last decision.
pub fn check_block_signature(
    signature: &Signature,
    sender: ConsenterId,
    proposal: &Proposal,
    config: &BftConfig,
    keys: &dyn Keys,
) -> Result<(), SignatureError> {
    let signer = signature.signer;
    if signer != sender.0 {
        return Err(SignatureError::NotFromSender(signer));
    }
    let covered = SignedMessage::read(&signature.msg).ok_or(SignatureError::Malformed)?;
    if covered.identifier() != Some(signer) {
        return Err(SignatureError::SignerMismatch);
    }
    let covers_proposal = covered.block_header == proposal.header
        && proposal::signed_value(proposal).is_ok_and(|value| value == covered.orderer_metadata);
    if !covers_proposal {
        return Err(SignatureError::WrongBlock);
    }
    check(sender, &covered.message(), &signature.value, config, keys)
}

/// Returns the view that a block signature was created for, if its nonce encodes one.
pub(super) fn signed_view(signature: &Signature) -> Option<u64> {
    bft::signed_view(&nonce(signature)?)
}

/// Returns the time in a block signature, if its nonce encodes one.
pub(super) fn signed_time(signature: &Signature) -> Option<BlockTime> {
    BlockTime::from_nonce(&nonce(signature)?)
}

fn nonce(signature: &Signature) -> Option<Bytes> {
    let header = SignedMessage::read(&signature.msg)?.identifier_header;
    Some(IdentifierHeader::decode(header).ok()?.nonce)
}

/// The field that version 2 of the protocol adds to the signed `OrdererBlockMetadata`.
#[derive(Message)]
struct CommitView {
    #[prost(uint64, optional, tag = "3")]
    view: Option<u64>,
}

/// Whether a serialized `OrdererBlockMetadata` was signed under version 2 of the protocol.
pub(crate) fn has_commit_view(orderer_metadata: &[u8]) -> bool {
    CommitView::decode(orderer_metadata).is_ok_and(|signed| signed.view.is_some())
}

/// Returns the serialized `OrdererBlockMetadata` that a block signature covers.
pub(crate) fn signed_metadata(signature: &Signature) -> Option<Bytes> {
    Some(SignedMessage::read(&signature.msg)?.orderer_metadata)
}

/// Whether two block signatures cover the same header and metadata.
pub(super) fn signs_same_block(one: &Signature, other: &Signature) -> bool {
    let block = |signature: &Signature| {
        SignedMessage::read(&signature.msg).map(|signed| (signed.block_header, signed.orderer_metadata))
    };
    block(one).is_some_and(|one| Some(one) == block(other))
}

/// Counts the distinct members with a valid signature in a decision. Only signatures created for the same view count
/// together.
pub fn distinct_valid(decision: &Decision, config: &BftConfig, keys: &dyn Keys) -> usize {
    let mut signers = BTreeMap::new();
    for signature in &decision.signatures {
        let signer = ConsenterId(signature.signer);
        if !signers.contains_key(&signer)
            && check_block_signature(signature, signer, &decision.proposal, config, keys).is_ok()
        {
            signers.insert(signer, signed_view(signature));
        }
    }
    let views: Vec<_> = signers.into_values().collect();
    let together = bft::proof_sets(&views);
    together.iter().map(Vec::len).max().unwrap_or(0)
}

/// Signs view data. Returns `None` if the HSM fails.
pub fn sign_view_data(data: &ViewData, own: ConsenterId, keys: &dyn Keys) -> Option<SignedViewData> {
    let raw_view_data = Bytes::from(data.encode_to_vec());
    Some(SignedViewData {
        signer: own.0,
        signature: keys.try_sign(&raw_view_data)?,
        raw_view_data,
    })
}

/// Checks that view data is signed by the member that it names, and decodes it.
pub fn check_view_data(
    signed: &SignedViewData,
    config: &BftConfig,
    keys: &dyn Keys,
) -> Result<ViewData, SignatureError> {
    check(
        ConsenterId(signed.signer),
        &signed.raw_view_data,
        &signed.signature,
        config,
        keys,
    )?;
    read_view_data(signed)
}

/// Decodes view data without verifying its signature.
pub(super) fn read_view_data(signed: &SignedViewData) -> Result<ViewData, SignatureError> {
    Ok(ViewData::decode(signed.raw_view_data.clone())?)
}

fn check(
    signer: ConsenterId,
    message: &[u8],
    signature: &[u8],
    config: &BftConfig,
    keys: &dyn Keys,
) -> Result<(), SignatureError> {
    let identity = config.member(signer).and_then(|member| member.identity.as_ref());
    let identity = identity.ok_or(SignatureError::NotMember(signer))?;
    if keys.verify(identity, message, signature) {
        Ok(())
    } else {
        Err(SignatureError::Invalid(signer))
    }
}

/// Converts a block signature to its stored form. Returns `None` if it cannot be decoded.
pub(super) fn to_stored(signature: &Signature) -> Option<MetadataSignature> {
    Some(MetadataSignature {
        signature_header: Bytes::new(),
        signature: signature.value.clone(),
        identifier_header: SignedMessage::read(&signature.msg)?.identifier_header,
    })
}

/// The inverse of `to_stored`, given the block's header and the signed value of its slot 0.
pub(super) fn from_stored(
    stored: MetadataSignature,
    block_header: &Bytes,
    orderer_metadata: &Bytes,
) -> Option<Signature> {
    let signed = SignedMessage {
        identifier_header: stored.identifier_header,
        block_header: block_header.clone(),
        orderer_metadata: orderer_metadata.clone(),
    };
    Some(Signature {
        signer: signed.identifier()?,
        value: stored.signature,
        msg: signed.encode(),
    })
}

/// The data that a block signature covers: `Signature.msg`.
struct SignedMessage {
    identifier_header: Bytes,
    /// The DER-encoded block header.
    block_header: Bytes,
    orderer_metadata: Bytes,
}

impl SignedMessage {
    fn read(encoded: &Bytes) -> Option<Self> {
        let mut whole = Reader::new(encoded);
        let mut fields = whole.sequence()?;
        let mut field = || fields.read(OCTET_STRING).map(|field| encoded.slice_ref(field));
        let signed = Self {
            identifier_header: field()?,
            block_header: field()?,
            orderer_metadata: field()?,
        };
        (fields.is_empty() && whole.is_empty()).then_some(signed)
    }

    fn encode(&self) -> Bytes {
        let fields = [
            &self.identifier_header,
            &self.block_header,
            &self.orderer_metadata,
        ];
        let fields = fields.map(|field| der::encode(OCTET_STRING, &[field]));
        der::encode(SEQUENCE, &[&fields[0], &fields[1], &fields[2]]).into()
    }

    /// The signed bytes.
    fn message(&self) -> Vec<u8> {
        [
            &self.orderer_metadata[..],
            &self.identifier_header,
            &self.block_header,
        ]
        .concat()
    }

    fn identifier(&self) -> Option<u64> {
        let header = IdentifierHeader::decode(self.identifier_header.clone()).ok()?;
        Some(header.identifier.into())
    }
}

#[cfg(test)]
mod tests;
