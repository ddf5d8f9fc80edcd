//! An immutable tree that computes its root and proves leaves by number.
//!
//! Only the leaves are stored, sorted by path. The leaves below a node form a slice, which is split by the next path
//! bit. Computing the root takes one pass, and a proof recomputes the siblings of one leaf. The roots of large subtrees
//! are cached, so a proof hashes at most a few thousand nodes.

use std::collections::BTreeMap;

use sha2::{Digest as _, Sha256};

use crate::leaf_proof::InclusionProof;
use crate::path::{Path, bit, sides};
use crate::root::{Root, leaf_digest};

/// Minimum number of leaves for a subtree's root to be cached. A tree of a million leaves has a few thousand such
/// subtrees.
const LARGE: usize = 1024;

/// A leaf without its key and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// The SHA-256 hash of the leaf's key.
    pub path: Path,
    /// The SHA-256 hash of the whole leaf, including its value.
    pub digest: [u8; 32],
    pub weight: u64,
}

/// A sparse Merkle sum tree.
#[derive(Clone, Debug)]
pub struct SumTree {
    /// Sorted by path. All paths are distinct.
    leaves: Vec<Leaf>,
    /// Cached roots of large subtrees, by depth and first path.
    large: BTreeMap<(usize, Path), Root>,
    root: Root,
}

/// The weights of a tree add up to more than 2^64 - 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the total weight of the tree would exceed 2^64 - 1")]
pub struct Overflow;

impl Leaf {
    /// Creates a leaf from a key, value and weight.
    pub fn new(key: &[u8], value: &[u8], weight: u64) -> Self {
        let path = Sha256::digest(key).into();
        let digest = leaf_digest(&path, value, weight);
        Self { path, digest, weight }
    }
}

impl SumTree {
    /// Builds a tree from these leaves. If several have the same path, the last one wins.
    pub fn build(mut leaves: Vec<Leaf>) -> Result<Self, Overflow> {
        leaves.sort_by_key(|leaf| leaf.path);
        leaves.dedup_by(|later, earlier| {
            let is_same = later.path == earlier.path;
            if is_same {
                *earlier = *later;
            }
            is_same
        });
        let mut large = BTreeMap::new();
        let root = root_of(&leaves, 0, &mut large).ok_or(Overflow)?;
        Ok(Self { leaves, large, root })
    }

    pub fn root(&self) -> Root {
        self.root
    }

    /// Returns the inclusion proof of the leaf with this number, for use in a [`LeafProof`](crate::LeafProof), or
    /// `None` if the number is out of range.
    pub fn prove(&self, number: u64) -> Option<InclusionProof> {
        let path = self.path_of(number)?;
        let (mut leaves, mut siblings) = (&self.leaves[..], Vec::new());
        while leaves.len() > 1 {
            let depth = siblings.len();
            let (left, right) = halves(leaves, depth);
            let (on, sibling) = sides(&path, depth, left, right);
            siblings.push(self.subtree(sibling, depth + 1)?);
            leaves = on;
        }
        siblings.reverse();
        Some(InclusionProof::new(&siblings))
    }

    /// Returns the number of the leaf closest to `path`, or `None` for an empty tree. The search follows the path from
    /// the root, and switches sides wherever the path's side is empty.
    pub fn closest(&self, path: &Path) -> Option<u64> {
        let (mut leaves, mut depth) = (&self.leaves[..], 0);
        while leaves.len() > 1 {
            let (left, right) = halves(leaves, depth);
            let (on, sibling) = sides(path, depth, left, right);
            leaves = if on.is_empty() { sibling } else { on };
            depth += 1;
        }
        self.number_of(&leaves.first()?.path)
    }

    /// Returns the number of the leaf with this path.
    pub fn number_of(&self, path: &Path) -> Option<u64> {
        let index = self.leaves.binary_search_by(|leaf| leaf.path.cmp(path)).ok()?;
        u64::try_from(index).ok()
    }

    fn path_of(&self, number: u64) -> Option<Path> {
        let leaf = self.leaves.get(usize::try_from(number).ok()?)?;
        Some(leaf.path)
    }

    /// Returns the root of the subtree at `depth` that contains these leaves.
    fn subtree(&self, leaves: &[Leaf], depth: usize) -> Option<Root> {
        let first = leaves.first().map(|first| first.path);
        let known = first.and_then(|first| self.large.get(&(depth, first)).copied());
        known.or_else(|| root_of(leaves, depth, &mut BTreeMap::new()))
    }
}

/// Splits the leaves into those that go left at `depth` and those that go right.
fn halves(leaves: &[Leaf], depth: usize) -> (&[Leaf], &[Leaf]) {
    leaves.split_at(leaves.partition_point(|leaf| !bit(&leaf.path, depth)))
}

/// Computes the root of the subtree at `depth` with these leaves. Returns `None` if their sum exceeds 2^64 - 1.
fn root_of(leaves: &[Leaf], depth: usize, large: &mut BTreeMap<(usize, Path), Root>) -> Option<Root> {
    let first = match leaves {
        [] => return Some(Root::EMPTY),
        [leaf] => return Some(Root::new(&leaf.digest, leaf.weight, 1)),
        [first, ..] => first,
    };
    let (left, right) = halves(leaves, depth);
    let left = root_of(left, depth + 1, large)?;
    let right = root_of(right, depth + 1, large)?;
    let root = Root::from_children(&left, &right)?;
    if leaves.len() >= LARGE {
        large.insert((depth, first.path), root);
    }
    Some(root)
}

#[cfg(test)]
mod tests;
