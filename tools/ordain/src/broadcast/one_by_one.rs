//! Submits one envelope at a time through the SDK, which resends it safely after any failure.

use std::time::Duration;

use protos::envelope::Opened;
use protos::wire::common::Status;
use sdk::ConnectionFile;
use sdk::broadcast::BroadcastError;
use sdk::connection::{ConnectError, Target};
use tokio::sync::mpsc;

use super::Input;
use super::report::{EnvelopeName, Position, Report};
use crate::Failure;
use crate::connect::{NOTICE_DELAY, Wait, in_turn, lenient_client_with, targets_of, unreachable};

/// Submits the inputs in order. Returns the first one that needs a plain stream, which has not been sent.
pub(super) async fn run(
    file: &ConnectionFile,
    timeout: Option<Duration>,
    inputs: &mut mpsc::Receiver<Input>,
    report: &mut Report,
) -> Result<Option<Input>, Failure> {
    let mut options = sdk::Options::default();
    options.patience = timeout.unwrap_or(options.patience);
    let client = lenient_client_with(file, options)?;
    check_connection(targets_of(&client).await, options.patience.min(NOTICE_DELAY)).await?;
    while let Some(input) = inputs.recv().await {
        let submitting = Box::pin(submit(&client, &input));
        match Wait::default()
            .until("a block with the envelope", submitting)
            .await?
        {
            Ok(Some((name, position))) => report.acknowledge(name, Some(position))?,
            Ok(None) => return Ok(Some(input)),
            Err(error) => return Err(failure(error, input, report.acknowledged())),
        }
    }
    Ok(None)
}

/// Reports why no node is reachable, because the client retries silently. Fails only if a retry cannot help.
async fn check_connection(targets: Vec<Target>, time_limit: Duration) -> Result<(), Failure> {
    let attempts = targets
        .into_iter()
        .map(|target| async move { target.connect().await.err() });
    let Ok(results) = tokio::time::timeout(time_limit, in_turn(attempts, Option::is_none)).await else {
        return Ok(());
    };
    let Some(errors) = results
        .into_iter()
        .map(|(_, error)| error)
        .collect::<Option<Vec<_>>>()
    else {
        return Ok(());
    };
    if errors.iter().all(ConnectError::is_misconfiguration) {
        return Err(unreachable(errors));
    }
    for error in errors {
        cli::note!("{error}; retrying");
    }
    Ok(())
}

async fn submit(client: &sdk::Client, input: &Input) -> Result<Option<(EnvelopeName, Position)>, sdk::Error> {
    let content = input.content.clone();
    let Some(file) = &input.raw_file else {
        let receipt = client.submit_idempotent(content).await?;
        return Ok(receipt.map(|receipt| (EnvelopeName::TxId(receipt.tx_id.to_string()), receipt.into())));
    };
    // The client knows only the height of its own channel.
    let is_own_transaction = Opened::open(content.clone())
        .is_ok_and(|opened| opened.channel_header.channel_id == client.signer().channel().as_str());
    if !is_own_transaction {
        return Ok(None);
    }
    let position = client.submit_signed(content).await?;
    Ok(position.map(|position| (EnvelopeName::File(file.clone()), position.into())))
}

/// Reports the envelope with this `index` as a plain stream would.
fn failure(error: sdk::Error, input: Input, index: u64) -> Failure {
    match error {
        sdk::Error::Refused { status, reason } => {
            let status = Status::from_str_name(&status).unwrap_or(Status::Unknown);
            if status == Status::RequestEntityTooLarge {
                return Failure::new(format!("envelope {index} was refused: {reason}"))
                    .hint("send less data, or raise General.MaxRecvMsgSize in the nodes' orderer.yaml");
            }
            BroadcastError::Refused {
                index,
                status: status as i32,
                info: reason,
            }
            .into()
        }
        sdk::Error::Unknown { tx_id, reason } => {
            let name = input.raw_file.unwrap_or_else(|| tx_id.to_string());
            cli::note!("unanswered: {name}");
            Failure::new(format!("envelope {index} is not confirmed: {reason}")).hint(super::MAY_BE_ORDERED)
        }
        sdk::Error::Unavailable { reason } => {
            Failure::new(format!("envelope {index} was not ordered: {reason}"))
                .hint("send it again later; ordain status shows whether the nodes are healthy")
        }
        error => error.into(),
    }
}
