//! The parameters of a tree.

/// The parameters that roots and proofs depend on. A proof verifies only under the spec of its tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spec {
    /// The hash function for paths and nodes.
    pub hasher: &'static str,
    /// Whether a leaf holds the hash of its value instead of the value.
    pub hashes_values: bool,
    /// Whether nodes include the sum and the count of their leaves.
    pub has_sums: bool,
}

impl Spec {
    /// The spec used by [`SumTree`](crate::SumTree) and [`LeafProof`](crate::LeafProof).
    pub const SUM_TREE: Self = Self {
        hasher: "SHA-256",
        hashes_values: false,
        has_sums: true,
    };
}
