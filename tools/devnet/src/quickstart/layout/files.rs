//! Paths in the quickstart folder.

use std::path::{Path, PathBuf};

use sdk::connection::AddressError;

use crate::Ports;
use crate::network::NodeSpec;
use crate::node::LOG_FILE;
use crate::ports::address;

pub(super) const ORDERER_DOMAIN: &str = "example.com";
pub(super) const ORDERER_MSP: &str = "OrdererMSP";
pub(super) const CLIENT_DOMAIN: &str = "org1.example.com";
pub(super) const CLIENT_MSP: &str = "Org1MSP";

/// The files and ports of a node.
#[derive(Clone, Debug)]
pub struct NodeFiles {
    pub name: String,
    /// The node's working directory, which contains `orderer.yaml`.
    pub folder: PathBuf,
    pub log: PathBuf,
    pub ports: Ports,
}

impl NodeFiles {
    /// Describes node `number` (starting at 1) in a network of `count` nodes stored in `folder`.
    pub(super) fn at(folder: &Path, number: usize, count: usize, ports: Ports) -> Self {
        let folder = node_folder(folder, number, count);
        Self {
            name: host(number),
            log: folder.join(LOG_FILE),
            folder,
            ports,
        }
    }

    pub fn settings(&self) -> PathBuf {
        settings_file(&self.folder)
    }

    /// Returns the node's spec. `network` is the folder that contains all nodes.
    pub(super) fn spec(&self, network: &Path) -> Result<NodeSpec, AddressError> {
        let within = self.folder.strip_prefix(network).unwrap_or(Path::new(""));
        Ok(NodeSpec {
            name: self.name.clone(),
            folder: within.to_owned(),
            address: address(self.ports.general).parse()?,
            admin_port: self.ports.admin,
            operations_port: self.ports.operations,
        })
    }
}

/// A single node uses the network's folder itself.
pub(super) fn node_folder(network: &Path, number: usize, count: usize) -> PathBuf {
    if count == 1 {
        network.to_owned()
    } else {
        network.join(host(number))
    }
}

fn host(number: usize) -> String {
    format!("orderer{number}")
}

pub(super) fn settings_file(node_folder: &Path) -> PathBuf {
    node_folder.join("orderer.yaml")
}
