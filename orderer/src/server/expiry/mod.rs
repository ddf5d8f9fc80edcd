//! Warns of certificates that expire soon, among those that this node depends on (`docs/spec/behaviour.md` §6.3).
//!
//! ```text
//! settings ──> files: own certificates, authorities, administrators ─┐
//!                                                                    ├─> ExpiringCertificate ──> warnings: what is due? ──> log
//! channels ──> configs in force: certificates of the consenters ─────┘
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`certificate`] | a certificate with its use and dates |
//! | [`files`] | those in the settings |
//! | [`channels`] | those of the consenters in the channels' configs |
//! | [`warnings`] | which warnings are due; pure |
//!
//! The start logs the expiry of the node's own certificates. Warnings begin when
//! `General.Cluster.CertExpirationWarningThreshold` is left, and come once a day, also after the expiry.
//!
//! Not here: certificates of peers (`cluster`) and of clients (`processor`, `deliver`).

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

/// How often the dates are checked: often enough to notice a certificate that was installed an hour before its expiry.
const POLL_INTERVAL: Duration = Duration::from_mins(10);

/// Logs the dates of this node's own certificates, and warns of those that expire soon until its channels are dropped.
/// `shown` are those in use. Must be called within a `tokio` runtime.
pub fn start(config: &Config, manager: &Arc<Manager>, shown: OwnPairs) {
    let mut task = ExpiryTask {
        config: config.clone(),
        shown,
        manager: Arc::downgrade(manager),
        warnings: ExpiryWarnings::new(config.general.cluster.certificate_warning_time),
    };
    for own in files::own(config) {
        tracing::info!(target: LOGGER, "The {own} expires on {}", own.end());
    }
    task.look();
    Task::permanent("certificate expiry").spawn(async move {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            // Reads files.
            let looked = tokio::task::spawn_blocking(move || task.look().then_some(task)).await;
            match looked {
                Ok(Some(again)) => task = again,
                // The node, or the runtime, ends.
                Ok(None) | Err(_) => return,
            }
        }
    });
}

struct ExpiryTask {
    config: Config,
    shown: OwnPairs,
    /// Weak: the end of the node waits until the Manager is dropped.
    manager: Weak<Manager>,
    warnings: ExpiryWarnings,
}

impl ExpiryTask {
    /// False once the channels are dropped.
    fn look(&mut self) -> bool {
        let Some(manager) = self.manager.upgrade() else {
            return false;
        };
        let mut all = files::all(&self.config);
        all.extend(files::outlived(&self.shown));
        all.extend(channels::consenters(&manager));
        drop(manager);
        for warning in self.warnings.due(&all, SystemTime::now()) {
            tracing::warn!(target: LOGGER, "{warning}");
        }
        true
    }
}
