//! One orderer of a channel, for callers that compare orderers with each other.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::Error;
use crate::channel::Channel;
use crate::connection::{Address, Connection};

/// An orderer that a [`Client`](crate::Client) uses.
#[derive(Clone, Debug)]
pub struct Orderer {
    channel: Arc<Channel>,
    node: usize,
    connection: Option<Connection>,
}

impl Orderer {
    /// Returns the orderers, skipping duplicate addresses.
    pub(crate) fn all(channel: &Arc<Channel>) -> Vec<Self> {
        let orderer = |node| Self {
            channel: Arc::clone(channel),
            node,
            connection: None,
        };
        channel.distinct_nodes().map(orderer).collect()
    }

    /// Returns the orderer's address.
    pub fn address(&self) -> &Address {
        &self.channel.targets[self.node].address
    }

    /// Returns the unverified height that this orderer reports. Fails while the orderer is not ordering the channel.
    /// The connection is reused until a call fails.
    pub async fn height(&mut self) -> Result<u64, Error> {
        self.channel.discover().await;
        if let Some(current) = self.replacement() {
            *self = current;
        }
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
        let current = self.replacement();
        let Self { channel, node, .. } = current.as_ref().unwrap_or(self);
        channel.preferred.store(*node, Ordering::Relaxed);
    }

    /// Returns this orderer with the client's newer certificates, if it has any.
    fn replacement(&self) -> Option<Self> {
        let mut all = Self::all(&self.channel.replacement()?).into_iter();
        all.find(|other| other.address() == self.address())
    }
}
