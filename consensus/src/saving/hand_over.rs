//! Selects the saved envelopes that a node submits to the consenters after it has left them.

use std::collections::BTreeSet;

use bytes::Bytes;
use protos::Height;

use super::{Exit, content};
use crate::chain::SubmissionKind;
use crate::request::RequestId;
use crate::wal::{SavedEnvelope, SavedEnvelopes};

/// Limits the size of one call after its first envelope, so that a slow link completes the call in time.
const CALL_BYTES_MAX: usize = 4 << 20;

impl Exit {
    /// The reason for the envelopes of a log that is a copy.
    pub fn copied_log() -> Self {
        Self::Untraceable("the log is a copy, and its original may order them".to_owned())
    }
}

/// The messages of one Broadcast stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copies {
    /// Normal envelopes are idempotent submissions. A config is a single plain update, which can be applied only once.
    pub kind: SubmissionKind,
    /// The height that the idempotent submissions state.
    pub absent_below: Height,
    /// The id of each saved envelope and the envelope to submit, in order.
    pub envelopes: Vec<(u64, Bytes)>,
}

/// Returns the oldest envelopes of `saved`, which must be the result of a [`restore`](super::restore). In maintenance
/// mode, only configs are submitted.
pub fn next_copies(saved: &SavedEnvelopes, is_in_maintenance: bool) -> Option<Copies> {
    let is_config = |one: &&SavedEnvelope| one.kind == SubmissionKind::Config;
    let mut due = saved.envelopes.iter();
    let first = due.find(|one| !is_in_maintenance || is_config(one))?;
    let mut envelopes = vec![(first.id, content(first.envelope.entry()))];
    let request = |one: &SavedEnvelope| RequestId::from_entry(one.envelope.entry());
    let (mut requests, mut bytes) = (BTreeSet::from([request(first)]), 0);
    for one in due.take_while(|one| !is_config(&first) && !is_config(one)) {
        bytes += one.envelope.entry().len();
        // The consenters would merge two envelopes with one nonce, so the second waits for a greater height.
        if bytes > CALL_BYTES_MAX || !requests.insert(request(one)) {
            break;
        }
        envelopes.push((one.id, one.envelope.entry().clone()));
    }
    Some(Copies {
        kind: first.kind,
        absent_below: Height::of_tip(saved.searched),
        envelopes,
    })
}
