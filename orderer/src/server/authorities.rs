//! Keeps the TLS CAs of the channels' organisations up to date, for incoming and outgoing connections.

use std::sync::Arc;

use supervisor::Task;

use crate::cluster::Cluster;
use crate::multichannel::manager::Manager;
use crate::tls::Acceptor;

/// Sets the CAs now and after every config change.
pub(super) fn start(manager: &Arc<Manager>, cluster: &Arc<Cluster>, acceptors: Vec<Acceptor>) {
    let mut configs = manager.node().configs.subscribe();
    configs.mark_unchanged();
    update_roots(manager, cluster, &acceptors);
    // A weak reference, because shutdown waits until the `Manager` is dropped.
    let (manager, cluster) = (Arc::downgrade(manager), Arc::clone(cluster));
    Task::permanent("channel CAs").spawn(async move {
        while configs.changed().await.is_ok() {
            let Some(manager) = manager.upgrade() else {
                return;
            };
            supervisor::block_in_place(|| update_roots(&manager, &cluster, &acceptors));
        }
    });
}

fn update_roots(manager: &Manager, cluster: &Cluster, acceptors: &[Acceptor]) {
    let roots = manager.tls_cas();
    for acceptor in acceptors {
        acceptor.set_channel_roots(roots.clone());
    }
    cluster.set_channel_roots(roots);
}
