//! Reloads TLS files when they change (`General.CertReloadInterval`), as on SIGHUP.
//!
//! If the files do not match, the old ones stay in use and the reason is logged. The next change triggers another
//! attempt.
//!
//! The enrollment certificate and its key are read only at startup, because other nodes must be prepared before a new
//! identity signs blocks.

use std::path::PathBuf;
use std::sync::Arc;

use http_server::reload::watch;
use supervisor::Task;

use crate::config::Config;
use crate::server::expiry::files::listeners;
use crate::server::local_msp;
use crate::server::running_node::RunningNode;

/// Watches the TLS files in `config`, if enabled. Must be called within a `tokio` runtime, and stops with it.
pub(super) fn start(config: &Config, node: Arc<RunningNode>) {
    if let Some(interval) = config.general.cert_reload_interval {
        Task::permanent("TLS reload").spawn(watch(files(config), interval, move || node.reload()));
    }
}

/// Returns all TLS files in the settings, plus the enrolment certificate so that a new key is logged.
fn files(config: &Config) -> Vec<PathBuf> {
    let signcerts = config.general.local_msp_dir.join("signcerts");
    let mut files = Vec::from_iter(local_msp::certificate(&signcerts).map(|(file, _)| file));
    files.push(signcerts);
    for (_, tls) in listeners(config) {
        files.extend([tls.certificate.clone(), tls.private_key.clone()]);
        files.extend(tls.client_root_cas.iter().cloned());
    }
    let cluster = &config.general.cluster;
    if let Some(pair) = &cluster.client {
        files.extend([pair.certificate.clone(), pair.private_key.clone()]);
    }
    files.extend(cluster.root_cas.iter().cloned());
    files
}
