//! Builds the tree of a session as the sessions manager does, and proves the leaf closest to a challenger's path.

use std::path::Path;

use relayer::sessions::{LoggedTrees, TreeError};
use relayer::smst::{LeafProof, Root};
use relayer::{MinedRelay, SessionTree, SessionTrees as _};
use services::Account;
use services::wire::relay::SessionHeader;

/// Returns the root to claim. `weight` is the price times the session's difficulty.
pub fn claim(tree: &mut dyn SessionTree, relays: &[MinedRelay], weight: u64) -> Result<Root, TreeError> {
    for relay in relays {
        tree.update(&relay.hash, &relay.bytes, weight)?;
    }
    tree.start_claiming()?;
    tree.flush()
}

/// Needs only the files in `folder` and the claimed root, so it works after a restart.
pub fn prove(
    folder: &Path,
    (header, supplier): (&SessionHeader, Account),
    root: Root,
    path: &[u8; 32],
) -> Result<LeafProof, TreeError> {
    let mut tree = LoggedTrees::new(folder, supplier).claimed(header, root)?;
    let proof = tree.prove_closest(path)?;
    assert!(proof.is_closest(&root, path));
    Ok(proof)
}
