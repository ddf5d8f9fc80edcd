//! Warns when a certificate that this node depends on is about to expire (`docs/spec/behaviour.md` §6.3).
//!
//! ```text
//! settings ──> files: own certificates, CAs, administrators ─────────┐
//!                                                                    ├─> ExpiringCertificate ──> due warnings ──> log
//! channels ──> current configs: certificates of the consenters ──────┘
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`certificate`] | a certificate with its use and dates |
//! | [`files`] | certificates named in the settings |
//! | [`channels`] | consenter certificates in the channel configs |
//! | [`warnings`] | which warnings are due; pure |
//!
//! The expiry dates of the node's own certificates are logged at startup. Warnings begin
//! `General.Cluster.CertExpirationWarningThreshold` before expiry and repeat daily, even after expiry.
//!
//! Certificates of peers (`cluster`) and clients (`processor`, `deliver`) are checked elsewhere.

pub mod certificate;
pub mod channels;
pub mod files;
pub mod warnings;

use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use crate::LOGGER;
use crate::config::Config;
use crate::multichannel::Manager;
use crate::tls::OwnPairs;

pub use certificate::{ExpiringCertificate, Role};
use supervisor::Task;
use warnings::ExpiryWarnings;

/// How often expiry dates are checked. The interval is short enough to detect a certificate that was installed an hour
/// before it expires.
const POLL_INTERVAL: Duration = Duration::from_mins(10);

/// Logs the expiry dates of this node's certificates, and warns about upcoming expiry until the channels are dropped.
/// `own_pairs` holds the key pairs in use. Must be called within a `tokio` runtime.
pub fn start(config: &Config, manager: &Arc<Manager>, own_pairs: OwnPairs) {
    let mut task = ExpiryTask {
        config: config.clone(),
        own_pairs,
        manager: Arc::downgrade(manager),
        warnings: ExpiryWarnings::new(config.general.cluster.certificate_warning_time),
    };
    for own in files::own(config) {
        tracing::info!(target: LOGGER, "The {own} expires on {}", own.end());
    }
    task.check();
    Task::permanent("certificate expiry").spawn(async move {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            // The check reads files, so it runs on a blocking thread.
            let checked = tokio::task::spawn_blocking(move || task.check().then_some(task)).await;
            match checked {
                Ok(Some(again)) => task = again,
                // The node or the runtime is shutting down.
                Ok(None) | Err(_) => return,
            }
        }
    });
}

struct ExpiryTask {
    config: Config,
    own_pairs: OwnPairs,
    /// A weak reference, because shutdown waits until the `Manager` is dropped.
    manager: Weak<Manager>,
    warnings: ExpiryWarnings,
}

impl ExpiryTask {
    /// Logs the warnings that are due. Returns false once the channels have been dropped.
    fn check(&mut self) -> bool {
        let Some(manager) = self.manager.upgrade() else {
            return false;
        };
        let mut all = files::all(&self.config);
        all.extend(files::replaced_but_in_use(&self.own_pairs));
        all.extend(channels::consenters(&manager));
        drop(manager);
        for warning in self.warnings.due(&all, SystemTime::now()) {
            tracing::warn!(target: LOGGER, "{warning}");
        }
        true
    }
}
