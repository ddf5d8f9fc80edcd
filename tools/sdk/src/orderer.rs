//! One orderer of a channel, for callers that compare orderers with each other.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::Error;
use crate::channel::Channel;
use crate::connection::{Address, Connection};

/// An orderer listed in a [`Client`](crate::Client)'s connection file.
#[derive(Clone, Debug)]
pub struct Orderer {
    channel: Arc<Channel>,
    node: usize,
    connection: Option<Connection>,
}

impl Orderer {
    /// Returns the orderers in the order in which the connection file lists them, skipping duplicate addresses.
    pub(crate) fn all(channel: &Arc<Channel>) -> Vec<Self> {
        let orderer = |node| Self {
            channel: Arc::clone(channel),
            node,
            connection: None,
        };
        channel.distinct_nodes().map(orderer).collect()
    }

    /// Returns the orderer's address in the connection file.
    pub fn address(&self) -> &Address {
        &self.channel.targets[self.node].address
    }

    /// Returns the unverified height that this orderer reports. Fails while the orderer is not ordering the channel.
    /// The connection is reused until a call fails.
    pub async fn height(&mut self) -> Result<u64, Error> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.channel.connect(self.node).await?,
        };
        let newest = self.channel.newest(&connection, false).await?;
        self.connection = Some(connection);
        Ok(newest.number().0.saturating_add(1))
    }

    /// Makes the client's next requests and streams start with this orderer.
    pub fn prefer(&self) {
        self.channel.preferred.store(self.node, Ordering::Relaxed);
    }
}
