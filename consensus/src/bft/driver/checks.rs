//! Validates proposals and forwarded envelopes outside the driver's task.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use protos::ConsenterId;
use protos::wire::smartbftprotos::Proposal;
use tokio::task::{JoinError, spawn_blocking};

use crate::bft::core::Event;
use crate::bft::proposal::{self, BadProposal, ExpectedBlock, ProposalSummary};
use crate::bft::request::Request;
use crate::consenter::Members;
use crate::support::ConsenterSupport;

/// For each finished validation, the event for the core or the reason why a forwarded envelope is rejected.
pub(super) type Results = Vec<Result<Event, String>>;

/// Why a proposal is rejected.
#[derive(Debug, thiserror::Error)]
enum CheckError {
    #[error(transparent)]
    Proposal(#[from] BadProposal),
    /// The error returned by [`ConsenterSupport::check_entries`].
    #[error("{0}")]
    Entry(String),
    #[error(transparent)]
    Task(#[from] JoinError),
}

pub(super) struct Checks {
    support: Arc<dyn ConsenterSupport>,
    proposals: FuturesUnordered<BoxFuture<'static, Event>>,
    forwarded: FuturesUnordered<BoxFuture<'static, (ConsenterId, Results)>>,
    /// The senders in `forwarded`. Each has one batch there, so its envelopes stay in order and wait for no other member.
    busy: BTreeSet<ConsenterId>,
}

impl Checks {
    pub(super) fn new(support: Arc<dyn ConsenterSupport>) -> Self {
        Self {
            support,
            proposals: FuturesUnordered::new(),
            forwarded: FuturesUnordered::new(),
            busy: BTreeSet::new(),
        }
    }

    pub(super) fn validate(&self, token: u64, proposal: Proposal, expected: ExpectedBlock, members: Members) {
        let result = validate(Arc::clone(&self.support), proposal, expected, members);
        let result = result.map(|result| result.map_err(|error| error.to_string()));
        let event = result.map(move |result| Event::Validated { token, result });
        self.proposals.push(event.boxed());
    }

    /// Returns the members whose envelopes must stay in the inbox for now.
    pub(super) fn busy(&self) -> &BTreeSet<ConsenterId> {
        &self.busy
    }

    pub(super) fn check_forwarded(&mut self, from: ConsenterId, requests: Vec<Request>, members: Members) {
        let support = Arc::clone(&self.support);
        let results = async move {
            let submissions = requests.iter().map(|one| one.submission.clone()).collect();
            let verdicts = support.check_forwarded(from, submissions, members).await;
            let results = verdicts.into_iter().zip(requests);
            let results =
                results.map(|(verdict, request)| verdict.map(|()| Event::Forwarded { from, request }));
            (from, results.collect())
        };
        self.busy.insert(from);
        self.forwarded.push(results.boxed());
    }

    /// Remains pending while no validation is running.
    pub(super) async fn next(&mut self) -> Results {
        tokio::select! {
            biased;
            Some(validated) = self.proposals.next() => vec![Ok(validated)],
            Some((from, results)) = self.forwarded.next() => {
                self.busy.remove(&from);
                results
            }
            else => std::future::pending().await,
        }
    }
}

async fn validate(
    support: Arc<dyn ConsenterSupport>,
    proposal: Proposal,
    expected: ExpectedBlock,
    members: Members,
) -> Result<ProposalSummary, CheckError> {
    // A panic indicates a local bug, and must not lead to a vote.
    let (to_check, to_hash) = (proposal.clone(), proposal);
    let checked = spawn_blocking(move || proposal::check(&to_check, &expected));
    let digest = spawn_blocking(move || proposal::digest(&to_hash));
    let requests = async {
        let checked = checked.await??;
        let entries = support.check_entries(checked.entries, members);
        entries.await.map_err(CheckError::Entry)?;
        Ok::<_, CheckError>(checked.requests)
    };
    // Await the digest even for an invalid proposal, so that hashing counts toward the limit on running validations.
    let (requests, digest) = (requests.await, digest.await?);
    Ok(ProposalSummary {
        requests: requests?,
        digest,
    })
}
