//! Submits a creation request, and waits for the genesis block.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use client::broadcast::{self, BroadcastError, BroadcastOptions};
use client::config_update::UpdateEnvelope;
use client::connection::Target;
use client::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use client::envelope::EnvelopeSigner;
use client::{ConnectionFile, administrators};
use configtx::block_verify::verify_content;
use configtx::system::requested_update;
use protos::envelope::Opened;
use protos::{BlockNumber, SealedBlock};
use tokio::time::{Instant, sleep, timeout};

use super::first_response;
use crate::Failure;

/// How long each step waits before the next node is tried.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the genesis block once the channel has a leader. A repeated request has no effect, so the nodes are tried
/// in turn.
pub(crate) async fn submit(
    file: &ConnectionFile,
    request: &UpdateEnvelope,
    time_max: Duration,
) -> Result<SealedBlock, Failure> {
    let (channel, end) = (request.channel(), Instant::now() + time_max);
    let sealed = request.try_seal(&file.signing_identity()?, rand::random(), SystemTime::now())?;
    // An operator may create a channel for other organisations.
    let reader = administrators::of_nodes(file, None).and_then(|files| files.load().ok());
    let reader = reader.map_or_else(|| file.signing_identity(), Ok)?;
    let nodes = Nodes {
        targets: file.targets()?,
        reader: EnvelopeSigner::new(Arc::new(reader), channel.clone()),
    };
    let exists = || Failure::new(format!("channel {channel} already exists")).hint("choose another name");
    if nodes.genesis().await.is_some() {
        return Err(exists());
    }
    let (mut may_be_ordered, mut cause) = (false, "no node responds".to_owned());
    for target in nodes.targets.iter().cycle().take_while(|_| Instant::now() < end) {
        let connected = timeout(NODE_TIMEOUT, target.connect()).await;
        let mut wait = POLL_INTERVAL;
        if let Ok(Ok(connection)) = connected {
            let sent = broadcast::submit_all(&connection, BroadcastOptions::default(), [sealed.clone()]);
            match timeout(NODE_TIMEOUT, sent).await {
                Ok(Err(error @ BroadcastError::Refused { .. })) if !error.is_passing() && !may_be_ordered => {
                    return Err(Failure::new(format!("cannot create channel {channel}: {error}"))
                        .hint("check the consortium and its organisations; collect more signatures with --request and ordain config sign"));
                }
                Ok(Err(error)) => {
                    may_be_ordered |=
                        error.is_outcome_unknown() || !matches!(error, BroadcastError::Refused { .. });
                    cause = error.to_string();
                }
                Ok(Ok(_)) | Err(_) => (may_be_ordered, wait) = (true, NODE_TIMEOUT),
            }
        }
        if let Some(genesis) = nodes.wait_for_genesis(wait).await {
            let genesis = genesis?;
            return if is_created_by(&genesis, request)? {
                Ok(genesis)
            } else {
                Err(exists())
            };
        }
    }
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

    /// Returns `None` while no node serves the channel.
    async fn genesis(&self) -> Option<Result<SealedBlock, Failure>> {
        let fetch = async |target: &Target| {
            let (connection, seek) = (
                target.connect().await.ok()?,
                Seek::one(Position::Number(BlockNumber::GENESIS)),
            );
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
