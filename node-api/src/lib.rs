//! The reports and statements that a node writes and its clients read.
//!
//! | module | contents |
//! |---|---|
//! | [`participation`] | the JSON of the admin API |
//! | [`readiness`] | the JSON of `/readyz` |
//! | [`statement`] | the statement that a node signs for a proof |

// Modules with submodules use NAME/mod.rs.
#![warn(clippy::self_named_module_files)]
#![warn(missing_docs)]

pub mod participation;
pub mod readiness;
#[expect(missing_docs, reason = "docs/spec/proofs.md defines the fields")]
pub mod statement;
mod string_enum;
