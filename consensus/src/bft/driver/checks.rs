//! Validates proposals and forwarded envelopes outside the driver's task.

use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesOrdered, FuturesUnordered, StreamExt};
use protos::ConsenterId;
use protos::wire::smartbftprotos::Proposal;
use tokio::task::{JoinError, spawn_blocking};

use crate::bft::core::Event;
use crate::bft::proposal::{self, BadProposal, ExpectedBlock, ProposalSummary};
use crate::bft::request::Request;
use crate::chain::SubmissionKind;
use crate::consenter::Members;
use crate::support::{ConsenterSupport, RevalidateError};

/// Maximum number of forwarded envelopes that are validated concurrently.
const FORWARDED_MAX: usize = 256;

/// Why a proposal or a forwarded envelope is rejected.
#[derive(Debug, thiserror::Error)]
pub(super) enum CheckError {
    #[error(transparent)]
    Proposal(#[from] BadProposal),
    /// The error returned by [`ConsenterSupport::check_entries`].
    #[error("{0}")]
    Entry(String),
    #[error(transparent)]
    Intake(#[from] RevalidateError),
    #[error(transparent)]
    Task(#[from] JoinError),
}

pub(super) struct Checks {
    support: Arc<dyn ConsenterSupport>,
    proposals: FuturesUnordered<BoxFuture<'static, Event>>,
    /// Pending validations of forwarded envelopes, in arrival order.
    forwarded: FuturesOrdered<BoxFuture<'static, Result<Event, CheckError>>>,
}

impl Checks {
    pub(super) fn new(support: Arc<dyn ConsenterSupport>) -> Self {
        Self {
            support,
            proposals: FuturesUnordered::new(),
            forwarded: FuturesOrdered::new(),
        }
    }

    pub(super) fn validate(&self, token: u64, proposal: Proposal, expected: ExpectedBlock, members: Members) {
        let result = validate(Arc::clone(&self.support), proposal, expected, members);
        let result = result.map(|result| result.map_err(|error| error.to_string()));
        let event = result.map(move |result| Event::Validated { token, result });
        self.proposals.push(event.boxed());
    }

    /// Returns the remaining capacity for forwarded envelopes.
    pub(super) fn capacity(&self) -> usize {
        FORWARDED_MAX.saturating_sub(self.forwarded.len())
    }

    /// A forwarded envelope must also pass the admission checks, such as expiry and maintenance mode. Proposals skip
    /// these checks, because they depend on time and settings and could depose an honest leader.
    pub(super) fn check_forwarded(&mut self, from: ConsenterId, request: Request, members: Members) {
        let entry = request.submission.envelope.entry().clone();
        let checked = self.support.check_entries(vec![entry], members.clone());
        let support = Arc::clone(&self.support);
        let event = async move {
            checked.await.map_err(CheckError::Entry)?;
            let envelope = request.submission.envelope.clone();
            match request.submission.kind {
                // Cheap: the creator's identity is cached by now, and the signature is not verified again.
                SubmissionKind::Normal => support.revalidate_normal(&envelope)?,
                SubmissionKind::Config => {
                    spawn_blocking(move || support.revalidate_config(&envelope, &members)).await??;
                }
            }
            Ok(Event::Forwarded { from, request })
        };
        self.forwarded.push_back(event.boxed());
    }

    /// Returns the next result, which is an error for a rejected forwarded envelope. Remains pending while no
    /// validation is running.
    pub(super) async fn next(&mut self) -> Result<Event, CheckError> {
        tokio::select! {
            Some(validated) = self.proposals.next() => Ok(validated),
            Some(request) = self.forwarded.next() => request,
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
