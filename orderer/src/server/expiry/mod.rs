//! Lists the certificates that this node depends on, and warns before they expire (`docs/spec/behaviour.md` §6.3).
//!
//! | module | contents |
//! |---|---|
//! | `loaded` | the list of the running node, for the log, the metrics and `/readyz` |
//! | [`files`] | the certificates that the next start would load |
//! | `consenters` | the certificates of the other members |
//!
//! The expiry dates of the node's own certificates are logged at startup. Warnings begin
//! `General.Cluster.CertExpirationWarningThreshold` before expiry and repeat daily, even after expiry.
//!
//! Certificates of callers (`cluster`, `processor`, `deliver`) are checked elsewhere.

mod consenters;
pub mod files;
mod loaded;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use ordain_tls::expiry::{ExpiringCertificate, ExpiryWarnings, Role};
use supervisor::Task;

use crate::LOGGER;
use crate::tls::OwnPair;

pub(super) use loaded::LoadedCertificates;

const POLL_INTERVAL: Duration = Duration::from_mins(1);

/// Logs the expiry dates of this node's certificates, and warns about upcoming expiry until the runtime stops. `client`
/// is the key pair for calls to other orderers. Must be called within a `tokio` runtime.
pub(super) fn start(loaded: Arc<LoadedCertificates>, client: Option<Arc<OwnPair>>) {
    for own in files::own(&loaded.config) {
        tracing::info!(target: LOGGER, "The {own} expires on {}", own.end());
    }
    let mut warnings = ExpiryWarnings::new(loaded.config.general.cluster.certificate_warning_time);
    let mut warn = move |all: &[ExpiringCertificate]| {
        for warning in warnings.due(all, SystemTime::now()) {
            tracing::warn!(target: LOGGER, "{warning}");
        }
    };
    // Other consenters may have renewed the certificates that the configs list, so their warnings wait for the first check.
    let mut known = loaded.list();
    known.retain(|certificate| certificate.role != Role::Consenter);
    warn(&known);
    Task::permanent("certificate expiry").spawn(async move {
        loop {
            if let Some(client) = &client {
                loaded.presented.refresh(&loaded.manager, client).await;
            }
            let source = Arc::clone(&loaded);
            let Ok(all) = tokio::task::spawn_blocking(move || source.list()).await else {
                return; // the runtime is shutting down
            };
            warn(&all);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
}
