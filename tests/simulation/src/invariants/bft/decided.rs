//! Once a quorum can sign a block in one view, no honest member starts a later view without that block or votes for a
//! different block in a later view, and no node writes a different block.
//!
//! Byzantine members sign anything, so such a block can be proved even if no honest node has written it yet. Source:
//! `docs/spec/bft.md` §8 no. 4 and 5.

use std::collections::{BTreeMap, BTreeSet};

use protos::BlockNumber;
use protos::block::Hash;

use crate::invariants::Violation;

#[derive(Debug, Default)]
pub struct Decided {
    /// The honest signers, by digest and view.
    signers: BTreeMap<(String, u64), BTreeSet<usize>>,
    /// The first decided block of each sequence.
    blocks: BTreeMap<u64, SignedBlock>,
}

/// The block that a Commit signs.
#[derive(Clone, Debug)]
pub struct SignedBlock {
    pub number: BlockNumber,
    pub hash: Hash,
    pub digest: String,
    /// The view that the signature was made for.
    pub view: u64,
}

impl Decided {
    /// Records a Commit. The block is decided once `honest_quorum` honest members have signed it.
    pub fn signed(&mut self, node: usize, sequence: u64, block: SignedBlock, honest_quorum: usize) {
        let signers = self
            .signers
            .entry((block.digest.clone(), block.view))
            .or_default();
        signers.insert(node);
        if signers.len() >= honest_quorum {
            self.blocks.entry(sequence).or_insert(block);
        }
    }

    /// Checks a vote cast by an honest member.
    pub fn voted(&self, node: usize, view: u64, sequence: u64, digest: &str) -> Result<(), Violation> {
        match self.blocks.get(&sequence) {
            Some(block) if block.view < view && block.digest != digest => Err(format!(
                "decided: node {node} votes for {digest:.6} in view {view}, but {:.6} was decided as block {} in view {}",
                block.digest, block.number, block.view
            )),
            _ => Ok(()),
        }
    }

    /// Checks an honest member that starts a view without finishing any proposal for `sequence`.
    pub fn started(&self, node: usize, view: u64, sequence: u64) -> Result<(), Violation> {
        match self.blocks.get(&sequence) {
            Some(block) if block.view < view => Err(format!(
                "decided: node {node} starts view {view} without block {}, which was decided in view {}",
                block.number, block.view
            )),
            _ => Ok(()),
        }
    }

    /// Returns the header hash of a decided block.
    pub fn hash(&self, number: BlockNumber) -> Option<Hash> {
        let block = self.blocks.values().rfind(|block| block.number == number)?;
        Some(block.hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_vote_against_decided_block_is_reported() {
        let block = |view| SignedBlock {
            number: BlockNumber(7),
            hash: [1; 32],
            digest: "a".to_owned(),
            view,
        };
        let mut decided = Decided::default();
        decided.signed(0, 7, block(1), 2);
        decided.signed(1, 7, block(2), 2);
        assert_eq!(decided.voted(2, 3, 7, "b"), Ok(()));
        decided.signed(0, 7, block(2), 2);
        assert_eq!(decided.voted(2, 3, 7, "a"), Ok(()));
        assert!(decided.voted(2, 3, 7, "b").is_err());
        assert_eq!(decided.started(2, 3, 8), Ok(()));
        assert!(decided.started(2, 3, 7).is_err());
    }
}
