//! Status of a member for operators.

use super::view::Stage;
use super::{BftCore, ViewStatus};
use crate::chain::ClusterStatus;
use crate::consenter::Members;
use crate::meter::{BftCounts, BftState, ChainLoad};

impl BftCore {
    pub fn status(&self) -> ClusterStatus {
        let active = self.members().active;
        ClusterStatus {
            id: self.own,
            members: self.members().ids,
            quorum: self.config.quorum(),
            term: self.view.number,
            leader: self.is_in_view().then(|| self.leader()),
            answering: (!self.is_in_view()).then_some(active.len()),
            active,
            trouble: self.trouble(),
        }
    }

    /// Why this member cannot vote, or the channel does not order.
    fn trouble(&self) -> Option<String> {
        if self.silence.is_some() {
            return Some(self.silence_advice());
        }
        if self.is_in_view() {
            return self.lacks_quorum();
        }
        let (view, leader) = (self.change.view, self.config.leader(self.change.view));
        Some(format!(
            "waiting for consenter {leader} to start view {view}, for which it needs {} consenters",
            self.config.quorum()
        ))
    }

    fn silence_advice(&self) -> String {
        const CAUSE: &str = "this member has no complete log of its own and may have forgotten votes";
        const VOUCH: &str = "stop this node, run `orderer ledger accept-copy`, and start it again";
        let (members, quorum) = (self.config.members.len(), self.config.quorum());
        if members == quorum {
            return format!(
                "{CAUSE}, and the channel has no quorum without it; next: if no member has or had more blocks, {VOUCH}"
            );
        }
        format!(
            "{CAUSE}: it votes again once the others have ordered more blocks, usually one or two; next: start members that \
             are down, and on an idle channel send envelopes (ordain broadcast) until this message is gone. Do not stop or move \
             another member before. If fewer than {quorum} members can vote, wait until all have the same height, then {VOUCH}"
        )
    }

    fn lacks_quorum(&self) -> Option<String> {
        let (members, quorum) = (self.members(), self.config.quorum());
        let (active, all) = (members.active.len(), members.ids.len());
        // Right after the start no member has been heard yet.
        let is_known = self.now > self.activity_ticks();
        (is_known && active < quorum)
            .then(|| format!("{active} of {all} consenters answer, {quorum} are needed"))
    }

    /// Member ids in the order of the config in force, and those known to be active.
    pub fn members(&self) -> Members {
        let ids: Vec<_> = self.config.members.iter().map(|member| member.id).collect();
        let within = self.activity_ticks();
        let is_active = |id| id == self.own || self.monitor.has_heard(id, self.now, within);
        Members {
            active: ids.iter().copied().filter(|id| is_active(*id)).collect(),
            ids,
        }
    }

    pub fn load(&self) -> ChainLoad {
        let (pending, pending_bytes) = self.pool.share_of(self.own);
        ChainLoad {
            mailbox_bytes: 0,
            pending: (pending + self.intake.restored.len()) as u64,
            pending_bytes: pending_bytes as u64,
            behind: u64::from(self.writing.is_some()),
        }
    }

    /// Accepted requests dropped since the start because of config changes.
    pub fn dropped(&self) -> u64 {
        self.intake.dropped
    }

    pub fn state(&self) -> BftState {
        let next = self.next_metadata();
        BftState {
            view: next.view_id,
            leader: self.leader().0,
            sequence: next.latest_sequence,
            decisions: next.decisions_in_view,
            phase: self.phase(),
            committed_view: self.change.view,
            asked_view: self.change.asked_view(),
            proposed: self.view.proposed as u64,
            waiting: self.pool.len() as u64,
            counts: BftCounts {
                requests: self.pool.added(),
                ..self.counts
            },
        }
    }

    /// [`BftState::phase`]
    fn phase(&self) -> u64 {
        let accepted = self.accepted.as_ref();
        let accepted = accepted.filter(|accepted| accepted.at == self.position());
        match accepted.map(|accepted| accepted.stage) {
            _ if !self.is_in_view() => 3,
            None => 0,
            Some(Stage::LoggingProposal(_) | Stage::Preparing) => 1,
            Some(Stage::LoggingCommit(_) | Stage::Committing) => 2,
        }
    }

    pub fn view(&self) -> ViewStatus {
        let next = self.next_metadata();
        ViewStatus {
            view: next.view_id,
            sequence: next.latest_sequence,
            decisions: next.decisions_in_view,
            leader: self.leader(),
            is_stopped: !self.is_in_view() || self.silence.is_some(),
        }
    }
}
