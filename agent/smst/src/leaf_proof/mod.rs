//! Proofs of individual leaves by leaf number.
//!
//! Leaves are numbered from left to right. A root with a count of `n` commits to a leaf at each number below `n`, so a
//! claim is verified by challenging random numbers. A leaf's number is the sum of the counts of the subtrees to its
//! left. A fabricated subtree also occupies numbers, but no leaf can be proven at those numbers.

use sha2::{Digest as _, Sha256};

use crate::path::{BITS, Path, bit};
use crate::root::{Root, leaf_digest};

/// The siblings on the path from a leaf to the root, omitting empty subtrees.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InclusionProof {
    /// Marks the empty siblings that are omitted. The most significant bit of the first byte represents the lowest
    /// sibling.
    pub bit_mask: Vec<u8>,
    /// Number of siblings, including the empty ones.
    pub num_side_nodes: u32,
    /// Roots of the non-empty siblings, from the leaf up.
    pub side_nodes: Vec<Vec<u8>>,
}

impl InclusionProof {
    /// Creates a proof from `siblings`, ordered from the leaf up.
    pub(crate) fn new(siblings: &[Root]) -> Self {
        let mut proof = Self {
            bit_mask: vec![0; siblings.len().div_ceil(8)],
            num_side_nodes: u32::try_from(siblings.len()).unwrap_or(u32::MAX),
            side_nodes: Vec::new(),
        };
        for (index, sibling) in siblings.iter().enumerate() {
            if *sibling == Root::EMPTY {
                proof.bit_mask[index / 8] |= 0x80 >> (index % 8);
            } else {
                proof.side_nodes.push(sibling.0.to_vec());
            }
        }
        proof
    }

    /// Returns all siblings from the leaf up, or `None` if the fields are inconsistent or a sibling has the wrong
    /// length.
    pub(crate) fn siblings(&self) -> Option<Vec<Root>> {
        let count = usize::try_from(self.num_side_nodes).ok()?;
        if count > BITS || self.bit_mask.len() != count.div_ceil(8) {
            return None;
        }
        let is_empty = |index: usize| self.bit_mask[index / 8] << (index % 8) & 0x80 != 0;
        let mut given = self.side_nodes.iter();
        let siblings = (0..count).map(|index| {
            if is_empty(index) {
                return Some(Root::EMPTY);
            }
            Root::from_bytes(given.next()?)
        });
        let siblings = siblings.collect::<Option<_>>()?;
        let are_all = given.next().is_none() && !(count..self.bit_mask.len() * 8).any(is_empty);
        are_all.then_some(siblings)
    }
}

/// A leaf and the proof of its inclusion in a tree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeafProof {
    pub key: Vec<u8>,
    /// The leaf's full value.
    pub value: Vec<u8>,
    pub weight: u64,
    /// The proof returned by [`SumTree::prove`](crate::SumTree::prove).
    pub proof: InclusionProof,
}

impl LeafProof {
    /// Returns whether the tree identified by `root` contains this leaf at position `number`.
    pub fn is_good(&self, root: &Root, number: u64) -> bool {
        number < root.count() && !self.value.is_empty() && self.number_in(root) == Some(number)
    }

    /// Returns whether this is the leaf closest to `path` in the tree with this root. At most one leaf qualifies.
    ///
    /// This ignores weights and counts: a subtree that few paths lead to can claim any sum. Only
    /// [`is_good`](Self::is_good) tests the size of a tree.
    pub fn is_closest(&self, root: &Root, path: &Path) -> bool {
        let own: Path = Sha256::digest(&self.key).into();
        let is_forced = |(depth, sibling): (usize, &Root)| {
            bit(&own, depth) == bit(path, depth) || *sibling == Root::EMPTY
        };
        let follows_path = |siblings: Vec<Root>| siblings.iter().rev().enumerate().all(is_forced);
        !self.value.is_empty()
            && self.number_in(root).is_some()
            && self.proof.siblings().is_some_and(follows_path)
    }

    /// Returns the number of this leaf in the tree with this root, or `None` if the proof is invalid.
    fn number_in(&self, root: &Root) -> Option<u64> {
        let path: Path = Sha256::digest(&self.key).into();
        let siblings = self.proof.siblings()?;
        let mut top = Root::new(&leaf_digest(&path, &self.value, self.weight), self.weight, 1);
        let mut number = 0u64;
        for (depth, sibling) in (0..siblings.len()).rev().zip(&siblings) {
            top = Root::above(&path, depth, &top, sibling)?;
            if bit(&path, depth) {
                number = number.checked_add(sibling.count())?;
            }
        }
        (top == *root).then_some(number)
    }
}

#[cfg(test)]
mod tests;
