//! Server-side TLS, with a common acceptor type for all listeners.
//!
//! ```text
//! TcpListener ─► Incoming ─► handshake tasks (limited in number and time) ─► Connection + Peer ─► tonic, hyper
//!                                  │ reads
//!                              Acceptor: replaceable rustls configuration
//!                                  ├── OwnPair: own certificate ──────────┬─ `reload()` from the files
//!                                  └── Roots: client CAs ─────────────────┴─ `set_channel_roots()` from channel configs
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`acceptor`] | [`Acceptor`]: rustls configuration, reload, handshake |
//! | [`own_pair`] | [`OwnPair`]: a certificate with its key |
//! | [`roots`] | CAs from files and channel configs |
//! | [`files`] | reading of PEM files |
//! | [`clients`] | verification of client certificates |
//! | [`connection`] | [`Connection`] and [`Peer`] |
//! | [`incoming`] | [`Incoming`]: accepts connections |
//!
//! Supports TLS 1.2 and 1.3 with ECDSA, Ed25519 or RSA keys, following `docs/spec/dropin.md` §1.2. Session resumption
//! is disabled, because it would skip client certificate verification.
//!
//! Out of scope: outgoing connections, certificate validation rules (`ordain_tls::authorities`), and authorisation.

pub mod acceptor;
pub mod clients;
pub mod connection;
pub mod files;
pub mod incoming;
pub mod own_pair;
pub mod roots;

#[cfg(test)]
mod tests;

use std::path::PathBuf;

use ordain_tls::pair_fault;

pub use acceptor::Acceptor;
pub use clients::ClientCertificates;
pub use connection::{Connection, Peer};
pub use incoming::{Bounds, Incoming, bind};
pub use own_pair::OwnPair;

/// An error in a listener's TLS files.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read {}: {source}", .file.display())]
    Unreadable { file: PathBuf, source: std::io::Error },
    /// The file holds no certificate or no key.
    #[error("{} contains no {what} in PEM format", .file.display())]
    Missing {
        file: PathBuf,
        /// `certificate` or `private key`.
        what: &'static str,
    },
    #[error("{}: {what}", .file.display())]
    Broken { file: PathBuf, what: String },
    /// The certificate and key do not match, or their type is unsupported.
    #[error("certificate {} with key {}: {}", .certificate.display(), .private_key.display(), pair_fault(.source))]
    Pair {
        certificate: PathBuf,
        private_key: PathBuf,
        source: rustls::Error,
    },
    /// Client certificates are required, but there are no CAs to verify them.
    #[error(
        "client certificates are required, but no client root CA is configured, so no client could connect"
    )]
    NoClientRoots,
    #[error("TLS: {0}")]
    Library(rustls::Error),
}
