//! Sends envelopes in order, and prints their acknowledgements.

use std::collections::VecDeque;
use std::time::{Duration, Instant, SystemTime};

use protos::idempotent::Position;
use sdk::broadcast::{BroadcastError, Watch, WatchGuard};
use tokio::sync::mpsc;

use super::Input;
use super::confirmation::Confirmation;
use super::report::{EnvelopeName, Report};
use super::route::{Link, Route};
use crate::Failure;
use crate::connect::NOTICE_DELAY;

/// Interval between checks for overdue responses.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// An idle stream is replaced after this time, because a proxy or NAT may have dropped it without a reset.
const IDLE_MAX: Duration = Duration::from_millis(750);
/// How long an acknowledged envelope may be missing from the blocks that were read. It allows for a failover.
const POSITION_TIMEOUT: Duration = Duration::from_mins(1);
/// Size limit for the data in flight, which is twice the amount that a node reads ahead on one stream.
const WINDOW_BYTES_MAX: usize = 32 << 20;
/// This many envelopes may be in flight regardless of their size.
const WINDOW_MIN: usize = 128;

/// An in-flight envelope. It keeps its nonce, and so its ID, when it is signed again.
struct Pending {
    name: EnvelopeName,
    input: Input,
    nonce: [u8; 24],
    expected: Option<WatchGuard>,
}

pub(super) struct Stream {
    route: Route,
    link: Link,
    has_link_ended: bool,
    report: Report,
    /// Finds the envelopes in the blocks, for their positions or as [`Confirmation::Block`].
    watch: Option<Watch>,
    /// The envelopes that have a response, and wait for their block. They precede `pending`.
    unconfirmed: VecDeque<Pending>,
    /// Since when the oldest unconfirmed envelope has been the oldest.
    unconfirmed_since: Instant,
    /// The envelopes without a response.
    pending: VecDeque<Pending>,
    /// The size of the data in both queues.
    window_bytes: usize,
    /// Time of the last response, or of the first envelope after a pause.
    active_at: Instant,
    /// Whether the delay of the next response has been reported.
    is_reported: bool,
}

impl Stream {
    pub(super) async fn open(mut route: Route, report: Report) -> Result<Self, Failure> {
        Ok(Self {
            link: route.open().await?,
            route,
            has_link_ended: false,
            report,
            watch: None,
            unconfirmed: VecDeque::new(),
            unconfirmed_since: Instant::now(),
            pending: VecDeque::new(),
            window_bytes: 0,
            active_at: Instant::now(),
            is_reported: false,
        })
    }

    pub(super) async fn run(
        mut self,
        first: Option<Input>,
        mut inputs: mpsc::Receiver<Input>,
    ) -> Result<(), Failure> {
        if let Some(input) = first {
            self.submit(input).await?;
        }
        let mut checks = tokio::time::interval(POLL_INTERVAL);
        let mut end = None;
        while end.is_none() || self.in_flight() > 0 {
            let has_capacity = self.has_capacity();
            tokio::select! {
                biased;
                response = self.link.responses.next(), if !self.has_link_ended => self.receive(response).await?,
                position = next_position(&mut self.unconfirmed) => self.confirm(position)?,
                _ = checks.tick() => self.check_block_delay().and_then(|()| self.check_delay())?,
                input = inputs.recv(), if end.is_none() && has_capacity => end = match input {
                    Some(input) => self.submit(input).await.err().map(Err),
                    None => Some(Ok(())),
                },
            }
        }
        // Nodes log a stream that ends without a half-close.
        drop(self.link.sender);
        let _ = tokio::time::timeout(IDLE_MAX, self.link.responses.next()).await;
        end.unwrap_or(Ok(()))
    }

    fn in_flight(&self) -> usize {
        self.unconfirmed.len() + self.pending.len()
    }

    fn has_capacity(&self) -> bool {
        let count = self.in_flight();
        count < self.route.options.in_flight_max
            && (count < WINDOW_MIN || self.window_bytes < WINDOW_BYTES_MAX)
    }

    async fn submit(&mut self, input: Input) -> Result<(), Failure> {
        if self.pending.is_empty() && (self.has_link_ended || self.active_at.elapsed() >= IDLE_MAX) {
            (self.link, self.has_link_ended) = (self.route.open().await?, false);
        }
        self.send(input, rand::random()).await
    }

    async fn send(&mut self, input: Input, nonce: [u8; 24]) -> Result<(), Failure> {
        if self.watch.is_none()
            && (self.report.has_positions || self.link.confirmation == Confirmation::Block)
        {
            self.watch = Some(self.route.watch().await?);
        }
        let content = input.content.clone();
        let (name, envelope) = if let Some(file) = &input.raw_file {
            (EnvelopeName::File(file.clone()), content)
        } else {
            let signed = self
                .route
                .signer
                .try_sign(self.link.kind, content, nonce, SystemTime::now())?;
            (EnvelopeName::TxId(signed.tx_id.to_string()), signed.bytes)
        };
        if self.pending.is_empty() {
            self.active_at = Instant::now();
        }
        self.window_bytes += input.content.len();
        let expected = self.watch.as_ref().map(|watch| watch.expect(&envelope));
        self.pending.push_back(Pending {
            name,
            input,
            nonce,
            expected,
        });
        let _ = self.link.sender.send(envelope).await; // the responses report why a stream has ended
        Ok(())
    }

    async fn receive(&mut self, response: Result<Option<u64>, BroadcastError>) -> Result<(), Failure> {
        (self.active_at, self.is_reported) = (Instant::now(), false);
        if !matches!(response, Ok(Some(_))) {
            self.confirm_all().await?; // the earlier envelopes are reported first
        }
        match response {
            _ if self.pending.is_empty() => self.has_link_ended = true,
            Ok(Some(_)) => self.acknowledge().await?,
            Ok(None) => {
                return Err(self.failure(BroadcastError::Ended {
                    acknowledged: self.report.acknowledged(),
                    unanswered: self.pending.len() as u64,
                }));
            }
            Err(error) => {
                let link = self.route.after(&error).await;
                self.link = link.ok_or_else(|| self.failure(error))?;
                self.window_bytes = 0;
                for Pending { input, nonce, .. } in std::mem::take(&mut self.pending) {
                    self.send(input, nonce).await?;
                }
            }
        }
        Ok(())
    }

    /// Handles SUCCESS for the oldest pending envelope.
    async fn acknowledge(&mut self) -> Result<(), Failure> {
        if !self.link.is_success_usable().await {
            let from = &self.link.name;
            return Err(self.unknown_outcome(format!(
                "cannot confirm the commit: the response from {from} may have preceded it, as with Fabric's orderers"
            )));
        }
        self.route.succeeded();
        if self.unconfirmed.is_empty() {
            self.unconfirmed_since = Instant::now();
        }
        match self.pending.pop_front() {
            Some(envelope) if envelope.expected.is_some() => self.unconfirmed.push_back(envelope),
            Some(envelope) => return self.print(envelope, None),
            None => {}
        }
        Ok(())
    }

    /// Prints the oldest unconfirmed envelope, which is in a block.
    fn confirm(&mut self, position: Position) -> Result<(), Failure> {
        self.unconfirmed_since = Instant::now();
        let envelope = self.unconfirmed.pop_front();
        envelope.map_or(Ok(()), |envelope| self.print(envelope, Some(position)))
    }

    async fn confirm_all(&mut self) -> Result<(), Failure> {
        while !self.unconfirmed.is_empty() {
            match tokio::time::timeout(POLL_INTERVAL, next_position(&mut self.unconfirmed)).await {
                Ok(position) => self.confirm(position)?,
                Err(_) => self.check_block_delay()?,
            }
        }
        Ok(())
    }

    fn print(&mut self, envelope: Pending, position: Option<Position>) -> Result<(), Failure> {
        self.window_bytes -= envelope.input.content.len();
        self.report.acknowledge(envelope.name, position.map(Into::into))
    }

    fn unknown_outcome(&self, message: String) -> Failure {
        self.print_unacknowledged();
        Failure::new(message).hint(super::MAY_BE_ORDERED)
    }

    fn failure(&self, mut error: BroadcastError) -> Failure {
        if error.is_outcome_unknown() {
            self.print_unacknowledged();
        }
        // The error counts only the envelopes of the last stream.
        if let BroadcastError::Refused { index, .. } = &mut error {
            *index = self.report.acknowledged();
        }
        error.into()
    }

    /// Prints the ids of envelopes with an unknown outcome.
    fn print_unacknowledged(&self) {
        for Pending { name, .. } in self.unconfirmed.iter().chain(&self.pending) {
            cli::note!("unanswered: {name}");
        }
    }

    /// Fails if an acknowledged envelope is overdue in the blocks.
    fn check_block_delay(&self) -> Result<(), Failure> {
        let timeout = match (self.link.confirmation, self.route.timeout) {
            (Confirmation::Block, Some(timeout)) => timeout,
            _ => POSITION_TIMEOUT,
        };
        match self.unconfirmed.front() {
            Some(Pending { name, .. }) if self.unconfirmed_since.elapsed() >= timeout => Err(self
                .unknown_outcome(format!(
                    "{name} was acknowledged, but was not found in the new blocks"
                ))),
            _ => Ok(()),
        }
    }

    /// Reports an overdue response, or fails after the timeout.
    fn check_delay(&mut self) -> Result<(), Failure> {
        let from = &self.link.name;
        let count = self.pending.len();
        let late = self.active_at.elapsed();
        if count == 0 {
            return Ok(());
        }
        if let Some(timeout) = self.route.timeout.filter(|timeout| late >= *timeout) {
            let message = format!("no response from {from} within {timeout:?}; envelopes in flight: {count}");
            return Err(self.unknown_outcome(message));
        }
        if late >= NOTICE_DELAY && !self.is_reported {
            cli::note!(
                "waiting for a response from {from}; envelopes in flight: {count}; ordain status shows \
                 whether the nodes are healthy"
            );
            self.is_reported = true;
        }
        Ok(())
    }
}

/// Waits until the oldest of `envelopes` is in a block. Never completes if there is none.
async fn next_position(envelopes: &mut VecDeque<Pending>) -> Position {
    if let Some(envelope) = envelopes.front_mut()
        && let Some(expected) = &mut envelope.expected
    {
        if let Some(position) = expected.location().await {
            return position;
        }
        envelope.expected = None; // the blocks have ended, and a guard must not be polled again
    }
    std::future::pending().await
}
