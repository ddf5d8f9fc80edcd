//! For applications on a channel: submit, and follow what was committed.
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
//! [`Client`] tries all orderers of the connection file, submits once, and follows without a gap. What it stands on can be
//! used by itself, against one orderer:
//!
//! | module | holds |
//! |---|---|
//! | [`connection_file`] | the JSON file that says which channel, as whom, and where |
//! | [`tls`], [`connection`] | TLS settings, addresses, HTTP/2 connections |
//! | [`envelope`] | making and signing envelopes |
//! | [`broadcast`] | submitting them to one node, many in flight |
//! | [`deliver`] | fetching and following the blocks of one node |
//! | [`blocks`] | the same from several nodes, with failover |
//! | [`verify`] | a chain's links, data hashes and signatures, checked block by block |
//! | [`history`] | the same for parts of a chain, and for blocks from before a migration to BFT |
//! | [`msp_folder`] | the identity that an MSP folder holds |
//! | [`atomic_file`] | crash-safe replacement of a file |
//! | [`backoff`] | pauses between attempts |
//! | `pkcs11` | with the feature `pkcs11`: keys in an HSM |
//! | `participation`, `yaml` | with the feature `admin`: the admin API, and a type that tools for operators share |
//!
//! Not here: a command line, and what operators do (the crate `client`).

// A module with parts is NAME/mod.rs.
#![warn(clippy::self_named_module_files)]
#![warn(missing_docs)]

mod application;
pub mod atomic_file;
pub mod backoff;
pub mod blocks;
pub mod broadcast;
mod channel;
mod codec;
pub mod connection;
pub mod connection_file;
pub mod connection_profile;
mod consensus;
mod cursor;
pub mod deliver;
pub mod envelope;
mod error;
#[cfg(test)]
mod fake_orderer;
mod follow;
pub mod history;
pub mod msp_folder;
mod options;
mod orderer;
#[cfg(feature = "admin")]
pub mod participation;
#[cfg(feature = "pkcs11")]
pub mod pkcs11;
mod submit;
pub mod verify;
#[cfg(feature = "admin")]
pub mod yaml;

pub use ordain_tls as tls;

pub use application::Client;
pub use backoff::Backoff;
pub use blocks::Blocks;
pub use configtx::identity::SignError;
pub use connection::{Address, Connection, HostPort, Target};
pub use connection_file::ConnectionFile;
pub use cursor::Cursor;
pub use error::Error;
pub use follow::{Start, Transaction, Transactions};
pub use options::Options;
pub use orderer::Orderer;
pub use submit::Receipt;

/// Compiles what `docs/applications.md` shows.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/applications.md")]
struct ApplicationsPage;
