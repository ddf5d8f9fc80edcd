//! Submits a creation request, and waits for the genesis block.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use client::administrators;
use client::config_update::UpdateEnvelope;
use configtx::block_verify::verify_content;
use configtx::system::requested_update;
use protos::envelope::Opened;
use protos::{BlockNumber, ChannelId, SealedBlock};
use sdk::ConnectionFile;
use sdk::connection::Target;
use sdk::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use tokio::time::{Instant, sleep};

use crate::Failure;
use crate::config::checks::msps;
use crate::config_block::config_in_block;
use crate::connect::first_response;
use crate::lookup::session::readable_config;
use crate::send::offer::Offer;

/// How long each step waits before the next node is tried.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const GENESIS: Position = Position::Number(BlockNumber::GENESIS);

/// Returns the genesis block once the channel has a leader, and warns if it has other MSPs than `source`. Only
/// orderer organisations can find that out in advance.
pub(crate) async fn submit(
    file: &ConnectionFile,
    request: &UpdateEnvelope,
    source: &ChannelId,
    time_max: Duration,
) -> Result<SealedBlock, Failure> {
    let genesis = Box::pin(create(file, request, time_max)).await?;
    if source != request.channel()
        && let Some(source) = Box::pin(readable_config(file, source)).await
    {
        msps::warn_about_differences(&source, &config_in_block(&genesis)?);
    }
    Ok(genesis)
}

/// Returns the genesis block of the channel if it exists, and an identical request has created it.
pub(crate) async fn earlier_genesis(file: &ConnectionFile, request: &UpdateEnvelope) -> Option<SealedBlock> {
    let genesis = Nodes::new(file, request.channel()).ok()?.genesis().await?.ok()?;
    is_created_by(&genesis, request).ok()?.then_some(genesis)
}

/// A repeated request has no effect, so the nodes are tried in turn.
async fn create(
    file: &ConnectionFile,
    request: &UpdateEnvelope,
    time_max: Duration,
) -> Result<SealedBlock, Failure> {
    let channel = request.channel();
    let end = Instant::now() + time_max;
    let sealed = request.try_seal(&file.signing_identity()?, rand::random(), SystemTime::now())?;
    let nodes = Nodes::new(file, channel)?;
    let exists = || Failure::new(format!("channel {channel} already exists")).hint("choose another name");
    if nodes.has_channel().await {
        return Err(exists());
    }
    let mut offer = Offer::for_creation(&nodes.reader, &nodes.targets, NODE_TIMEOUT);
    let mut was_accepted = false;
    while Instant::now() < end {
        let is_accepted = Box::pin(offer.round(sealed.clone())).await.is_ok();
        was_accepted |= is_accepted;
        if !was_accepted && offer.is_refused() {
            // An earlier request may just have created the channel. Its nodes reject this one as an invalid update.
            if nodes.has_channel().await {
                return Err(exists());
            }
            return Err(Failure::new(format!("cannot create channel {channel}: {}", offer.reason()))
                .hint("check the consortium and its organisations; collect more signatures with --request and ordain config sign"));
        }
        offer.rotate();
        let wait = if is_accepted { NODE_TIMEOUT } else { POLL_INTERVAL };
        if let Some(genesis) = nodes.wait_for_genesis(wait).await {
            let genesis = genesis?;
            return if is_created_by(&genesis, request)? {
                Ok(genesis)
            } else {
                Err(exists())
            };
        }
    }
    let cause = match offer.reason() {
        "" => "no node serves it",
        reason => reason,
    };
    Err(Failure::new(format!(
        "channel {channel} is not ready after {time_max:?}: {cause}"
    ))
    .hint("the request may still be ordered; run ordain status"))
}

fn is_created_by(genesis: &SealedBlock, request: &UpdateEnvelope) -> Result<bool, Failure> {
    let block = genesis.decode()?;
    verify_content(&block)?;
    let entry = block.data.unwrap_or_default().data.pop().unwrap_or_default();
    let update = Opened::open(entry)
        .ok()
        .and_then(|config| requested_update(&config));
    Ok(update.as_ref() == Some(request.config_update()))
}

struct Nodes {
    targets: Vec<Target>,
    reader: EnvelopeSigner,
}

impl Nodes {
    fn new(file: &ConnectionFile, channel: &ChannelId) -> Result<Self, Failure> {
        // An operator may create a channel for other organisations.
        let reader = administrators::of_nodes(file, None).and_then(|files| files.load().ok());
        let reader = reader.map_or_else(|| file.signing_identity(), Ok)?;
        Ok(Self {
            targets: file.targets()?,
            reader: EnvelopeSigner::new(Arc::new(reader), channel.clone()),
        })
    }

    async fn wait_for_genesis(&self, time: Duration) -> Option<Result<SealedBlock, Failure>> {
        let end = Instant::now() + time;
        loop {
            sleep(POLL_INTERVAL).await;
            let found = self.genesis().await;
            if found.is_some() || Instant::now() >= end {
                return found;
            }
        }
    }

    /// Whether a node has the channel, with or without a leader.
    async fn has_channel(&self) -> bool {
        let seek = Seek {
            best_effort: true,
            ..Seek::one(GENESIS)
        };
        self.read(seek).await.is_some()
    }

    /// Returns `None` while no node serves the channel.
    async fn genesis(&self) -> Option<Result<SealedBlock, Failure>> {
        self.read(Seek::one(GENESIS)).await
    }

    async fn read(&self, seek: Seek) -> Option<Result<SealedBlock, Failure>> {
        let fetch = async |target: &Target| {
            let connection = target.connect().await.ok()?;
            match DeliverStream::new(&connection, self.reader.clone(), seek, Resume::NEVER)
                .next()
                .await
            {
                Err(DeliverError::Refused { status: 403 }) => {
                    let channel = self.reader.channel();
                    Some(Err(Failure::new(format!(
                        "channel {channel} now exists, but this identity may not read it"
                    ))
                    .hint("check its config as one of its members")))
                }
                block => block.ok()?.map(Ok),
            }
        };
        first_response(NODE_TIMEOUT, self.targets.iter().map(&fetch)).await
    }
}
