//! Creating, signing and submitting config updates.
//!
//! ```text
//! newest_config ──> edits ──> compute_update ──> UpdateEnvelope ──sign──> file ──sign──> file ...
//!                                                      └──seal──> Broadcast | REST PUT ──> wait_until_ordered
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`envelope`] | the file that signers exchange |
//! | [`explain`] | an update's changes and required signatures |
//! | [`plan_file`] | the file with several updates |
//! | [`submit`] | waiting for the block with an update |

pub mod envelope;
pub mod explain;
pub mod plan_file;
pub mod submit;
#[cfg(test)]
mod tests;

pub use envelope::{UpdateEnvelope, UpdateFileError};
pub use explain::ExplainedUpdate;
pub use submit::{OrderedUpdate, WaitError, wait_until_ordered};
