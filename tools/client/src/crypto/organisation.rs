//! Creates the folders and files of an organisation (`docs/spec/tools.md` §1.2).

use std::path::Path;
use std::time::SystemTime;

use super::authority::{Authority, KeyAndCertificate, TLS_KEY};
use super::existing::ExistingOrg;
use super::tree::FileTree;
use super::{CryptoError, KeyType, NodeSpec, OrgKind, OrgPaths, OrgSpec};

/// Creates all keys and certificates of `org`, with paths relative to the root folder.
pub(super) fn make(org: &OrgSpec, now: SystemTime) -> Result<FileTree, CryptoError> {
    let ca_name = &org.ca.common_name;
    let ca = |name: &str, key| Authority::create(name, &org.domain, &org.ca.subject, key, now);
    let cas = (ca(ca_name, org.ca.key)?, ca(&tls_name(org), TLS_KEY)?);
    let role = org.node_ous.then_some("admin");
    let admin = cas.0.enrol(&org.admin_name(), role, org.admin_key)?;
    let mut maker = OrgGenerator::new(org, cas, admin.certificate.clone());
    maker.cas();
    maker.verifying_msp();
    maker.admin(&admin)?;
    maker.members()?;
    Ok(maker.tree)
}

/// Creates the missing members of the organisation below `root`, using its existing CAs. Paths are relative to `root`.
/// New members follow the existing organisation's conventions, regardless of the roles in `org`.
///
/// Existing nodes and users stay unchanged, except that without node OUs a node gets the administrator's certificate
/// if it has none (`docs/spec/tools.md` §1.4).
pub(super) fn extend(org: &OrgSpec, root: &Path, now: SystemTime) -> Result<FileTree, CryptoError> {
    let paths = OrgPaths::below(root, org.kind, &org.domain);
    let rules = ExistingOrg::read(&paths)?;
    let org = &rules
        .as_ref()
        .map_or_else(|| org.clone(), |rules| rules.applied_to(org, &paths));
    let ca = |folder: &str| Authority::open(&paths.root().join(folder), &org.ca.subject, now);
    let cas = (ca("ca")?, ca("tlsca")?);
    let mut admin_certificate = String::new();
    if !org.node_ous && !org.nodes.is_empty() {
        let name = org.admin_name();
        let file = paths
            .user_msp(&name)
            .join("signcerts")
            .join(format!("{name}-cert.pem"));
        admin_certificate =
            input::file::read_to_string(&file).map_err(|source| CryptoError::read(&file, source))?;
    }
    let mut maker = OrgGenerator::new(org, cas, admin_certificate);
    maker.existing = Some(root);
    maker.rules = rules;
    maker.members()?;
    maker.administrators();
    Ok(maker.tree)
}

fn tls_name(org: &OrgSpec) -> String {
    format!("tls{}", org.ca.common_name)
}

struct OrgGenerator<'a> {
    org: &'a OrgSpec,
    /// The organisation's paths, relative to the root folder.
    paths: OrgPaths,
    ca: Authority,
    tls_ca: Authority,
    tls_name: String,
    admin_certificate: String,
    /// The root folder, if part of the organisation already exists.
    existing: Option<&'a Path>,
    /// The conventions of the existing organisation.
    rules: Option<ExistingOrg>,
    tree: FileTree,
}

impl<'a> OrgGenerator<'a> {
    fn new(org: &'a OrgSpec, (ca, tls_ca): (Authority, Authority), admin_certificate: String) -> Self {
        Self {
            org,
            paths: OrgPaths::below(Path::new(""), org.kind, &org.domain),
            ca,
            tls_ca,
            tls_name: tls_name(org),
            admin_certificate,
            existing: None,
            rules: None,
            tree: FileTree::default(),
        }
    }

    /// Returns the organizational unit that identifies `role`, or `None` if the organisation does not use node OUs.
    fn unit(&self, role: &str) -> Option<String> {
        match &self.rules {
            Some(rules) => rules.unit(role),
            None => self.org.node_ous.then(|| role.to_owned()),
        }
    }

    /// Whether this node or user exists, or was just created.
    fn exists(&self, folder: &Path) -> bool {
        self.tree.has_folder(folder) || self.existing.is_some_and(|root| root.join(folder).exists())
    }

    fn members(&mut self) -> Result<(), CryptoError> {
        for node in &self.org.nodes {
            if !self.exists(&self.paths.node(&node.common_name)) {
                self.node(node)?;
            }
        }
        for user in &self.org.users {
            if !self.exists(&self.paths.user(&user.common_name)) {
                self.user(&user.common_name, user.key)?;
            }
        }
        Ok(())
    }

    /// Adds the administrator's certificate to existing nodes that have no administrator certificate.
    fn administrators(&mut self) {
        let (false, Some(root)) = (self.org.node_ous, self.existing) else {
            return;
        };
        let name = format!("{}-cert.pem", self.org.admin_name());
        for node in &self.org.nodes {
            let file = self
                .paths
                .node_msp(&node.common_name)
                .join("admincerts")
                .join(&name);
            if !root.join(&file).exists() {
                self.tree.public(file, &self.admin_certificate);
            }
        }
    }

    fn cas(&mut self) {
        let (root, ca_name) = (self.paths.root().to_owned(), &self.org.ca.common_name);
        for (folder, name, ca) in [("ca", ca_name, &self.ca), ("tlsca", &self.tls_name, &self.tls_ca)] {
            let folder = root.join(folder);
            self.tree
                .public(folder.join(format!("{name}-cert.pem")), ca.certificate());
            self.tree.private(folder.join("priv_sk"), &ca.key_pem());
        }
    }

    fn verifying_msp(&mut self) {
        let msp = self.paths.msp();
        let admins = [(self.org.admin_name(), self.admin_certificate.clone())];
        self.trust(&msp, &admins);
    }

    /// Writes the part that all MSP folders share: CAs, roles and administrators.
    fn trust(&mut self, msp: &Path, admins: &[(String, String)]) {
        let tree = &mut self.tree;
        if let Some(rules) = &self.rules {
            for (file, content) in &rules.msp_files {
                tree.public(msp.join(file), content);
            }
        } else {
            let ca_file = format!("{}-cert.pem", self.org.ca.common_name);
            tree.public(msp.join("cacerts").join(&ca_file), self.ca.certificate());
            let tls_file = format!("{}-cert.pem", self.tls_name);
            tree.public(msp.join("tlscacerts").join(tls_file), self.tls_ca.certificate());
            if self.org.node_ous {
                tree.public(
                    msp.join("config.yaml"),
                    &node_ous_yaml(&format!("cacerts/{ca_file}")),
                );
            }
        }
        tree.folder(msp.join("admincerts"));
        if !self.org.node_ous {
            for (name, certificate) in admins {
                tree.public(
                    msp.join("admincerts").join(format!("{name}-cert.pem")),
                    certificate,
                );
            }
        }
    }

    fn admin(&mut self, admin: &KeyAndCertificate) -> Result<(), CryptoError> {
        let name = self.org.admin_name();
        self.signing_msp(&self.paths.user_msp(&name), &name, admin, true);
        let tls = self.tls_ca.issue_tls(&name, &[])?;
        self.tls(&self.paths.user_tls(&name), "client", &tls);
        Ok(())
    }

    fn user(&mut self, name: &str, kind: KeyType) -> Result<(), CryptoError> {
        let enrolled = self.ca.enrol(name, self.unit("client").as_deref(), kind)?;
        self.signing_msp(&self.paths.user_msp(name), name, &enrolled, true);
        let tls = self.tls_ca.issue_tls(name, &[])?;
        self.tls(&self.paths.user_tls(name), "client", &tls);
        Ok(())
    }

    fn node(&mut self, node: &NodeSpec) -> Result<(), CryptoError> {
        let role = match self.org.kind {
            OrgKind::Orderer => "orderer",
            OrgKind::Peer => "peer",
        };
        let name = &node.common_name;
        let enrolled = self.ca.enrol(name, self.unit(role).as_deref(), node.key)?;
        self.signing_msp(&self.paths.node_msp(name), name, &enrolled, false);
        let tls = self.tls_ca.issue_tls(name, &node.alternative_names)?;
        self.tls(&self.paths.node_tls(name), "server", &tls);
        Ok(())
    }

    /// Writes the MSP folder of a signer. Without node OUs, each user is listed as its own administrator.
    fn signing_msp(&mut self, msp: &Path, name: &str, enrolled: &KeyAndCertificate, own_admin: bool) {
        let admin = if own_admin {
            (name.to_owned(), enrolled.certificate.clone())
        } else {
            (self.org.admin_name(), self.admin_certificate.clone())
        };
        self.trust(msp, &[admin]);
        self.tree.public(
            msp.join("signcerts").join(format!("{name}-cert.pem")),
            &enrolled.certificate,
        );
        self.tree
            .private(msp.join("keystore").join("priv_sk"), &enrolled.key);
    }

    fn tls(&mut self, folder: &Path, side: &str, pair: &KeyAndCertificate) {
        self.tree.public(folder.join("ca.crt"), self.tls_ca.certificate());
        self.tree
            .public(folder.join(format!("{side}.crt")), &pair.certificate);
        self.tree.private(folder.join(format!("{side}.key")), &pair.key);
    }
}

/// Returns a `config.yaml` that maps each role to an organizational unit of the CA in `ca_file`, which is relative to
/// the MSP directory.
pub fn node_ous_yaml(ca_file: &str) -> String {
    let unit = |(key, unit): (&str, &str)| {
        format!(
            "    {key}OUIdentifier:\n        Certificate: {ca_file}\n        \
             OrganizationalUnitIdentifier: {unit}\n"
        )
    };
    let units = [
        ("Client", "client"),
        ("Peer", "peer"),
        ("Admin", "admin"),
        ("Orderer", "orderer"),
    ];
    format!("NodeOUs:\n    Enable: true\n{}", units.map(unit).concat())
}
