//! The broadcast streams of a pass. Stream `s` of `n` sends the envelopes `s`, `s + n`, `s + 2n`, ...
//!
//! Without a rate, a stream is a closed loop: it sends whenever a response frees a slot, and latency is measured from
//! the send time. With a rate, each envelope has a scheduled time and latency is measured from then, so that it
//! includes waiting for a stalled node.
//!
//! If a stream loses its orderer, it either ends or sends its remaining envelopes to another orderer. A [`Leg`] is the
//! part of a stream that uses one orderer.
//!
//! For loads with one stream for each envelope, see [`SingleShotLoad`].
//!
//! On BFT channels each stream goes to all orderers.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use tokio::time::Instant;

use crate::LoadSpec;
use crate::leg::{Leg, LegError};
use crate::singles::SingleShotLoad;
use crate::tally::Tally;
use sdk::broadcast::{self, BroadcastAnswers, BroadcastGroup, BroadcastOptions, BroadcastSender};
use sdk::config_fetch::newest_config;
use sdk::connection::{ConnectError, Connection, Target};

/// Backoff after an orderer is unreachable or has accepted nothing.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// A connection, with the index of its target.
pub(crate) type Line = (usize, Connection);

/// Opens one connection for each stream. If there are several targets, unreachable ones are skipped.
pub(crate) async fn connect(spec: &LoadSpec) -> Result<Vec<Line>, ConnectError> {
    let line = |number: usize| async move {
        let mut at = number % spec.targets.len();
        let mut left = if spec.fail_over { spec.targets.len() } else { 1 };
        loop {
            left -= 1;
            match spec.targets[at].connect().await {
                Ok(connection) => return Ok((at, connection)),
                Err(error) if left == 0 => return Err(error),
                Err(_) => at = (at + 1) % spec.targets.len(),
            }
        }
    };
    try_join_all((0..spec.streams).map(line)).await
}

/// Returns the largest number of consenters among the channels, provided that all channels use BFT and there are
/// several orderers.
pub(crate) async fn bft_consenters(spec: &LoadSpec, lines: &[Line]) -> Option<usize> {
    let (_, connection) = lines.first().filter(|_| spec.targets.len() > 1)?;
    let mut consenters = None;
    for signer in spec.channels() {
        let config = newest_config(connection, signer).await.ok()?.bundle;
        if !config.orderer().is_bft() {
            return None;
        }
        consenters = consenters.max(Some(config.orderer().consenters.len()));
    }
    consenters
}

/// All orderers of BFT channels, and the number of consenters.
pub(crate) type Group = (BroadcastGroup, usize);

/// Opens a stream to all orderers in `group`, or to the orderer of `connection` if there is no group.
pub(crate) fn open(
    group: Option<&Group>,
    connection: &Connection,
    options: BroadcastOptions,
) -> (BroadcastSender, BroadcastAnswers) {
    match group {
        Some((group, consenters)) => group.open(*consenters, options),
        None => broadcast::open(connection, options),
    }
}

/// The envelopes to send in a pass, or `None` to send all of them.
pub(crate) type Selection = Option<Arc<[usize]>>;

/// The result of a pass.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) failures: Vec<String>,
    pub(crate) losses: Vec<Loss>,
}

/// An orderer that a stream has lost.
#[derive(Debug)]
pub(crate) struct Loss {
    pub(crate) target: usize,
    pub(crate) reason: String,
    /// Envelopes sent to this orderer without a response. They may be in a block.
    pub(crate) unacknowledged: Vec<usize>,
    /// The rejected envelope, which was not ordered.
    pub(crate) refused: Option<usize>,
}

pub(crate) async fn all(
    spec: &LoadSpec,
    tally: &Arc<Tally>,
    selection: &Selection,
    consenters: Option<usize>,
    lines: Vec<Line>,
    clients: &[sdk::Client],
) -> Outcome {
    let targets: Arc<[Target]> = spec.targets.clone().into();
    let group =
        BroadcastGroup::new(spec.targets.clone()).stating_heights(spec.channels().into_iter().cloned());
    let streams = lines.into_iter().enumerate().map(|(number, line)| {
        let stream = Stream {
            work: StreamWorkload {
                first: number,
                step: spec.streams,
                tally: tally.clone(),
                selection: selection.clone(),
            },
            targets: targets.clone(),
            // Each stream has its own connections.
            group: consenters.map(|count| (group.with_new_connections(), count)),
            options: BroadcastOptions {
                acknowledge: spec.acknowledge,
                in_flight_max: spec.in_flight_max,
            },
            client: clients.get(number).cloned(),
            rate: spec.rate,
            timeout: spec.patience,
            fail_over: spec.fail_over,
            one_by_one: spec.one_by_one,
        };
        tokio::spawn(stream.run(line))
    });
    let mut all = Outcome::default();
    for (number, ended) in join_all(streams).await.into_iter().enumerate() {
        let (failure, losses) = match ended {
            Ok((failure, losses)) => (failure, losses),
            Err(panic) => (Some(panic.to_string()), Vec::new()),
        };
        all.failures
            .extend(failure.map(|failure| format!("stream {number}: {failure}")));
        all.losses.extend(losses);
    }
    all
}

/// The envelopes assigned to one stream.
pub(crate) struct StreamWorkload {
    first: usize,
    step: usize,
    pub(crate) tally: Arc<Tally>,
    selection: Selection,
}

impl StreamWorkload {
    /// Returns the envelope at `position`, or `None` if the position is past the end.
    pub(crate) fn at(&self, position: usize) -> Option<usize> {
        let index = self.first + position * self.step;
        match &self.selection {
            None => (index < self.tally.len()).then_some(index),
            Some(some) => some.get(index).copied(),
        }
    }
}

struct Stream {
    work: StreamWorkload,
    targets: Arc<[Target]>,
    group: Option<Group>,
    options: BroadcastOptions,
    /// Target rate for the whole run, in envelopes per second.
    rate: Option<u32>,
    timeout: Duration,
    fail_over: bool,
    one_by_one: bool,
    /// Submits the envelopes idempotently, if set.
    client: Option<sdk::Client>,
}

impl Stream {
    /// Returns the error that ended the stream, if any, and the lost orderers.
    async fn run(self, line: Line) -> (Option<String>, Vec<Loss>) {
        if self.one_by_one || self.client.is_some() {
            let (_, connection) = line;
            return (self.singles().run(&connection).await, Vec::new());
        }
        let mut losses = Vec::new();
        let failure = self.legs(line, &mut losses).await.err();
        (failure, losses)
    }

    /// Converts this into a load that sends each envelope on its own stream.
    fn singles(self) -> SingleShotLoad {
        SingleShotLoad {
            work: self.work,
            group: self.group,
            client: self.client,
            options: self.options,
            rate: self.rate,
            timeout: self.timeout,
        }
    }

    async fn legs(&self, (mut target, mut connection): Line, losses: &mut Vec<Loss>) -> Result<(), String> {
        let mut position = 0;
        let mut last_response = Instant::now();
        loop {
            let leg = Leg::new(&self.work, position, self.rate, self.timeout);
            let (sender, responses) = open(self.group.as_ref(), &connection, self.options);
            let Err(error) = leg.run(sender, responses).await else {
                return Ok(());
            };
            if leg.acknowledged() > 0 {
                last_response = Instant::now();
            }
            let is_over = !self.fail_over || !error.is_passing() || last_response.elapsed() > self.timeout;
            if is_over {
                return Err(error.to_string());
            }
            position = leg.end();
            losses.push(loss(target, &leg, &error));
            if self.work.at(position).is_none() {
                return Ok(());
            }
            (target, connection) = self.next_line(target, last_response).await?;
        }
    }

    /// Connects to the next orderer that can be reached after `lost`.
    async fn next_line(&self, lost: usize, since: Instant) -> Result<Line, String> {
        let mut target = lost;
        loop {
            target = (target + 1) % self.targets.len();
            tokio::time::sleep(RETRY_BACKOFF).await;
            match self.targets[target].connect().await {
                Ok(connection) => return Ok((target, connection)),
                Err(error) if since.elapsed() > self.timeout => return Err(error.to_string()),
                Err(_) => {}
            }
        }
    }
}

fn loss(target: usize, leg: &Leg<'_>, error: &LegError) -> Loss {
    let mut unacknowledged = leg.unacknowledged();
    let is_refused = !unacknowledged.is_empty() && !error.is_outcome_unknown();
    Loss {
        target,
        reason: error.to_string(),
        refused: is_refused.then(|| unacknowledged.remove(0)),
        unacknowledged,
    }
}
