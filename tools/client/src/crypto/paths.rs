//! Paths in an organisation's folder.

use std::path::{Path, PathBuf};

use super::OrgKind;

/// The folder of an organisation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrgPaths {
    kind: OrgKind,
    domain: String,
    root: PathBuf,
}

impl OrgPaths {
    /// Returns the paths for the organisation `domain` under `root`.
    pub fn below(root: &Path, kind: OrgKind, domain: &str) -> Self {
        let family = match kind {
            OrgKind::Orderer => "ordererOrganizations",
            OrgKind::Peer => "peerOrganizations",
        };
        Self {
            kind,
            domain: domain.to_owned(),
            root: root.join(family).join(domain),
        }
    }

    /// The organisation's folder.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the MSP folder used to verify the organisation's members, as in a channel's config.
    pub fn msp(&self) -> PathBuf {
        self.root.join("msp")
    }

    /// Returns the default path of the TLS CA certificate.
    pub fn tls_ca(&self) -> PathBuf {
        self.root
            .join("tlsca")
            .join(format!("tlsca.{}-cert.pem", self.domain))
    }

    /// Returns the folder that contains all node folders.
    pub fn nodes(&self) -> PathBuf {
        self.root.join(match self.kind {
            OrgKind::Orderer => "orderers",
            OrgKind::Peer => "peers",
        })
    }

    /// The folder of a node.
    pub fn node(&self, common_name: &str) -> PathBuf {
        self.nodes().join(common_name)
    }

    /// The folder of a user.
    pub(super) fn user(&self, common_name: &str) -> PathBuf {
        self.root.join("users").join(common_name)
    }

    /// MSP folder of a node, with `signcerts`, `keystore/priv_sk` and the CA certificates.
    pub fn node_msp(&self, common_name: &str) -> PathBuf {
        self.node(common_name).join("msp")
    }

    /// Enrolment certificate of a node.
    pub fn enrolment_certificate(&self, common_name: &str) -> PathBuf {
        let file = format!("{common_name}-cert.pem");
        self.node_msp(common_name).join("signcerts").join(file)
    }

    /// Returns a node's TLS folder, which contains `ca.crt`, `server.crt` and `server.key`.
    pub fn node_tls(&self, common_name: &str) -> PathBuf {
        self.node(common_name).join("tls")
    }

    /// MSP folder of a user.
    pub fn user_msp(&self, common_name: &str) -> PathBuf {
        self.user(common_name).join("msp")
    }

    /// Returns a user's TLS folder, which contains `ca.crt`, `client.crt` and `client.key`.
    pub fn user_tls(&self, common_name: &str) -> PathBuf {
        self.user(common_name).join("tls")
    }

    /// Common name of the administrator.
    pub fn admin_name(&self) -> String {
        format!("Admin@{}", self.domain)
    }
}
