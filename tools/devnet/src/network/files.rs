//! Paths and contents of a network's files.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use sdk::connection::Address;
use sdk::connection_file::{ConnectionFile, IdentityFiles, TlsFiles};

use super::node_files::addresses;
use super::{Network, NetworkError, Organisation, listed};

pub(super) const CRYPTO: &str = "crypto";
pub(super) const SETTINGS: &str = "orderer.yaml";
/// A node's MSP and TLS folders.
pub(super) const KEYS: [&str; 2] = ["msp", "tls"];

/// Returns the path of the connection file for the network in `folder`.
pub fn connection_file(folder: &Path) -> PathBuf {
    folder.join("connection.json")
}

/// Returns the path of the genesis block for the network in `folder`.
pub fn genesis_file(folder: &Path) -> PathBuf {
    folder.join("genesis.block")
}

/// Whether this is an address of the local machine.
pub fn is_local(address: &Address) -> bool {
    let ip = address.host().parse::<IpAddr>();
    address.host() == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
}

impl Network<'_> {
    /// Returns all files and folders of a network.
    pub(super) fn parts(&self) -> Vec<PathBuf> {
        let nodes = self.spec.nodes.iter().flat_map(|node| {
            let folder = self.folder.join(&node.folder);
            if node.folder.as_os_str().is_empty() {
                [SETTINGS, KEYS[0], KEYS[1]]
                    .map(|name| folder.join(name))
                    .to_vec()
            } else {
                vec![folder]
            }
        });
        let shared = [
            self.folder.join(CRYPTO),
            genesis_file(self.folder),
            connection_file(self.folder),
        ];
        nodes.chain(shared).collect()
    }

    /// Returns the connection file of a client. The file uses the orderer organisation's administrator to access the
    /// admin listeners.
    pub(super) fn connection(&self, client: Option<&Organisation>) -> Result<ConnectionFile, NetworkError> {
        let (orderers, client) = (self.orderers(), client.ok_or(NetworkError::NoUser)?);
        let clients = listed(client).paths(&self.folder.join(CRYPTO));
        let mut users = client.identities.users.iter().map(|user| IdentityFiles {
            msp_id: client.msp_id.clone(),
            msp: clients.user_msp(&user.common_name),
        });
        let tls = TlsFiles {
            ca: orderers.tls_ca(),
            certificate: None,
            key: None,
            server_name: None,
        };
        let admin = orderers.user_tls(&orderers.admin_name());
        let admin_tls = TlsFiles {
            certificate: Some(admin.join("client.crt")),
            key: Some(admin.join("client.key")),
            ..tls.clone()
        };
        Ok(ConnectionFile {
            channel: self.spec.channel.to_string(),
            genesis: Some(genesis_file(self.folder)),
            identity: users.next().ok_or(NetworkError::NoUser)?,
            identities: users.collect(),
            tls: Some(tls),
            admin_tls: Some(admin_tls.clone()),
            operations_tls: Some(admin_tls),
            orderers: self.spec.nodes.iter().map(addresses).collect(),
        })
    }
}
