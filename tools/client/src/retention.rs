//! Requests to prune a channel, accept its archive (`docs/operating/retention.md`) or discard its saved envelopes. Fabric's
//! orderers support none of them.

use std::time::Duration;

use bytes::Bytes;
use node_api::participation::{ArchiveAcceptance, DISCARD_ENVELOPES, PruneReport};
use protos::ChannelId;
use reqwest::Method;
use sdk::connection::Address;
use sdk::participation::{AdminError, answer, http, refused};
use sdk::tls::ClientTls;
use serde::de::DeserializeOwned;

/// Request timeout. A node may have to wait several minutes for its archive.
const TIMEOUT: Duration = Duration::from_mins(15);

/// Which blocks to prune.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PruneRequest {
    /// Minimum age, in whole seconds. `None` uses `FileLedger.Retain`.
    pub older_than: Option<Duration>,
    /// Only report which blocks would be pruned.
    pub dry_run: bool,
    /// Also prune blocks that neither the archive nor another orderer has.
    pub last_copy: bool,
    /// Prune only blocks with lower numbers.
    pub before: Option<u64>,
}

/// Asks the admin listener of a node to prune.
#[derive(Clone, Debug)]
pub struct PruneClient {
    http: reqwest::Client,
    base: String,
}

impl PruneClient {
    /// Prepares requests to `address`, without connecting.
    pub fn new(address: &Address, tls: Option<&ClientTls>) -> Result<Self, AdminError> {
        let (http, base) = http(address, tls, TIMEOUT)?;
        Ok(Self { http, base })
    }

    /// Sends one prune request; see [`PruneReport::unfinished`].
    pub async fn prune(&self, channel: &ChannelId, request: PruneRequest) -> Result<PruneReport, AdminError> {
        let age = request
            .older_than
            .map(|age| format!("&olderThanSeconds={}", age.as_secs()));
        let before = request.before.map(|number| format!("&before={number}"));
        let url = format!(
            "{}/participation/v1/channels/{channel}/old-blocks?lastCopy={}{}{}",
            self.base,
            request.last_copy,
            age.unwrap_or_default(),
            before.unwrap_or_default()
        );
        let method = if request.dry_run {
            Method::GET
        } else {
            Method::DELETE
        };
        self.send(method, url).await
    }

    /// Makes the node accept its archive as it is now, and abandon the pruned blocks that are missing from the archive.
    /// A dry run only reports these blocks.
    pub async fn accept_archive(
        &self,
        channel: &ChannelId,
        dry_run: bool,
    ) -> Result<ArchiveAcceptance, AdminError> {
        let url = format!("{}/participation/v1/channels/{channel}/archive", self.base);
        self.send(if dry_run { Method::GET } else { Method::PUT }, url)
            .await
    }

    /// Makes the node adopt its configured archive and restore the missing blocks from other nodes, in the background.
    /// [`Retention::missing`](node_api::participation::Retention::missing) shows the progress.
    pub async fn rebuild_archive(&self, channel: &ChannelId) -> Result<ArchiveAcceptance, AdminError> {
        let url = format!("{}/participation/v1/channels/{channel}/archive", self.base);
        self.send(Method::POST, url).await
    }

    /// Removes the channel from the node, together with the envelopes that a plain removal keeps for a rejoin.
    pub async fn remove_with_envelopes(&self, channel: &ChannelId) -> Result<(), AdminError> {
        let url = format!(
            "{}/participation/v1/channels/{channel}?{DISCARD_ENVELOPES}",
            self.base
        );
        self.body(Method::DELETE, url).await.map(drop)
    }

    async fn body(&self, method: Method, url: String) -> Result<Bytes, AdminError> {
        let (status, body) = answer(self.http.request(method, url), &self.base).await?;
        if !status.is_success() {
            return Err(refused(status, &body));
        }
        Ok(body)
    }

    async fn send<T: DeserializeOwned>(&self, method: Method, url: String) -> Result<T, AdminError> {
        let body = self.body(method, url).await?;
        serde_json::from_slice(&body).map_err(|error| AdminError::Malformed {
            reason: error.to_string(),
        })
    }
}
