//! Verification of proven leaves. Each must represent a distinct request signed by the application.

use prost::Message as _;
use sha2::{Digest as _, Sha256};
use smst::{InclusionProof, Root};

use super::{REQUEST, Sampler};
use crate::account::{Account, ChannelTag, Claim};
use crate::wire::relay::{LeafProof, Relay, Request, SessionHeader, SessionTerms};

/// A supplier's claim, with everything that its leaves are verified against.
#[derive(Clone, Copy)]
pub struct ClaimedTree<'a> {
    pub header: &'a SessionHeader,
    pub terms: SessionTerms,
    pub supplier: Account,
    pub root: &'a [u8],
    /// The revealed secret of a sampled session.
    pub secret: &'a [u8],
}

impl ClaimedTree<'_> {
    /// Whether the channel accepts `leaves` as the answer to a challenge for `numbers` and, in a sampled session, for `path`.
    pub fn is_answered_by(
        &self,
        channel: &ChannelTag,
        numbers: &[u64],
        path: &[u8],
        leaves: &[LeafProof],
    ) -> bool {
        let is_signed = |leaf| signature(channel, self.header, leaf).is_some_and(|claim| claim.verify());
        self.has_leaves(numbers, path, leaves) && leaves.iter().all(is_signed)
    }

    /// Like [`is_answered_by`](Self::is_answered_by), but skips the application's signatures, which the fold verifies
    /// in batches.
    pub(super) fn has_leaves(&self, numbers: &[u64], path: &[u8], leaves: &[LeafProof]) -> bool {
        let (Some(root), Some((numbered, rest))) = (
            Root::from_bytes(self.root),
            leaves.split_at_checked(numbers.len()),
        ) else {
            return false;
        };
        let has_closest = match (self.terms.is_sampled(), rest) {
            (false, []) => true,
            (true, [leaf]) => smst::Path::try_from(path)
                .is_ok_and(|path| smst::LeafProof::from(leaf).is_closest(&root, &path)),
            _ => false,
        };
        let has_number =
            |(leaf, number): (&LeafProof, &u64)| smst::LeafProof::from(leaf).is_good(&root, *number);
        has_closest
            && numbered.iter().zip(numbers).all(has_number)
            && leaves.iter().all(|leaf| self.is_payable(leaf))
    }

    /// Whether a leaf holds a payable request for this session and supplier.
    fn is_payable(&self, leaf: &LeafProof) -> bool {
        let Ok(relay) = Relay::decode(leaf.value.clone()) else {
            return false;
        };
        let Ok(request) = Request::decode(relay.request.clone()) else {
            return false;
        };
        // The key depends on the request alone, so a request has one position in the tree.
        let is_own_key = *leaf.key == *Sha256::digest(&relay.request);
        let sampler = Sampler::from_secret(self.secret, self.terms.difficulty);
        request.session == self.header.id
            && request.supplier == self.supplier.0[..]
            && is_own_key
            && leaf.weight == self.terms.weight(self.header)
            && (!self.terms.is_sampled() || sampler.is_some_and(|sampler| sampler.counts(&relay)))
    }
}

/// Whether a leaf has this number in a supplier's tree, and holds a request that the application signed for this
/// session and supplier. Only for unsampled sessions. [`ClaimedTree`] verifies sampled ones too.
pub fn is_good_leaf(
    channel: &ChannelTag,
    header: &SessionHeader,
    supplier: Account,
    root: &[u8],
    number: u64,
    leaf: &LeafProof,
) -> bool {
    let signature = signature(channel, header, leaf);
    is_in_place(header, supplier, root, number, leaf) && signature.is_some_and(|claim| claim.verify())
}

/// Returns the application's signature on the request in a leaf.
pub(super) fn signature(channel: &ChannelTag, header: &SessionHeader, leaf: &LeafProof) -> Option<Claim> {
    let application = Account::from_bytes(&header.application).ok()?;
    let relay = Relay::decode(leaf.value.clone()).ok()?;
    Claim::new(
        REQUEST,
        channel,
        application,
        &relay.request,
        &relay.request_signature,
    )
}

/// Like [`is_good_leaf`], without verifying the application's signature.
pub fn is_in_place(
    header: &SessionHeader,
    supplier: Account,
    root: &[u8],
    number: u64,
    leaf: &LeafProof,
) -> bool {
    let tree = ClaimedTree {
        header,
        terms: SessionTerms::default(),
        supplier,
        root,
        secret: &[],
    };
    tree.has_leaves(&[number], &[], std::slice::from_ref(leaf))
}

impl From<&LeafProof> for smst::LeafProof {
    fn from(leaf: &LeafProof) -> Self {
        Self {
            key: leaf.key.to_vec(),
            value: leaf.value.to_vec(),
            weight: leaf.weight,
            proof: InclusionProof {
                bit_mask: leaf.bit_mask.to_vec(),
                num_side_nodes: leaf.num_side_nodes,
                side_nodes: leaf.side_nodes.iter().map(|node| node.to_vec()).collect(),
            },
        }
    }
}

impl From<smst::LeafProof> for LeafProof {
    fn from(leaf: smst::LeafProof) -> Self {
        Self {
            key: leaf.key.into(),
            value: leaf.value.into(),
            weight: leaf.weight,
            bit_mask: leaf.proof.bit_mask.into(),
            num_side_nodes: leaf.proof.num_side_nodes,
            side_nodes: leaf.proof.side_nodes.into_iter().map(Into::into).collect(),
        }
    }
}
