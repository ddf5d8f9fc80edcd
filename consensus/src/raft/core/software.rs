//! What the other members run, which decides how envelopes are forwarded to them (ADR 016).

use std::collections::BTreeSet;

use protos::ConsenterId;

use super::context::View;
use crate::raft::wire::{self, Incoming};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Software {
    /// Orders each key once, whoever sends it.
    Current,
    /// Orders each number of one sender once, and deduplicates idempotent submissions.
    Release080,
    /// Orders every copy, as Fabric does.
    #[default]
    Other,
}

#[derive(Debug, Default)]
pub(super) struct PeerSoftware {
    /// The peers whose streams show another implementation.
    foreign: BTreeSet<ConsenterId>,
    /// The newest term whose leader has declared its software. A term has one leader process.
    leader_term: u64,
    leader: Software,
}

impl PeerSoftware {
    pub(super) fn note_message(&mut self, incoming: &Incoming, payload: &[u8]) {
        if incoming.is_from_leader() && incoming.term > self.leader_term {
            if wire::declares_keys(payload) {
                (self.leader_term, self.leader) = (incoming.term, Software::Current);
            } else if wire::declares_deduplication(payload) {
                (self.leader_term, self.leader) = (incoming.term, Software::Release080);
            }
        }
    }

    pub(super) fn set_runs_ordain(&mut self, member: ConsenterId, runs_ordain: bool) {
        if runs_ordain {
            self.foreign.remove(&member);
        } else {
            self.foreign.insert(member);
        }
    }

    pub(super) fn runs_ordain(&self, member: ConsenterId) -> bool {
        !self.foreign.contains(&member)
    }

    /// `leader` must be the leader of the current term.
    pub(super) fn of_leader(&self, view: View<'_>, leader: ConsenterId) -> Software {
        if leader == view.node.id() {
            Software::Current
        } else if self.leader_term == view.node.term() && self.runs_ordain(leader) {
            self.leader
        } else {
            Software::Other
        }
    }
}
