//! Diagnoses problems with a cluster's nodes, clocks, certificates and unreachable consenters, and suggests fixes.
//!
//! ```text
//! status ──> nodes ───────────┐
//! config block ──> channel ───┼──> Finding, Finding, ... ──> Diagnosis ──> text, JSON
//!        └─> dial (each consenter, as a peer would)
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `code` | the stable codes of findings, and the advice for each |
//! | `finding` | findings, and their text |
//! | [`nodes`] | problems that nodes report, with advice |
//! | `certificates` | expiry of the certificates that a program depends on |
//! | [`channel`] | the consenters of a config, and their certificates |
//! | [`config`] | unsafe entries and unusable MSPs in a config, and the findings of `policies` |
//! | `history` | channels whose full history is not available from any node |
//! | [`policies`] | policies that name unknown organisations, and a size limit that blocks updates |
//! | `throughput` | settings that limit a busy channel |
//! | [`dial`] | a TLS handshake that reports an invalid certificate instead of failing |
//!
//! All checks are read-only.

pub mod certificates;
pub mod channel;
mod code;
pub mod config;
pub mod dial;
mod finding;
mod history;
pub mod nodes;
pub mod policies;
pub mod throughput;

pub use code::Code;
pub use finding::{Diagnosis, Finding, Severity};
