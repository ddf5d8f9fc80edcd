//! Cuts a stream of envelopes into batches.
//!
//! ```text
//! envelope ──> Receiver::ordered ──> Ordered { batches: at most two, pending }
//!    timer ──> Receiver::cut     ──> batch
//! ```
//!
//! | Module | Contents |
//! |---|---|
//! | [`receiver`] | [`Receiver`], [`Ordered`], [`Batches`] |
//! | [`limits`] | [`BatchLimits`], validated on construction |
//!
//! The table shows the result of [`Receiver::ordered`] (`docs/spec/behaviour.md` §3). Sizes count payload and signature
//! bytes, and the first matching row applies:
//!
//! | The envelope | Without a pending batch | With a pending batch |
//! |---|---|---|
//! | is larger than `preferred_max_bytes` | its own batch | two batches: the pending one, then its own |
//! | would grow the pending batch beyond `preferred_max_bytes` | not possible | the pending batch is cut, then the previous column applies |
//! | reaches `max_message_count` | its own batch | one batch with all envelopes |
//! | otherwise | stays pending | stays pending |
//!
//! Each envelope is returned once, in arrival order. Two envelopes that fill the preferred size exactly stay together.
//!
//! The caller runs the batch timer while [`Ordered::pending`] is true, and cuts the pending batch before it orders a
//! config message in its own block. Intake enforces `absolute_max_bytes`.

// A module with submodules lives in NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod limits;
pub mod receiver;

pub use limits::{BatchLimits, LimitsError};
pub use receiver::{Batches, Ordered, Receiver};
