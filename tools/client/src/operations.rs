//! Client for the operations listener of an orderer: its readiness (`docs/reference/operations-api.md`) and version
//! (`docs/spec/behaviour.md` §9).

use std::time::Duration;

use node_api::readiness::Readiness;
use reqwest::{Method, StatusCode};
use sdk::connection::Address;
use sdk::participation::{AdminError, answer, http, refused};
use sdk::tls::ClientTls;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Request timeout. A healthy node responds much faster.
const TIMEOUT: Duration = Duration::from_secs(6);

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
