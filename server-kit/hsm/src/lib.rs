//! Signs with a key in an HSM or a cloud key service through PKCS#11 (`docs/operating/hsm.md`).
//!
//! ```text
//! SigningIdentity ──> queue ──> a thread with its session ──> token
//!        ^──────────────── verified ──────────────────────────┘
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `config` | [`Pkcs11Config`], read from a node's settings or from an MSP folder |
//! | `library` | the vendor's library, loaded once per process |
//! | `token` | opens sessions, logs in, finds the key |
//! | `pool` | the signing threads; detects token failure and recovery |
//!
//! On tokio's multi-threaded runtime, a task that waits for the token does not block other tasks. The task must not be
//! part of a `LocalSet`, where tokio forbids blocking in place.

mod config;
mod error;
mod library;
mod pool;
mod token;

use std::sync::Arc;
use std::time::Duration;

use identity::{Certificate, SigningIdentity};

pub use config::{Pin, Pkcs11Config, read_file};
pub use error::Pkcs11Error;
pub use pool::{ThreadSpawner, spawn_threads_with};
pub use token::check_label;

/// Returns the signing identity for `certificate`, whose private key is in the token. Creates a test signature to
/// verify that the key matches the certificate.
///
/// `on_signature` is called with the duration of each signing operation.
pub fn signing_identity(
    config: &Pkcs11Config,
    msp_id: &str,
    certificate: Certificate,
    on_signature: impl Fn(Duration) + Send + Sync + 'static,
) -> Result<SigningIdentity, Pkcs11Error> {
    let pool = token::Token::find(config, certificate.public_key())
        .and_then(|token| pool::SessionPool::start(token, Box::new(on_signature)));
    if pool.as_ref().is_err_and(Pkcs11Error::is_outage) {
        // Many libraries look for tokens only when they are initialised, so the caller's next attempt would fail too.
        library::Library::restart_loaded(&config.library);
    }
    let key = Arc::new(pool?);
    Ok(SigningIdentity::with_external_key(msp_id, certificate, key))
}
