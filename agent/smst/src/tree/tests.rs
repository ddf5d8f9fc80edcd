use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::LeafProof;

proptest! {
    #[test]
    fn each_leaf_has_unique_number_and_valid_proof(leaves in vec((0..50u8, any::<[u8; 2]>(), 0..1000u64), 0..60)) {
        let newest: BTreeMap<_, _> = leaves.iter().map(|(key, value, weight)| ([*key], (*value, *weight))).collect();
        let tree = leaves.iter().map(|(key, value, weight)| Leaf::new(&[*key], value, *weight));
        let tree = SumTree::build(tree.collect()).unwrap();
        let root = tree.root();
        prop_assert_eq!(usize::try_from(root.count()).unwrap(), newest.len());
        prop_assert_eq!(root.sum(), newest.values().map(|(_, weight)| weight).sum::<u64>());
        for (key, (value, weight)) in newest {
            let number = tree.number_of(&Leaf::new(&key, &value, weight).path).unwrap();
            let proof = tree.prove(number).unwrap();
            let leaf = LeafProof { key: key.to_vec(), value: value.to_vec(), weight, proof };
            prop_assert!((0..root.count()).all(|other| leaf.is_good(&root, other) == (other == number)));
        }
        prop_assert_eq!(tree.prove(root.count()), None);
    }
}

#[test]
fn overflowing_weights_are_rejected() {
    let leaves = |weight| vec![Leaf::new(b"a", b"1", u64::MAX), Leaf::new(b"b", b"2", weight)];
    assert_eq!(SumTree::build(leaves(0)).unwrap().root().sum(), u64::MAX);
    assert_eq!(SumTree::build(leaves(1)).err(), Some(Overflow));
}

#[test]
fn large_tree_proofs_verify_with_cached_roots() {
    let leaf = |key: usize| Leaf::new(&key.to_be_bytes(), b"value", 3);
    let tree = SumTree::build((0..5 * LARGE).map(leaf).collect()).unwrap();
    assert!((4..50).contains(&tree.large.len()), "{}", tree.large.len());
    for key in (0..5 * LARGE).step_by(LARGE / 2) {
        let number = tree.number_of(&leaf(key).path).unwrap();
        let proof = LeafProof {
            key: key.to_be_bytes().to_vec(),
            value: b"value".to_vec(),
            weight: 3,
            proof: tree.prove(number).unwrap(),
        };
        assert!(proof.is_good(&tree.root(), number));
    }
}

#[test]
fn leaf_with_smallest_xor_distance_is_closest() {
    assert_eq!(SumTree::build(Vec::new()).unwrap().closest(&[0; 32]), None);
    for count in [1, 2, 3, 40] {
        let mut keys: Vec<[u8; 1]> = (0..count).map(|key| [key]).collect();
        keys.sort_by_key(|key| Leaf::new(key, b"value", 3).path);
        let leaves: Vec<_> = keys.iter().map(|key| Leaf::new(key, b"value", 3)).collect();
        let tree = SumTree::build(leaves.clone()).unwrap();
        for seed in 0..60 {
            let path: Path = Sha256::digest([seed]).into();
            let distance = |leaf: &&Leaf| -> Path { std::array::from_fn(|at| leaf.path[at] ^ path[at]) };
            let expected = tree.number_of(&leaves.iter().min_by_key(distance).unwrap().path);
            assert_eq!(tree.closest(&path), expected);
            for (number, key) in (0..).zip(&keys) {
                let proof = crate::LeafProof {
                    key: key.to_vec(),
                    value: b"value".to_vec(),
                    weight: 3,
                    proof: tree.prove(number).unwrap(),
                };
                assert_eq!(proof.is_closest(&tree.root(), &path), Some(number) == expected);
                assert!(!proof.is_closest(&Root([1; 48]), &path));
            }
        }
    }
}
