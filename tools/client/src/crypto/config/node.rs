//! A node entry with its names and key type.

use yaml::{Cursor, YamlError};

use super::{check_file_name, count, elements, names, optional, text, values};
use crate::crypto::{KeyType, NodeSpec};

/// Default host name of nodes in a template.
const HOSTNAME: &str = "{{.Prefix}}{{.Index}}";
/// Default common name of nodes and CAs.
const COMMON_NAME: &str = "{{.Hostname}}.{{.Domain}}";
/// Keys that are valid but have no effect on nodes.
const SUBJECT_KEYS: [&str; 6] = [
    "Country",
    "Province",
    "Locality",
    "OrganizationalUnit",
    "StreetAddress",
    "PostalCode",
];

/// A node or CA entry in the file, before its names are expanded.
#[derive(Clone)]
pub(super) struct NodeEntry<'a> {
    cursor: Cursor<'a>,
    pub(super) hostname: String,
    common_name: Option<Cursor<'a>>,
    alternative_names: Vec<Cursor<'a>>,
    algorithm: Option<Cursor<'a>>,
}

impl<'a> NodeEntry<'a> {
    pub(super) fn read(cursor: &Cursor<'a>) -> Result<Self, YamlError> {
        for key in SUBJECT_KEYS {
            text(cursor, key)?;
        }
        Ok(Self {
            hostname: text(cursor, "Hostname")?,
            common_name: cursor.get("CommonName")?,
            alternative_names: elements(cursor, "SANS")?,
            algorithm: cursor.get("PublicKeyAlgorithm")?,
            cursor: cursor.clone(),
        })
    }

    /// Returns the expanded common name, which must be a valid folder name.
    pub(super) fn common_name(&self, domain: &str) -> Result<String, YamlError> {
        let given = self.common_name.as_ref().map(values::text).transpose()?;
        let template = given.filter(|text| !text.is_empty());
        let variables = [("Hostname", self.hostname.as_str()), ("Domain", domain)];
        let cursor = self.common_name.as_ref().unwrap_or(&self.cursor);
        let name = expand(cursor, template.as_deref().unwrap_or(COMMON_NAME), &variables)?;
        check_file_name(cursor, &name)?;
        Ok(name)
    }

    /// Returns the entry's key type. `whose` identifies the key's owner in error messages.
    pub(super) fn key(&self, whose: &str) -> Result<KeyType, YamlError> {
        super::key(self.algorithm.as_ref(), whose)
    }

    pub(super) fn node(&self, domain: &str) -> Result<NodeSpec, YamlError> {
        let common_name = self.common_name(domain)?;
        let mut alternative_names = vec![common_name.clone(), self.hostname.clone()];
        let variables = [
            ("Hostname", self.hostname.as_str()),
            ("Domain", domain),
            ("CommonName", &common_name),
        ];
        for cursor in &self.alternative_names {
            alternative_names.push(expand(cursor, &values::text(cursor)?, &variables)?);
        }
        // A node without a host name would get an empty DNS name.
        alternative_names.retain(|name| !name.is_empty());
        Ok(NodeSpec {
            key: self.key(&common_name)?,
            alternative_names,
            common_name,
        })
    }
}

/// Returns the nodes that a `Template` section describes.
pub(super) fn series(template: &Cursor<'_>, prefix: &str, domain: &str) -> Result<Vec<NodeSpec>, YamlError> {
    let start = optional(template, "Start", values::integer)?.unwrap_or(0);
    let hostname = template.get("Hostname")?;
    let given = hostname.as_ref().map(values::text).transpose()?;
    let given = given.filter(|text| !text.is_empty());
    let entry = NodeEntry {
        cursor: template.clone(),
        hostname: String::new(),
        common_name: None,
        alternative_names: elements(template, "SANS")?,
        algorithm: template.get("PublicKeyAlgorithm")?,
    };
    let node = |number: i64| {
        let index = start.saturating_add(number).to_string();
        let variables = [("Prefix", prefix), ("Index", &index), ("Domain", domain)];
        let cursor = hostname.as_ref().unwrap_or(template);
        let hostname = expand(cursor, given.as_deref().unwrap_or(HOSTNAME), &variables)?;
        NodeEntry {
            hostname,
            ..entry.clone()
        }
        .node(domain)
    };
    (0..count(template)?).map(node).collect()
}

fn expand(cursor: &Cursor<'_>, template: &str, variables: &[(&str, &str)]) -> Result<String, YamlError> {
    names::expand(template, variables).map_err(|reason| cursor.wrong(reason))
}
