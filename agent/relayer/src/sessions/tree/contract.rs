//! The interface between the sessions manager and the trees of its sessions.

use services::Account;
use services::wire::relay::SessionHeader;
use smst::{LeafProof, Path, Root, Spec};

use super::TreeError;

/// The sparse Merkle sum trie of one supplier in one session. Methods may perform blocking I/O.
///
/// The order of calls is `update` and `sync`, then `start_claiming` and `flush`, then proofs, and finally `delete`.
pub trait SessionTree: Send {
    fn get_session_header(&self) -> &SessionHeader;

    /// Returns the supplier's account.
    fn get_supplier_operator_address(&self) -> &Account;

    /// The channel verifies only [`Spec::SUM_TREE`], so the manager refuses a tree with another spec.
    fn get_trie_spec(&self) -> Spec;

    /// Adds a leaf, replacing any leaf with the same key. It is durable after the next [`sync`](Self::sync).
    ///
    /// # Errors
    /// Returns [`TreeError::Closed`] if called after `start_claiming` or `flush`.
    fn update(&mut self, key: &[u8; 32], value: &[u8], weight: u64) -> Result<(), TreeError>;

    /// Makes all leaves durable. Safe to retry.
    fn sync(&mut self) -> Result<(), TreeError>;

    /// Marks the tree as being claimed.
    ///
    /// # Errors
    /// Returns [`TreeError::AlreadyClaiming`] on the second call, or if the tree was opened with its claimed root.
    fn start_claiming(&mut self) -> Result<(), TreeError>;

    /// Stores and closes the tree, and returns its root. Idempotent.
    fn flush(&mut self) -> Result<Root, TreeError>;

    /// Returns the root, or `None` before the flush.
    fn get_claim_root(&self) -> Option<Root>;

    /// Proves the leaf with this number. These proofs test the claimed sum.
    ///
    /// # Errors
    /// Returns [`TreeError::NotClosed`] before the flush, and [`TreeError::NoLeaf`] if `number` is out of range.
    fn prove_number(&mut self, number: u64) -> Result<LeafProof, TreeError>;

    /// Proves the leaf that is closest to `path`. This proof ignores weights.
    ///
    /// # Errors
    /// Returns [`TreeError::NotClosed`] before the flush, and [`TreeError::NoLeaf`] if the tree is empty.
    fn prove_closest(&mut self, path: &Path) -> Result<LeafProof, TreeError>;

    /// Returns the last proof that this instance generated, encoded as the channel's `LeafProof` message.
    fn get_proof_bz(&self) -> Option<&[u8]>;

    /// Removes the tree from its storage. A claim cannot be proven afterwards.
    fn delete(self: Box<Self>) -> Result<(), TreeError>;
}

/// Storage for one supplier's trees. Methods may perform blocking I/O.
pub trait SessionTrees: Send + Sync {
    /// Creates an empty tree. Leftover data from the session must not become part of the new tree.
    fn create(&self, header: &SessionHeader) -> Result<Box<dyn SessionTree>, TreeError>;

    /// Opens the tree of an active session, or creates an empty one if it is missing. Calls `each` with the value of
    /// every leaf.
    fn resume(
        &self,
        header: &SessionHeader,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<Box<dyn SessionTree>, TreeError>;

    /// Opens the tree that was flushed with this root. Missing or corrupt data may cause proofs to fail, but must not
    /// prevent deletion.
    fn claimed(&self, header: &SessionHeader, root: Root) -> Result<Box<dyn SessionTree>, TreeError>;
}
