//! Joins the channel, verifies it from the genesis block, and compares it across nodes.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use client::genesis::FirstJoins;
use configtx::validator::consenters::{address, entries};
use futures::future::{join_all, try_join_all};
use load::{LedgerCount, SentEnvelopes};
use protos::{BlockNumber, ChannelId, SealedBlock};
use sdk::Target;
use sdk::connection::connect_first;
use sdk::connection_file::{ConnectionFile, ConnectionFileError};
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use sdk::participation::{AdminClient, AdminError};
use sdk::verify::ChainVerifier;

use super::error::QuickstartError;
use super::layout::Layout;
use super::ledgers;
use super::status::{ClusterStatus, Leader, StatusPoller};
use super::table;

/// The HTTP status returned when the node does not have the channel.
const NOT_FOUND: u16 = 404;
/// Timeout for electing a leader. The first election takes a few heartbeats, and an election after a restart takes up
/// to two seconds.
const LEADER_TIMEOUT: Duration = Duration::from_mins(1);
/// How long the nodes may take to reach the same height.
const CATCH_UP_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) struct Channel {
    id: ChannelId,
    genesis: SealedBlock,
    pub(super) signer: EnvelopeSigner,
    pub(super) targets: Vec<Target>,
    admins: Vec<AdminClient>,
    names: Vec<String>,
}

impl Channel {
    /// Reads the connection file and the genesis block.
    pub(super) fn open(layout: &Layout) -> Result<Self, QuickstartError> {
        let file = ConnectionFile::read(&layout.connection_file())?;
        Ok(Self {
            id: file.channel_id()?,
            genesis: read_block(&layout.genesis_file())?,
            signer: file.signer()?,
            targets: file.targets()?,
            admins: file.admins()?,
            names: layout.nodes().iter().map(|node| node.name.clone()).collect(),
        })
    }

    /// Joins each node to the channel unless it has already joined. Returns whether any node had to join.
    pub(super) async fn join(&self, genesis_file: &Path) -> Result<bool, QuickstartError> {
        let lacking = try_join_all(self.admins.iter().map(|admin| self.if_lacking(admin))).await?;
        let lacking: Vec<_> = lacking.into_iter().flatten().collect();
        let record = FirstJoins::beside(genesis_file, &self.genesis);
        if lacking.len() == self.admins.len() && record.iter().any(|record| !record.nodes().is_empty()) {
            return Err(QuickstartError::Lost);
        }
        try_join_all(
            lacking
                .iter()
                .map(|admin| admin.join(self.genesis.bytes().clone())),
        )
        .await?;
        if let Some(record) = record {
            let consenters = entries(ChainVerifier::from_genesis(&self.genesis)?.bundle());
            for entry in &consenters {
                record.add(&address(entry));
            }
            if consenters.is_empty() {
                record.add(FirstJoins::SOLO_NODE);
            }
        }
        Ok(!lacking.is_empty())
    }

    /// Returns `admin` if its node lacks the channel.
    async fn if_lacking<'a>(&self, admin: &'a AdminClient) -> Result<Option<&'a AdminClient>, AdminError> {
        match admin.info(&self.id).await {
            Err(AdminError::Refused {
                status: NOT_FOUND, ..
            }) => Ok(Some(admin)),
            response => response.map(|_| None),
        }
    }

    /// Returns the greatest height among the nodes that respond.
    pub(super) async fn height(&self) -> Result<u64, QuickstartError> {
        let (mut highest, mut failed) = (None, None);
        for info in join_all(self.admins.iter().map(|admin| admin.info(&self.id))).await {
            match info {
                Ok(info) => highest = highest.max(Some(info.height)),
                Err(error) => failed = Some(error),
            }
        }
        match (highest, failed) {
            (Some(height), _) => Ok(height),
            (None, Some(error)) => Err(error.into()),
            (None, None) => Err(ConnectionFileError::NoAddress("admin address").into()),
        }
    }

    /// Verifies the whole chain up to `height`, and returns the verifier for subsequent blocks.
    pub(super) async fn verify(&self, height: u64) -> Result<ChainVerifier, QuickstartError> {
        let mut verifier = ChainVerifier::from_genesis(&self.genesis)?;
        if height <= verifier.next().0 {
            return Ok(verifier);
        }
        let connected = connect_first(&self.targets).await;
        let (_, connection) = connected.map_err(|errors| match errors.into_iter().next() {
            Some(error) => error.into(),
            None => QuickstartError::from(ConnectionFileError::NoAddress("orderer address")),
        })?;
        let last = Position::Number(BlockNumber(height - 1));
        let seek = Seek {
            best_effort: true,
            ..Seek::range(Position::Number(verifier.next()), last)
        };
        let mut blocks = DeliverStream::new(&connection, self.signer.clone(), seek, Resume::default());
        while let Some(block) = blocks.next().await? {
            verifier.check(&block)?;
        }
        Ok(verifier)
    }

    /// Returns a status poller for a cluster, or `None` for a single node.
    pub(super) fn poller(&self) -> Option<StatusPoller> {
        let nodes = self.names.iter().cloned().zip(self.admins.iter().cloned());
        (self.names.len() > 1).then(|| StatusPoller::start(&self.id, nodes.collect()))
    }

    /// Compares the ledgers of all nodes up to `height`, and counts the load's envelopes in each.
    pub(super) async fn compare(
        &self,
        height: u64,
        account: &SentEnvelopes,
    ) -> Result<LedgerCount, QuickstartError> {
        let nodes = self.names.iter().cloned().zip(self.targets.iter().cloned());
        let tip = BlockNumber(height.saturating_sub(1));
        Ok(ledgers::compare(nodes.collect(), &self.signer, &self.genesis, tip, account).await?)
    }
}

pub(super) async fn leader(poller: &StatusPoller) -> Result<Leader, QuickstartError> {
    let leader = poller.wait_for(LEADER_TIMEOUT, ClusterStatus::leader).await;
    leader.ok_or(QuickstartError::NoLeader(LEADER_TIMEOUT))
}

/// Waits until all nodes have the same height, and that height is at least the current maximum. The lower bound is
/// needed because the polled status may be older than the last acknowledgement.
pub(super) async fn common_height(channel: &Channel, poller: &StatusPoller) -> Result<u64, QuickstartError> {
    let highest = channel.height().await?;
    let is_common = |status: &ClusterStatus| status.common_height().filter(|height| *height >= highest);
    let height = poller.wait_for(CATCH_UP_TIMEOUT, is_common).await;
    height.ok_or_else(|| QuickstartError::Apart {
        time_max: CATCH_UP_TIMEOUT,
        now: table::line(&poller.status().borrow()),
    })
}

fn read_block(file: &Path) -> Result<SealedBlock, QuickstartError> {
    let bytes = input::file::read(file).map_err(|source| QuickstartError::Read {
        file: file.to_owned(),
        source,
    })?;
    Ok(SealedBlock::from_bytes(Bytes::from(bytes)).map_err(sdk::verify::VerifyError::from)?)
}
