//! Trees forged by a dishonest supplier, which mix real leaves with fabricated subtrees.

use std::collections::BTreeMap;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use smst::{Leaf, Root};

use super::testing::Tree;
use crate::wire::relay::LeafProof;

const EMPTY: Root = Root([0; 48]);

/// A subtree, with the side nodes from each of its leaves up to its root.
struct Subtree {
    top: Root,
    side_nodes: Vec<Vec<Root>>,
}

/// A leaf, with the fabricated subtrees between it and the adjacent real leaves.
#[derive(Clone, Copy)]
struct PlacedLeaf {
    leaf: Leaf,
    before: Root,
    after: Root,
}

impl Tree {
    /// Forges a tree that claims `count` leaves at the given price. The real leaves are assigned the first entries of
    /// `numbers`, which must be in ascending order.
    pub fn forged(leaves: &[LeafProof], numbers: &[u64], count: u64, price: u64) -> Self {
        let hash = |leaf: &LeafProof| (Leaf::new(&leaf.key, &leaf.value, leaf.weight), leaf.clone());
        let mut leaves: Vec<_> = leaves.iter().map(hash).collect();
        leaves.sort_by_key(|(leaf, _)| leaf.path);
        leaves.dedup_by_key(|(leaf, _)| leaf.path);
        assert!(leaves.len() <= numbers.len(), "each leaf needs a number");
        let mut placed = Vec::new();
        let mut next = 0;
        for ((leaf, _), number) in leaves.iter().zip(numbers) {
            placed.push(PlacedLeaf {
                leaf: *leaf,
                before: fabricated_root(number - next, price),
                after: EMPTY,
            });
            next = number + 1;
        }
        let Some(last) = placed.last_mut() else {
            return Self {
                root: bytes(fabricated_root(count, price)),
                leaves: BTreeMap::new(),
            };
        };
        last.after = fabricated_root(count - next, price);
        let tree = build(&placed, 0);
        let shown = leaves.into_iter().zip(&tree.side_nodes);
        let shown = shown.map(|((_, leaf), side_nodes)| with_side_nodes(leaf, side_nodes));
        Self {
            root: bytes(tree.top),
            leaves: numbers.iter().copied().zip(shown).collect(),
        }
    }
}

fn bytes(root: Root) -> Bytes {
    Bytes::copy_from_slice(&root.0)
}

fn root(hash: &[u8], sum: u64, count: u64) -> Root {
    let bytes = [hash, &sum.to_be_bytes(), &count.to_be_bytes()].concat();
    Root::from_bytes(&bytes).expect("48 bytes")
}

/// Returns a fabricated root for a subtree with `count` leaves.
fn fabricated_root(count: u64, price: u64) -> Root {
    if count == 0 {
        return EMPTY;
    }
    root(&[7; 32], count * price, count)
}

fn bit(path: &[u8; 32], depth: usize) -> bool {
    path[depth / 8] & (0x80 >> (depth % 8)) != 0
}

fn build(leaves: &[PlacedLeaf], depth: usize) -> Subtree {
    if let [leaf] = leaves {
        return single_leaf_subtree(*leaf, depth);
    }
    let middle = leaves.partition_point(|placed| !bit(&placed.leaf.path, depth));
    let (left, right) = leaves.split_at(middle);
    let side = |leaves: &[PlacedLeaf]| {
        if leaves.is_empty() {
            without_leaves(EMPTY)
        } else {
            build(leaves, depth + 1)
        }
    };
    join(side(left), side(right))
}

fn without_leaves(top: Root) -> Subtree {
    Subtree {
        top,
        side_nodes: Vec::new(),
    }
}

/// Places a leaf deep enough that `before` is on its left and `after` is on its right.
fn single_leaf_subtree(placed: PlacedLeaf, depth: usize) -> Subtree {
    let PlacedLeaf { leaf, before, after } = placed;
    if before == EMPTY && after == EMPTY {
        return Subtree {
            top: root(&leaf.digest, leaf.weight, 1),
            side_nodes: vec![Vec::new()],
        };
    }
    if bit(&leaf.path, depth) {
        let rest = PlacedLeaf {
            before: EMPTY,
            ..placed
        };
        join(without_leaves(before), single_leaf_subtree(rest, depth + 1))
    } else {
        let rest = PlacedLeaf {
            after: EMPTY,
            ..placed
        };
        join(single_leaf_subtree(rest, depth + 1), without_leaves(after))
    }
}

fn join(mut left: Subtree, mut right: Subtree) -> Subtree {
    let (sum, count) = (
        left.top.sum() + right.top.sum(),
        left.top.count() + right.top.count(),
    );
    let totals = [sum.to_be_bytes(), count.to_be_bytes()].concat();
    let node = [&[1], &left.top.0[..], &right.top.0[..], &totals[..]].concat();
    for side_nodes in &mut left.side_nodes {
        side_nodes.push(right.top);
    }
    for side_nodes in &mut right.side_nodes {
        side_nodes.push(left.top);
    }
    left.side_nodes.append(&mut right.side_nodes);
    Subtree {
        top: root(&Sha256::digest(node), sum, count),
        side_nodes: left.side_nodes,
    }
}

/// Attaches the side nodes to a leaf, omitting empty subtrees.
fn with_side_nodes(leaf: LeafProof, siblings: &[Root]) -> LeafProof {
    let mut bit_mask = vec![0; siblings.len().div_ceil(8)];
    let mut side_nodes = Vec::new();
    for (index, sibling) in siblings.iter().enumerate() {
        if *sibling == EMPTY {
            bit_mask[index / 8] |= 0x80 >> (index % 8);
        } else {
            side_nodes.push(bytes(*sibling));
        }
    }
    LeafProof {
        bit_mask: bit_mask.into(),
        num_side_nodes: u32::try_from(siblings.len()).expect("the depth fits in u32"),
        side_nodes,
        ..leaf
    }
}
