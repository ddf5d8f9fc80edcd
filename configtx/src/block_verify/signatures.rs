//! Finds the signatures that prove a block. Each signature is verified once, and the number of signatures is bounded,
//! so the cost is linear in the size of the block.

use std::collections::BTreeSet;

use bytes::Bytes;
use identity::AnyIdentity;
use prost::Message;
use protos::BlockNumber;
use protos::block::{self, SLOT_SIGNATURES};
use protos::wire::common::{
    Block, Consenter, IdentifierHeader, Metadata, MetadataSignature, OrdererBlockMetadata, SignatureHeader,
};

use super::{BlockVerifyError, header};
use crate::keys::BLOCK_VALIDATION_PATH;
use crate::policy::{Policy, PolicyError, RejectedSignature, SignedData, verified_signer};
use crate::{Bundle, bft};

/// A block has at most one signature per consenter. The margin lets other software add its own signatures.
const SIGNATURES_PER_CONSENTER_MAX: usize = 4;
/// The limit for small channels and for channels without BFT consenters.
const SIGNATURES_MAX_FLOOR: usize = 64;

/// A metadata slot whose signatures are counted without being decoded, to avoid allocating memory.
#[derive(Message)]
pub(crate) struct SlotOutline {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) value: Bytes,
    #[prost(message, repeated, tag = "2")]
    signatures: Vec<()>,
}

/// The signer identified by a signature.
struct Signer<'a> {
    identity: Vec<u8>,
    /// The header that the signature covers.
    header_bytes: &'a [u8],
    /// Whether that header is canonically encoded.
    is_canonical: bool,
    is_by_number: bool,
    /// The BFT view encoded in the signature, if any.
    view: Option<u64>,
}

/// A signature after verification.
struct Checked {
    /// Index in the slot.
    index: usize,
    is_by_number: bool,
    view: Option<u64>,
    signer: Result<AnyIdentity, RejectedSignature>,
}

/// Checks the `BlockValidation` policy in `bundle`, and returns slot 0 with only the signatures that count: valid
/// signatures from a single view, one per signer. `consenters` are the signers that signatures may identify by ID, if
/// the channel allows that.
pub(super) fn proof(
    block: &Block,
    bundle: &Bundle,
    consenters: Option<&[Consenter]>,
) -> Result<Metadata, BlockVerifyError> {
    let header = header(block)?;
    let number = BlockNumber(header.number);
    let unsatisfied = |source| BlockVerifyError::Signatures { number, source };
    check_count(block, bundle).map_err(unsatisfied)?;
    let slot = block::metadata(block, SLOT_SIGNATURES)
        .map_err(|source| BlockVerifyError::Metadata { number, source })?;
    let may_be_truncated = !has_consenter_metadata(&slot.value);
    let mut checked = Vec::new();
    for (index, one) in slot.signatures.iter().enumerate() {
        let signer = signer(one, consenters).map_err(|source| BlockVerifyError::SignatureHeader {
            number,
            index,
            source,
        })?;
        // The signed bytes do not mark the end of the value. Its last fields could be moved to the start of each header, where
        // decoding overwrites them, and the signatures would still verify.
        let Some(signer) = signer.filter(|signer| signer.is_canonical || !may_be_truncated) else {
            continue;
        };
        let claim = SignedData {
            identity: &signer.identity,
            data: &block::signed_bytes(&slot.value, signer.header_bytes, header),
            signature: &one.signature,
        };
        checked.push(Checked {
            index,
            is_by_number: signer.is_by_number,
            view: signer.view,
            signer: verified_signer(bundle.msps(), &claim),
        });
    }
    let kept = satisfying(&checked, bundle).map_err(unsatisfied)?;
    let signatures = kept.into_iter().map(|one| {
        let mut signature = slot.signatures[one.index].clone();
        if !one.is_by_number {
            signature.identifier_header = Bytes::new(); // not signed
        }
        signature
    });
    Ok(Metadata {
        signatures: signatures.collect(),
        value: slot.value,
    })
}

/// A missing or undecodable slot passes this check and fails later, during decoding.
fn check_count(block: &Block, bundle: &Bundle) -> Result<(), PolicyError> {
    let slot = block.metadata.as_ref();
    let slot = slot.and_then(|slots| slots.metadata.get(SLOT_SIGNATURES));
    let mut outline = SlotOutline::default();
    // Signatures before a decoding error count too.
    let _ = outline.merge(slot.cloned().unwrap_or_default());
    let found = outline.signatures.len();
    let limit = SIGNATURES_MAX_FLOOR.max(SIGNATURES_PER_CONSENTER_MAX * bundle.orderer().consenters.len());
    if found <= limit {
        return Ok(());
    }
    Err(PolicyError::NotSatisfied {
        policy: BLOCK_VALIDATION_PATH.to_owned(),
        reason: format!("the block has {found} signatures, exceeding the limit of {limit}"),
    })
}

fn has_consenter_metadata(value: &Bytes) -> bool {
    OrdererBlockMetadata::decode(value.clone()).is_ok_and(|value| !value.consenter_metadata.is_empty())
}

/// Returns the first set of signatures from a single view that satisfies the policy.
fn satisfying<'a>(checked: &'a [Checked], bundle: &Bundle) -> Result<Vec<&'a Checked>, PolicyError> {
    let policy = bundle.policy(BLOCK_VALIDATION_PATH);
    let policy = policy.ok_or_else(|| PolicyError::Unknown {
        policy: BLOCK_VALIDATION_PATH.to_owned(),
    })?;
    let views: Vec<_> = checked.iter().map(|one| one.view).collect();
    let mut verdict = Ok(Vec::new());
    for positions in bft::proof_sets(&views) {
        let together: Vec<_> = positions.into_iter().map(|position| &checked[position]).collect();
        verdict = evaluate(policy, &together);
        if verdict.is_ok() {
            break;
        }
    }
    verdict
}

/// Returns the signatures that are relevant to `policy`, in their original order.
fn evaluate<'a>(policy: &Policy, together: &[&'a Checked]) -> Result<Vec<&'a Checked>, PolicyError> {
    let mut valid: Vec<_> = together
        .iter()
        .filter_map(|one| Some((*one, one.signer.as_ref().ok()?)))
        .collect();
    // If a consenter signed twice, BFT can only use the signature that identifies it by ID.
    valid.sort_by_key(|(one, _)| !one.is_by_number);
    let mut seen = BTreeSet::new();
    valid.retain(|&(_, signer)| seen.insert(signer.signer_key()));
    valid.sort_by_key(|(one, _)| one.index);
    let signers: Vec<_> = valid.iter().map(|&(_, signer)| signer.clone()).collect();
    let rejected = together.iter().rev().find_map(|one| one.signer.as_ref().err());
    policy.evaluate_verified(&signers, together.len(), rejected)?;
    valid.retain(|(_, signer)| policy.names(signer));
    Ok(valid.into_iter().map(|(one, _)| one).collect())
}

/// Returns the signer, or `None` if no consenter has the identifier. A block may have both kinds of header.
fn signer<'a>(
    signature: &'a MetadataSignature,
    consenters: Option<&[Consenter]>,
) -> Result<Option<Signer<'a>>, prost::DecodeError> {
    let is_by_number = signature.signature_header.is_empty() && !signature.identifier_header.is_empty();
    let Some(consenters) = consenters.filter(|_| is_by_number) else {
        let header = SignatureHeader::decode(signature.signature_header.clone())?;
        return Ok(Some(Signer {
            identity: header.creator.to_vec(),
            header_bytes: &signature.signature_header,
            is_canonical: header.encoded_len() == signature.signature_header.len(),
            is_by_number: false,
            view: None,
        }));
    };
    let header = IdentifierHeader::decode(signature.identifier_header.clone())?;
    let consenter = consenters.iter().find(|one| one.id == header.identifier);
    Ok(consenter.map(|consenter| Signer {
        identity: bft::serialized_identity(consenter),
        header_bytes: &signature.identifier_header,
        is_canonical: header.encoded_len() == signature.identifier_header.len(),
        is_by_number,
        view: bft::signed_view(&header.nonce),
    }))
}
