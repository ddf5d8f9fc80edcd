//! The channel participation API of an orderer's admin listener (`docs/spec/behaviour.md` §8).

pub mod keys;
mod lag;
pub mod recent;

use std::collections::BTreeMap;
use std::fmt;
use std::net::ToSocketAddrs as _;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use configtx::bft;
use configtx::consensus_metadata::BFT;
use protos::{ChannelId, SealedBlock};
use reqwest::multipart::{Form, Part};
use reqwest::{Method, RequestBuilder, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::connection::{Address, innermost};
use crate::tls::{self, ClientTls, TlsError};

pub use lag::stalled;

/// Prefix of the [`reason`](ChannelInfo::reason) that a consenter reports when its MSP id or certificate is wrong.
pub const IDENTITY_REFUSED: &str = protos::status::IDENTITY_REFUSED;

const CHANNELS: &str = "/participation/v1/channels";
/// Orderers may take up to two minutes to write a response.
const TIMEOUT: Duration = Duration::from_mins(2);

/// A channel in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelEntry {
    /// Name of the channel.
    pub name: String,
    /// Path of the channel's resource.
    pub url: String,
}

/// All channels of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelList {
    /// The channels. Servers may send null or omit the field for an empty list.
    #[serde(default, deserialize_with = "null_is_empty")]
    pub channels: Vec<ChannelEntry>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FullList {
    system_channel: Option<ChannelEntry>,
    #[serde(flatten)]
    others: ChannelList,
}

/// The state of a channel on a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChannelInfo {
    /// Name of the channel.
    pub name: String,
    /// Path of the channel's resource.
    pub url: String,
    /// `consenter`, `follower`, `config-tracker` or `other`.
    pub consensus_relation: String,
    /// `active`, `onboarding`, `inactive` or `failed`.
    pub status: String,
    /// Number of blocks on the node.
    pub height: u64,
    /// The channel's cluster, if the node is a member. Sent only by Ordain nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consensus: Option<Consensus>,
    /// The reason why the channel is not active. Sent only by Ordain nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Additional fields of the response.
    #[serde(flatten)]
    pub more: BTreeMap<String, serde_json::Value>,
}

impl ChannelInfo {
    /// Whether the node is currently ordering the channel. If not, it may lack the newest blocks.
    pub fn is_ordering(&self) -> bool {
        let has_problem = |consensus: &Consensus| consensus.trouble.is_some();
        self.consensus_relation == "consenter"
            && self.status == "active"
            && !self.consensus.as_ref().is_some_and(has_problem)
    }
}

/// A channel's cluster as one of its members reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consensus {
    /// The consensus type.
    #[serde(rename = "type")]
    pub kind: String,
    /// The id of the reporting member.
    pub id: u64,
    /// The leader; 0 if none is known.
    pub leader: u64,
    /// The Raft term or BFT view of the reporting member.
    pub term: u64,
    /// All members, in the order in which the config lists them.
    #[serde(default)]
    pub members: Vec<u64>,
    /// Members that the leader hears and that can acknowledge the next entry; empty if that is unknown.
    #[serde(default)]
    pub active: Vec<u64>,
    /// Addresses of the members, in the order of `members`; empty if they are unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// The reason why the channel currently cannot order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

impl Consensus {
    /// Whether the cluster tolerates Byzantine faults in up to a third of its members.
    pub fn is_bft(&self) -> bool {
        self.kind == BFT
    }

    /// Returns the name of [`term`](Self::term) for this consensus type: `view` or `term`.
    pub fn term_name(&self) -> &'static str {
        if self.is_bft() { "view" } else { "term" }
    }

    /// Returns the number of members required for a quorum.
    pub fn quorum(&self) -> usize {
        let members = self.members.len();
        if self.is_bft() {
            bft::quorum(members)
        } else {
            members / 2 + 1
        }
    }

    /// Returns a display name for member `id`, with its address if known.
    pub fn name(&self, id: u64) -> String {
        let index = self.members.iter().position(|member| *member == id);
        match index.and_then(|index| self.addresses.get(index)) {
            Some(address) => format!("{address} (member {id})"),
            None => format!("member {id}"),
        }
    }

    /// Members that do not respond to the leader. Empty if there is no leader, or if this is unknown.
    pub fn missing(&self) -> Vec<u64> {
        if self.leader == 0 || self.active.is_empty() {
            return Vec::new();
        }
        let members = self.members.iter().copied();
        members.filter(|id| !self.active.contains(id)).collect()
    }
}

/// Selects a block in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockChoice {
    /// The newest block.
    Newest,
    /// The genesis block.
    Oldest,
    /// The newest config block.
    Config,
    /// The block with this number.
    Number(u64),
}

/// The string is not a valid block selector.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid block '{0}': expected newest, oldest, config or a number")]
pub struct NoBlockChoice(String);

impl FromStr for BlockChoice {
    type Err = NoBlockChoice;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "newest" => Ok(Self::Newest),
            "oldest" => Ok(Self::Oldest),
            "config" => Ok(Self::Config),
            number => number
                .parse()
                .map(Self::Number)
                .map_err(|_| NoBlockChoice(text.to_owned())),
        }
    }
}

impl fmt::Display for BlockChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Newest => f.write_str("newest"),
            Self::Oldest => f.write_str("oldest"),
            Self::Config => f.write_str("config"),
            Self::Number(number) => number.fmt(f),
        }
    }
}

#[derive(Deserialize)]
struct Refusal {
    error: String,
}

fn null_is_empty<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<ChannelEntry>, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// An error from an admin request.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The HTTP client cannot be created.
    #[error("cannot create the HTTP client: {reason}")]
    Setup {
        /// The cause of the error.
        reason: String,
    },
    /// The expected server name is invalid.
    #[error(transparent)]
    Name(#[from] TlsError),
    /// No response was received.
    #[error("no response from {url}: {reason}")]
    Transport {
        /// The URL of the request.
        url: String,
        /// The innermost cause.
        reason: String,
    },
    /// The node refused the request.
    #[error("the node rejected the request ({status}): {reason}")]
    Refused {
        /// HTTP status.
        status: u16,
        /// The reason that the node gave, or the whole body if it has another form.
        reason: String,
    },
    /// The body of a successful response is invalid.
    #[error("cannot parse the response: {reason}")]
    Malformed {
        /// The parser's error.
        reason: String,
    },
}

/// A client for the admin listener of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct AdminClient {
    http: reqwest::Client,
    base: String,
}

impl AdminClient {
    /// Prepares requests to `address`, without connecting. With TLS the node requires a client certificate.
    pub fn new(address: &Address, tls: Option<&ClientTls>) -> Result<Self, AdminError> {
        let (http, base) = http(address, tls, TIMEOUT)?;
        Ok(Self { http, base })
    }

    /// Returns the base URL, such as `https://localhost:7053`.
    pub fn url(&self) -> &str {
        &self.base
    }

    /// Returns the node's system channel, if it has one.
    pub async fn system_channel(&self) -> Result<Option<ChannelEntry>, AdminError> {
        let list: FullList = self.json(self.request(Method::GET, CHANNELS)).await?;
        Ok(list.system_channel)
    }

    /// Lists the node's system channel and its application channels.
    pub async fn all_channels(&self) -> Result<Vec<ChannelEntry>, AdminError> {
        let list: FullList = self.json(self.request(Method::GET, CHANNELS)).await?;
        Ok(list
            .system_channel
            .into_iter()
            .chain(list.others.channels)
            .collect())
    }

    /// Lists all application channels on the node.
    pub async fn list(&self) -> Result<ChannelList, AdminError> {
        self.json(self.request(Method::GET, CHANNELS)).await
    }

    /// Fetches the state of a channel.
    pub async fn info(&self, channel: &ChannelId) -> Result<ChannelInfo, AdminError> {
        let path = format!("{CHANNELS}/{channel}");
        self.json(self.request(Method::GET, &path)).await
    }

    /// Joins the node to the channel of `config_block`, a serialized `common.Block`. Returns the state immediately
    /// after the join.
    pub async fn join(&self, config_block: Bytes) -> Result<ChannelInfo, AdminError> {
        let form = form("config-block", "config.block", config_block);
        let request = self.request(Method::POST, CHANNELS).multipart(form);
        self.json(request).await
    }

    /// Removes the channel with all its blocks from the node.
    pub async fn remove(&self, channel: &ChannelId) -> Result<(), AdminError> {
        let path = format!("{CHANNELS}/{channel}");
        self.send(self.request(Method::DELETE, &path)).await.map(drop)
    }

    /// Submits a config update as a serialized, signed envelope. Returns the state before the update is committed.
    pub async fn update(&self, envelope: Bytes) -> Result<ChannelInfo, AdminError> {
        let form = form("config-update-envelope", "config-update.envelope", envelope);
        self.json(self.request(Method::PUT, CHANNELS).multipart(form))
            .await
    }

    /// Fetches a block, without verifying it.
    pub async fn block(&self, channel: &ChannelId, choice: BlockChoice) -> Result<SealedBlock, AdminError> {
        let path = format!("{CHANNELS}/{channel}/blocks/{choice}");
        let body = self.send(self.request(Method::GET, &path)).await?;
        let malformed = |reason: String| AdminError::Malformed { reason };
        let block = SealedBlock::from_bytes(body).map_err(|error| malformed(error.to_string()))?;
        match choice {
            BlockChoice::Number(requested) if requested != block.number().0 => Err(malformed(format!(
                "received block {} instead of block {requested}",
                block.number()
            ))),
            _ => Ok(block),
        }
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("{}{path}", self.base))
    }

    async fn json<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, AdminError> {
        let body = self.send(request).await?;
        serde_json::from_slice(&body).map_err(|error| AdminError::Malformed {
            reason: error.to_string(),
        })
    }

    /// Sends a request and returns the body of a successful response.
    async fn send(&self, request: RequestBuilder) -> Result<Bytes, AdminError> {
        let (status, body) = answer(request, &self.base).await?;
        if status.is_success() {
            return Ok(body);
        }
        Err(refused(status, &body))
    }
}

/// Creates an HTTP client for `address` with the timeout `timeout`, and returns it with the base URL.
pub fn http(
    address: &Address,
    tls: Option<&ClientTls>,
    timeout: Duration,
) -> Result<(reqwest::Client, String), AdminError> {
    let setup = |error: &(dyn std::error::Error + 'static)| AdminError::Setup {
        reason: innermost(error),
    };
    let mut builder = reqwest::Client::builder()
        .no_proxy()
        .connect_timeout(crate::connection::CONNECT_TIMEOUT)
        .timeout(timeout);
    let mut base = format!("http://{address}");
    if let Some(tls) = tls {
        let name = tls.name_for(address.host())?.to_str().into_owned();
        if name != address.host() {
            let resolved = (address.host(), address.port())
                .to_socket_addrs()
                .map_err(|error| setup(&error))?
                .collect::<Vec<_>>();
            builder = builder.resolve_to_addrs(&name, &resolved);
        }
        base = format!("https://{}", address.with_host(&name));
        builder = builder.tls_backend_preconfigured(tls.config_for("http/1.1"));
    } else {
        builder = builder.tls_backend_preconfigured(tls::trusting_nobody()?);
    }
    let http = builder.build().map_err(|error| setup(&error))?;
    Ok((http, base))
}

/// Sends a request to the server at `base`, and returns status and body.
pub async fn answer(request: RequestBuilder, base: &str) -> Result<(StatusCode, Bytes), AdminError> {
    let transport = |error: &reqwest::Error| AdminError::Transport {
        url: error.url().map_or_else(|| base.to_owned(), ToString::to_string),
        reason: innermost(error),
    };
    let response = request.send().await.map_err(|error| transport(&error))?;
    let status = response.status();
    let body = response.bytes().await.map_err(|error| transport(&error))?;
    Ok((status, body))
}

/// Builds a multipart form that contains one file.
fn form(key: &'static str, file_name: &'static str, content: Bytes) -> Form {
    let bytes = content.len() as u64;
    let part = Part::stream_with_length(content, bytes).file_name(file_name);
    Form::new().part(key, part)
}

/// Extracts the error from a response body.
pub fn refused(status: StatusCode, body: &[u8]) -> AdminError {
    let reason = serde_json::from_slice(body).map_or_else(
        |_| String::from_utf8_lossy(body).trim().to_owned(),
        |refusal: Refusal| refusal.error,
    );
    AdminError::Refused {
        status: status.as_u16(),
        reason,
    }
}

#[cfg(test)]
mod tests;
