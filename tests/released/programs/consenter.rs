//! A custom consensus type, `first`: the first consenter in the config orders and signs, and all other nodes follow. This is the
//! complete `orderer` binary with one additional consensus type.

use std::error::Error;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use configtx::Bundle;
use consensus::ticket::tickets;
use consensus::{
    Chain, ChainFailure, ChainStatus, ClusterMessage, Completion, ConfigChange, Consenter, ConsenterMetadata,
    ConsenterSupport, ConsenterType, Ended, EnqueueError, HandleChainError, Lifecycle, Member,
    MemberIdentity, Members, Membership, MetadataError, MetadataValidator, Outcome, Phase, ReceiveError,
    RevalidateError, Submission, SubmissionKind, TicketError, Tickets, WriteError,
};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use protos::wire::common::Block;
use protos::{BlockNumber, ConsenterId, block};
use tokio::sync::{mpsc, watch};

/// Maximum number of queued calls.
const JOBS_MAX: usize = 100;

struct First;

impl Membership for First {
    fn members(&self, config: &Bundle, _: &ConsenterMetadata) -> Result<Option<Vec<Member>>, String> {
        Ok(Some(Member::listed(config).into_iter().take(1).collect()))
    }
}

impl MetadataValidator for First {
    /// A channel's consenters and consensus type cannot change.
    fn validate(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        let new = change.new.orderer();
        let stays = change.old.map(Bundle::orderer).is_none_or(|old| {
            old.consensus_type.kind == new.consensus_type.kind && old.consenters == new.consenters
        });
        if stays && !new.consenters.is_empty() {
            return Ok(());
        }
        let reason = "type first needs a fixed, non-empty set of consenters".to_owned();
        Err(MetadataError::Settings { reason })
    }
}

impl Consenter for First {
    fn handle_chain(
        &self,
        support: Arc<dyn ConsenterSupport>,
        _: ConsenterMetadata,
    ) -> Result<Arc<dyn Chain>, HandleChainError> {
        let members: Vec<_> = Member::listed(&support.config()).into_iter().take(1).collect();
        let own = support.own_place(&members).and_then(|place| members.get(place));
        let signer = own.and_then(|own| own.identity.clone());
        let (jobs, waiting) = mpsc::channel(JOBS_MAX);
        let writer = Writer {
            support,
            signer: signer.ok_or(HandleChainError::NotMember)?,
            lifecycle: Lifecycle::new(),
            dropped: AtomicU64::new(0),
        };
        Ok(Arc::new(FirstChain {
            writer: Arc::new(writer),
            jobs,
            waiting: Mutex::new(Some(waiting)),
        }))
    }
}

/// The envelopes of one call, and the sender for their outcomes.
type Job = (Vec<Submission>, Completion);

struct FirstChain {
    writer: Arc<Writer>,
    jobs: mpsc::Sender<Job>,
    /// None once the chain was started or halted.
    waiting: Mutex<Option<mpsc::Receiver<Job>>>,
}

impl FirstChain {
    fn take_waiting(&self) -> Option<mpsc::Receiver<Job>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

impl Chain for FirstChain {
    fn enqueue_all(&self, submissions: Vec<Submission>) -> BoxFuture<'_, Result<Tickets, EnqueueError>> {
        async move {
            let (completion, tickets) = tickets(submissions.len());
            match self.jobs.send((submissions, completion)).await {
                Ok(()) => Ok(tickets),
                Err(_) => Err(self.writer.lifecycle.refusal().await),
            }
        }
        .boxed()
    }

    fn errored(&self) -> watch::Receiver<bool> {
        self.writer.lifecycle.errored()
    }

    fn receive(&self, _: ConsenterId, _: ClusterMessage) -> Result<(), ReceiveError> {
        Err(ReceiveError::NoCluster { consenter: "first" })
    }

    fn status(&self) -> ChainStatus {
        ChainStatus {
            phase: self.writer.lifecycle.phase(),
            dropped: self.writer.dropped.load(Ordering::Relaxed),
            cluster: None,
        }
    }

    fn start(&self) {
        if let Some(jobs) = self.take_waiting() {
            self.writer.lifecycle.enter(Phase::Running);
            self.writer.lifecycle.set_errored(false);
            tokio::spawn(Arc::clone(&self.writer).run(jobs));
        }
    }

    fn halt(&self) -> BoxFuture<'_, ()> {
        async move {
            let never_ran = self.take_waiting().is_some();
            let next = if never_ran { Phase::Halted } else { Phase::Halting };
            self.writer.lifecycle.enter(next);
            self.writer.lifecycle.wait_until(Phase::is_over).await;
        }
        .boxed()
    }

    fn ended(&self) -> BoxFuture<'static, Result<Ended, ChainFailure>> {
        let writer = Arc::clone(&self.writer);
        async move {
            match writer.lifecycle.wait_until(Phase::is_over).await {
                Phase::Failed(failure) => Err(failure),
                _ => Ok(Ended::Halted),
            }
        }
        .boxed()
    }
}

/// Writes one block per envelope. Each block is durable before the next block is created.
struct Writer {
    support: Arc<dyn ConsenterSupport>,
    signer: MemberIdentity,
    lifecycle: Lifecycle,
    /// Envelopes that a later config has made invalid.
    dropped: AtomicU64,
}

impl Writer {
    async fn run(self: Arc<Self>, mut jobs: mpsc::Receiver<Job>) {
        let last = loop {
            tokio::select! {
                biased;
                job = jobs.recv() => match job {
                    None => break Phase::Halted,
                    Some(job) => if let Err(error) = self.write_all(job).await {
                        break Phase::Failed(error.into());
                    },
                },
                // Envelopes that were already accepted are still ordered.
                _ = self.lifecycle.wait_until(|phase| *phase != Phase::Running) => jobs.close(),
            }
        };
        self.lifecycle.enter(last);
    }

    async fn write_all(&self, (submissions, completion): Job) -> Result<(), WriteError> {
        for (place, submission) in submissions.into_iter().enumerate() {
            let outcome = self.write(submission).await?;
            completion.resolve(place..place + 1, &outcome);
        }
        Ok(())
    }

    async fn write(&self, submission: Submission) -> Result<Outcome, WriteError> {
        let is_config = submission.kind == SubmissionKind::Config;
        // The config may have changed since the envelope was validated.
        let checked = if submission.config_seq == self.support.config_seq() {
            Ok(submission.envelope)
        } else {
            submission.revalidate(&*self.support, &Members::default())
        };
        let envelope = match checked {
            Ok(envelope) => envelope,
            Err(RevalidateError { reason }) => {
                self.dropped.fetch_add(1, Ordering::Relaxed);
                return Ok(Err(TicketError::Dropped { reason }));
            }
        };
        let number = self.support.height().next_number();
        let last_config = if is_config { Ok(number) } else { self.last_config() };
        let last_config = last_config.map_err(|reason| WriteError { number, reason })?;
        let mut next = self.support.create_next_block(vec![envelope]);
        self.sign(&mut next, last_config);
        self.support.append_block(next).await?;
        Ok(Ok(number))
    }

    /// The number of the newest config block, which every block references.
    fn last_config(&self) -> Result<BlockNumber, String> {
        let newest = self.support.height().tip().ok_or("the channel has no block")?;
        let block = self.support.block(newest)?.ok_or("block not found")?;
        block::last_config(&block).map_err(|error| error.to_string())
    }

    fn sign(&self, next: &mut Block, last_config: BlockNumber) {
        let value = block::orderer_metadata_value(last_config, Bytes::new());
        let header = next.header.clone().unwrap_or_default();
        let nonce = Bytes::copy_from_slice(&rand::random::<[u8; 24]>());
        let sign = |signed: &[u8]| self.support.sign(signed);
        let signature = block::signature(&value, &header, self.signer.serialized(), nonce, sign);
        block::set_signatures(next, last_config, value, vec![signature]);
    }
}

fn main() -> Result<ExitCode, Box<dyn Error>> {
    consensus::register_consenter("first", ConsenterType::new(First))?;
    Ok(orderer::run())
}
