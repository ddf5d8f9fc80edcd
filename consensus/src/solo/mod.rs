//! Solo: ordering by a single node.
//!
//! ```text
//! enqueue_all ──> mailbox ──> driver ── jobs ──> writer ──> ConsenterSupport
//!                (by bytes)  (core,     <─ events ──┘       (many blocks open)
//!                             timer,
//!                             tickets)
//! ```
//!
//! The channel's consensus type is `solo` and its metadata empty (`docs/spec/rules.md` §8.3); batches and the
//! batch timer follow `docs/spec/behaviour.md` §3.
//!
//! | module | contents |
//! |---|---|
//! | [`core`] | [`SoloCore`](core::SoloCore): events in, actions out; pure |
//! | `driver` | the task that runs the core |
//! | `opening` | loads the saved envelopes |
//! | `unwritten` | the envelopes to save until their block is durable |
//! | `writer` | the task that creates blocks and passes them to `ConsenterSupport` |
//! | `chain` | [`SoloConsenter`] |

mod chain;
pub mod core;
mod driver;
mod opening;
mod unwritten;
mod writer;

pub use chain::SoloConsenter;

#[cfg(test)]
mod tests;

/// Name of the consensus type.
pub const SOLO: &str = "solo";
