//! Tests the `SessionTree` contract and the tree's behaviour on a corrupt disk.

use super::*;
use crate::sessions::tests::mined;
use crate::testing::{PRICE, TestChannel, supplier};

fn trees() -> (tempfile::TempDir, LoggedTrees, SessionHeader) {
    let folder = tempfile::tempdir().unwrap();
    let trees = LoggedTrees::new(folder.path(), supplier().account());
    (folder, trees, TestChannel::new().open(1000))
}

/// Creates and flushes a tree with relays 0 to 99.
fn flushed(trees: &LoggedTrees, session: &SessionHeader) -> Root {
    let mut tree = trees.create(session).unwrap();
    for number in 0..100 {
        let mined = mined(session, number);
        tree.update(&mined.hash, &mined.bytes, PRICE).unwrap();
    }
    tree.flush().unwrap()
}

#[test]
fn tree_accepts_relays_until_flushed_then_proves_them() {
    let (folder, trees, session) = trees();
    let mut tree = trees.create(&session).unwrap();
    assert_eq!(*tree.get_session_header(), session);
    assert_eq!(*tree.get_supplier_operator_address(), supplier().account());
    assert!(matches!(tree.prove_number(0), Err(TreeError::NotClosed)));
    assert!(matches!(tree.prove_closest(&[0; 32]), Err(TreeError::NotClosed)));
    assert_eq!((tree.get_claim_root(), tree.get_proof_bz()), (None, None));
    let mined = mined(&session, 0);
    for _ in 0..3 {
        tree.update(&mined.hash, &mined.bytes, PRICE).unwrap();
    }
    let root = tree.flush().unwrap();
    assert_eq!(
        (root.count(), root.sum()),
        (1, PRICE),
        "the same key is the same leaf"
    );
    assert_eq!((tree.flush().unwrap(), tree.get_claim_root()), (root, Some(root)));
    assert!(matches!(
        tree.update(&mined.hash, &mined.bytes, PRICE),
        Err(TreeError::Closed)
    ));
    assert!(tree.prove_number(0).unwrap().is_good(&root, 0));
    assert!(matches!(tree.prove_number(1), Err(TreeError::NoLeaf(1))));
    tree.delete().unwrap();
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn start_claiming_closes_the_tree_and_fails_the_second_time() {
    let (_folder, trees, session) = trees();
    let mut tree = trees.create(&session).unwrap();
    tree.start_claiming().unwrap();
    assert!(matches!(tree.start_claiming(), Err(TreeError::AlreadyClaiming)));
    assert!(matches!(
        tree.update(&[1; 32], b"late", 1),
        Err(TreeError::Closed)
    ));
    let mut reopened = trees.claimed(&session, tree.flush().unwrap()).unwrap();
    assert!(matches!(
        reopened.start_claiming(),
        Err(TreeError::AlreadyClaiming)
    ));
    assert!(matches!(
        reopened.prove_closest(&[0; 32]),
        Err(TreeError::NoLeaf(0))
    ));
}

#[test]
fn reopened_tree_proves_the_closest_leaf_of_any_path() {
    let (_folder, trees, session) = trees();
    let root = flushed(&trees, &session);
    let mut tree = trees.claimed(&session, root).unwrap();
    for path in [[0; 32], [0x77; 32], [0xff; 32]] {
        let proof = tree.prove_closest(&path).unwrap();
        assert!(proof.is_closest(&root, &path));
        let encoded = wire::LeafProof::decode(tree.get_proof_bz().unwrap()).unwrap();
        assert_eq!(LeafProof::from(&encoded), proof);
    }
}

#[test]
fn corrupt_record_affects_only_its_own_proof() {
    let (_folder, trees, session) = trees();
    let root = flushed(&trees, &session);
    let log = trees.path(&session.id);
    let leaves = leaves_path(&log);
    for (file, lost) in [(&log, 1), (&leaves, 0)] {
        let whole = fs::read(file).unwrap();
        let mut damaged = whole.clone();
        damaged[whole.len() / 2] ^= 1;
        fs::write(file, damaged).unwrap();
        let mut tree = trees.claimed(&session, root).unwrap();
        let shown = (0..100).filter(|number| {
            let leaf = tree.prove_number(*number);
            leaf.is_ok_and(|leaf| leaf.is_good(&root, *number))
        });
        assert_eq!(shown.count(), 100 - lost, "{}", file.display());
        fs::write(file, whole).unwrap();
    }
    fs::write(&leaves, b"").unwrap();
    fs::write(&log, b"").unwrap();
    let mut tree = trees.claimed(&session, root).unwrap();
    assert!(matches!(tree.prove_number(0), Err(TreeError::Damaged(_))));
}
