//! A load generator: signs envelopes, sends them on several streams, and searches the channel's blocks for each
//! acknowledged one.
//!
//! ```text
//! prepare (all cores) ──> streams ──broadcast──> node ──deliver──> one follower per channel ──> report
//!                           └── sent, acknowledged ──> tally <── delivered ──┘
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `spec` | the settings of a run, and the memory it needs |
//! | `prepare` | signing |
//! | `send`, `leg` | the broadcast streams, in a closed loop or at a given rate, with failover |
//! | `singles` | one stream for each envelope |
//! | `follow` | the deliver streams, with failover |
//! | `tally` | the timestamps of each envelope |
//! | `count` | counting the envelopes in a ledger |
//! | `report` | the result and its statistics |
//! | `read` | measuring reads of an existing chain |
//! | `progress` | progress, and ending a run early |
//! | `cpu` | CPU time of the node |
//!
//! The load generator often runs on the node's machine, so it does little work per envelope: everything is signed and
//! serialized before the clock starts, responses are compared as bytes, and blocks are only split into their entries.
//!
//! Applications use this crate as `load`, where its tests are too.

#![warn(missing_docs)]

mod count;
mod cpu;
mod follow;
mod leg;
mod prepare;
mod progress;
mod read;
mod report;
mod send;
mod singles;
mod spec;
mod tally;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use protos::BlockNumber;

use sdk::connection::ConnectError;
use sdk::deliver::DeliverError;
use sdk::verify::ChainVerifier;

pub use count::{LedgerCount, LedgerCounter, SentEnvelopes};
pub use cpu::cpu_time;
pub use progress::Progress;
pub use read::{Chain, ReadError, ReadReport, ReadSpec};
pub use report::{Latency, LoadReport};
pub use spec::{LoadSpec, MEMORY_BYTES_MAX};

/// Error that prevents a run from starting or producing a result.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// There are no envelopes, streams or signers.
    #[error("a run needs at least one envelope, one stream, one identity and one orderer")]
    Empty,
    /// The envelopes do not fit into memory.
    #[error(
        "pre-signing {envelopes} envelopes needs {} MiB of memory, but the limit is {} MiB",
        bytes.div_ceil(1 << 20),
        bytes_max >> 20
    )]
    TooLarge {
        /// Number of envelopes.
        envelopes: usize,
        /// Memory needed.
        bytes: u64,
        /// Memory allowed.
        bytes_max: u64,
    },
    /// No orderer can be reached.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// Blocks cannot be followed.
    #[error("cannot follow channel {channel}: {source}")]
    Deliver {
        /// Name of the channel.
        channel: String,
        /// The Deliver error.
        source: DeliverError,
    },
    /// A block did not arrive.
    #[error("block {tip} was not received")]
    NotReached {
        /// Number of the block.
        tip: BlockNumber,
    },
    /// Interrupted before anything was sent.
    #[error("interrupted before anything was sent")]
    Interrupted,
    /// A signing thread has panicked.
    #[error("signing crashed: {0}")]
    Signing(#[from] tokio::task::JoinError),
}

/// Runs a load. `progress` is updated during the run, and can stop it early.
///
/// Rejections and broken streams do not stop the run; they are listed in the report.
pub async fn run(spec: &LoadSpec, progress: &Arc<Progress>) -> Result<LoadReport, LoadError> {
    let mut load = Load::prepare(spec, progress, None).await?;
    load.send().await;
    Ok(load.finish().await.0)
}

/// A load run that is driven step by step: [`prepare`](Self::prepare), [`send`](Self::send), optionally
/// [`send_again`](Self::send_again), and [`finish`](Self::finish).
pub struct Load {
    spec: LoadSpec,
    tally: Arc<tally::Tally>,
    followers: follow::Followers,
    /// Connections for the first pass.
    lines: Vec<send::Line>,
    /// Number of consenters on BFT channels, whose envelopes go to all orderers.
    bft_consenters: Option<usize>,
    /// One per stream if envelopes are submitted idempotently.
    clients: Vec<sdk::Client>,
    signing_time: Duration,
    outcome: send::Outcome,
    resent: u64,
    /// CPU time of the node when the clock started.
    cpu_before: Option<Duration>,
}

impl Load {
    /// Connects, signs the envelopes, and starts following the channels. If a `verifier` is given, the first channel's
    /// blocks are verified starting at `verifier.next()`, and the report includes the first failure.
    ///
    /// Connects before signing, so that a wrong address or a missing channel is reported immediately.
    pub async fn prepare(
        spec: &LoadSpec,
        progress: &Arc<Progress>,
        verifier: Option<ChainVerifier>,
    ) -> Result<Self, LoadError> {
        Self::prepare_with_payloads(spec, progress, verifier, |_, payload| rand::fill(payload)).await
    }

    /// Like [`prepare`](Self::prepare), but `fill` writes the payload of the envelope with each index.
    pub async fn prepare_with_payloads(
        spec: &LoadSpec,
        progress: &Arc<Progress>,
        verifier: Option<ChainVerifier>,
        fill: prepare::FillPayload,
    ) -> Result<Self, LoadError> {
        spec.check()?;
        let connect = async {
            let starts = follow::starts(spec, verifier).await?;
            let lines = send::connect(spec).await?;
            let bft_consenters = send::bft_consenters(spec, &lines).await;
            Ok::<_, LoadError>((starts, lines, bft_consenters))
        };
        let (starts, lines, bft_consenters) = tokio::select! {
            biased;
            () = progress.stopped() => return Err(LoadError::Interrupted),
            connected = connect => connected?,
        };
        let (envelopes, signing_time) = prepare::envelopes(spec, progress, fill).await?;
        let channels = spec.signer_channels();
        let tally = Arc::new(tally::Tally::new(envelopes, channels, progress.clone()));
        let followers = follow::Followers::start(starts, &tally);
        Ok(Self {
            spec: spec.clone(),
            tally,
            followers,
            lines,
            bft_consenters,
            signing_time,
            outcome: send::Outcome::default(),
            resent: 0,
            clients: Vec::new(),
            cpu_before: None,
        })
    }

    /// Makes each stream use the idempotent submission of [`sdk::Client::submit`]. `file` must name the load's only channel.
    pub fn submit_idempotently(&mut self, file: &sdk::ConnectionFile) -> Result<(), sdk::Error> {
        let options = sdk::Options {
            patience: self.spec.patience,
            in_flight_max: self.spec.in_flight_max,
            ..sdk::Options::default()
        };
        let mut file = file.clone();
        for _ in 0..self.spec.streams {
            self.clients
                .push(sdk::Client::new(&file, options)?.listed_orderers_only());
            file.orderers.rotate_left(1);
        }
        Ok(())
    }

    /// Starts the clock, sends all envelopes and waits for the responses.
    pub async fn send(&mut self) {
        self.cpu_before = self.spec.node_process.and_then(cpu_time);
        self.tally.start_clock();
        let lines = std::mem::take(&mut self.lines);
        self.pass(None, lines).await;
    }

    /// Resends rejected envelopes and envelopes that were lost when the orderer at `target` stopped. An envelope counts
    /// as lost if it was in flight at that time and is not in any block up to `tip`. Returns the number of envelopes
    /// resent.
    ///
    /// The caller must make sure that nothing sent to that orderer is in flight any more: it was killed, and the
    /// others have ordered blocks since, at least up to `tip`. Otherwise an envelope may be ordered twice. Envelopes
    /// that other orderers left unanswered are not sent again.
    pub async fn send_again(&mut self, target: usize, tip: BlockNumber) -> Result<u64, LoadError> {
        if !self.followers.reach(tip, self.spec.patience).await {
            return Err(LoadError::NotReached { tip });
        }
        let losses = &self.outcome.losses;
        let lost = losses.iter().filter(|loss| loss.target == target);
        let lost = lost.flat_map(|loss| loss.unacknowledged.iter());
        let refused = losses.iter().filter_map(|loss| loss.refused.as_ref());
        let again = lost.chain(refused).copied();
        let mut again: Vec<_> = again.filter(|index| !self.tally.is_delivered(*index)).collect();
        again.sort_unstable();
        let count = again.len() as u64;
        if count > 0 {
            let lines = send::connect(&self.spec).await?;
            self.pass(Some(again.into()), lines).await;
        }
        self.resent += count;
        Ok(count)
    }

    fn pass(&mut self, selection: send::Selection, lines: Vec<send::Line>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let consenters = self.bft_consenters;
            let outcome = send::all(
                &self.spec,
                &self.tally,
                &selection,
                consenters,
                lines,
                &self.clients,
            )
            .await;
            self.outcome.failures.extend(outcome.failures);
            self.outcome.losses.extend(outcome.losses);
        })
    }

    /// Reads the channels to their ends and creates the report. The returned [`SentEnvelopes`] can be counted in other
    /// ledgers.
    pub async fn finish(self) -> (LoadReport, SentEnvelopes) {
        let followed = self.followers.finish(self.spec.patience).await;
        let cpu = self.spec.node_process.and_then(cpu_time).zip(self.cpu_before);
        let run = report::Run {
            node_cpu: cpu.map(|(after, before)| after.saturating_sub(before)),
            signing_time: self.signing_time,
            outcome: self.outcome,
            resent: self.resent,
            followed,
        };
        let report = report::build_report(&self.spec, &self.tally, run);
        (report, SentEnvelopes::new(self.tally))
    }
}
