//! Client for the operations listener of an orderer: its readiness (`docs/reference/operations-api.md`) and version
//! (`docs/spec/behaviour.md` §9).

use std::time::Duration;

use protos::block::Hash;
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::connection::Address;
use crate::participation::{AdminError, ChannelInfo, answer, http, refused};
use crate::tls::ClientTls;

/// Request timeout. A healthy node responds much faster.
const TIMEOUT: Duration = Duration::from_secs(6);

/// A node's response to `/readyz`. Fabric's orderers lack this endpoint.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Readiness {
    /// `ready`, `not_ready`, `starting` or `stopping`.
    pub status: String,
    /// The node's clock, in RFC 3339.
    pub time: String,
    /// The node's version.
    pub version: String,
    /// Problems that affect the whole node.
    #[serde(default)]
    pub reasons: Vec<Reason>,
    /// File systems that the node writes to.
    #[serde(default)]
    pub disks: Vec<Disk>,
    /// The node's own certificates.
    #[serde(default)]
    pub certificates: Vec<Certificate>,
    /// The node's channels.
    #[serde(default)]
    pub channels: Vec<ChannelReadiness>,
}

/// A channel in the response to `/readyz`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChannelReadiness {
    /// Whether the node can order or serve the channel.
    pub ready: bool,
    /// Number of blocks that the node knows to be missing.
    #[serde(default)]
    pub behind: u64,
    /// Problems that affect the channel.
    #[serde(default)]
    pub reasons: Vec<Reason>,
    /// Channel information, as in the admin API.
    #[serde(flatten)]
    pub info: ChannelInfo,
}

impl ChannelReadiness {
    /// Time since the node received its last block, if reported.
    pub fn since_block(&self) -> Option<Duration> {
        let seconds = self.info.more.get("seconds_since_block")?.as_u64()?;
        Some(Duration::from_secs(seconds))
    }

    /// Header hash of the node's newest block, if reported.
    pub fn newest_hash(&self) -> Option<Hash> {
        let text = self.info.more.get("newest_hash")?.as_str()?;
        hex::decode(text).ok()?.try_into().ok()
    }
}

/// A problem reported by a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// Machine-readable code, such as `no_leader`.
    pub code: String,
    /// Human-readable description.
    pub message: String,
    /// Whether the problem makes the node not ready; otherwise it is a warning.
    pub blocking: bool,
}

/// A file system that a node writes to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// The data that the node stores there.
    #[serde(rename = "use")]
    pub purpose: String,
    /// The folder.
    pub folder: String,
    /// Free space for the node.
    pub free_bytes: u64,
    /// Total size.
    pub total_bytes: u64,
}

/// A certificate of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// The setting that specifies the certificate.
    #[serde(rename = "use")]
    pub purpose: String,
    /// Path of the certificate file.
    pub file: String,
    /// The certificate's subject.
    pub subject: String,
    /// Expiry time.
    pub not_after: String,
    /// Whole days until expiry; negative if expired.
    pub days_left: i64,
}

/// An orderer's response to `/version`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The orderer's version.
    #[serde(rename = "Version", default)]
    pub version: String,
    /// The commit that the orderer was built from.
    #[serde(rename = "CommitSHA", default)]
    pub commit: String,
}

/// An orderer's response to `/healthz`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// The health status, which is `OK` for a healthy node.
    pub status: String,
    /// The node's clock, in RFC 3339.
    #[serde(default)]
    pub time: String,
    /// Failed checks if the status is not `OK`.
    #[serde(default)]
    pub failed_checks: Vec<FailedCheck>,
}

/// A failed health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedCheck {
    /// The component.
    pub component: String,
    /// The error.
    pub reason: String,
}

/// The logging spec of a node.
#[derive(Debug, Serialize, Deserialize)]
struct LogSpec {
    spec: String,
}

/// Client for a node's operations listener. Cheap to clone.
#[derive(Clone, Debug)]
pub struct OperationsClient {
    http: reqwest::Client,
    base: String,
}

impl OperationsClient {
    /// Creates a client for `address`, without connecting.
    pub fn new(address: &Address, tls: Option<&ClientTls>) -> Result<Self, AdminError> {
        let (http, base) = http(address, tls, TIMEOUT)?;
        Ok(Self { http, base })
    }

    /// Returns the node's readiness. If the listener uses TLS, this request requires a client certificate.
    pub async fn readiness(&self) -> Result<Readiness, AdminError> {
        self.get("/readyz?verbose").await
    }

    /// Returns the node's version.
    pub async fn version(&self) -> Result<Version, AdminError> {
        self.get("/version").await
    }

    /// Returns the node's health and clock.
    pub async fn health(&self) -> Result<Health, AdminError> {
        self.get("/healthz").await
    }

    /// Returns the logging spec, such as `info:orderer.consensus=debug`.
    pub async fn log_spec(&self) -> Result<String, AdminError> {
        let LogSpec { spec } = self.get("/logspec").await?;
        Ok(spec)
    }

    /// Changes the logging spec until the node is restarted.
    pub async fn set_log_spec(&self, spec: &str) -> Result<(), AdminError> {
        let spec = spec.to_owned();
        let body = serde_json::to_vec(&LogSpec { spec }).map_err(|error| AdminError::Setup {
            reason: error.to_string(),
        })?;
        let request = self.http.request(Method::PUT, format!("{}/logspec", self.base));
        let (status, body) = answer(request.body(body), &self.base).await?;
        refuse_without_certificate(status)?;
        if status.is_success() {
            return Ok(());
        }
        Err(refused(status, &body))
    }

    /// Returns the node's metrics in the Prometheus text format.
    pub(crate) async fn metrics(&self) -> Result<String, AdminError> {
        let request = self.http.request(Method::GET, format!("{}/metrics", self.base));
        let (status, body) = answer(request, &self.base).await?;
        if !status.is_success() {
            return Err(refused(status, &body));
        }
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    /// Sends a GET request. A response with status 503 has a regular body and is parsed normally.
    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, AdminError> {
        let request = self.http.request(Method::GET, format!("{}{path}", self.base));
        let (status, body) = answer(request, &self.base).await?;
        refuse_without_certificate(status)?;
        if !status.is_success() && status != StatusCode::SERVICE_UNAVAILABLE {
            return Err(refused(status, &body));
        }
        serde_json::from_slice(&body).map_err(|error| AdminError::Malformed {
            reason: error.to_string(),
        })
    }
}

fn refuse_without_certificate(status: StatusCode) -> Result<(), AdminError> {
    if status != StatusCode::UNAUTHORIZED {
        return Ok(());
    }
    Err(AdminError::Refused {
        status: status.as_u16(),
        reason: "the listener requires a client certificate".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readiness_response_is_parsed_with_channels() {
        let text = r#"{"status":"not_ready","time":"2026-11-21T01:00:00Z","version":"0.1.0","reasons":[],
            "disks":[{"use":"blocks","folder":"/data","free_bytes":5,"total_bytes":10}],
            "certificates":[{"use":"General.TLS.Certificate","file":"/s.crt","subject":"CN=a",
                             "not_after":"2027-01-01T00:00:00Z","days_left":40}],
            "channels":[{"ready":false,"name":"ch","url":"/u","consensusRelation":"consenter","status":"active",
                         "height":3,"consensus":{"type":"etcdraft","id":1,"leader":0,"term":2},
                         "reasons":[{"code":"no_leader","message":"nobody","blocking":true}]}]}"#;
        let readiness: Readiness = serde_json::from_str(text).unwrap();
        let channel = &readiness.channels[0];
        assert!(!channel.ready);
        assert_eq!(channel.info.name, "ch");
        assert_eq!(channel.info.consensus.as_ref().unwrap().term, 2);
        assert!(channel.info.more.is_empty(), "{:?}", channel.info.more);
        assert_eq!(channel.reasons[0].code, "no_leader");
        assert_eq!(readiness.disks[0].free_bytes, 5);
    }
}
