//! A client library for submitting transactions to a channel and following committed ones.
//!
//! ```no_run
//! use sdk::{Client, Start};
//!
//! # async fn example() -> Result<(), sdk::Error> {
//! let client = Client::open("connection.json")?;
//! let receipt = client.submit("hello").await?;
//! println!("{} is in block {}", receipt.tx_id, receipt.block);
//!
//! let mut transactions = client.follow(Start::from_cursor("seen.cursor")?).await?;
//! while let Some(transaction) = transactions.next().await? {
//!     println!("{}: {:?}", transaction.msp_id, transaction.data);
//!     transactions.save_cursor()?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [`Client`] fails over between the orderers in the connection file and in the verified config, submits each
//! transaction once, and follows without gaps.
//! The underlying modules can also be used directly, against a single orderer:
//!
//! | module | contents |
//! |---|---|
//! | [`connection_file`] | the JSON file that specifies the channel, identity and orderers |
//! | [`tls`], [`connection`] | TLS settings, addresses, HTTP/2 connections |
//! | [`envelope`] | creating and signing envelopes |
//! | [`broadcast`] | submitting envelopes to one node, with many in flight |
//! | [`deliver`] | fetching and following the blocks of one node |
//! | [`blocks`] | fetching and following blocks from several nodes, with failover |
//! | [`verify`] | a chain's links, data hashes and signatures, checked block by block |
//! | [`history`] | verification of partial chains, and of blocks from before a migration to BFT |
//! | [`proof`] | offline proofs of single transactions |
//! | [`msp_folder`] | loading the identity in an MSP folder; with the feature `pkcs11`, its key can be in an HSM |
//! | [`atomic_file`] | crash-safe replacement of a file |
//! | `participation`, `config_fetch` | with the feature `admin`: the admin API, and the unverified newest config |
//!
//! This crate does not include the command line or operator functions. See the `client` crate for operator functions.

// Modules with submodules use NAME/mod.rs.
#![warn(clippy::self_named_module_files)]
#![warn(missing_docs)]

mod application;
pub mod blocks;
pub mod broadcast;
mod channel;
mod codec;
#[cfg(feature = "admin")]
pub mod config_fetch;
pub mod connection;
pub mod connection_file;
pub mod connection_profile;
mod consensus;
mod cursor;
pub mod deliver;
mod discovery;
mod earlier;
pub mod envelope;
mod error;
#[cfg(test)]
mod fake_orderer;
mod follow;
pub mod history;
mod maintenance;
pub mod msp_folder;
mod nonce;
mod options;
mod orderer;
#[cfg(feature = "admin")]
pub mod participation;
pub mod proof;
mod repeats;
mod reread;
mod saved_file;
mod submit;
#[cfg(test)]
mod tests {
    mod unknown_fields;
}
pub mod verify;

pub use atomic_file;
pub use ordain_tls as tls;

pub use application::Client;
pub use backoff::Backoff;
pub use blocks::Blocks;
pub use connection::{Address, Connection, HostPort, Target};
pub use connection_file::ConnectionFile;
#[doc(hidden)]
pub use consensus::SharedHistory;
pub use cursor::Cursor;
pub use error::Error;
pub use follow::{Start, Transaction, TransactionDetails, Transactions};
pub use identity::SignError;
pub use options::Options;
pub use orderer::Orderer;
pub use submit::{Prepared, Receipt};

/// Compiles the examples in `docs/applications.md`.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/applications.md")]
struct ApplicationsPage;
