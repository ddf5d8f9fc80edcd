//! Sparse Merkle sum trees, used for a supplier's session claims and for proofs of individual leaves.
//!
//! A leaf has a key, a value and a weight. The SHA-256 of its key is its path, whose bits determine its position: 0 is
//! left, 1 is right. A leaf sits at the smallest depth at which no other leaf shares its path prefix. Each node holds a
//! hash of its subtree, the sum of its weights and its leaf count. The 48-byte [`Root`] therefore commits to all
//! leaves:
//!
//! ```text
//!                    root: hash, sum 17, 3 leaves
//!                   /                            \
//!      hash, sum 7, 2 leaves                path 1101.., weight 10     leaf 2
//!          /             \
//!  path 0010.., weight 5  path 0111.., weight 2
//!      leaf 0                 leaf 1
//! ```
//!
//! A proof of leaf 1 contains the leaf and the siblings along its path: the roots of leaf 0 and leaf 2. The verifier
//! hashes them together and compares the result with the root. The leaf counts of the left siblings add up to the
//! number of the proven leaf, so each number below the claimed count must correspond to one real leaf ([`LeafProof`]).
//!
//! | module | contents |
//! |---|---|
//! | `tree` | [`SumTree`]: a million [`Leaf`]s, their root, and proofs by number |
//! | `leaf_proof` | [`LeafProof::is_good`] and [`LeafProof::is_closest`]: proof verification |
//! | `spec` | [`Spec`]: the parameters that roots and proofs depend on |
//! | `root`, `path` | node hashing and leaf positions |
//!
//! Roots and siblings match those of the library `pokt-network/smt`, whose results are in `tests/vectors`. This crate
//! rejects overflowing sums, whereas that library wraps them. See `docs/spec/services.md` §5.
//!
//! Signatures, prices, sessions and files are outside the scope of this crate.

// A module with submodules lives in NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

mod leaf_proof;
mod path;
mod root;
mod spec;
mod tree;

pub use leaf_proof::{InclusionProof, LeafProof};
pub use path::Path;
pub use root::Root;
pub use spec::Spec;
pub use tree::{Leaf, Overflow, SumTree};
