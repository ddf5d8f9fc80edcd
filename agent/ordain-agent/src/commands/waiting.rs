//! Waiting for partners, guards and blocks: with a word after two seconds, and with an end.

use std::error::Error as _;
use std::time::Duration;

use cli::Failure;
use tokio::signal;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{Agent, arguments, payment_channels};
use crate::api::v1::PaymentChannel;
use crate::format::duration;

/// How long a command says nothing.
pub(super) const QUIET_TIME: Duration = Duration::from_secs(2);
/// The same while it waits for a block, which usually takes some seconds.
pub(super) const QUIET_TIME_OF_BLOCK: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct Limit {
    /// How long to wait for partners, guards and blocks. The command then says whether it will still happen.
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = arguments::duration)]
    pub(super) timeout: Duration,
}

/// What a command waits for.
pub(super) enum Subject {
    /// The payment channel with this id.
    Channel(String),
    /// One that is being opened with this partner.
    Opening(String),
    /// The members over which an invoice is paid.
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
    told: String,
}

impl CommandWaiter {
    pub(super) fn new(api: &Agent, channel: &str, subject: Subject, limit: Limit) -> Self {
        Self {
            api: api.clone(),
            channel: channel.to_owned(),
            subject,
            begin: Instant::now(),
            limit: limit.timeout,
            told: String::new(),
        }
    }

    /// Returns when nothing is in the way. The agent was asked for nothing before, so an error leaves nothing behind.
    pub(super) async fn until_possible(&mut self, not_done: &str) -> Result<(), Failure> {
        loop {
            let found = self.find().await?;
            let Some(obstacle) = found.as_ref().and_then(obstacle) else {
                return Ok(());
            };
            if self.begin.elapsed() >= self.limit {
                let message = format!("{not_done}, and nothing is under way: {obstacle}");
                let next = "ordain-agent doctor says more; then try again. If the partner is gone for good: ordain-agent payment close";
                return Err(Failure::new(message).hint(next));
            }
            if self.begin.elapsed() >= QUIET_TIME {
                self.tell(obstacle);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the agent's answer. Where it ends without one, at the time limit or by Ctrl-C, the hint says what `becomes` of the work.
    pub(super) async fn work<T>(
        &mut self,
        work: impl Future<Output = Result<T, Status>>,
        becomes: &str,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            done = work => done.map_err(|status| failure_of_call(status, "payment list")),
            Ok(()) = signal::ctrl_c() => Err(Failure::interrupted("broken off, but the agent has the request").hint(becomes)),
            late = self.until_late() => Err(late.hint(becomes)),
        }
    }

    /// Says what is waited for, until the time is up.
    async fn until_late(&mut self) -> Failure {
        let begin = Instant::now();
        loop {
            sleep(POLL_INTERVAL).await;
            let is_late = self.begin.elapsed() >= self.limit;
            if !is_late && begin.elapsed() < QUIET_TIME {
                continue;
            }
            let found = self.find().await.ok().flatten();
            let obstacle = found.as_ref().and_then(obstacle);
            let (reason, quiet_time) = match obstacle {
                Some(obstacle) => (obstacle, QUIET_TIME),
                None => self.usual(found.as_ref()),
            };
            if is_late {
                let limit = duration(u64::try_from(self.limit.as_millis()).unwrap_or(u64::MAX));
                return Failure::new(format!("not done within {limit}: {reason}"));
            }
            if begin.elapsed() >= quiet_time {
                self.tell(reason);
            }
        }
    }

    /// What is waited for where the agent knows of nothing in the way, and how long that is nothing to speak of.
    fn usual(&self, found: Option<&PaymentChannel>) -> (String, Duration) {
        let signature = |whose: &str| (format!("{whose} has not answered yet"), QUIET_TIME);
        match (&self.subject, found) {
            (Subject::Route, _) => signature("the receiver, or a member on the way,"),
            (Subject::Channel(_), Some(channel))
                if channel.balances.iter().any(|balance| balance.locked > 0) =>
            {
                (
                    "payments over other members still have money in the payment channel".to_owned(),
                    QUIET_TIME,
                )
            }
            (Subject::Channel(_), Some(channel)) if channel.stage == "open" => signature("the partner"),
            _ => ("it does not stand in a block yet".to_owned(), QUIET_TIME_OF_BLOCK),
        }
    }

    fn tell(&mut self, reason: String) {
        if self.told != reason {
            eprintln!("waiting: {reason}");
            self.told = reason;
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

/// The error of a call that changes something. `command` is the one that shows what has become of it.
pub(super) fn failure_of_call(status: Status, command: &str) -> Failure {
    // A status that the agent has sent has no source.
    if status.source().is_none() {
        return status.into();
    }
    let what = format!(
        "the connection to the agent broke before its answer: {}",
        status.message()
    );
    Failure::new(what).hint(format!(
        "it may have been carried out, or still be once the agent runs again: do not repeat it before ordain-agent {command} shows that it \
         was not"
    ))
}

/// What is in the way of payments, by the agent's own words.
fn obstacle(channel: &PaymentChannel) -> Option<String> {
    Some(channel.waits_for.clone()).filter(|reason| !reason.is_empty())
}
