//! Inspects and rotates the keys that identify a node in its channels. Only Ordain nodes serve these routes.

use serde::{Deserialize, Serialize};

/// `GET` returns a [`KeyStatus`]; `PUT` accepts [`TlsCertificates`].
pub const KEYS_PATH: &str = "/participation/v1/keys";

/// The certificates that channels should list for a node, and the state of each channel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyStatus {
    /// The certificates in the node's files if they have a new key, otherwise the certificates in use. Unset without
    /// TLS.
    pub tls: Option<TlsCertificates>,
    /// The server certificate in use, in PEM.
    pub server_in_use: Option<String>,
    /// Whether the files have a TLS key that the node does not use yet.
    pub has_new_tls_key: bool,
    /// MSP id of the node's organisation.
    pub msp_id: String,
    /// The node's enrolment certificate in PEM, selected like `tls`.
    pub enrolment: String,
    /// Whether a channel identifies the node by its enrolment key and the files contain a new key. The new key takes
    /// effect on the next start.
    pub has_new_enrolment_key: bool,
    /// The channels that list the node as a consenter, by name.
    pub channels: Vec<ChannelKeys>,
}

/// The certificates that a node presents to other orderers, in PEM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsCertificates {
    /// The certificate for incoming connections.
    pub server: String,
    /// The certificate for outgoing connections.
    pub client: String,
}

/// A node's entry in a channel config.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChannelKeys {
    /// Name of the channel.
    pub name: String,
    /// Address of the consenter in the config.
    pub address: String,
    /// The consenter has none of the node's keys; only its host and port match the node's certificate. It may be a
    /// different node.
    pub is_matched_by_address: bool,
    /// The certificates whose keys differ from those in the config: `server`, `client` or `enrolment`.
    pub outdated: Vec<CertificateKind>,
}

/// One of a consenter's certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum CertificateKind {
    /// The TLS certificate for incoming connections.
    Server,
    /// The TLS certificate for outgoing connections.
    Client,
    /// The certificate that signs blocks. Listed only in BFT channel configs.
    Enrolment,
}
