//! Waits for partners, guards and blocks, with a progress message after two seconds and a timeout.

use std::time::Duration;

use cli::Failure;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::Status;

use super::{Agent, arguments, keys, outcome, payment_channels};
use crate::api::v1::PaymentChannel;
use crate::format::duration;

/// Delay before a command prints its first progress message.
pub(super) const QUIET_TIME: Duration = Duration::from_secs(2);
/// Delay before the first progress message while waiting for a block, which usually takes a few seconds.
pub(super) const BLOCK_QUIET_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time after the timeout in which the agent can still report the reason for the delay.
const REPORT_TIME: Duration = Duration::from_secs(1);
/// The timeout of a command that waits indefinitely.
const UNLIMITED: Duration = Duration::from_hours(100 * 365 * 24);
pub(super) const NO_BLOCK: &str = "the transaction has not been included in a block yet";
const NO_RESPONSE: &str = "the agent is not responding, or is still starting";

#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct Limit {
    /// How long to wait for the agent, partners, guards and blocks, in total. Within another second, the command reports
    /// whether the operation will still complete.
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = arguments::duration)]
    timeout: Duration,
    #[arg(skip = Instant::now())]
    begin: Instant,
}

/// Like [`Limit`], without a default.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct OptionalLimit {
    /// How long to wait for the agent, partners, guards and blocks, in total. Within another second, the command reports
    /// whether the operation will still complete [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = arguments::duration)]
    timeout: Option<Duration>,
    #[arg(skip = Instant::now())]
    begin: Instant,
}

impl OptionalLimit {
    pub(super) fn get(self) -> Limit {
        Limit {
            timeout: self.timeout.unwrap_or(UNLIMITED),
            begin: self.begin,
        }
    }
}

impl Limit {
    pub(super) fn deadline(self) -> Instant {
        self.begin + self.timeout
    }

    /// Excludes the time that the user has spent at a prompt.
    pub(super) fn restart(&mut self) {
        self.begin = Instant::now();
    }

    fn has_expired(self) -> bool {
        Instant::now() >= self.deadline()
    }

    pub(super) fn timed_out(self, reason: &str) -> Failure {
        let limit = duration(u64::try_from(self.timeout.as_millis()).unwrap_or(u64::MAX));
        Failure::new(format!("timed out after {limit}: {reason}"))
    }

    /// Refuses to start a call without a key after the deadline, because its outcome would stay unknown.
    pub(super) fn check_before_call(self) -> Result<(), Failure> {
        if self.has_expired() {
            return Err(self
                .timed_out("the request was not sent")
                .hint("try again with a longer --timeout"));
        }
        Ok(())
    }

    /// The timeout of a request that the agent may never have received.
    fn unanswered(self, check_hint: &str) -> Failure {
        self.timed_out(NO_RESPONSE).hint(check_hint)
    }

    /// Limits a step that moves no funds, such as a lookup.
    pub(super) async fn bound<T>(self, step: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let result = timeout_at(self.deadline() + REPORT_TIME, step).await;
        result.map_err(|_| self.unanswered("check the agent's process and its log"))?
    }

    /// Limits a call that moves funds. After the deadline, `explain` asks the agent for the cause of the delay;
    /// `check_hint` is the advice if that fails.
    pub(super) async fn call<T>(
        self,
        call: impl Future<Output = Result<T, Failure>>,
        explain: impl Future<Output = Result<Failure, Failure>>,
        check_hint: &str,
    ) -> Result<T, Failure> {
        let timeout = async {
            sleep_until(self.deadline()).await;
            let explained = self.bound(explain).await;
            explained.unwrap_or_else(|_| self.unanswered(check_hint))
        };
        // The call continues during the explanation, because dropping it could cancel a request in transit.
        tokio::select! {
            biased;
            response = call => response,
            late = timeout => Err(outcome::undecided(late)),
        }
    }

    async fn until_next_poll(self) {
        sleep_until((Instant::now() + POLL_INTERVAL).min(self.deadline() + REPORT_TIME)).await;
    }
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
    limit: Limit,
    reported: String,
}

impl CommandWaiter {
    pub(super) fn new(api: &Agent, channel: &str, subject: Subject, limit: Limit) -> Self {
        Self {
            api: api.clone(),
            channel: channel.to_owned(),
            subject,
            limit,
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
            if self.limit.has_expired() {
                let message = format!("{not_done}, and nothing is pending: {blocked_by}");
                let next = "run ordain-agent doctor for details, then try again. If the partner is permanently \
                     unavailable, run ordain-agent payment close";
                return Err(Failure::new(message).hint(next));
            }
            if self.limit.begin.elapsed() >= QUIET_TIME {
                self.report(blocked_by);
            }
            self.limit.until_next_poll().await;
        }
    }

    /// Makes a call without a key. On timeout or Ctrl-C, `outcome_hint` explains what the agent does with the request.
    pub(super) async fn work<T>(
        &mut self,
        work: impl Future<Output = Result<T, Status>>,
        outcome_hint: &str,
    ) -> Result<T, Failure> {
        self.limit.check_before_call()?;
        self.wait(work, outcome_hint, &outcome::check_with("payment list"))
            .await
    }

    /// Makes a call with a key, which is safe to repeat.
    pub(super) async fn keyed<T>(
        &mut self,
        call: impl Future<Output = Result<T, Status>>,
        key: &str,
    ) -> Result<T, Failure> {
        let hint = keys::undecided_hint(key);
        let response = self.wait(async { Ok(call.await) }, &hint, &hint).await?;
        response.map_err(|status| keys::failure(status, key))
    }

    /// Waits for the agent's response. `check_hint` replaces `outcome_hint` if the request may not have arrived.
    pub(super) async fn wait<T>(
        &mut self,
        work: impl Future<Output = Result<T, Status>>,
        outcome_hint: &str,
        check_hint: &str,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            done = work => done.map_err(|status| outcome::failure(status, &outcome::check_with("payment list"))),
            interrupted = outcome::interruption() => Err(interrupted.hint(outcome_hint)),
            late = self.until_timeout(outcome_hint, check_hint) => Err(outcome::undecided(late)),
        }
    }

    /// Reports progress until the timeout expires.
    async fn until_timeout(&mut self, outcome_hint: &str, check_hint: &str) -> Failure {
        let begin = Instant::now();
        loop {
            self.limit.until_next_poll().await;
            if !self.limit.has_expired() && begin.elapsed() < QUIET_TIME {
                continue;
            }
            let ((reason, quiet_time), hint) = match self.find().await {
                Ok(found) => match found.as_ref().and_then(blocking_reason) {
                    Some(blocked_by) => ((blocked_by, QUIET_TIME), outcome_hint),
                    None => (self.usual(found.as_ref()), outcome_hint),
                },
                Err(_) => ((NO_RESPONSE.to_owned(), QUIET_TIME), check_hint),
            };
            if self.limit.has_expired() {
                return self.limit.timed_out(&reason).hint(hint);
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
            _ => (NO_BLOCK.to_owned(), BLOCK_QUIET_TIME),
        }
    }

    fn report(&mut self, reason: String) {
        if self.reported != reason {
            cli::note!("waiting: {reason}");
            self.reported = reason;
        }
    }

    async fn find(&mut self) -> Result<Option<PaymentChannel>, Failure> {
        let channels = self
            .limit
            .bound(payment_channels::list(&mut self.api, &self.channel))
            .await?;
        Ok(channels.into_iter().find(|channel| self.subject.is(channel)))
    }
}

impl Subject {
    fn is(&self, channel: &PaymentChannel) -> bool {
        match self {
            Self::Channel(id) => channel.id == *id,
            Self::Opening(partner) => {
                let is_with =
                    channel.partner_name == *partner || channel.partner.eq_ignore_ascii_case(partner);
                is_with && channel.stage == "opening"
            }
            Self::Route | Self::Block => false,
        }
    }
}

/// Returns the reason that the agent gives for blocked payments, if any.
fn blocking_reason(channel: &PaymentChannel) -> Option<String> {
    Some(channel.waits_for.clone()).filter(|reason| !reason.is_empty())
}
