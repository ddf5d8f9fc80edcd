//! JSON-RPC over a websocket, with reconnects.

use alloy_pubsub::{ConnectionHandle, PubSubConnect};
use alloy_rpc_client::{WebSocketConfig, WsConnect};
use alloy_transport::{TransportErrorKind, TransportResult};
use reqwest::Url;
use tokio::time::timeout;

use super::{CONNECT_TIMEOUT, RESPONSE_BYTES_MAX};

/// The URL to connect to.
pub(super) struct Websocket(WsConnect);

impl Websocket {
    pub(super) fn new(url: &Url) -> Self {
        let config = WebSocketConfig::default().max_message_size(Some(RESPONSE_BYTES_MAX));
        let connect = WsConnect::new(url.as_str())
            .with_config(config)
            .with_max_retries(1);
        Self(connect)
    }
}

impl PubSubConnect for Websocket {
    fn is_local(&self) -> bool {
        self.0.is_local()
    }

    async fn connect(&self) -> TransportResult<ConnectionHandle> {
        self.0.connect().await
    }

    /// The caller may be gone, so nothing else would cancel the attempt. Without the timeout, each attempt to reach a
    /// provider that accepts connections but stays silent would leak a connection.
    async fn try_reconnect(&self) -> TransportResult<ConnectionHandle> {
        let opened = timeout(CONNECT_TIMEOUT, self.0.connect()).await;
        opened.unwrap_or_else(|_| Err(TransportErrorKind::backend_gone()))
    }
}
