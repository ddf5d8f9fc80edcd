//! Metered services between members of a channel, paid by use and billed by proofs.
//!
//! ```text
//! any HTTP client ─> gateway: numbers, signs, checks ─────> proxy: checks, counts, signs ─> back end
//!                       │                                      └─> miner ─> sessions: log, tree
//!                       └── opens sessions, challenges ──> channel <── claims, shows leaves ──┘
//! ```
//!
//! | module | for | holds |
//! |---|---|---|
//! | [`contracts`] | suppliers | the parts of a relay miner, and what they promise |
//! | [`miner`] | suppliers | [`RelayMiner`]: the parts together |
//! | [`proxy`] | suppliers | requests on their way to a back end |
//! | [`meter`] | suppliers | how much each application may still ask for |
//! | [`mining`] | suppliers | which relays are claimed |
//! | [`sessions`] | suppliers | relays on disk, claims and proofs |
//! | [`gateway`] | applications | requests on their way to suppliers |
//! | [`asset`] | both | the asset that prices, stakes and limits apply to |
//! | [`relay`] | both | what is signed |
//! | [`piece`] | both | parts of an answer that are paid one by one |
//! | [`channel`] | both | what they need of the ordering channel |
//! | `web` | both | HTTP |
//!
//! Source: `docs/spec/services.md` §4. Not here: what the channel does with a claim (`services::modules::relay`), trees (`smst`).

// A module with parts is NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod asset;
pub mod channel;
pub mod contracts;
pub mod error;
pub mod gateway;
pub mod meter;
pub mod miner;
pub mod mining;
pub mod piece;
pub mod proxy;
pub mod relay;
pub mod sessions;
#[cfg(test)]
mod testing;
mod web;

pub use contracts::{
    MinedRelay, MinedRelaysObservable, Miner, RelayServer, RelayerProxy, RelayerSessionsManager,
    RelaysObservable, StartStop,
};
pub use error::{OptionError, RelayError};
pub use gateway::Relays;
pub use meter::RelayMeter;
pub use miner::RelayMiner;
pub use piece::Piece;
pub use proxy::{
    Admission, AdmittedRequest, AnswerFrame, ServerContext, ServerError, StreamedAnswer,
    register_relay_server,
};
pub use sessions::{SessionTree, SessionTrees};
pub use smst;
pub use web::Body;
pub use web::calls::Timeouts;
pub use web::listener::ListenerSettings;
pub use web::url::{UrlError, check_supplier_url};
