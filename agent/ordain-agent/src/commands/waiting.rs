//! Waits for partners, guards and blocks, with a progress message after two seconds and a timeout.

use std::time::Duration;

use cli::Failure;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{Agent, arguments, outcome, payment_channels};
use crate::api::v1::PaymentChannel;
use crate::format::duration;

/// Delay before a command prints its first progress message.
pub(super) const QUIET_TIME: Duration = Duration::from_secs(2);
/// Delay before the first progress message while waiting for a block, which usually takes a few seconds.
pub(super) const BLOCK_QUIET_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct Limit {
    /// How long to wait for partners, guards and blocks. On timeout, the command reports whether the operation will
    /// still complete.
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = arguments::duration)]
    pub(super) timeout: Duration,
}

/// The object that a command is waiting for.
pub(super) enum Subject {
    /// The payment channel with this id.
    Channel(String),
    /// A payment channel that is being opened with this partner.
    Opening(String),
    /// The intermediaries through which an invoice is paid.
    Route,
    /// The ordering channel.
    Block,
}

/// A command that waits for its agent.
pub(super) struct CommandWaiter {
    api: Agent,
    channel: String,
    subject: Subject,
    begin: Instant,
    limit: Duration,
    reported: String,
}

impl CommandWaiter {
    pub(super) fn new(api: &Agent, channel: &str, subject: Subject, limit: Limit) -> Self {
        Self {
            api: api.clone(),
            channel: channel.to_owned(),
            subject,
            begin: Instant::now(),
            limit: limit.timeout,
            reported: String::new(),
        }
    }

    /// Waits until nothing blocks the operation. No request has been sent yet, so an error leaves nothing pending.
    pub(super) async fn until_possible(&mut self, not_done: &str) -> Result<(), Failure> {
        loop {
            let found = self.find().await?;
            let Some(blocked_by) = found.as_ref().and_then(blocking_reason) else {
                return Ok(());
            };
            if self.begin.elapsed() >= self.limit {
                let message = format!("{not_done}, and nothing is pending: {blocked_by}");
                let next = "run ordain-agent doctor for details, then try again. If the partner is permanently \
                     unavailable, run ordain-agent payment close";
                return Err(Failure::new(message).hint(next));
            }
            if self.begin.elapsed() >= QUIET_TIME {
                self.report(blocked_by);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the agent's response. On timeout or Ctrl-C, `outcome_hint` is the hint that explains what happens to the
    /// request.
    pub(super) async fn work<T>(
        &mut self,
        work: impl Future<Output = Result<T, Status>>,
        outcome_hint: &str,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            done = work => done.map_err(|status| outcome::failure(status, &outcome::check_with("payment list"))),
            interrupted = outcome::interruption() => Err(interrupted.hint(outcome_hint)),
            late = self.until_timeout() => Err(outcome::undecided(late).hint(outcome_hint)),
        }
    }

    /// Reports progress until the timeout expires.
    async fn until_timeout(&mut self) -> Failure {
        let begin = Instant::now();
        loop {
            sleep(POLL_INTERVAL).await;
            let is_late = self.begin.elapsed() >= self.limit;
            if !is_late && begin.elapsed() < QUIET_TIME {
                continue;
            }
            let found = self.find().await.ok().flatten();
            let blocked_by = found.as_ref().and_then(blocking_reason);
            let (reason, quiet_time) = match blocked_by {
                Some(blocked_by) => (blocked_by, QUIET_TIME),
                None => self.usual(found.as_ref()),
            };
            if is_late {
                let limit = duration(u64::try_from(self.limit.as_millis()).unwrap_or(u64::MAX));
                return Failure::new(format!("timed out after {limit}: {reason}"));
            }
            if begin.elapsed() >= quiet_time {
                self.report(reason);
            }
        }
    }

    /// Returns the default reason for waiting when the agent reports no obstacle, and the delay before printing it.
    fn usual(&self, found: Option<&PaymentChannel>) -> (String, Duration) {
        let signature = |whose: &str| (format!("{whose} has not responded yet"), QUIET_TIME);
        match (&self.subject, found) {
            (Subject::Route, _) => signature("the recipient or an intermediary"),
            (Subject::Channel(_), Some(channel))
                if channel.balances.iter().any(|balance| balance.locked > 0) =>
            {
                (
                    "routed payments still have funds locked in the payment channel".to_owned(),
                    QUIET_TIME,
                )
            }
            (Subject::Channel(_), Some(channel)) if channel.stage == "open" => signature("the partner"),
            (Subject::Channel(_), Some(channel))
                if !channel.pending.is_empty() && channel.stage == "closing" =>
            {
                (
                    "the payment channel is closing, and its payout will decide the payments in flight"
                        .to_owned(),
                    QUIET_TIME,
                )
            }
            _ => (
                "the transaction has not been included in a block yet".to_owned(),
                BLOCK_QUIET_TIME,
            ),
        }
    }

    fn report(&mut self, reason: String) {
        if self.reported != reason {
            eprintln!("waiting: {reason}");
            self.reported = reason;
        }
    }

    async fn find(&mut self) -> Result<Option<PaymentChannel>, Failure> {
        if matches!(self.subject, Subject::Route | Subject::Block) {
            return Ok(None);
        }
        let channels = payment_channels::list(&mut self.api, &self.channel).await?;
        Ok(channels.into_iter().find(|channel| self.subject.is(channel)))
    }
}

impl Subject {
    fn is(&self, channel: &PaymentChannel) -> bool {
        match self {
            Self::Channel(id) => channel.id == *id,
            Self::Opening(partner) => channel.partner_name == *partner && channel.stage == "opening",
            Self::Route | Self::Block => false,
        }
    }
}

/// Returns the reason that the agent gives for blocked payments, if any.
fn blocking_reason(channel: &PaymentChannel) -> Option<String> {
    Some(channel.waits_for.clone()).filter(|reason| !reason.is_empty())
}
