//! Submits a config update, and waits for its block.

pub(crate) mod listeners;
pub(crate) mod offer;

use std::time::{Duration, SystemTime};

use client::config_update::{OrderedUpdate, UpdateEnvelope, WaitError, wait_until_ordered};
use protos::{BlockNumber, ConfigSeq};
use sdk::connection::{ConnectError, Target};
use tokio::time::{Instant, timeout};

use crate::Failure;
use crate::arguments::duration;
use crate::connect::{NOTICE_DELAY, Wait, in_turn, unreachable};
use crate::lookup::session::Session;
use offer::{Cause, Offer, Refusal};

/// Part of a Raft node's refusal if too few consenters are active for an update (`docs/spec/dropin.md`).
const QUORUM_LOSS: &str = "configuration will result in quorum loss";
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long to search the blocks for an update that no node has acknowledged.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Submitting")]
pub(crate) struct SendArgs {
    /// Submit through an admin listener (REST) instead of Broadcast. Without an address, use the first reachable node
    /// in the connection file.
    #[arg(long, value_name = "HOST:PORT", require_equals = true, num_args = 0..=1, default_missing_value = "")]
    admin: Option<String>,
    /// Exit as soon as the node has accepted the update, without waiting for its block.
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// How long to wait for each step: for the node to accept the update, for its block, and for changed consenters to be active.
    #[arg(long, visible_alias = "timeout", value_name = "TIME", default_value = "60s", value_parser = duration)]
    pub(crate) wait_max: Duration,
}

impl SendArgs {
    /// Submits through Broadcast and waits for the block.
    pub(crate) fn waiting(wait_max: Duration) -> Self {
        Self {
            admin: None,
            no_wait: false,
            wait_max,
        }
    }

    /// Submits through Broadcast, with retries for up to `wait_max`.
    pub(crate) fn without_waiting(wait_max: Duration) -> Self {
        Self {
            no_wait: true,
            ..Self::waiting(wait_max)
        }
    }

    /// Submits `update`, which is for config `sequence`, and waits for its block unless `--no-wait` is given.
    pub(crate) async fn send(
        &self,
        session: &Session,
        sequence: ConfigSeq,
        update: &UpdateEnvelope,
    ) -> Result<Option<OrderedUpdate>, Failure> {
        let current = session.config().await?;
        let mut offer = Box::pin(Offer::new(session, self.admin.as_deref(), &current.bundle)).await?;
        let sender = session.sender(&current.bundle);
        let submit = async || {
            let sealed = update.try_seal(&sender, rand::random(), SystemTime::now());
            let mut result = Box::pin(offer.round(sealed.map_err(Failure::from)?)).await;
            // A consenter may be restarting.
            if let Err(refusal) = &mut result
                && refusal.reason.contains(QUORUM_LOSS)
            {
                refusal.cause = Cause::Temporary;
            }
            result
        };
        let find = |time_max| find_block(session, current.newest.next(), update, time_max);
        let Err(refusal) = submit_with_retries(self.wait_max, submit).await else {
            if self.no_wait {
                return Ok(None);
            }
            return Ok(Some(find(self.wait_max).await??));
        };
        let Some(reason) = Box::pin(offer.unproven_refusal(sequence)).await else {
            return Err(explain_conflict(refusal, session, sequence).await);
        };
        match find(SEARCH_TIMEOUT.min(self.wait_max)).await {
            Ok(Ok(ordered)) => Ok(Some(ordered)),
            Ok(Err(overtaken @ WaitError::Overtaken { .. })) => Err(overtaken.into()),
            _ => Err(
                Failure::new(format!("the update is not confirmed: {reason}")).hint(
                    "the update may still be ordered; run ordain config fetch to check whether it has \
                     taken effect. It cannot be applied twice",
                ),
            ),
        }
    }
}

/// Waits until any node has the block of `update`. The outer error means that no node is reachable.
async fn find_block(
    session: &Session,
    first: BlockNumber,
    update: &UpdateEnvelope,
    time_max: Duration,
) -> Result<Result<OrderedUpdate, WaitError>, Failure> {
    let on_node = |target: &Target| {
        let (target, signer, update) = (target.clone(), session.signer.clone(), update.clone());
        Box::pin(async move {
            let connection = target.connect().await?;
            Ok::<_, ConnectError>(wait_until_ordered(&connection, &signer, first, &update, time_max).await)
        })
    };
    let targets = &session.targets;
    let search = in_turn(targets.iter().map(on_node), |found| matches!(found, Ok(Ok(_))));
    let mut errors = Vec::new();
    let mut failures = Vec::new();
    for (node, found) in Wait::default()
        .until("the block containing the update", search)
        .await?
    {
        match found {
            Ok(Ok(ordered)) => {
                if node > 0 {
                    // The next update is computed from the config of the session's node.
                    let _ = timeout(NOTICE_DELAY, on_node(&targets[0])).await;
                }
                return Ok(Ok(ordered));
            }
            Ok(Err(failure)) => failures.push(failure),
            Err(error) => errors.push(error),
        }
    }
    // One node's report that the update is outdated does not count while another is still waiting for it.
    let failure = failures
        .into_iter()
        .min_by_key(|failure| !matches!(failure, WaitError::Timeout { .. }));
    failure.map(Err).ok_or_else(|| unreachable(errors))
}

/// Retries while the refusal is temporary, for at most `timeout`.
async fn submit_with_retries(
    timeout: Duration,
    mut submit: impl AsyncFnMut() -> Result<(), Refusal>,
) -> Result<(), Failure> {
    let started_at = Instant::now();
    let mut is_reported = false;
    while let Err(refusal) = submit().await {
        let has_time = started_at.elapsed() + RETRY_DELAY <= timeout;
        if refusal.cause != Cause::Temporary || !has_time {
            return Err(refusal.failure);
        }
        let reason = refusal.reason;
        if !std::mem::replace(&mut is_reported, true) {
            cli::note!("the node cannot accept the update yet (retrying for up to {timeout:?}): {reason}");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Ok(())
}

/// Explains a refusal if another update has changed the config meanwhile.
async fn explain_conflict(refusal: Failure, session: &Session, sequence: ConfigSeq) -> Failure {
    match session.config().await {
        Ok(now) if now.bundle.sequence() != sequence => refusal.hint(format!(
            "another update was ordered first, in block {}: the config sequence changed from {sequence} to \
             {}; run the command again to start from the new config",
            now.block.number(),
            now.bundle.sequence()
        )),
        // The refusal is more informative than an error here.
        _ => refusal,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Returns the number of attempts, and the result, for an update that is rejected `refusals` times.
    async fn tries(refusals: u32, passes: bool, timeout: Duration) -> (u32, bool) {
        let count = Cell::new(0);
        let submit = async || {
            count.set(count.get() + 1);
            if count.get() > refusals {
                return Ok(());
            }
            let cause = if passes { Cause::Temporary } else { Cause::Invalid };
            Err(Refusal::new(cause, Failure::new("refused")))
        };
        let is_taken = submit_with_retries(timeout, submit).await.is_ok();
        (count.get(), is_taken)
    }

    #[tokio::test]
    async fn temporary_refusal_is_retried_until_timeout() {
        let long = Duration::from_mins(1);
        assert_eq!(tries(2, true, long).await, (3, true));
        assert_eq!(tries(2, false, long).await, (1, false));
        assert_eq!(tries(2, true, RETRY_DELAY / 2).await, (1, false));
    }
}
