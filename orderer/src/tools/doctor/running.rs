//! Queries the running node's channel status from `/readyz`, falling back to its admin listener.

use client::operations::OperationsClient;
use client::status::{NodeAccess, NodeStatus, cluster_status};

use super::channels::{admin, own_listener};
use crate::config::Config;

/// Returns `None` if the node is not running or cannot be queried.
pub(super) async fn status(config: &Config) -> Option<NodeStatus> {
    let listen = &config.operations.listen;
    // Port 0 resolves to a different port at each start.
    let operations = (listen.port != 0).then(|| {
        let (address, tls) = own_listener(config, listen, config.operations.tls.as_ref()).ok()?;
        OperationsClient::new(&address, tls.as_ref()).ok()
    });
    let access = NodeAccess {
        name: config.general.listen.to_string(),
        operations: operations.flatten(),
        admin: admin(config).ok(),
    };
    let node = cluster_status(&[access]).await.nodes.pop();
    node.filter(NodeStatus::answered)
}
