//! Tree roots and how they are computed.
//!
//! | node | hashed |
//! |---|---|
//! | leaf | 00, path, value, weight, 1 |
//! | inner | 01, root of the left child, root of the right child, sum, count |
//!
//! The root of a node is the SHA-256 of these bytes, followed by their last 16 bytes: the sum and the count.

use sha2::{Digest as _, Sha256};

use crate::path::{Path, sides};

/// A hash over a whole tree (32 bytes), the sum of its weights and the number of its leaves (8 bytes each, big-endian).
///
/// Each node is the root of a smaller tree and has the same form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Root(pub [u8; 48]);

impl Root {
    /// The root of an empty tree.
    pub const EMPTY: Self = Self([0; 48]);

    /// Parses a root from the 48 bytes in a claim.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    /// Returns the sum of all weights.
    pub fn sum(&self) -> u64 {
        number(&self.0[32..40])
    }

    /// Returns the number of leaves.
    pub fn count(&self) -> u64 {
        number(&self.0[40..])
    }

    pub(crate) fn new(hash: &[u8; 32], sum: u64, count: u64) -> Self {
        let mut root = Self::EMPTY;
        root.0[..32].copy_from_slice(hash);
        root.0[32..].copy_from_slice(&totals(sum, count));
        root
    }

    /// Returns the root of the node with these children, or `None` if the sum or count exceeds 2^64 - 1.
    pub(crate) fn from_children(left: &Self, right: &Self) -> Option<Self> {
        let sum = left.sum().checked_add(right.sum())?;
        let count = left.count().checked_add(right.count())?;
        let node = [&[1], &left.0[..], &right.0, &totals(sum, count)].concat();
        Some(Self::new(&Sha256::digest(node).into(), sum, count))
    }

    /// Like `from_children`, for the node at `depth` on `path`, given the child on the path and its sibling.
    pub(crate) fn above(path: &Path, depth: usize, child: &Self, sibling: &Self) -> Option<Self> {
        let (left, right) = sides(path, depth, child, sibling);
        Self::from_children(left, right)
    }
}

/// Computes the SHA-256 digest of a leaf.
pub(crate) fn leaf_digest(path: &Path, value: &[u8], weight: u64) -> [u8; 32] {
    let leaf = [&[0], &path[..], value, &totals(weight, 1)].concat();
    Sha256::digest(leaf).into()
}

/// Encodes a sum and a count as they appear in a node.
pub(crate) fn totals(sum: u64, count: u64) -> [u8; 16] {
    (u128::from(sum) << 64 | u128::from(count)).to_be_bytes()
}

fn number(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0, |number, byte| number << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_must_be_exactly_48_bytes() {
        let bytes: Vec<u8> = (0..49).collect();
        assert_eq!(Root::from_bytes(&bytes), None);
        assert_eq!(Root::from_bytes(&bytes[..32]), None);
        let root = Root::from_bytes(&bytes[..48]).unwrap();
        assert_eq!(root.sum(), 0x2021_2223_2425_2627);
        assert_eq!(root.count(), 0x2829_2a2b_2c2d_2e2f);
    }
}
