//! Judges proposals and forwarded envelopes off the driver's task.

use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesOrdered, FuturesUnordered, StreamExt};
use protos::ConsenterId;
use protos::wire::smartbftprotos::Proposal;
use tokio::task::spawn_blocking;

use crate::bft::core::Event;
use crate::bft::proposal::{self, ExpectedBlock};
use crate::bft::request::{Request, RequestId};
use crate::chain::{Submission, SubmissionKind};
use crate::consenter::Members;
use crate::support::ConsenterSupport;

/// Most forwarded envelopes that are checked at once.
const FORWARDED_MAX: usize = 256;

pub(super) struct Checks {
    support: Arc<dyn ConsenterSupport>,
    proposals: FuturesUnordered<BoxFuture<'static, Event>>,
    /// In the order of their arrival.
    forwarded: FuturesOrdered<BoxFuture<'static, Result<Event, String>>>,
}

impl Checks {
    pub(super) fn new(support: Arc<dyn ConsenterSupport>) -> Self {
        Self {
            support,
            proposals: FuturesUnordered::new(),
            forwarded: FuturesOrdered::new(),
        }
    }

    pub(super) fn judge(&self, token: u64, proposal: Proposal, expected: ExpectedBlock, members: Members) {
        let result = judge(Arc::clone(&self.support), proposal, expected, members);
        let event = result.map(move |result| Event::Judged { token, result });
        self.proposals.push(event.boxed());
    }

    /// How many more forwarded envelopes may be checked now.
    pub(super) fn room(&self) -> usize {
        FORWARDED_MAX.saturating_sub(self.forwarded.len())
    }

    /// The envelope must pass the checks of the intake too, such as expiry and maintenance mode. A proposal need not: they depend
    /// on time and settings, and could depose an honest leader.
    pub(super) fn check_forwarded(&mut self, from: ConsenterId, request: Request, members: Members) {
        let entry = request.submission.envelope.entry().clone();
        let checked = self.support.check_entries(vec![entry], members.clone());
        let support = Arc::clone(&self.support);
        let event = async move {
            checked.await?;
            check_at_intake(support, request.submission.clone(), members).await?;
            Ok(Event::Forwarded { from, request })
        };
        self.forwarded.push_back(event.boxed());
    }

    /// The next result; an error for a forwarded envelope that the channel does not take. Pending while nothing is checked.
    pub(super) async fn next(&mut self) -> Result<Event, String> {
        tokio::select! {
            Some(judged) = self.proposals.next() => Ok(judged),
            Some(request) = self.forwarded.next() => request,
            else => std::future::pending().await,
        }
    }
}

async fn check_at_intake(
    support: Arc<dyn ConsenterSupport>,
    submission: Submission,
    members: Members,
) -> Result<(), String> {
    let envelope = submission.envelope;
    let checked = match submission.kind {
        // Cheap: the creator's identity is cached by now, and the signature is not verified again.
        SubmissionKind::Normal => support.revalidate_normal(&envelope),
        SubmissionKind::Config => {
            let checked = spawn_blocking(move || support.revalidate_config(&envelope, &members)).await;
            checked.map_err(|error| error.to_string())?.map(drop)
        }
    };
    checked.map_err(|error| error.reason)
}

async fn judge(
    support: Arc<dyn ConsenterSupport>,
    proposal: Proposal,
    expected: ExpectedBlock,
    members: Members,
) -> Result<Vec<RequestId>, String> {
    let checked = spawn_blocking(move || proposal::check(&proposal, &expected)).await;
    // A panic would be our own bug, and no reason to vote.
    let checked = checked.map_err(|error| error.to_string())?;
    let checked = checked.map_err(|error| error.to_string())?;
    support.check_entries(checked.entries, members).await?;
    Ok(checked.requests)
}
