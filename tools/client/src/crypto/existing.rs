//! The conventions of an existing organisation that new members must follow: roles, CAs and names.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use protos::wire::msp::FabricNodeOUs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use sdk::tls::holds_for;

use super::{CryptoError, OrgPaths, OrgSpec};
use crate::msp_folder::MspFolder;

/// Parts of an MSP folder that all members share.
const SHARED: [&str; 5] = [
    "cacerts",
    "intermediatecerts",
    "tlscacerts",
    "tlsintermediatecerts",
    "config.yaml",
];
/// Loopback names. Local clients can reach a node by these names only if its certificate includes them.
pub const LOCAL_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The conventions of an existing organisation.
pub(super) struct ExistingOrg {
    /// The organizational units that identify roles, or `None` if the organisation does not use node OUs.
    roles: Option<FabricNodeOUs>,
    /// Files shared by the MSP folders of all members, with paths relative to the MSP folder.
    pub(super) msp_files: Vec<(PathBuf, String)>,
}

impl ExistingOrg {
    /// Reads the organisation's `msp` folder. Returns `None` if it has no CAs.
    pub(super) fn read(paths: &OrgPaths) -> Result<Option<Self>, CryptoError> {
        let msp = paths.msp();
        if !msp.join(SHARED[0]).is_dir() {
            return Ok(None);
        }
        let read = MspFolder::read(&msp, "");
        let read = read.map_err(|error| CryptoError::read(&msp, io::Error::other(error.to_string())))?;
        let mut msp_files = Vec::new();
        for part in SHARED {
            for file in files(&msp.join(part))? {
                let content =
                    input::file::read_to_string(&file).map_err(|source| CryptoError::read(&file, source))?;
                let inner = file.strip_prefix(&msp).unwrap_or(&file);
                msp_files.push((inner.to_owned(), content));
            }
        }
        Ok(Some(Self {
            roles: read.settings.fabric_node_ous,
            msp_files,
        }))
    }

    /// Returns `org` adapted to the conventions of the existing organisation.
    pub(super) fn applied_to(&self, org: &OrgSpec, paths: &OrgPaths) -> OrgSpec {
        let mut org = org.clone();
        org.node_ous = self.roles.is_some();
        for name in local_names(paths) {
            for node in &mut org.nodes {
                if !node.alternative_names.iter().any(|known| known == name) {
                    node.alternative_names.push(name.to_owned());
                }
            }
        }
        org
    }

    /// Returns the organizational unit that identifies `role`: `admin`, `client`, `orderer` or `peer`.
    pub(super) fn unit(&self, role: &str) -> Option<String> {
        let roles = self.roles.as_ref()?;
        let unit = match role {
            "admin" => &roles.admin_ou_identifier,
            "client" => &roles.client_ou_identifier,
            "orderer" => &roles.orderer_ou_identifier,
            _ => &roles.peer_ou_identifier,
        };
        let unit = unit
            .as_ref()
            .map(|unit| unit.organizational_unit_identifier.clone());
        Some(unit.unwrap_or_else(|| role.to_owned()))
    }
}

/// Returns the loopback names that appear in every existing node's certificate.
fn local_names(paths: &OrgPaths) -> Vec<&'static str> {
    let nodes = fs::read_dir(paths.nodes()).into_iter().flatten().flatten();
    let certificates: Vec<_> = nodes
        .filter_map(|node| input::file::read_text_or_binary(node.path().join("tls/server.crt")).ok())
        .filter_map(|pem| CertificateDer::from_pem_slice(&pem).ok())
        .collect();
    if certificates.is_empty() {
        return Vec::new();
    }
    let is_common = |name: &&str| {
        certificates
            .iter()
            .all(|certificate| holds_for(certificate, name))
    };
    LOCAL_NAMES.into_iter().filter(is_common).collect()
}

/// Returns `path` itself if it is a file, the files in it if it is a folder, or an empty list if it does not exist.
fn files(path: &Path) -> Result<Vec<PathBuf>, CryptoError> {
    if path.is_file() {
        return Ok(vec![path.to_owned()]);
    }
    if !path.is_dir() {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(path).map_err(|source| CryptoError::read(path, source))?;
    let paths = entries.flatten().map(|entry| entry.path());
    Ok(paths.filter(|path| path.is_file()).collect())
}
