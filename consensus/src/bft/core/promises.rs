//! The promises of a member as log records: its views, its accepted proposal and its lock (`docs/spec/bft.md` §3.11).

use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, ViewMetadata};

use super::lock::Lock;
use super::view::{AcceptedProposal, pre_prepare};
use super::votes::Position;
use super::{BftCore, StepContext};
use crate::bft::records::Record;
use crate::bft::signature::made_for;

/// The state that a log binds its member to.
#[derive(Debug)]
pub(super) struct Promises {
    /// The last view that the member knows to have started, for the sequence after the last block.
    pub(super) running: u64,
    /// The member votes in no view below this one.
    pub(super) view: u64,
    /// The highest sequence that the member knew to be decided.
    pub(super) decided: u64,
    pub(super) accepted: Option<AcceptedProposal>,
    /// The sequence of the last block.
    last_sequence: u64,
}

impl Promises {
    /// `last` is the metadata of the last block.
    pub(super) fn read(records: Vec<Record>, last: &ViewMetadata) -> Self {
        let mut promises = Self {
            running: last.view_id,
            view: last.view_id,
            decided: 0,
            accepted: None,
            last_sequence: last.latest_sequence,
        };
        let mut earlier = None;
        for record in records {
            match record {
                Record::Proposed { pre_prepare, prepare } if pre_prepare.proposal.is_none() => {
                    earlier = Some(prepare);
                }
                Record::Proposed { pre_prepare, prepare } => {
                    promises.accept(pre_prepare, &prepare, earlier.take());
                }
                Record::Commit(commit) => promises.lock(commit),
                Record::NewView(metadata) => promises.start(&metadata),
                // It is not known whether the next view has started.
                Record::ViewChange { next_view: left } => {
                    promises.view = promises.view.max(left.saturating_add(1));
                }
            }
        }
        promises
    }

    fn enter(&mut self, view: u64, decided: u64) {
        // After a later block, that block's view counts: see `BftCore::fall_back_to_last_block`.
        if decided >= self.last_sequence {
            self.running = self.running.max(view);
        }
        self.view = self.view.max(view);
        self.decided = self.decided.max(decided);
    }

    fn start(&mut self, metadata: &ViewMetadata) {
        self.enter(metadata.view_id, metadata.latest_sequence);
        // The view started without the proposal, so it was not decided.
        self.accepted
            .take_if(|accepted| accepted.at.view < metadata.view_id);
    }

    fn accept(&mut self, message: PrePrepare, prepare: &Prepare, earlier: Option<Prepare>) {
        self.enter(message.view, message.seq.saturating_sub(1));
        let at = Position {
            view: message.view,
            sequence: message.seq,
        };
        self.accepted = message.proposal.map(|proposal| AcceptedProposal {
            earlier,
            ..AcceptedProposal::new(at, prepare.view, proposal)
        });
    }

    fn lock(&mut self, commit: Commit) {
        let accepted = self.accepted.as_mut();
        if let Some(accepted) = accepted.filter(|accepted| accepted.digest == commit.digest) {
            let view = commit
                .signature
                .as_ref()
                .and_then(made_for)
                .unwrap_or(commit.view);
            // Version 0.1.0 logged no Prepare for the view that finishes a proposal.
            accepted.for_view = accepted.for_view.max(view);
            accepted.lock = Some(Lock::new(commit, view));
        }
    }
}

impl AcceptedProposal {
    /// The records that [`Promises::read`] turns into this proposal again.
    pub(super) fn records(&self) -> Vec<Record> {
        let earlier = self.earlier.clone().map(|prepare| Record::Proposed {
            pre_prepare: PrePrepare::default(),
            prepare,
        });
        let proposed = Record::Proposed {
            pre_prepare: pre_prepare(self.at, &self.proposal),
            prepare: self.prepare(),
        };
        let commit = self.lock.as_ref().map(|lock| Record::Commit(lock.commit.clone()));
        earlier.into_iter().chain([proposed]).chain(commit).collect()
    }
}

impl BftCore {
    /// Replaces the log of a member that has left its view. Returns the number of the write.
    pub(super) fn record_promises(&mut self, ctx: &mut StepContext<'_>) -> u64 {
        let mut records = vec![self.view_started(self.view.number)];
        records.extend(self.accepted.iter().flat_map(AcceptedProposal::records));
        records.push(self.view_left());
        self.record(&records, true, ctx)
    }

    pub(super) fn view_started(&self, view: u64) -> Record {
        Record::NewView(ViewMetadata {
            view_id: view,
            latest_sequence: self.last.latest_sequence.max(self.decided_by_log),
            ..ViewMetadata::default()
        })
    }

    pub(super) fn view_left(&self) -> Record {
        Record::ViewChange {
            next_view: self.change.view.saturating_sub(1),
        }
    }

    /// Whether the ledger has lost blocks that the log knows of. The log has no votes for them any more, so the member neither
    /// votes nor reports anything until it has fetched them.
    pub(super) fn lacks_blocks(&self) -> bool {
        self.last.latest_sequence < self.decided_by_log
    }
}
