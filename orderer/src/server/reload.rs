//! Reads TLS files again when they change (`General.CertReloadInterval`), as on SIGHUP.
//!
//! Files that do not fit together leave the old ones in use, with the reason in the log; the next change is another
//! attempt.
//!
//! The enrollment certificate and its key are read at the start only: others must be prepared before another identity
//! signs blocks.

use std::path::PathBuf;
use std::sync::Arc;

use http_server::reload::watch;

use crate::config::Config;
use crate::server::expiry::files::listeners;
use crate::server::local_msp;
use crate::server::running_node::RunningNode;

/// Watches the TLS files in `config`, if that is enabled. Must be called within a `tokio` runtime; ends with it.
pub(super) fn start(config: &Config, node: Arc<RunningNode>) {
    if let Some(interval) = config.general.cert_reload_interval {
        watch(files(config), interval, move || node.reload());
    }
}

/// All TLS files in the settings, and the enrolment certificate, of whose new key the log warns.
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
