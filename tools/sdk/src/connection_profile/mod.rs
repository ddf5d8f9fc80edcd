//! Reads the connection profiles of Fabric's SDKs as connection files (`docs/start.md`).
//!
//! A profile may embed certificates and keys, whereas a [`ConnectionFile`] holds paths. The converted file therefore
//! uses the profile's own path as `identity.msp` and `tls.ca`, and certificates and keys are read from the profile on
//! demand. No key is copied to disk.

mod material;
mod node;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::connection::Address;
use crate::connection_file::{
    ConnectionFile, ConnectionFileError, IdentityFiles, OrdererAddresses, TlsFiles,
};
use node::Node;

/// The key of the entry that provides defaults for the other entries of its section.
const DEFAULTS: &str = "_default";

/// A connection profile in JSON or, with the feature `admin`, in YAML.
pub struct ConnectionProfile {
    path: PathBuf,
    root: Value,
}

/// An error in a connection profile. Returned as the inner error of a [`ConnectionFileError::Io`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProfileError {
    /// The file has a YAML extension but is not valid YAML.
    #[cfg(feature = "admin")]
    #[error(transparent)]
    Yaml(#[from] yaml::YamlError),
    /// A node that is listed has no URL.
    #[error("{section}.{name}.url is missing")]
    NoUrl {
        /// `orderers` or `peers`.
        section: &'static str,
        /// The name of the node.
        name: String,
    },
    /// TLS is required, and there is no CA to trust.
    #[error(
        "the profile's nodes use TLS, but none has tlsCACerts; add the CA certificates, or specify the CA file with --ca"
    )]
    NoTlsCa,
    /// There is no user with a certificate and a key.
    #[error(
        "client.organization has no user with a certificate and a key; specify an MSP directory with --msp"
    )]
    NoIdentity,
}

impl ProfileError {
    /// Returns the profile error inside `error`, if there is one.
    pub fn find(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    fn in_file(self, path: &Path) -> ConnectionFileError {
        ConnectionFileError::Io {
            path: path.to_owned(),
            source: io::Error::new(io::ErrorKind::InvalidData, self),
        }
    }
}

impl ConnectionProfile {
    /// Returns the profile that `file` was converted from, or `None` for a native connection file.
    pub fn behind(file: &ConnectionFile) -> Option<Self> {
        Self::read(&file.identity.msp)
    }

    /// Reads a profile. Returns `None` if `path` is not a readable profile.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        // Reading a pipe would consume it.
        let text = path
            .is_file()
            .then(|| crate::connection_file::read_limited(path).ok())??;
        Self::parse(path, &text).ok()?
    }

    /// Parses `text`, the content of the file at `path`. Returns `None` if the text is not a profile.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Option<Self>, ConnectionFileError> {
        let root = serde_json::from_str(text);
        #[cfg(feature = "admin")]
        let root = root
            .or_else(|_| from_yaml(path, text))
            .map_err(|error| error.in_file(path))?;
        #[cfg(not(feature = "admin"))]
        let root: Value = root.unwrap_or_default();
        let sections = ["organizations", "orderers", "peers"];
        let is_profile =
            root["identity"].is_null() && sections.iter().any(|name| get(&root, &[name]).is_object());
        Ok(is_profile.then(|| Self {
            path: path.to_owned(),
            root,
        }))
    }

    /// Returns the path of the profile.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the names of the profile's channels.
    pub fn channels(&self) -> Vec<&str> {
        names(self.get(&["channels"]))
    }

    /// Converts the profile to a connection file for `channel`, or for its only channel if `None`. The channel, MSP ID
    /// and orderers are left empty if the profile lacks them.
    pub fn connection_file(&self, channel: Option<&str>) -> Result<ConnectionFile, ConnectionFileError> {
        let channel = channel.or(only(self.channels())).unwrap_or_default();
        let listed = names(self.get(&["channels", channel, "orderers"]));
        let orderers = if listed.is_empty() {
            names(self.get(&["orderers"]))
        } else {
            listed
        };
        let orderers = self.addresses("orderers", &orderers)?.into_iter();
        let tls = self.nodes().any(|node| node.uses_tls()).then(|| TlsFiles {
            ca: self.path.clone(),
            certificate: None,
            key: None,
            server_name: None,
        });
        Ok(ConnectionFile {
            channel: channel.to_owned(),
            genesis: None,
            identity: IdentityFiles {
                msp_id: text(get(self.organisation(), &["mspid"])).unwrap_or_default(),
                msp: self.path.clone(),
            },
            identities: Vec::new(),
            tls,
            admin_tls: None,
            operations_tls: None,
            orderers: orderers
                .map(|address| OrdererAddresses {
                    address,
                    ..OrdererAddresses::default()
                })
                .collect(),
        })
    }

    /// Returns the peer addresses for the client's organisation, falling back to all peers.
    pub fn peers(&self) -> Result<Vec<String>, ConnectionFileError> {
        let own = names(get(self.organisation(), &["peers"]));
        let peers = if own.is_empty() {
            names(self.get(&["peers"]))
        } else {
            own
        };
        self.addresses("peers", &peers)
    }

    fn addresses(&self, section: &'static str, names: &[&str]) -> Result<Vec<String>, ConnectionFileError> {
        let address = |name: &&str| {
            let missing = || {
                ProfileError::NoUrl {
                    section,
                    name: (*name).to_owned(),
                }
                .in_file(&self.path)
            };
            let url = self.node(section, name).url().ok_or_else(missing)?;
            Ok(url.trim_end_matches('/').parse::<Address>()?.to_string())
        };
        names.iter().map(address).collect()
    }

    fn get(&self, path: &[&str]) -> &Value {
        get(&self.root, path)
    }

    /// Returns the organisation that `client.organization` selects, or else the profile's only organisation, or null.
    fn organisation(&self) -> &Value {
        let all = self.get(&["organizations"]);
        let selected = text(self.get(&["client", "organization"])).and_then(|wanted| {
            // The Python SDK ignores the setting, and its profiles have `Org1` for `org1.example.com`.
            let prefix = format!("{}.", wanted.to_lowercase());
            let mut domains = names(all);
            domains.retain(|name| name.to_lowercase().starts_with(&prefix));
            Some(get(all, &[&wanted]))
                .filter(|found| !found.is_null())
                .or_else(|| self.organisation_with(&wanted))
                .or_else(|| all.get(only(domains)?))
        });
        selected
            .or_else(|| all.get(only(names(all))?))
            .unwrap_or(&Value::Null)
    }

    fn organisation_with(&self, msp_id: &str) -> Option<&Value> {
        let mut all = self.get(&["organizations"]).as_object()?.values();
        all.find(|organisation| get(organisation, &["mspid"]) == msp_id)
    }

    fn node(&self, section: &str, name: &str) -> Node<'_> {
        Node::new(&self.root, section, name)
    }

    fn nodes(&self) -> impl Iterator<Item = Node<'_>> {
        let section_names = move |section| {
            names(self.get(&[section]))
                .into_iter()
                .map(move |name| self.node(section, name))
        };
        ["orderers", "peers"].into_iter().flat_map(section_names)
    }
}

/// Returns the value at `path`, or null. Keys are case-insensitive, as in the Go SDK.
fn get<'a>(value: &'a Value, path: &[&str]) -> &'a Value {
    let child = |parent: &'a Value, key: &&str| {
        let map = parent.as_object()?;
        let similar = || map.iter().find(|(name, _)| name.eq_ignore_ascii_case(key));
        map.get(*key).or_else(|| Some(similar()?.1))
    };
    path.iter().try_fold(value, child).unwrap_or(&Value::Null)
}

/// Returns the keys of a map or the elements of a list, because profiles use both forms.
fn names(value: &Value) -> Vec<&str> {
    match value {
        Value::Object(map) => map
            .keys()
            .map(String::as_str)
            .filter(|name| *name != DEFAULTS)
            .collect(),
        Value::Array(list) => list.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    }
}

fn only(mut names: Vec<&str>) -> Option<&str> {
    names.pop().filter(|_| names.is_empty())
}

/// Returns a non-empty scalar, with environment variables expanded.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) if !text.is_empty() => Some(expand(text, |name| std::env::var(name).ok())),
        Value::Bool(value) => Some(value.to_string()),
        _ => None,
    }
}

/// Replaces each `${NAME}`. An unset variable stays as it is, so that the resulting error shows its name.
fn expand(text: &str, variable: impl Fn(&str) -> Option<String>) -> String {
    let mut parts = text.split("${");
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |done, part| {
        match part
            .split_once('}')
            .and_then(|(name, rest)| Some((variable(name)?, rest)))
        {
            Some((value, rest)) => done + &value + rest,
            None => done + "${" + part,
        }
    })
}

/// Parses YAML. If the text is invalid, returns an error for a file with a YAML extension, and null for any other file.
#[cfg(feature = "admin")]
fn from_yaml(path: &Path, text: &str) -> Result<Value, ProfileError> {
    fn convert(node: &yaml::Node) -> Value {
        match &node.value {
            yaml::Value::Scalar(scalar) if scalar.is_null() => Value::Null,
            yaml::Value::Scalar(scalar) => scalar.text.as_str().into(),
            yaml::Value::List(list) => list.iter().map(convert).collect(),
            yaml::Value::Map(map) => map
                .entries
                .iter()
                .map(|entry| (&entry.key, convert(&entry.value)))
                .collect(),
        }
    }
    match yaml::parse(path, text) {
        Ok(document) => Ok(document.root().map_or(Value::Null, |root| convert(root.node()))),
        Err(error) if path.extension().is_some_and(|end| end == "yaml" || end == "yml") => Err(error.into()),
        Err(_) => Ok(Value::Null),
    }
}
