//! A source of blocks: an orderer or a Fabric peer.

use std::time::Duration;

use protos::{ChannelId, SealedBlock};
use tokio::time::timeout;
use tonic::Status;

use super::{DeliverError, DeliverStream, Resume, Seek};
use crate::connection::Connection;
use crate::envelope::EnvelopeSigner;

/// The Deliver service of orderers or peers. Both accept the same request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeliverService {
    /// An orderer.
    #[default]
    Orderer,
    /// A peer. Its block metadata records which transactions are valid.
    Peer,
}

impl DeliverService {
    pub(super) fn path(self) -> &'static str {
        match self {
            Self::Orderer => "/orderer.AtomicBroadcast/Deliver",
            Self::Peer => "/protos.Deliver/Deliver",
        }
    }
}

/// A connected node that delivers blocks of a channel. Cheap to clone.
#[derive(Clone, Debug)]
pub struct BlockReader {
    connection: Connection,
    signer: EnvelopeSigner,
    service: DeliverService,
}

impl BlockReader {
    /// Creates a reader for the channel that `signer` signs for.
    pub fn new(connection: Connection, signer: EnvelopeSigner, service: DeliverService) -> Self {
        Self {
            connection,
            signer,
            service,
        }
    }

    /// The channel.
    pub fn channel(&self) -> &ChannelId {
        self.signer.channel()
    }

    pub(crate) fn with_message_bytes_max(&self, bytes: usize) -> Self {
        let connection = self.connection.clone().with_message_bytes_max(bytes);
        Self::new(connection, self.signer.clone(), self.service)
    }

    /// Prepares a stream of blocks.
    pub fn stream(&self, seek: Seek, resume: Resume) -> DeliverStream {
        DeliverStream::new(&self.connection, self.signer.clone(), seek, resume).with_service(self.service)
    }

    /// Fetches the first block that `seek` selects.
    ///
    /// # Errors
    /// Also returns [`DeliverError::Broken`] if no block arrives within `timeout`.
    pub async fn one(&self, seek: Seek, timeout: Duration) -> Result<SealedBlock, DeliverError> {
        self.stream(seek, Resume::NEVER).next_within(timeout).await
    }
}

impl DeliverStream {
    /// Receives the next block, which must exist and arrive within `time_limit`.
    pub(crate) async fn next_within(&mut self, time_limit: Duration) -> Result<SealedBlock, DeliverError> {
        let late = |_| DeliverError::Broken {
            source: Box::new(Status::deadline_exceeded(format!(
                "no block received within {time_limit:?}"
            ))),
        };
        let block = timeout(time_limit, self.next()).await.map_err(late)??;
        block.ok_or_else(|| DeliverError::Malformed {
            reason: "the node sent no block".to_owned(),
        })
    }
}
