//! The admin listener: channel participation over REST (`docs/spec/behaviour.md` §8, `docs/spec/dropin.md` §3).
//!
//! ```text
//! TLS Incoming ─► http_server::http1 (a task for each connection) ─► routes ─► Registrar (the Manager, or a fake)
//!                                                               │  form: one file part of a multipart body
//!                                                               └─ reply: Go-compatible JSON, headers, errors
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`registrar`] | the interface to the channels |
//! | [`participation`] | [`Participation`]: implements that interface with the Manager |
//! | [`routes`] | paths, methods, the order of checks |
//! | [`keys`] | rotation of the node's keys |
//! | [`form`] | the multipart body of a join or an update |
//! | `prune` | prune requests and responses |
//! | `archive` | the response when an operator accepts an archive |
//! | [`reply`] | statuses, headers and JSON bodies |
//!
//! Unlike in Fabric, an invalid block ID gets a single response, and block ID `-1` is rejected.
//!
//! The listener authorises callers with `http_server::access`.

mod archive;
pub mod form;
pub mod keys;
pub mod participation;
mod prune;
pub mod registrar;
pub mod reply;
pub mod routes;

#[cfg(test)]
mod tests;

pub use participation::Participation;
pub use registrar::{BlockChoice, ChannelInfo, ConsensusInfo, FetchError, Registrar};
pub use routes::router;
