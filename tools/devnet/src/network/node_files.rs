//! Creates a node's files, either when the network is created or when the node is added later.

use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use client::crypto::{self, KeyType, Manifest, ManifestOrg, OrgPaths, OrgSpec};
use identity::Certificate;
use protos::wire::common::Block;
use sdk::HostPort;
use sdk::connection_file::{ConnectionFile, OrdererAddresses};

use super::files::{CRYPTO, KEYS, SETTINGS, connection_file, is_local};
use super::{Issuer, NetworkError, NodeSpec, names_of, remove, write_error};
use crate::settings::{ADMINISTRATORS, NodeIdentity, NodeSettings, scalar};

/// Path from a node's keys in [`CRYPTO`] to the network's folder.
const UP: &str = "../../../../..";

/// Settings that all nodes have in common.
const MORE: &str = "
# Served at /metrics of the operations listener.
Metrics:
  Provider: prometheus
";

/// Creates node files in a network's folder.
pub(super) struct NodeMaker<'a> {
    /// The network's folder.
    pub(super) folder: &'a Path,
    /// The organisation that runs the nodes.
    pub(super) organisation: ManifestOrg,
    /// YAML comment at the top of the settings.
    pub(super) head: &'static str,
}

impl NodeMaker<'_> {
    pub(super) fn paths(&self) -> OrgPaths {
        self.organisation.paths(&self.folder.join(CRYPTO))
    }

    pub(super) fn common_name(&self, node: &NodeSpec) -> String {
        format!("{}.{}", node.name, self.organisation.domain)
    }

    /// Writes a node's settings and moves its keys next to them, so that the folder can be copied to another machine.
    pub(super) fn make(&self, node: &NodeSpec, bootstrap: Option<&Block>) -> Result<(), NetworkError> {
        let folder = self.folder.join(&node.folder);
        fs::create_dir_all(&folder).map_err(write_error(&folder))?;
        let (paths, name) = (self.paths(), self.common_name(node));
        for made in [paths.node_msp(&name), paths.node_tls(&name)] {
            move_and_link(&made, self.folder, &node.folder).map_err(write_error(&made))?;
        }
        let settings = folder.join(SETTINGS);
        let mut text = self.settings(node).to_string();
        if let Some(block) = bootstrap {
            client::genesis::write_block(&folder.join("system.block"), block)?;
            text = text.replacen(
                "General:\n",
                "General:\n  BootstrapMethod: file\n  BootstrapFile: system.block\n",
                1,
            );
        }
        fs::write(&settings, text).map_err(write_error(&settings))
    }

    /// Admits the first administrator of a new organisation to the node, and the node itself for `orderer doctor`.
    pub(super) fn admit_administrator(&self, node: &NodeSpec) -> Result<(), NetworkError> {
        let paths = self.paths();
        let tls = paths.node_tls(&self.common_name(node));
        let clients = [
            paths.user_tls(&paths.admin_name()).join("client.crt"),
            tls.join("server.crt"),
        ];
        let text: io::Result<String> = clients.iter().map(input::file::read_to_string).collect();
        let list = tls.join(ADMINISTRATORS);
        text.and_then(|text| fs::write(&list, text))
            .map_err(write_error(&list))
    }

    fn settings(&self, node: &NodeSpec) -> NodeSettings {
        let host = listen_host(node);
        let [msp, tls] = KEYS.map(PathBuf::from);
        NodeSettings {
            head: self.head,
            identity: NodeIdentity {
                msp_id: self.organisation.msp_id.clone(),
                msp,
                tls,
            },
            host: host.to_owned(),
            port: node.address.port(),
            cluster_port: None,
            admin: HostPort(host, node.admin_port).to_string(),
            operations: HostPort(host, node.operations_port).to_string(),
            operators: ADMINISTRATORS,
            data: "data".into(),
            more: MORE.to_owned(),
        }
    }

    /// Issues an identity for an additional node, with the same key type as the others.
    fn extend(&self, node: &NodeSpec, issuer: Issuer, now: SystemTime) -> Result<(), NetworkError> {
        if let Issuer::External = issuer {
            let folders = KEYS.map(|name| self.paths().node(&self.common_name(node)).join(name));
            return folders
                .iter()
                .try_for_each(|folder| fs::create_dir_all(folder).map_err(write_error(folder)));
        }
        let org = OrgSpec::new(self.organisation.kind, &self.organisation.domain, self.key_type());
        let org = org.with_node(&node.name, &names_of(node));
        crypto::extend(&self.folder.join(CRYPTO), &[org], now)?;
        Ok(())
    }

    fn key_type(&self) -> KeyType {
        let paths = self.paths();
        let uses_ed25519 = |name: &String| {
            let file = paths.enrolment_certificate(name);
            let certificate =
                Certificate::from_pem(&input::file::read_text_or_binary(file).unwrap_or_default());
            certificate.is_ok_and(|certificate| certificate.uses_ed25519())
        };
        if self.organisation.nodes.first().is_some_and(uses_ed25519) {
            KeyType::Ed25519
        } else {
            KeyType::P256
        }
    }
}

/// Adds a node to the network in `folder`: its identity in `organisation`, its settings, and its addresses in the
/// connection file. Does not add it to the channel. `head` is a YAML comment for the settings. With an external
/// `issuer`, the node's key directories are empty. The caller must write its [`ADMINISTRATORS`].
///
/// # Errors
/// Returns [`NetworkError::Exists`] if a node of that name or its folder exists. No new files remain after an error.
pub fn add_node(
    folder: &Path,
    organisation: &ManifestOrg,
    node: &NodeSpec,
    head: &'static str,
    issuer: Issuer,
    now: SystemTime,
) -> Result<(), NetworkError> {
    let maker = NodeMaker {
        folder,
        organisation: organisation.clone(),
        head,
    };
    let name = maker.common_name(node);
    let new = [folder.join(&node.folder), maker.paths().node(&name)];
    if let Some(path) = new.iter().find(|path| path.symlink_metadata().is_ok()) {
        return Err(NetworkError::Exists { path: path.clone() });
    }
    let made = maker
        .extend(node, issuer, now)
        .and_then(|()| maker.make(node, None))
        .and_then(|()| list(folder, organisation, name, node));
    if made.is_err() {
        for path in &new {
            remove(path);
        }
    }
    made
}

/// Adds the node to the list of identities and to the connection file.
fn list(
    folder: &Path,
    organisation: &ManifestOrg,
    name: String,
    node: &NodeSpec,
) -> Result<(), NetworkError> {
    let crypto = folder.join(CRYPTO);
    let mut manifest = Manifest::read(&crypto)?;
    let mut listed = manifest.organisations.iter_mut();
    if let Some(own) = listed.find(|org| org.msp_id == organisation.msp_id) {
        own.nodes.push(name);
    }
    let mut file = ConnectionFile::read(&connection_file(folder))?;
    file.orderers.push(addresses(node));
    manifest.write(&crypto)?;
    Ok(file.write(&connection_file(folder))?)
}

/// Returns the node's entry for a connection file.
pub fn addresses(node: &NodeSpec) -> OrdererAddresses {
    let on = |port| Some(HostPort(node.address.host(), port).to_string());
    OrdererAddresses {
        address: node.address.to_string(),
        admin: on(node.admin_port),
        operations: on(node.operations_port),
    }
}

fn listen_host(node: &NodeSpec) -> &str {
    match node.address.host() {
        "localhost" => "127.0.0.1",
        host if is_local(&node.address) => host,
        // The host name may not belong to a local network interface.
        host if host.contains(':') => "::",
        _ => "0.0.0.0",
    }
}

/// Returns the settings `text` with the listeners of `new`, and the settings that the operator must change, each as
/// `KEY: VALUE`. Only a value that was derived from `old` is replaced.
pub fn moved_settings(text: &str, old: &NodeSpec, new: &NodeSpec) -> (String, Vec<String>) {
    let listeners = |node: &NodeSpec| {
        let host = listen_host(node);
        [
            ("General", "ListenAddress", host.to_owned()),
            ("General", "ListenPort", node.address.port().to_string()),
            (
                "Admin",
                "ListenAddress",
                HostPort(host, node.admin_port).to_string(),
            ),
            (
                "Operations",
                "ListenAddress",
                HostPort(host, node.operations_port).to_string(),
            ),
        ]
    };
    let (mut text, mut skipped) = (text.to_owned(), Vec::new());
    for ((section, key, old), (.., new)) in std::iter::zip(listeners(old), listeners(new)) {
        let found = find_value(&text, section, key);
        let value = found.clone().map(|range| text[range].trim_matches(['"', '\'']));
        if old == new || value == Some(&new) {
            continue;
        }
        match found.filter(|_| value == Some(&old)) {
            Some(range) => text.replace_range(range, &scalar(&new)),
            None => skipped.push(format!("{section}.{key}: {new}")),
        }
    }
    (text, skipped)
}

/// Locates a value in the layout that [`NodeSettings`] writes. Parsing and writing the YAML would lose its comments.
fn find_value(text: &str, section: &str, key: &str) -> Option<Range<usize>> {
    let (prefix, mut end, mut is_in_section) = (format!("  {key}:"), 0, false);
    for line in text.split_inclusive('\n') {
        end += line.len();
        if line.starts_with(char::is_alphabetic) {
            is_in_section = line.split(':').next() == Some(section);
        } else if is_in_section && let Some(rest) = line.strip_prefix(&prefix) {
            let start = end - rest.trim_start().len();
            return Some(start..start + rest.split_whitespace().next()?.len());
        }
    }
    None
}

/// Moves the key folder `made` into `node`, which is relative to `folder`, and replaces it with a symlink.
fn move_and_link(made: &Path, folder: &Path, node: &Path) -> io::Result<()> {
    let destination = node.join(made.file_name().unwrap_or_default());
    fs::rename(made, folder.join(&destination))?;
    symlink(Path::new(UP).join(destination), made)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn move_replaces_derived_values_and_reports_the_others() {
        let [old, new] = ["a:7050", "b:8050"].map(|address| NodeSpec {
            name: String::new(),
            folder: PathBuf::new(),
            address: address.parse().unwrap(),
            admin_port: 7053,
            operations_port: 7054,
        });
        for (before, after, is_reported) in [
            ("ListenPort: 7050", "ListenPort: 8050", false),
            (
                "ListenPort: 7050 # not 7050\n",
                "ListenPort: 8050 # not 7050\n",
                false,
            ),
            ("ListenPort:  \"7050\"\r\n", "ListenPort:  8050\r\n", false),
            ("ListenPort: 8050", "ListenPort: 8050", false),
            ("ListenPort: 443", "ListenPort: 443", true),
            (
                "Cluster:\n    ListenPort: 7050",
                "Cluster:\n    ListenPort: 7050",
                true,
            ),
        ] {
            let (text, skipped) = moved_settings(&format!("General:\n  {before}"), &old, &new);
            assert_eq!(text, format!("General:\n  {after}"));
            assert_eq!(
                skipped,
                Vec::from_iter(is_reported.then_some("General.ListenPort: 8050"))
            );
        }
    }
}
