//! Refuses data that would stop the peers of a channel.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use configtx::Bundle;
use protos::envelope::Opened;
use protos::peer_data;
use protos::wire::common::Status;
use sdk::ConnectionFile;
use sdk::config_fetch::{FetchError, newest_config};
use sdk::deliver::DeliverError;

use super::Input;
use crate::Failure;
use crate::config_block::config_in_block;
use crate::connect::{RESPONSE_TIMEOUT, first_response, lenient_client};

const RETRY_DELAY: Duration = Duration::from_millis(500);

pub(super) struct PeerCheck {
    file: ConnectionFile,
    /// How long to wait for a reachable node.
    timeout: Duration,
    /// The channels that have no anchor peers, or whose config the identity cannot read.
    allowed: BTreeSet<String>,
}

impl PeerCheck {
    pub(super) fn new(file: &ConnectionFile, timeout: Option<Duration>) -> Self {
        Self {
            file: file.clone(),
            timeout: timeout.unwrap_or(sdk::Options::default().patience),
            allowed: BTreeSet::new(),
        }
    }

    /// Fails if the data is fatal to peers, and the config of its channel lists anchor peers.
    pub(super) async fn check(&mut self, input: &Input) -> Result<(), Failure> {
        let (channel, data) = match input.raw_file {
            None => (self.file.channel.clone(), input.content.clone()),
            Some(_) => match Opened::open(input.content.clone()) {
                Ok(opened) => (opened.channel_header.channel_id, opened.data),
                Err(_) => return Ok(()), // the nodes refuse it
            },
        };
        if self.allowed.contains(&channel) || !peer_data::is_fatal(&data) {
            return Ok(());
        }
        let config = Box::pin(self.config(&channel)).await?;
        if let Some(organisation) = config.as_ref().and_then(organisation_with_peers) {
            return Err(refusal(&channel, organisation));
        }
        self.allowed.insert(channel);
        Ok(())
    }

    /// Prefers a verified config. Returns `None` if the nodes permanently refuse it to this identity.
    async fn config(&self, channel: &str) -> Result<Option<Bundle>, Failure> {
        let Ok(client) = lenient_client(&self.file.for_channel(channel)) else {
            return Ok(None); // the submission fails with the cause
        };
        let start = Instant::now();
        loop {
            // The SDK also reports maintenance mode as unavailable, in which Deliver refuses every application.
            let is_unavailable = match client.verified_config_block().await {
                Ok(Some(block)) => return config_in_block(&block).map(Some),
                Err(sdk::Error::Refused { .. }) => return Ok(None),
                result => matches!(result, Err(sdk::Error::Unavailable { .. })),
            };
            let (targets, is_refused) = (client.targets().await, AtomicBool::new(false));
            let requests = targets.iter().map(async |target| {
                let fetched = newest_config(&target.connect().await.ok()?, client.signer()).await;
                is_refused.fetch_or(fetched.as_ref().is_err_and(is_permanent), Ordering::Relaxed);
                fetched.ok()
            });
            if let Some(config) = first_response(RESPONSE_TIMEOUT, requests).await {
                return Ok(Some(config.bundle));
            }
            if is_refused.load(Ordering::Relaxed) && !is_unavailable {
                return Ok(None);
            }
            if start.elapsed() >= self.timeout {
                let what = format!(
                    "the data was not ordered: no node of channel {channel} is reachable and delivers its config"
                );
                return Err(Failure::new(what)
                    .hint("send it again later; ordain status shows whether the nodes are healthy"));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

fn is_permanent(error: &FetchError) -> bool {
    match error {
        FetchError::Deliver(DeliverError::Refused { status }) => *status != Status::ServiceUnavailable as i32,
        FetchError::Deliver(DeliverError::Broken { .. }) => false,
        _ => true,
    }
}

fn organisation_with_peers(config: &Bundle) -> Option<&str> {
    let mut organisations = config.application()?.organizations.iter();
    let (name, _) = organisations.find(|(_, organisation)| !organisation.anchor_peers.is_empty())?;
    Some(name)
}

fn refusal(channel: &str, organisation: &str) -> Failure {
    Failure::new(format!(
        "cannot send the data to channel {channel}, which lists anchor peers of {organisation}: it is not a Fabric \
         transaction, so peers before v3.1.6 crash or hang permanently if a chaincode transaction follows it in a block"
    ))
    .hint(
        "use a channel without peers, or wrap the data as docs/applications.md#channels-with-peers describes. \
         To send a test envelope: printf '\\n\\4\\22\\2\\22\\0' | ordain broadcast /dev/stdin",
    )
}
