//! Computes request ids in the tasks that receive envelopes, so that the driver does not decode or hash them.

use std::borrow::Borrow;
use std::cell::RefCell;

use protos::Envelope;

use super::request::{CreatorCache, Request, RequestId, UnreadableRequest};
use crate::chain::Submission;
use crate::driver::mailbox::MailboxItem;

thread_local! {
    static CREATORS: RefCell<CreatorCache> = RefCell::default();
}

/// Returns the id of an envelope as a client has sent it.
pub(super) fn submitted_id(envelope: &Envelope) -> Option<RequestId> {
    CREATORS.with_borrow_mut(|creators| RequestId::from_submitted(envelope.entry(), creators))
}

#[derive(Clone, Debug)]
pub(super) struct IdentifiedSubmission {
    pub(super) submission: Submission,
    id: Option<RequestId>,
}

impl IdentifiedSubmission {
    pub(super) fn into_request(self) -> Result<Request, UnreadableRequest> {
        Ok(Request {
            id: self.id.ok_or(UnreadableRequest)?,
            submission: self.submission,
            is_renewed: false,
        })
    }
}

impl From<Submission> for IdentifiedSubmission {
    fn from(submission: Submission) -> Self {
        let entry = submission.envelope.entry();
        let id = CREATORS.with_borrow_mut(|creators| RequestId::with_cache(entry, creators));
        Self { submission, id }
    }
}

impl Borrow<Submission> for IdentifiedSubmission {
    fn borrow(&self) -> &Submission {
        &self.submission
    }
}

impl MailboxItem for IdentifiedSubmission {}
