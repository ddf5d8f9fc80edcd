//! Reloads the console's identity and TLS settings when their files change, as they do when a CA is replaced.

use std::time::Duration;

use client::status::NodeAccess;
use sdk::ConnectionFile;
use sdk::tls::ClientTls;
use tokio::time::sleep;

use crate::app::App;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Access to the orderers, apart from their blocks.
#[derive(Clone, Debug, Default)]
pub struct Listeners {
    /// The known operations and admin listeners.
    pub nodes: Vec<NodeAccess>,
    /// TLS settings for inspecting the consenters' certificates.
    pub orderer_tls: Option<ClientTls>,
}

/// Returns the listeners that a connection file names, or `None` if one of its files is unusable.
pub type LoadListeners = fn(&ConnectionFile) -> Option<Listeners>;

/// The contents of the certificate files. A file that cannot be read is empty.
pub(crate) type Certificates = Vec<Vec<u8>>;

pub(crate) fn certificates(file: &ConnectionFile) -> Certificates {
    let settings = [&file.tls, &file.admin_tls, &file.operations_tls]
        .into_iter()
        .flatten();
    let tls = settings.flat_map(|tls| tls.certificate.iter().chain([&tls.ca]));
    // Loading the identity could open a session with an HSM. `msp` is a folder or a connection profile.
    let msp = &file.identity.msp;
    let enrolment = std::fs::read_dir(msp.join("signcerts"))
        .into_iter()
        .flatten()
        .flatten();
    let paths = tls
        .chain([msp])
        .cloned()
        .chain(enrolment.map(|entry| entry.path()));
    paths
        .map(|path| std::fs::read(path).unwrap_or_default())
        .collect()
}

/// Never returns. Keeps the old credentials while the new files are incomplete.
pub(crate) async fn watch(app: &App) {
    let mut loaded = app.source.first_certificates.clone();
    loop {
        sleep(CHECK_INTERVAL).await;
        let current = certificates(&app.source.file);
        if current != loaded && app.reload().await.is_some() {
            loaded = current;
        }
    }
}
