//! A client for the channel participation API of an orderer's admin listener (`docs/spec/behaviour.md` §8).

use std::fmt;
use std::net::ToSocketAddrs as _;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use node_api::participation::keys::{KEYS_PATH, KeyStatus, TlsCertificates};
use node_api::participation::recent::{JOIN_RECENT_PATH, TrustedBlock};
use node_api::participation::{ChannelEntry, ChannelInfo, ChannelList};
use protos::{ChannelId, SealedBlock};
use reqwest::header::CONTENT_TYPE;
use reqwest::multipart::{Form, Part};
use reqwest::{Method, RequestBuilder, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::connection::{Address, innermost};
use crate::tls::{self, ClientTls, TlsError};

const CHANNELS: &str = "/participation/v1/channels";
/// Orderers may take up to two minutes to write a response.
const TIMEOUT: Duration = Duration::from_mins(2);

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
        Ok(self.list().await?.system_channel)
    }

    /// Lists the node's system channel and its application channels.
    pub async fn all_channels(&self) -> Result<Vec<ChannelEntry>, AdminError> {
        let list = self.list().await?;
        Ok(list.system_channel.into_iter().chain(list.channels).collect())
    }

    /// Lists the node's channels.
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

    /// Compares the keys in the node's files with those in use, and with those in its channels' configs.
    pub async fn keys(&self) -> Result<KeyStatus, AdminError> {
        self.json(self.request(Method::GET, KEYS_PATH)).await
    }

    /// Switches the node to the TLS keys in its files, as a restart would. The node responds with 409 unless the keys
    /// match `expected`.
    pub async fn switch_tls_keys(&self, expected: &TlsCertificates) -> Result<(), AdminError> {
        let body = serde_json::to_vec(expected).map_err(|error| AdminError::Setup {
            reason: error.to_string(),
        })?;
        let request = self.request(Method::PUT, KEYS_PATH);
        let request = request.header(CONTENT_TYPE, "application/json").body(body);
        self.send(request).await.map(drop)
    }

    /// Like [`join`](Self::join), but the node's ledger begins at the channel's newest block, or at `at`. Returns when the node
    /// has verified that block and stored it.
    pub async fn join_recent(
        &self,
        config_block: Bytes,
        at: Option<TrustedBlock>,
    ) -> Result<ChannelInfo, AdminError> {
        let query = at.map_or_default(|at| format!("?at={at}"));
        let request = self.request(Method::POST, &format!("{JOIN_RECENT_PATH}{query}"));
        self.json(request.multipart(form("config-block", "config.block", config_block)))
            .await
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
