//! A member votes for one proposal per view and sequence, even across crashes, and never in a view that it has left.
//!
//! When members finish a proposal in a new view, their Commits carry the proposal's original view but count as votes in
//! the new view, as their nonces indicate. Source: `docs/spec/bft.md` §3.5, §3.8, §3.11.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use configtx::bft::made_for;
use prost::Message as _;
use protos::block::{SLOT_SIGNATURES, metadata};
use protos::der::{OCTET_STRING, Reader};
use protos::wire::common::{Block, IdentifierHeader};
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Commit, ViewData};

use crate::invariants::Violation;

/// The votes of the honest members.
#[derive(Debug, Default)]
pub struct OneVote {
    votes: BTreeMap<(usize, Kind, u64, u64), String>,
    /// The lowest view that each member may still vote in.
    left: BTreeMap<usize, u64>,
    /// For each member that has lost its log: its value of `left` at that time, and the last sequence that this applies to.
    left_before_loss: BTreeMap<usize, (u64, u64)>,
    /// The sender of each block signature.
    signers: BTreeMap<Bytes, usize>,
    /// The earlier votes of members that have lost their disks and have not detected the loss yet.
    forgotten: BTreeMap<usize, OneVote>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Prepare,
    Commit,
}

impl OneVote {
    /// Records a message sent by `node`. Returns whether it is a vote.
    pub fn sent(&mut self, node: usize, content: &Content) -> Result<bool, Violation> {
        match content {
            Content::Prepare(prepare) => {
                self.votes(node, Kind::Prepare, (prepare.view, prepare.seq), &prepare.digest)?;
                Ok(true)
            }
            Content::Commit(commit) => {
                if let Some(signature) = &commit.signature {
                    self.signers.insert(signature.value.clone(), node);
                }
                self.votes(
                    node,
                    Kind::Commit,
                    (counts_in(commit), commit.seq),
                    &commit.digest,
                )?;
                Ok(true)
            }
            Content::ViewData(signed) => {
                let data = ViewData::decode(signed.raw_view_data.clone())
                    .map_err(|error| format!("one_vote: view data of node {node}: {error}"))?;
                let left = self.left.entry(node).or_default();
                *left = (*left).max(data.next_view);
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Records that `node` lost its log when its last decision was at most `decided`. The node cannot know which views it
    /// had left, and may resume voting in the view of the others (§3.11). It must not do so while its earlier view data can
    /// count, which is until the others are more than one decision ahead of that view data.
    pub fn lost_log(&mut self, node: usize, decided: u64) {
        if let Some(view) = self.left.remove(&node) {
            self.left_before_loss.insert(node, (view, decided + 2));
        }
    }

    /// Records that `node` lost its log and its blocks and rejoins with the genesis block. The node cannot distinguish
    /// this from a first join, so it counts towards f until it has [fetched](Self::fetched) a block with one of its
    /// earlier signatures.
    pub fn lost_all(&mut self, node: usize) {
        let earlier = Self {
            votes: self
                .votes
                .extract_if(.., |(voter, ..), _| *voter == node)
                .collect(),
            left: self.left.remove_entry(&node).into_iter().collect(),
            left_before_loss: self.left_before_loss.remove_entry(&node).into_iter().collect(),
            signers: self.signers.extract_if(.., |_, signer| *signer == node).collect(),
            forgotten: BTreeMap::new(),
        };
        self.forgotten.insert(node, earlier);
    }

    /// Records that `node` fetched a block. If the node signed the block before it lost its disk, its earlier votes are
    /// binding again.
    pub fn fetched(&mut self, node: usize, block: &Block) {
        let Entry::Occupied(earlier) = self.forgotten.entry(node) else {
            return;
        };
        let signatures = metadata(block, SLOT_SIGNATURES).unwrap_or_default().signatures;
        let signers = &earlier.get().signers;
        if !signatures
            .iter()
            .any(|stored| signers.contains_key(&stored.signature))
        {
            return;
        }
        let earlier = earlier.remove();
        self.votes.extend(earlier.votes);
        self.left_before_loss.extend(earlier.left_before_loss);
        let left = self.left.entry(node).or_default();
        *left = earlier.left.into_values().fold(*left, u64::max);
    }

    /// Returns the highest view in which `node` has voted.
    pub fn last_view(&self, node: usize) -> Option<u64> {
        let votes = self.votes.keys().filter(|vote| vote.0 == node);
        votes.map(|vote| vote.2).max()
    }

    fn votes(
        &mut self,
        node: usize,
        kind: Kind,
        (view, sequence): (u64, u64),
        digest: &str,
    ) -> Result<(), Violation> {
        let place = (node, kind, view, sequence);
        if let Some(first) = self.votes.get(&place) {
            if first == digest {
                return Ok(());
            }
            return Err(format!(
                "one_vote: node {node} sends a {kind:?} for {first} and one for {digest} in view {view}, sequence {sequence}"
            ));
        }
        let left = self.left.get(&node).copied().unwrap_or(0);
        let before_loss = self
            .left_before_loss
            .get(&node)
            .filter(|(_, last)| sequence <= *last);
        let left = before_loss.map_or(left, |(view, _)| left.max(*view));
        if view < left {
            return Err(format!(
                "one_vote: node {node} sends a {kind:?} in view {view}, sequence {sequence}, and has left it for view {left}"
            ));
        }
        self.votes.insert(place, digest.to_owned());
        Ok(())
    }
}

/// The view that a Commit was made for.
pub fn counts_in(commit: &Commit) -> u64 {
    let made_for = || {
        let signed = &commit.signature.as_ref()?.msg;
        let header = Reader::new(signed).sequence()?.read(OCTET_STRING)?;
        made_for(&IdentifierHeader::decode(header).ok()?.nonce)
    };
    made_for().unwrap_or(commit.view)
}

#[cfg(test)]
mod tests {
    use protos::BlockNumber;
    use protos::wire::common::{Metadata, MetadataSignature};
    use protos::wire::smartbftprotos::{Prepare, Signature, SignedViewData};

    use super::*;

    fn prepare(view: u64, digest: &str) -> Content {
        Content::Prepare(Prepare {
            view,
            seq: 7,
            digest: digest.to_owned(),
            assist: false,
        })
    }

    #[test]
    fn double_vote_and_stale_view_vote_are_reported() {
        let mut votes = OneVote::default();
        assert_eq!(votes.sent(0, &prepare(1, "a")), Ok(true));
        assert_eq!(votes.sent(0, &prepare(1, "a")), Ok(true));
        assert_eq!(votes.sent(1, &prepare(1, "b")), Ok(true));
        let error = votes.sent(0, &prepare(1, "b")).unwrap_err();
        assert!(error.contains("for a and one for b in view 1"), "{error}");
        let data = ViewData {
            next_view: 3,
            ..ViewData::default()
        };
        let data = Content::ViewData(SignedViewData {
            raw_view_data: data.encode_to_vec().into(),
            ..SignedViewData::default()
        });
        votes.sent(0, &data).unwrap();
        let error = votes.sent(0, &prepare(2, "a")).unwrap_err();
        assert!(error.contains("has left it for view 3"), "{error}");
        votes.sent(0, &prepare(3, "a")).unwrap();
    }

    #[test]
    fn lost_view_data_binds_while_it_can_count() {
        for (decided, may_vote) in [(5, false), (4, true)] {
            let mut votes = OneVote::default();
            votes.left.insert(0, 3);
            votes.lost_log(0, decided);
            assert_eq!(votes.sent(0, &prepare(2, "a")).is_ok(), may_vote);
        }
    }

    #[test]
    fn wiped_member_is_bound_again_by_its_fetched_signature() {
        let value = Bytes::from_static(b"signed by 0");
        let mut votes = OneVote::default();
        let commit = Commit {
            signature: Some(Signature {
                value: value.clone(),
                ..Signature::default()
            }),
            ..Commit::default()
        };
        for vote in [Content::Commit(commit), prepare(1, "a"), prepare(2, "a")] {
            votes.sent(0, &vote).unwrap();
        }
        votes.lost_all(0);
        let mut block = protos::block::next(BlockNumber(1), &[0; 32], Vec::new());
        votes.fetched(0, &block);
        votes.sent(0, &prepare(1, "b")).unwrap();

        let slot = Metadata {
            signatures: vec![MetadataSignature {
                signature: value,
                ..MetadataSignature::default()
            }],
            ..Metadata::default()
        };
        block.metadata.as_mut().unwrap().metadata[SLOT_SIGNATURES] = slot.encode_to_vec().into();
        votes.fetched(0, &block);
        votes.sent(0, &prepare(2, "b")).unwrap_err();
    }
}
