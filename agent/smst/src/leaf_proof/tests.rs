use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::root::totals;
use crate::{Leaf, SumTree};

/// Builds a tree with `count` leaves and returns its root and each leaf's proof, indexed by leaf number.
fn tree(count: u64, seed: u64) -> (Root, Vec<LeafProof>) {
    let key = |number: u64| [seed.to_be_bytes(), number.to_be_bytes()].concat();
    let leaf = |number| (key(number), number.to_be_bytes().to_vec(), number * 10);
    let leaves: Vec<_> = (0..count).map(leaf).collect();
    let tree = leaves
        .iter()
        .map(|(key, value, weight)| Leaf::new(key, value, *weight));
    let tree = SumTree::build(tree.collect()).unwrap();
    let number = |key: &[u8]| tree.number_of(&Sha256::digest(key).into()).unwrap();
    let proofs = leaves.into_iter().map(|(key, value, weight)| LeafProof {
        proof: tree.prove(number(&key)).unwrap(),
        key,
        value,
        weight,
    });
    let mut proofs: Vec<_> = proofs.collect();
    proofs.sort_by_key(|proof| number(&proof.key));
    (tree.root(), proofs)
}

impl LeafProof {
    fn path(&self) -> Path {
        Sha256::digest(&self.key).into()
    }

    /// Returns the siblings along the leaf's path, from the root down.
    fn siblings(&self) -> Vec<Root> {
        let mut siblings = self.proof.siblings().unwrap();
        siblings.reverse();
        siblings
    }

    fn with_siblings(&self, sibling_roots: &[Root]) -> Self {
        let siblings: Vec<_> = sibling_roots.iter().rev().copied().collect();
        Self {
            proof: InclusionProof::new(&siblings),
            ..self.clone()
        }
    }

    /// Returns the subtree roots along the leaf's path for the siblings in `siblings`, from the root down to the leaf.
    fn path_roots(&self, siblings: &[Root]) -> Vec<Root> {
        let digest = leaf_digest(&self.path(), &self.value, self.weight);
        let leaf = Root::new(&digest, self.weight, 1);
        let mut roots = vec![leaf];
        for (depth, siblings) in siblings.iter().enumerate().rev() {
            let above = Root::above(&self.path(), depth, roots.last().unwrap(), siblings);
            roots.push(above.unwrap());
        }
        roots.reverse();
        roots
    }
}

#[test]
fn leaf_verifies_only_at_its_own_number() {
    for count in 1..40 {
        let (root, proofs) = tree(count, count);
        for (number, proof) in (0..).zip(&proofs) {
            let good: Vec<_> = (0..count + 2)
                .filter(|number| proof.is_good(&root, *number))
                .collect();
            assert_eq!(good, [number]);
            assert!(!proof.is_good(&root, u64::MAX));
            assert!(!proof.is_good(&Root::EMPTY, number));
        }
    }
}

/// For each path and depth, replaces one sibling with a node that claims three nonexistent leaves.
#[test]
fn no_leaf_verifies_inside_fabricated_subtree() {
    let made_up = Root([[9; 32].as_slice(), &totals(30, 3)].concat().try_into().unwrap());
    let (_, proofs) = tree(25, 0);
    for victim in &proofs {
        let honest = victim.siblings();
        for depth in 0..honest.len() {
            let mut siblings = honest.clone();
            siblings[depth] = made_up;
            let path_roots = victim.path_roots(&siblings);
            let on_the_left = (0..depth).filter(|depth| bit(&victim.path(), *depth));
            let mut first: u64 = on_the_left.map(|depth| siblings[depth].count()).sum();
            if !bit(&victim.path(), depth) {
                first += path_roots[depth + 1].count();
            }
            let mut shown = vec![];
            for proof in &proofs {
                let adapted = adapt(proof, victim, depth, &siblings, &path_roots);
                let count = path_roots[0].count();
                shown.extend((0..count).filter(|number| adapted.is_good(&path_roots[0], *number)));
            }
            let real = (0..path_roots[0].count()).filter(|number| !(first..first + 3).contains(number));
            assert_eq!(shown, real.collect::<Vec<_>>());
        }
    }
}

/// Adapts a proof to the tree in which the victim's siblings are `siblings`, fabricated at `depth`. A leaf in the
/// replaced subtree keeps its proof.
fn adapt(
    proof: &LeafProof,
    victim: &LeafProof,
    depth: usize,
    siblings: &[Root],
    path_roots: &[Root],
) -> LeafProof {
    let mut own = proof.siblings();
    let (path, other) = (proof.path(), victim.path());
    match (0..BITS).find(|depth| bit(&path, *depth) != bit(&other, *depth)) {
        Some(fork) if fork < depth => own[fork] = path_roots[fork + 1],
        Some(fork) if fork == depth => {}
        _ => own[depth] = siblings[depth],
    }
    proof.with_siblings(&own)
}

/// The forged tree claims the same leaf count or weight as the honest one, because its sums wrap around.
#[test]
fn overflowing_sums_are_rejected() {
    let (root, proofs) = tree(25, 0);
    let mut tried = 0;
    for (number, proof) in (0..).zip(&proofs) {
        let honest = proof.siblings();
        for depth in 1..honest.len() {
            // Leave more headroom than the honest tree's totals, so that the sum does not wrap immediately.
            let (half, most) = (1 << 63, u64::MAX - 100_000);
            for (sum, count) in [(0, half), (half, 0), (0, most), (most, 0)] {
                let mut siblings = honest.clone();
                // The two additions total 2^64, which wraps to zero.
                add(&mut siblings[depth], sum, count);
                add(&mut siblings[depth - 1], sum.wrapping_neg(), count.wrapping_neg());
                let top = wrapping_top(proof, &siblings);
                assert_eq!((top.sum(), top.count()), (root.sum(), root.count()));
                let forged = proof.with_siblings(&siblings);
                assert!(
                    (0..root.count()).all(|number| !forged.is_good(&top, number)),
                    "{number}"
                );
                tried += 1;
            }
        }
    }
    assert!(tried > 100);
}

fn add(root: &mut Root, sum: u64, count: u64) {
    let totals = totals(root.sum().wrapping_add(sum), root.count().wrapping_add(count));
    root.0[32..].copy_from_slice(&totals);
}

fn wrapping_top(proof: &LeafProof, siblings: &[Root]) -> Root {
    let mut top = proof.path_roots(&[])[0];
    for (depth, siblings) in siblings.iter().enumerate().rev() {
        let (left, right) = if bit(&proof.path(), depth) {
            (siblings, &top)
        } else {
            (&top, siblings)
        };
        let totals = totals(
            left.sum().wrapping_add(right.sum()),
            left.count().wrapping_add(right.count()),
        );
        let node = [&[1], &left.0[..], &right.0, &totals].concat();
        top.0[..32].copy_from_slice(&Sha256::digest(node));
        top.0[32..].copy_from_slice(&totals);
    }
    top
}

#[test]
fn proof_with_extraneous_data_is_rejected() {
    let (root, proofs) = tree(9, 0);
    let refused = |change: &dyn Fn(&mut LeafProof)| {
        for (number, proof) in (0..).zip(&proofs) {
            let mut changed = proof.clone();
            change(&mut changed);
            assert!(!changed.is_good(&root, number), "{changed:?}");
        }
    };
    refused(&|leaf| leaf.key.push(0));
    refused(&|leaf| leaf.value.push(0));
    refused(&|leaf| leaf.weight += 1);
    refused(&|leaf| leaf.proof.side_nodes[0].push(0));
    refused(&|leaf| leaf.proof.side_nodes.push(vec![0; 48]));
    refused(&|leaf| leaf.proof.bit_mask.push(0));
    refused(&|leaf| leaf.proof.bit_mask[0] |= 1);
    refused(&|leaf| leaf.proof.num_side_nodes += 1);
    refused(&|leaf| leaf.proof.num_side_nodes = u32::MAX);
    refused(&|leaf| leaf.proof = InclusionProof::default());
}

proptest! {
    /// Proofs come from the network.
    #[test]
    fn arbitrary_proof_does_not_panic(
        (bit_mask, num_side_nodes) in (vec(any::<u8>(), 0..34), 0..270u32),
        side_nodes in vec(prop_oneof![vec(any::<u8>(), 48), vec(any::<u8>(), 0..50)], 0..12),
    ) {
        let proof = InclusionProof { bit_mask, num_side_nodes, side_nodes };
        if let Some(siblings) = proof.siblings() {
            prop_assert_eq!(siblings.len(), usize::try_from(num_side_nodes).unwrap());
        }
        let leaf = LeafProof { key: b"key".to_vec(), value: b"value".to_vec(), weight: 3, proof };
        prop_assert!(!leaf.is_good(&Root([1; 48]), 0));
    }
}

#[test]
fn leaf_with_empty_value_is_rejected() {
    let tree = SumTree::build(vec![Leaf::new(b"key", b"", 5)]).unwrap();
    let proof = LeafProof {
        key: b"key".to_vec(),
        weight: 5,
        proof: tree.prove(0).unwrap(),
        ..LeafProof::default()
    };
    assert_eq!(proof.number_in(&tree.root()), Some(0));
    assert!(!proof.is_good(&tree.root(), 0));
}
