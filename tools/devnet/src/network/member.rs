//! Creates the directory of one organisation of a consortium. It has no genesis block until the organisation joins.

use std::path::Path;
use std::time::SystemTime;

use client::crypto::{Manifest, signing_requests};

use super::{CRYPTO, Network, NetworkError, NetworkSpec, connection_file, listed};

/// The issuer of an organisation's certificates.
#[derive(Clone, Copy, Debug)]
pub enum Issuer {
    /// CAs that are created in the directory.
    NewCas,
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
        let connection = network.connection(Some(&spec.orderers))?;
        match issuer {
            Issuer::NewCas => drop(network.make_identities(now)?),
            Issuer::External => network.make_requests()?,
        }
        for node in &spec.nodes {
            network.maker().make(node, None)?;
        }
        Ok(connection.write(&connection_file(folder))?)
    })
}

impl Network<'_> {
    fn make_requests(&self) -> Result<(), NetworkError> {
        let org = self
            .spec
            .nodes
            .iter()
            .fold(self.spec.orderers.clone(), super::with_node);
        let entry = listed(&org);
        signing_requests(&org.identities, &entry.paths(Path::new(CRYPTO)))?.write(self.folder)?;
        let organisations = vec![entry];
        Ok(Manifest { organisations }.write(&self.folder.join(CRYPTO))?)
    }
}
