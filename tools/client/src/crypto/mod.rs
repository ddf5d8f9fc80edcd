//! Creates identities: organisations with their CAs, nodes and users, in cryptogen's folder layout.
//!
//! ```text
//! config ──> OrgSpec ──> organisation ──> authority ──> certificate, key     (in memory)
//!                             └─────────> tree ──> write                     (files and modes)
//! ```
//!
//! [`make`] creates whole organisations, [`extend`] adds to existing ones, [`renew`] renews certificates, and
//! [`config`] reads a `crypto-config.yaml`. See `docs/spec/tools.md` §1 for the content of the certificates.
//!
//! Deliberate differences from cryptogen: the subject key identifier never depends on a private key, signatures
//! always have a low S, and existing files are never replaced or deleted.

mod authority;
mod ca_renewal;
mod certificate;
pub mod config;
mod der;
mod existing;
mod key;
mod manifest;
mod organisation;
mod paths;
pub mod profile;
mod renewal;
mod replacement;
mod requests;
pub mod revocation;
mod tree;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

pub use ca_renewal::CaRenewal;
pub use existing::LOCAL_NAMES;
pub use key::KeyType;
pub use manifest::{Manifest, ManifestError, ManifestOrg};
pub use organisation::node_ous_yaml;
pub use paths::OrgPaths;
pub use renewal::{RenewalError, RenewedCertificate, renew, renew_with_new_key};
pub(crate) use replacement::cross_certify;
pub use replacement::{reissue_under, successor_ca};
pub use requests::signing_requests;
pub use tree::{Access, FileTree};

/// Error creating identities.
#[derive(Debug, thiserror::Error)]
pub enum CryptoError {
    /// The crypto library cannot create a key or a signature.
    #[error("cannot generate a key or a signature")]
    Key,
    /// The system time cannot be represented in a certificate.
    #[error("cannot set the certificate's validity period: the system time is out of range")]
    Clock,
    /// A host name has characters that are invalid in certificates.
    #[error("host name {name:?} is not plain ASCII; specify its punycode form")]
    HostName {
        /// The name.
        name: String,
    },
    /// A file or folder already exists; it is left unchanged.
    #[error("{} already exists and will not be overwritten; move it or choose another directory", path.display())]
    Exists {
        /// The existing path.
        path: PathBuf,
    },
    /// Two organisations have the same domain, and would share a folder.
    #[error("two organisations have the domain {domain:?}")]
    Twice {
        /// The domain.
        domain: String,
    },
    /// A file of an existing organisation cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// An existing CA has no key or certificate.
    #[error("{} contains no file whose name ends in {ending}{}", folder.display(), missing_file_advice(ending))]
    NoFile {
        /// Folder of the CA.
        folder: PathBuf,
        /// The missing file's suffix: `_sk` or `.pem`.
        ending: String,
    },
    /// An existing CA cannot be used.
    #[error("{}: {reason}", path.display())]
    Authority {
        /// The file.
        path: PathBuf,
        /// Description of the problem.
        reason: &'static str,
    },
    /// A folder or file cannot be written.
    #[error("cannot write {}: {source}", path.display())]
    Write {
        /// The path being written.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
}

fn missing_file_advice(ending: &str) -> &'static str {
    if ending == authority::KEY_ENDING {
        ": this command needs the CA's key; if it is stored offline, copy or link it there as priv_sk"
    } else {
        ""
    }
}

impl CryptoError {
    fn key<E>(_: E) -> Self {
        Self::Key
    }

    fn read(path: &Path, source: std::io::Error) -> Self {
        let path = path.to_owned();
        Self::Read { path, source }
    }

    fn write(path: PathBuf, source: std::io::Error) -> Self {
        Self::Write { path, source }
    }
}

/// Type of an organisation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OrgKind {
    /// An orderer organisation.
    Orderer,
    /// An application organisation, which may also run peers.
    Peer,
}

/// Describes an organisation to create.
#[derive(Clone, Debug)]
pub struct OrgSpec {
    /// Determines the organisation's folder and the role of its nodes.
    pub kind: OrgKind,
    /// The organisation's domain, used as its folder name and as the suffix of all names.
    pub domain: String,
    /// Whether certificates encode roles as organizational units. Otherwise the MSP lists the administrators.
    pub node_ous: bool,
    /// The signing CA and the TLS CA.
    pub ca: CaSpec,
    /// The orderers or peers.
    pub nodes: Vec<NodeSpec>,
    /// The users other than the administrator.
    pub users: Vec<UserSpec>,
    /// Key type of the administrator.
    pub admin_key: KeyType,
}

/// Describes the CAs of an organisation.
#[derive(Clone, Debug)]
pub struct CaSpec {
    /// Common name of the signing CA. The TLS CA's name has the prefix `tls`.
    pub common_name: String,
    /// The subject attributes.
    pub subject: SubjectSpec,
    /// Key type of the signing CA.
    pub key: KeyType,
}

/// The attributes shared by all subjects in an organisation. Empty attributes are omitted.
#[derive(Clone, Debug, Default)]
pub struct SubjectSpec {
    /// Country (C).
    pub country: String,
    /// State or province (ST).
    pub province: String,
    /// Locality (L).
    pub locality: String,
    /// An OU in addition to the role.
    pub organizational_unit: String,
    /// Street address (STREET).
    pub street_address: String,
    /// Postal code.
    pub postal_code: String,
}

/// Describes an orderer or a peer.
#[derive(Clone, Debug)]
pub struct NodeSpec {
    /// Common name, usually host name and domain. Also the name of its folder.
    pub common_name: String,
    /// DNS names and IP addresses for the node's TLS certificate.
    pub alternative_names: Vec<String>,
    /// Key type.
    pub key: KeyType,
}

/// Describes a user.
#[derive(Clone, Debug)]
pub struct UserSpec {
    /// Common name, such as `User1@org1.example.com`. Also the name of its folder.
    pub common_name: String,
    /// Key type.
    pub key: KeyType,
}

impl OrgSpec {
    /// Creates an organisation with node OUs, default names, and only an administrator.
    pub fn new(kind: OrgKind, domain: &str, key: KeyType) -> Self {
        Self {
            kind,
            domain: domain.to_owned(),
            node_ous: true,
            ca: CaSpec {
                common_name: format!("ca.{domain}"),
                subject: SubjectSpec::default(),
                key,
            },
            nodes: Vec::new(),
            users: Vec::new(),
            admin_key: key,
        }
    }

    /// Adds a node `HOST.DOMAIN` whose TLS certificate is also valid for `host` and `more`.
    #[must_use]
    pub fn with_node(mut self, host: &str, more: &[&str]) -> Self {
        let common_name = format!("{host}.{}", self.domain);
        let names = [common_name.as_str(), host]
            .into_iter()
            .chain(more.iter().copied());
        self.nodes.push(NodeSpec {
            alternative_names: names.map(str::to_owned).collect(),
            key: self.ca.key,
            common_name,
        });
        self
    }

    /// Adds users `User1@DOMAIN` to `User<count>@DOMAIN`.
    #[must_use]
    pub fn with_users(mut self, count: u32) -> Self {
        let users = (1..=count).map(|number| UserSpec {
            common_name: format!("User{number}@{}", self.domain),
            key: self.ca.key,
        });
        self.users.extend(users);
        self
    }

    /// Common name of the administrator.
    pub fn admin_name(&self) -> String {
        format!("Admin@{}", self.domain)
    }

    /// Creates the organisation's keys and certificates in memory, with paths relative to the root folder.
    pub fn files(&self, now: SystemTime) -> Result<FileTree, CryptoError> {
        organisation::make(self, now)
    }
}

/// Creates all organisations below `root`, in `ordererOrganizations/DOMAIN` and `peerOrganizations/DOMAIN`.
///
/// Private keys get mode 0600. Existing files stay unchanged, and after an error no new ones remain.
///
/// # Errors
/// Returns [`CryptoError::Exists`] if an organisation's folder already exists. See [`CryptoError`] for the other
/// errors.
pub fn make(root: &Path, orgs: &[OrgSpec], now: SystemTime) -> Result<Vec<OrgPaths>, CryptoError> {
    generate_via_temporary(root, orgs, OverwritePolicy::Refuse, now)
}

/// Like [`make`], but first renames an existing organisation's folder to `DOMAIN.old` (`.old2` and so on).
///
/// On error, the folder is renamed back.
pub fn make_anew(root: &Path, orgs: &[OrgSpec], now: SystemTime) -> Result<Vec<OrgPaths>, CryptoError> {
    generate_via_temporary(root, orgs, OverwritePolicy::SetAside, now)
}

/// How to treat existing organisations.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OverwritePolicy {
    Refuse,
    SetAside,
}

fn generate_via_temporary(
    root: &Path,
    orgs: &[OrgSpec],
    existing: OverwritePolicy,
    now: SystemTime,
) -> Result<Vec<OrgPaths>, CryptoError> {
    check_distinct(orgs)?;
    let paths = paths(root, orgs);
    let there: Vec<_> = paths
        .iter()
        .map(OrgPaths::root)
        .filter(|folder| folder.exists())
        .collect();
    if let (OverwritePolicy::Refuse, Some(path)) = (existing, there.first()) {
        let path = PathBuf::from(path);
        return Err(CryptoError::Exists { path });
    }
    let mut tree = FileTree::default();
    for org in orgs {
        tree.extend(org.files(now)?);
    }
    let mut aside = Vec::new();
    let outcome = there
        .into_iter()
        .try_for_each(|folder| set_aside(folder, &mut aside))
        .and_then(|()| tree.write(root));
    if outcome.is_err() {
        for (folder, old) in aside {
            // The first error is the one to report.
            let _ = std::fs::rename(old, folder);
        }
    }
    outcome.map(|()| paths)
}

/// Renames `folder`, and records the old and new names in `aside`.
fn set_aside(folder: &Path, aside: &mut Vec<(PathBuf, PathBuf)>) -> Result<(), CryptoError> {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    let names = std::iter::once(format!("{name}.old")).chain((2_u32..).map(|n| format!("{name}.old{n}")));
    let old = names
        .map(|name| folder.with_file_name(name))
        .find(|path| !path.exists());
    let old = old.unwrap_or_else(|| folder.to_owned());
    std::fs::rename(folder, &old).map_err(|source| CryptoError::write(old.clone(), source))?;
    aside.push((folder.to_owned(), old));
    Ok(())
}

/// The result of [`extend`] for an organisation.
#[derive(Clone, Debug)]
pub struct ExtendedOrg {
    /// The organisation's folder.
    pub paths: OrgPaths,
    /// Whether the whole organisation is new.
    pub is_new: bool,
    /// Common names of nodes and users added to an existing organisation.
    pub added: Vec<String>,
}

/// Adds missing organisations below `root`, and missing nodes and users of existing ones.
///
/// The existing CAs issue the certificates, following the organisation's roles and local names. Existing files are
/// unchanged (`docs/spec/tools.md` §1.4), and no new files remain after an error.
pub fn extend(root: &Path, orgs: &[OrgSpec], now: SystemTime) -> Result<Vec<ExtendedOrg>, CryptoError> {
    check_distinct(orgs)?;
    let mut tree = FileTree::default();
    let mut outcome = Vec::new();
    for (org, paths) in orgs.iter().zip(paths(root, orgs)) {
        let is_new = !paths.root().exists();
        tree.extend(if is_new {
            org.files(now)?
        } else {
            organisation::extend(org, root, now)?
        });
        let nodes = org
            .nodes
            .iter()
            .map(|node| (&node.common_name, paths.node(&node.common_name)));
        let users = org
            .users
            .iter()
            .map(|user| (&user.common_name, paths.user(&user.common_name)));
        let missing = nodes
            .chain(users)
            .filter(|(_, folder)| !is_new && !folder.exists());
        outcome.push(ExtendedOrg {
            added: missing.map(|(name, _)| name.clone()).collect(),
            is_new,
            paths,
        });
    }
    tree.write(root)?;
    Ok(outcome)
}

fn paths(root: &Path, orgs: &[OrgSpec]) -> Vec<OrgPaths> {
    orgs.iter()
        .map(|org| OrgPaths::below(root, org.kind, &org.domain))
        .collect()
}

fn check_distinct(orgs: &[OrgSpec]) -> Result<(), CryptoError> {
    let mut seen = BTreeSet::new();
    match orgs.iter().find(|org| {
        !seen.insert(
            OrgPaths::below(Path::new(""), org.kind, &org.domain)
                .root()
                .to_owned(),
        )
    }) {
        Some(org) => Err(CryptoError::Twice {
            domain: org.domain.clone(),
        }),
        None => Ok(()),
    }
}

/// Encodes a PEM block with 64-character lines and `\n` line endings.
pub(crate) fn pem_block(label: &str, der: &[u8]) -> String {
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new(label, der), config)
}

#[cfg(test)]
mod tests;
