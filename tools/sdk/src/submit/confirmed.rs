//! A broadcast stream to a BFT channel whose acknowledgements are based on verified blocks, not on orderer responses.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use protos::wire::common::Status;
use protos::wire::orderer::BroadcastResponse;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::watch::{Watch, WatchGuard};
use crate::Error;
use crate::broadcast::{
    self, BroadcastAnswers, BroadcastError, BroadcastOptions, BroadcastSender, OUTCOME_UNKNOWN,
};
use crate::channel::Channel;

/// Opens a stream to all listed orderers that acknowledges an envelope once it is in a block with the signatures of a quorum.
pub(crate) async fn open(
    channel: &Arc<Channel>,
    consenters: usize,
    options: BroadcastOptions,
) -> Result<(BroadcastSender, BroadcastAnswers), Error> {
    let watch = Watch::open(Arc::clone(channel)).await?;
    let (sender, mut accepted) = channel.group.open_unconfirmed(consenters, options);
    let channel = Arc::clone(channel);
    Ok(broadcast::relay(options, |mut envelopes, responses| async move {
        let (expecting, mut expected) = mpsc::channel(responses.max_capacity());
        let watch = &watch;
        let send = async move {
            while let Some(envelope) = envelopes.recv().await {
                // Register before sending, so that no block is missed.
                let guard = watch.expect(&envelope);
                if expecting.send(guard).await.is_err() || sender.send(envelope).await.is_err() {
                    break;
                }
            }
            drop((expecting, sender));
            // The task exits after the last response.
            std::future::pending::<()>().await;
        };
        let response = async {
            while let Some(guard) = expected.recv().await {
                let response = confirm(&channel, &mut accepted, guard).await;
                let is_refusal = response.status() != Status::Success;
                if responses
                    .send(Bytes::from(response.encode_to_vec()))
                    .await
                    .is_err()
                    || is_refusal
                {
                    return;
                }
            }
        };
        tokio::select! {
            () = send => {}
            () = response => {}
        }
    }))
}

/// Returns the response for the oldest pending envelope.
async fn confirm(
    channel: &Channel,
    accepted: &mut BroadcastAnswers,
    mut expected: WatchGuard,
) -> BroadcastResponse {
    match accepted.next().await {
        Ok(_) => channel.acknowledged.send_replace(()),
        Err(BroadcastError::Refused { status, info, .. }) => return BroadcastResponse { status, info },
        Err(error) => return unknown(&error.to_string()),
    }
    let timeouts = channel.options.patience;
    match timeout(timeouts, expected.location()).await {
        Ok(Some(_)) => BroadcastResponse {
            status: Status::Success as i32,
            info: String::new(),
        },
        Ok(None) | Err(_) => unknown(&format!(
            "the envelope was acknowledged, but did not appear in a block signed by a quorum within {timeouts:?}"
        )),
    }
}

fn unknown(reason: &str) -> BroadcastResponse {
    BroadcastResponse {
        status: Status::ServiceUnavailable as i32,
        info: format!("{OUTCOME_UNKNOWN}: {reason}"),
    }
}
