//! Sends envelopes in order, and prints their acknowledgements.

use std::collections::VecDeque;
use std::time::{Duration, Instant, SystemTime};

use sdk::broadcast::{BroadcastError, Watch, WatchGuard};
use tokio::sync::mpsc;

use super::Input;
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
    /// Finds the positions, which a plain stream does not report.
    watch: Option<Watch>,
    pending: VecDeque<Pending>,
    /// Time of the last response, or of the first envelope after a pause.
    active_at: Instant,
    /// Whether the delay of the next response has been reported.
    is_reported: bool,
}

impl Stream {
    pub(super) async fn open(mut route: Route, report: Report) -> Result<Self, Failure> {
        let link = route.open().await?;
        let watch = if report.has_positions {
            Some(route.watch().await?)
        } else {
            None
        };
        Ok(Self {
            link,
            route,
            has_link_ended: false,
            report,
            watch,
            pending: VecDeque::new(),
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
        while end.is_none() || !self.pending.is_empty() {
            let has_capacity = self.pending.len() < self.route.options.in_flight_max;
            tokio::select! {
                biased;
                response = self.link.responses.next(), if !self.has_link_ended => self.receive(response).await?,
                _ = checks.tick() => self.check_delay()?,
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

    async fn submit(&mut self, input: Input) -> Result<(), Failure> {
        if self.pending.is_empty() && (self.has_link_ended || self.active_at.elapsed() >= IDLE_MAX) {
            (self.link, self.has_link_ended) = (self.route.open().await?, false);
        }
        self.send(input, rand::random()).await
    }

    async fn send(&mut self, input: Input, nonce: [u8; 24]) -> Result<(), Failure> {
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
        match response {
            _ if self.pending.is_empty() => self.has_link_ended = true,
            Ok(Some(_)) => self.print_acknowledged().await?,
            Ok(None) => {
                return Err(self.failure(BroadcastError::Ended {
                    acknowledged: self.report.acknowledged(),
                    unanswered: self.pending.len() as u64,
                }));
            }
            Err(error) => {
                let link = self.route.after(&error).await;
                self.link = link.ok_or_else(|| self.failure(error))?;
                for Pending { input, nonce, .. } in std::mem::take(&mut self.pending) {
                    self.send(input, nonce).await?;
                }
            }
        }
        Ok(())
    }

    async fn print_acknowledged(&mut self) -> Result<(), Failure> {
        let Some(Pending { name, expected, .. }) = self.pending.pop_front() else {
            return Ok(());
        };
        self.route.succeeded();
        let Some(mut expected) = expected else {
            return self.report.acknowledge(name, None);
        };
        let Ok(Some(position)) = tokio::time::timeout(POSITION_TIMEOUT, expected.location()).await else {
            self.print_unacknowledged();
            return Err(Failure::new(format!(
                "{name} was acknowledged, but was not found in the new blocks"
            ))
            .hint(super::MAY_BE_ORDERED));
        };
        self.active_at = Instant::now();
        self.report.acknowledge(name, Some(position.into()))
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
        for Pending { name, .. } in &self.pending {
            cli::note!("unanswered: {name}");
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
            self.print_unacknowledged();
            let message = format!("no response from {from} within {timeout:?}; envelopes in flight: {count}");
            return Err(Failure::new(message).hint(super::MAY_BE_ORDERED));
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
