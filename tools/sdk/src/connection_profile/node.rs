//! The settings of one orderer or peer, under the keys that the Go, Java, Node.js and Python SDKs use.

use serde_json::Value;

use super::{DEFAULTS, get, text};
use crate::connection::Address;

const GRPC_SERVER_NAME: &str = "grpc.ssl_target_name_override";
const SERVER_NAMES: [&str; 3] = ["ssl-target-name-override", "hostnameOverride", GRPC_SERVER_NAME];

/// An entry of `orderers` or `peers`.
pub(super) struct Node<'a> {
    name: String,
    own: &'a Value,
    defaults: &'a Value,
    /// The Node.js SDK's default `grpcOptions`.
    options: &'a Value,
    /// The entry of the Go SDK's `entityMatchers` that maps to this node, or null.
    matcher: &'a Value,
}

impl<'a> Node<'a> {
    pub(super) fn new(root: &'a Value, section: &str, name: &str) -> Self {
        let matchers = get(root, &["entityMatchers", section.trim_end_matches('s')]).as_array();
        let maps_here = |matcher: &&Value| {
            text(get(matcher, &["mappedHost"])).is_some_and(|host| host.eq_ignore_ascii_case(name))
        };
        // If several matchers map here, the entry is only a template for other nodes.
        let matchers: Vec<_> = matchers.into_iter().flatten().filter(maps_here).collect();
        let is_own = |matcher: &&Value| {
            let pattern = text(get(matcher, &["pattern"])).unwrap_or_default();
            matchers.len() == 1 || pattern.replace('\\', "").contains(name)
        };
        Self {
            name: name.to_owned(),
            own: get(root, &[section, name]),
            defaults: get(root, &[section, DEFAULTS]),
            options: get(root, &["client", "connection", "options"]),
            matcher: matchers.iter().copied().find(is_own).unwrap_or(&Value::Null),
        }
    }

    fn get(&self, path: &[&str]) -> &'a Value {
        first_set([get(self.own, path), get(self.defaults, path)])
    }

    fn option(&self, key: &str) -> &'a Value {
        first_set([self.get(&["grpcOptions", key]), get(self.options, &[key])])
    }

    /// Patterns are not evaluated, so a substitution that refers to their groups is ignored.
    fn substitution(&self, key: &str) -> Option<String> {
        text(get(self.matcher, &[key])).filter(|value| !value.contains('$'))
    }

    pub(super) fn url(&self) -> Option<String> {
        self.substitution("urlSubstitutionExp")
            .or_else(|| text(self.get(&["url"])))
            .or_else(|| self.name.contains(':').then(|| self.name.clone()))
    }

    pub(super) fn has_address(&self, address: &Address) -> bool {
        let parsed = self
            .url()
            .and_then(|url| url.trim_end_matches('/').parse::<Address>().ok());
        parsed.as_ref() == Some(address)
    }

    pub(super) fn uses_tls(&self) -> bool {
        if let Some((scheme, _)) = self.url().unwrap_or_default().split_once("://") {
            return !scheme.eq_ignore_ascii_case("grpc");
        }
        // The Python SDK requires both keys, and uses plaintext if the path is empty.
        let is_python_plaintext = !self.option(GRPC_SERVER_NAME).is_null()
            && self
                .tls_cas()
                .get("path")
                .is_some_and(|path| text(path).is_none())
            && get(self.tls_cas(), &["pem"]).is_null();
        let allowed = text(self.option("allow-insecure"));
        !is_python_plaintext && allowed.is_none_or(|allowed| !allowed.eq_ignore_ascii_case("true"))
    }

    pub(super) fn server_name(&self) -> Option<String> {
        self.substitution("sslTargetOverrideUrlSubstitutionExp")
            .or_else(|| SERVER_NAMES.iter().find_map(|key| text(self.option(key))))
    }

    pub(super) fn tls_cas(&self) -> &'a Value {
        first_set([
            self.get(&["tlsCACerts"]),
            self.option("pem"),
            self.option("pemFile"),
        ])
    }

    /// Returns the entries of the certificate and the key for mutual TLS.
    pub(super) fn tls_client(&self) -> [&'a Value; 2] {
        ["cert", "key"].map(|part| {
            first_set([
                self.get(&[&format!("client{part}")]),
                self.option(&format!("client{part}")),
                self.option(&format!("client{part}File")),
                part_of_pair(self.get(&["tlsCACerts", "client"]), part),
            ])
        })
    }
}

/// Returns the entry for `part`, which is `cert` or `key`.
pub(super) fn part_of_pair<'a>(pair: &'a Value, part: &str) -> &'a Value {
    first_set(["", "Pem", "file"].map(|suffix| get(pair, &[&format!("{part}{suffix}")])))
}

pub(super) fn first_set<const N: usize>(values: [&Value; N]) -> &Value {
    let is_set = |value: &&Value| !value.is_null() && value.as_str() != Some("");
    values.into_iter().find(is_set).unwrap_or(&Value::Null)
}
