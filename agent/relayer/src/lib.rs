//! Metered services between members of a channel, paid per use and billed with proofs.
//!
//! ```text
//! any HTTP client ─> gateway: numbers, signs, checks ─────> proxy: checks, counts, signs ─> back end
//!                       │                                      └─> miner ─> sessions: log, tree
//!                       └── opens sessions, challenges ──> channel <── claims, proves leaves ─┘
//! ```
//!
//! | module | used by | contents |
//! |---|---|---|
//! | [`contracts`] | suppliers | the interfaces and guarantees of a relay miner's components |
//! | [`miner`] | suppliers | [`RelayMiner`], which combines the components |
//! | [`proxy`] | suppliers | forwarding requests to a back end |
//! | [`meter`] | suppliers | each application's remaining quota |
//! | [`mining`] | suppliers | selection of the relays to claim |
//! | [`sessions`] | suppliers | relays on disk, claims and proofs |
//! | [`gateway`] | applications | forwarding requests to suppliers |
//! | [`asset`] | both | prices, stakes and limits, each with its asset |
//! | [`relay`] | both | signed requests and responses |
//! | [`piece`] | both | separately paid parts of a response |
//! | [`channel`] | both | the interface to the ordering channel |
//! | `web` | both | HTTP |
//!
//! Specified in `docs/spec/services.md` §4. See `services::modules::relay` for how the channel processes claims, and
//! `smst` for the trees.

// A module with submodules lives in NAME/mod.rs.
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
