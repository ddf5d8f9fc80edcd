//! Keeps the TLS authorities of the channels' organisations up to date, for incoming and outgoing connections.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use supervisor::Task;

use crate::cluster::Cluster;
use crate::multichannel::manager::Manager;
use crate::tls::Acceptor;

/// Sets the authorities now, and again whenever a config comes into force.
pub(super) fn start(manager: &Arc<Manager>, cluster: &Arc<Cluster>, acceptors: Vec<Acceptor>) {
    let mut configs = manager.node().configs.subscribe();
    configs.mark_unchanged();
    take(manager, cluster, &acceptors);
    // Weak: the end of the node waits until the Manager is dropped.
    let (manager, cluster) = (Arc::downgrade(manager), Arc::clone(cluster));
    Task::permanent("channel CAs").spawn(async move {
        while configs.changed().await.is_ok() {
            let Some(manager) = manager.upgrade() else {
                return;
            };
            take(&manager, &cluster, &acceptors);
        }
    });
}

fn take(manager: &Manager, cluster: &Cluster, acceptors: &[Acceptor]) {
    let roots = manager.tls_authorities();
    let roots: Vec<_> = roots
        .iter()
        .map(|der| CertificateDer::from(der.to_vec()))
        .collect();
    for acceptor in acceptors {
        acceptor.set_channel_roots(roots.clone());
    }
    cluster.set_channel_roots(roots);
}
