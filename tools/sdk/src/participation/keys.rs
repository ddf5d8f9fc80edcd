//! The keys by which channels know a node, and the switch to new ones. Only Ordain's nodes have these routes.

use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde::{Deserialize, Serialize};

use super::{AdminClient, AdminError};

/// `GET` answers with a [`KeyStatus`]; `PUT` takes [`TlsCertificates`].
pub const KEYS_PATH: &str = "/participation/v1/keys";

/// The certificates that the channels should have for a node, and which of them have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyStatus {
    /// Those in its files where they have a new key, otherwise those in use. None without TLS.
    pub tls: Option<TlsCertificates>,
    /// The server certificate in use, in PEM.
    pub server_in_use: Option<String>,
    /// Whether the files have a TLS key that the node does not use yet.
    pub has_new_tls_key: bool,
    /// MSP id of the node's organisation.
    pub msp_id: String,
    /// Its enrolment certificate in PEM, chosen like [`tls`](Self::tls).
    pub enrolment: String,
    /// Whether a channel knows the node by its enrolment key, and the files have a new one. It is used from the next start on.
    pub has_new_enrolment_key: bool,
    /// The channels that list the node as a consenter, by name.
    pub channels: Vec<ChannelKeys>,
}

/// The certificates that a node shows to other orderers, in PEM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsCertificates {
    /// Of its listener.
    pub server: String,
    /// Of its calls.
    pub client: String,
}

/// What the config of a channel has for a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChannelKeys {
    /// Name of the channel.
    pub name: String,
    /// Address of the consenter in the config.
    pub address: String,
    /// The consenter has none of the node's keys, only a host and port that fit its certificate. It may be another node.
    pub is_matched_by_address: bool,
    /// The certificates for which the config has another key.
    pub outdated: Vec<CertificateKind>,
}

/// One of a consenter's certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum CertificateKind {
    /// For TLS, of its listener.
    Server,
    /// For TLS, of its calls.
    Client,
    /// Signs blocks; only the configs of BFT channels have it.
    Enrolment,
}

impl AdminClient {
    /// Compares the keys in the node's files with those in use, and with those in its channels' configs.
    pub async fn keys(&self) -> Result<KeyStatus, AdminError> {
        self.json(self.request(Method::GET, KEYS_PATH)).await
    }

    /// Makes the node use the TLS keys in its files, as a restart would. It refuses with 409 unless they are those of
    /// `expected`.
    pub async fn switch_tls_keys(&self, expected: &TlsCertificates) -> Result<(), AdminError> {
        let body = serde_json::to_vec(expected).map_err(|error| AdminError::Setup {
            reason: error.to_string(),
        })?;
        let request = self.request(Method::PUT, KEYS_PATH);
        let request = request.header(CONTENT_TYPE, "application/json").body(body);
        self.send(request).await.map(drop)
    }
}
