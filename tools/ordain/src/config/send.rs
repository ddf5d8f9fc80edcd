//! Confirms and submits a config update, and waits for its block.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use client::broadcast::{self, BroadcastError, BroadcastOptions};
use client::config_update::{OrderedUpdate, UpdateEnvelope, wait_until_ordered};
use client::connection_file::OrdererAddresses;
use client::participation::{AdminClient, AdminError};
use configtx::Bundle;
use protos::{BlockNumber, ConfigSeq};
use tokio::time::Instant;

use super::super::connect::Wait;
use super::super::failure::{ABOVE_ABSOLUTE_MAX, is_above_absolute_max};
use super::super::{Failure, admin_tls, membership, prompt};
use super::session::Session;

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Rejection reasons returned for a second or two after a consenter joins or the leader changes.
const LIVENESS_UNKNOWN: [&str; 2] = ["not known yet which consenters are alive", " 0 out of "];

/// Prefix of a rejection that is permanent despite its `SERVICE_UNAVAILABLE` status.
const REFUSED_BY_CONSENSUS: &str = "consensus refuses the config";

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Submitting")]
pub(super) struct SendArgs {
    /// Submit through an admin listener (REST) instead of Broadcast. Without an address, use the first reachable node
    /// in the connection file.
    #[arg(long, value_name = "HOST:PORT", require_equals = true, num_args = 0..=1, default_missing_value = "")]
    admin: Option<String>,
    /// Exit as soon as the node has accepted the update, without waiting for its block.
    #[arg(long)]
    no_wait: bool,
    /// How long to wait for each step: for the node to accept the update, for its block, and for changed consenters to be active.
    #[arg(long, visible_alias = "timeout", value_name = "TIME", default_value = "60s", value_parser = super::super::genesis::duration)]
    pub(super) wait_max: Duration,
}

/// Asks for confirmation. `wants` describes the action.
pub(super) fn confirm(wants: &str) -> Result<(), Failure> {
    prompt::confirm(wants, "not submitted")
}

/// Fails early if confirmation will be needed but there is no terminal.
pub(super) fn require_confirmation(yes: bool) -> Result<(), Failure> {
    let instead = "pass --yes to submit without confirmation, --output FILE to let others sign first, or --dry-run to see the change";
    prompt::require_terminal(yes, "submit", instead)
}

impl SendArgs {
    /// Submits through Broadcast and waits for the block.
    pub(super) fn waiting(wait_max: Duration) -> Self {
        Self {
            admin: None,
            no_wait: false,
            wait_max,
        }
    }

    /// Submits through Broadcast, with retries for up to `wait_max`.
    pub(super) fn without_waiting(wait_max: Duration) -> Self {
        Self {
            no_wait: true,
            ..Self::waiting(wait_max)
        }
    }

    /// Submits `update`, which is for config `sequence`, and waits for its block unless `--no-wait` is given.
    pub(super) async fn send(
        &self,
        session: &Session,
        sequence: ConfigSeq,
        update: &UpdateEnvelope,
    ) -> Result<Option<OrderedUpdate>, Failure> {
        let first = session.config().await?.newest.next();
        let submit = async || {
            let sealed = update.try_seal(&session.identity, rand::random(), SystemTime::now());
            let sealed = sealed.map_err(Failure::from)?;
            match &self.admin {
                None => by_broadcast(session, sealed).await,
                Some(address) => by_rest(session, address, sealed).await,
            }
        };
        if let Err(refusal) = submit_with_retries(self.wait_max, submit).await {
            return Err(explain_conflict(refusal, session, sequence).await);
        }
        if self.no_wait {
            return Ok(None);
        }
        self.wait(session, first, update).await.map(Some)
    }

    /// Waits until the consenters that an ordered `update` adds or removes take effect.
    pub(super) async fn wait_for_members(
        &self,
        session: &Session,
        current: &Bundle,
        update: &UpdateEnvelope,
        ordered: Option<OrderedUpdate>,
    ) {
        if let Some(ordered) = ordered {
            membership::wait_for_change(&session.file, (current, update), ordered, self.wait_max).await;
        }
    }

    async fn wait(
        &self,
        session: &Session,
        first: BlockNumber,
        update: &UpdateEnvelope,
    ) -> Result<OrderedUpdate, Failure> {
        let (connection, signer) = (&session.connection, &session.signer);
        let ordered = wait_until_ordered(connection, signer, first, update, self.wait_max);
        Ok(Wait::default()
            .until("the block containing the update", ordered)
            .await??)
    }
}

struct Refusal {
    failure: Failure,
    /// The node's reason, if the update was not ordered and a retry may succeed.
    temporary: Option<String>,
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self {
            failure,
            temporary: None,
        }
    }
}

/// Retries while the refusal is temporary, for at most `timeout`.
async fn submit_with_retries(
    timeout: Duration,
    submit: impl AsyncFn() -> Result<(), Refusal>,
) -> Result<(), Failure> {
    let started_at = Instant::now();
    let mut is_reported = false;
    while let Err(refusal) = submit().await {
        let has_time = started_at.elapsed() + RETRY_DELAY <= timeout;
        let Some(reason) = refusal.temporary.filter(|_| has_time) else {
            return Err(refusal.failure);
        };
        if !std::mem::replace(&mut is_reported, true) {
            eprintln!("the node cannot accept the update yet (retrying for up to {timeout:?}): {reason}");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Ok(())
}

fn is_liveness_unknown(reason: &str) -> bool {
    LIVENESS_UNKNOWN.iter().any(|text| reason.contains(text))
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
        // The rejection is more informative than an error here.
        _ => refusal,
    }
}

async fn by_broadcast(session: &Session, sealed: Bytes) -> Result<(), Refusal> {
    let submit = broadcast::submit_all(&session.connection, BroadcastOptions::default(), [sealed]);
    let sent = Wait::default().until("a response to the update", submit).await?;
    let Err(error) = sent else { return Ok(()) };
    let BroadcastError::Refused { status, info, .. } = &error else {
        return Err(Failure::from(error).into());
    };
    let may_pass = error.is_passing() && !error.is_outcome_unknown() && !info.contains(REFUSED_BY_CONSENSUS);
    let is_temporary = may_pass || is_liveness_unknown(info);
    let name = broadcast::status_name(*status);
    let failure = if error.is_outcome_unknown() {
        Failure::new(format!("the update is not confirmed: {name} {info}")).hint(
            "the update may still be ordered; run ordain config fetch to check whether it has taken effect. \
                 It cannot be applied twice",
        )
    } else {
        Failure::new(format!("the node refused the update: {name} {info}")).hint(advice(*status, info))
    };
    Err(Refusal {
        failure,
        temporary: is_temporary.then(|| info.clone()),
    })
}

/// Returns advice for a rejection with this `common.Status` and reason.
fn advice(status: i32, info: &str) -> &'static str {
    const CORRECT_IT: &str = "this update can never be ordered; correct it and collect the signatures again";
    match status {
        400 if info.contains("invalid consenter mapping") => CORRECT_IT,
        503 if info.contains(REFUSED_BY_CONSENSUS) => CORRECT_IT,
        400 if info.contains("certificate") => {
            "the update was rejected because of a certificate, not a signature. A consenter's certificate \
             must be valid and issued by a TLS CA in an orderer organisation's MSP; add a CA with ordain \
             config set-org-msp"
        }
        400 if is_above_absolute_max(info) => ABOVE_ABSOLUTE_MAX,
        403 => {
            "the connection's identity must satisfy the channel's writers policy, and in maintenance mode \
             the orderers' writers policy: use a connection file whose identity satisfies these policies"
        }
        503 => {
            "the update was not ordered; submit it again shortly, or run ordain status to check whether the \
             channel is ready"
        }
        _ => "run ordain config explain to see which signatures the policies require and who has signed",
    }
}

async fn by_rest(session: &Session, address: &str, sealed: Bytes) -> Result<(), Refusal> {
    let mut file = session.file.clone();
    if !address.is_empty() {
        file.orderers = vec![OrdererAddresses {
            address: address.to_owned(),
            admin: Some(address.to_owned()),
            operations: None,
        }];
    }
    file.admin_tls = admin_tls::resolve(&file, None).await?;
    let clients: Vec<AdminClient> = file.admins().map_err(Failure::from)?;
    let first = clients.into_iter().next();
    let client = first.ok_or_else(|| Failure::usage("no node with an admin listener was specified"))?;
    let Err(error) = client.update(sealed).await else {
        return Ok(());
    };
    let temporary = match &error {
        AdminError::Refused { reason, .. } if is_liveness_unknown(reason) => Some(reason.clone()),
        _ => None,
    };
    Err(Refusal {
        failure: error.into(),
        temporary,
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn temporary_and_permanent_refusals_are_distinguished() {
        assert!(advice(503, "").contains("submit it again shortly"));
        assert!(advice(503, "consensus refuses the config: policy").contains("never be ordered"));
        assert!(advice(403, "").contains("writers policy"));
        assert!(advice(400, "policy is not satisfied").contains("which signatures"));
        let too_large = "message payload is 11 bytes and exceeds maximum allowed 10 bytes";
        assert!(advice(400, too_large).contains("AbsoluteMaxBytes"));
        let consenter = "consenter h:1 has invalid certificate: verifying tls client cert";
        assert!(advice(400, consenter).contains("TLS CA"));
        let alive =
            |count| format!("is invalid: {count} out of 13 nodes are alive, configuration will result in");
        assert!(is_liveness_unknown(&alive(0)));
        assert!(!is_liveness_unknown(&alive(10)));
        let not_yet_known =
            "it is not known yet which consenters are alive: the leader has not told this node";
        assert!(is_liveness_unknown(not_yet_known));
    }

    /// Returns the number of attempts, and the result, for an update that is rejected `refusals` times.
    async fn tries(refusals: u32, passes: bool, timeout: Duration) -> (u32, bool) {
        let count = Cell::new(0);
        let submit = async || {
            count.set(count.get() + 1);
            if count.get() > refusals {
                return Ok(());
            }
            Err(Refusal {
                failure: Failure::new("refused"),
                temporary: passes.then(|| "not yet".to_owned()),
            })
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
