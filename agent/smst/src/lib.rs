//! Sparse Merkle sum trees: what a supplier claims for a session, and proofs of single leaves.
//!
//! A leaf has a key, a value and a weight. The SHA-256 of its key is its path, whose bits say where it lies: 0 is left, 1 is right.
//! It lies as near to the root as it can, where no other path goes its way. Each node has a hash over all that is below it, with
//! the sum and the number of the leaves there. So 48 bytes, the [`Root`], stand for all leaves:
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
//! To show leaf 1, one gives the leaf and what lies beside its way: the roots of leaf 0 and of leaf 2. Whoever has the root hashes
//! them together and gets the same one. What lies on the left has as many leaves as the number of the leaf that is shown, so
//! each number below the claimed count has to be one real leaf ([`LeafProof`]).
//!
//! | module | holds |
//! |---|---|
//! | `tree` | [`SumTree`]: a million [`Leaf`]s, their root, and proofs by number |
//! | `leaf_proof` | [`LeafProof::is_good`] and [`LeafProof::is_closest`]: the checks of a proof |
//! | `spec` | [`Spec`]: the parameters that roots and proofs depend on |
//! | `root`, `path` | what is hashed, and where leaves lie |
//!
//! Roots and siblings are those of the library `pokt-network/smt`; `tests/vectors` holds its results. Where it lets sums wrap, this
//! crate refuses. Source: `docs/spec/services.md` §5.
//!
//! Not here: signatures, prices, sessions, files.

// A module with parts is NAME/mod.rs.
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
