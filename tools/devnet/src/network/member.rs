//! Creates the directory of one organisation of a consortium. It has no genesis block until the organisation joins.

use std::path::Path;
use std::time::SystemTime;

use client::crypto::{Manifest, signing_requests};

use super::{CRYPTO, Network, NetworkError, NetworkSpec, connection_file, listed};

/// The issuer of an organisation's certificates.
#[derive(Clone, Copy, Debug)]
pub enum Issuer {
    /// The CAs that are generated in the directory.
    Generated,
    /// The organisation's own CAs. The directory gets keys and signing requests, but no certificates.
    External,
}

/// Creates the identities and nodes of `spec.orderers`, and a connection file for its users.
pub fn make_member(
    folder: &Path,
    spec: &NetworkSpec,
    issuer: Issuer,
    now: SystemTime,
) -> Result<(), NetworkError> {
    let network = Network { folder, spec };
    network.all_or_nothing(|| {
        let mut connection = network.connection(Some(&spec.orderers))?;
        if spec.nodes.is_empty() {
            connection.admin_tls = None;
            connection.operations_tls = None;
        }
        match issuer {
            Issuer::Generated => drop(network.make_identities(now)?),
            Issuer::External => network.make_requests()?,
        }
        for node in &spec.nodes {
            network.maker().make(node, None)?;
            if let Issuer::Generated = issuer {
                network.maker().admit_administrator(node)?;
            }
        }
        Ok(connection.write(&connection_file(folder))?)
    })
}

impl Network<'_> {
    fn make_requests(&self) -> Result<(), NetworkError> {
        let mut org = self.spec.orderers.clone();
        for node in &self.spec.nodes {
            org.identities = org.identities.with_node(&node.name, &[]);
        }
        // A CA that is limited to a domain rejects any other name, such as localhost.
        for (identity, node) in org.identities.nodes.iter_mut().zip(&self.spec.nodes) {
            identity.alternative_names = vec![node.address.host().to_owned()];
        }
        let entry = listed(&org);
        signing_requests(&org.identities, &entry.paths(Path::new(CRYPTO)))?.write(self.folder)?;
        let organisations = vec![entry];
        Ok(Manifest { organisations }.write(&self.folder.join(CRYPTO))?)
    }
}
