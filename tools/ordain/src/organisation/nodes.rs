//! Changes the nodes that an organisation's directory and connection files list.

use std::collections::BTreeSet;
use std::path::PathBuf;

use client::ConnectionFile;
use client::connection_file::OrdererAddresses;
use configtx::Bundle;
use configtx::identity::Certificate;

use super::{Directory, PUBLIC_MODE};
use crate::connect::includes;
use crate::{Failure, files, output};

impl Directory {
    /// Leaves the nodes at `addresses` out of this description. No file changes.
    pub(crate) fn omit_nodes(&mut self, addresses: &[String]) {
        let is_kept = |node: &str| !includes(addresses, node);
        // After an interruption, the manifest may already lack the nodes.
        if let Ok(mut nodes) = self.nodes() {
            nodes.retain(|(_, address)| is_kept(&address.to_string()));
            self.org.nodes = nodes.into_iter().map(|(name, _)| name.to_owned()).collect();
        }
        self.connection.orderers.retain(|node| is_kept(&node.address));
    }

    /// Only warns about a failure, because the certificates of another node may be missing or expired.
    pub(crate) fn refresh_member_file(&self) {
        if self.member_file().exists()
            && let Err(cause) = self.write_member_file()
        {
            output::warn(&[format!("the member file is not updated: {cause}")]);
        }
    }
}

/// Points the connection file of a member without nodes at the nodes of the other members. Saves their CAs at `path`.
pub(crate) fn use_endpoints(
    file: &mut ConnectionFile,
    path: PathBuf,
    config: &Bundle,
) -> Result<(), Failure> {
    let mut cas = BTreeSet::new();
    for endpoint in config.roster().sources() {
        cas.extend(endpoint.tls_authorities(config));
        file.orderers.push(OrdererAddresses {
            address: endpoint.address.to_string(),
            ..OrdererAddresses::default()
        });
    }
    let pems = cas
        .iter()
        .map(|der| Certificate::from_der(der).map(|ca| ca.to_pem()));
    let text = pems.collect::<Result<String, _>>()?;
    files::replace(&path, text.as_bytes(), PUBLIC_MODE)?;
    if let Some(tls) = &mut file.tls {
        tls.ca = path;
    }
    Ok(())
}
