//! The envelopes that a node has acknowledged and not yet seen in a block, as its log stores them (ADR 023).

use std::ops::Range;

use protos::{BlockNumber, ConfigSeq, Envelope};

use super::RetiredLogOrigin;
use crate::chain::{Submission, SubmissionKind};

/// The saved envelopes of a channel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedEnvelopes {
    /// Only later blocks can contain the envelopes.
    pub searched: BlockNumber,
    /// In ascending order of their ids.
    pub envelopes: Vec<SavedEnvelope>,
    /// The chain that accepted the envelopes, if its channel was removed from this node since. No other chain may get them.
    pub origin: Option<RetiredLogOrigin>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedEnvelope<E = Envelope> {
    /// Ascends in order of arrival. On Raft, this is also the number in its [key](crate::transport::ForwardKey).
    pub id: u64,
    /// On Raft, the run of the chain that assigned `id`. On solo, identifies the ledger. On BFT, 0.
    pub incarnation: u64,
    pub envelope: E,
    pub kind: SubmissionKind,
    /// The config sequence at which the envelope was validated.
    pub config_seq: ConfigSeq,
}

/// One change of a channel's saved envelopes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Save {
    /// How many of the preceding saves are still needed. 0 replaces all saved envelopes.
    pub extends: u64,
    pub searched: BlockNumber,
    /// The ids of all envelopes that remain saved, including those in `added`, in ascending order.
    pub pending: Vec<Range<u64>>,
    pub added: Vec<SavedEnvelope>,
}

impl SavedEnvelopes {
    pub fn apply(&mut self, save: &Save) {
        if save.extends == 0 {
            self.envelopes.clear();
        }
        self.envelopes.extend(save.added.iter().cloned());
        self.envelopes.retain(|saved| save.keeps(saved.id));
        self.searched = if self.envelopes.is_empty() {
            BlockNumber::GENESIS
        } else {
            save.searched
        };
    }
}

impl Save {
    /// Returns the save that replaces all saved envelopes by `saved`.
    pub fn replacing(saved: SavedEnvelopes) -> Self {
        Self {
            extends: 0,
            searched: saved.searched,
            pending: ranges(saved.envelopes.iter().map(|one| one.id)),
            added: saved.envelopes,
        }
    }

    /// Returns the size of the added envelopes and the ranges.
    pub(crate) fn bytes(&self) -> usize {
        let added: usize = self.added.iter().map(|one| one.envelope.entry().len()).sum();
        added + size_of_val(&self.pending[..])
    }

    pub(super) fn keeps(&self, id: u64) -> bool {
        let index = self.pending.partition_point(|range| range.end <= id);
        self.pending.get(index).is_some_and(|range| range.contains(&id))
    }
}

impl SavedEnvelope {
    pub(crate) fn into_submission(self) -> Submission {
        Submission {
            envelope: self.envelope,
            kind: self.kind,
            config_seq: self.config_seq,
            needs_save: true,
        }
    }
}

impl<'a> SavedEnvelope<&'a Envelope> {
    /// Describes a submission of a chain that does not number its envelopes for a leader.
    pub(crate) fn new(id: u64, submission: &'a Submission) -> Self {
        Self {
            id,
            incarnation: 0,
            envelope: &submission.envelope,
            kind: submission.kind,
            config_seq: submission.config_seq,
        }
    }

    pub(crate) fn cloned(&self) -> SavedEnvelope {
        SavedEnvelope {
            id: self.id,
            incarnation: self.incarnation,
            envelope: self.envelope.clone(),
            kind: self.kind,
            config_seq: self.config_seq,
        }
    }
}

/// Joins ascending ids into ranges.
pub(crate) fn ranges(ids: impl IntoIterator<Item = u64>) -> Vec<Range<u64>> {
    let mut ranges: Vec<Range<u64>> = Vec::new();
    for id in ids {
        match ranges.last_mut() {
            Some(last) if last.end == id => last.end += 1,
            _ => ranges.push(id..id + 1),
        }
    }
    ranges
}
