//! Votes that are sent again, since members may have been away or restarted (`docs/spec/bft.md` §3.6).

use protos::ConsenterId;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Commit, Prepare};

use super::send::send;
use super::view::{AcceptedProposal, Stage, pre_prepare};
use super::votes::Position;
use super::{BftCore, StepContext, ticks_of};

/// Prepare and Commit of one sequence, as far as they were sent.
type SentVotes = [Option<Content>; 2];

/// This member's votes for the last decided sequence. Laggards ask for them.
#[derive(Debug)]
pub(super) struct LastVotes {
    /// The positions that the Commit and the Prepare name.
    positions: [Position; 2],
    prepare: Prepare,
    has_prepared: bool,
    commit: Option<Commit>,
    has_committed: bool,
}

impl AcceptedProposal {
    pub(super) fn into_voted(self) -> LastVotes {
        LastVotes {
            positions: self.positions(),
            prepare: self.prepare(),
            has_prepared: self.has_prepared(),
            commit: self.commit().cloned(),
            has_committed: self.stage == Stage::Committing,
        }
    }

    fn positions(&self) -> [Position; 2] {
        [self.at, self.voted_at()]
    }

    fn sent_votes(&self, assist: bool) -> SentVotes {
        let sent = self.commit().filter(|_| self.stage == Stage::Committing);
        let commit = sent.map(|commit| repeated(commit, assist));
        let prepare = self
            .has_prepared()
            .then(|| repeated_prepare(&self.prepare(), assist));
        [prepare, commit]
    }
}

fn repeated_prepare(prepare: &Prepare, assist: bool) -> Content {
    Content::Prepare(Prepare {
        assist,
        ..prepare.clone()
    })
}

fn repeated(commit: &Commit, assist: bool) -> Content {
    Content::Commit(Commit {
        assist,
        ..commit.clone()
    })
}

impl BftCore {
    /// Answers a vote that has arrived before, or is for the last decided sequence: its sender lacks those of this member.
    pub(super) fn assist(&mut self, from: ConsenterId, at: Position, ctx: &mut StepContext<'_>) {
        if !self.monitor.may_repeat(from, at, self.now) {
            return;
        }
        let current = self
            .accepted
            .as_ref()
            .filter(|accepted| accepted.positions().contains(&at));
        let decided = self.voted.as_ref().filter(|voted| voted.positions.contains(&at));
        let votes = match (current, decided) {
            (Some(accepted), _) => accepted.sent_votes(true),
            (None, Some(voted)) => self.decided_votes(voted),
            (None, None) => return,
        };
        for vote in votes.into_iter().flatten() {
            send(from, vote, ctx);
        }
    }

    fn decided_votes(&self, voted: &LastVotes) -> SentVotes {
        // After a restart it is not known which were sent. None may follow in a view that was left.
        let is_running = voted.prepare.view == self.change.view && self.silence.is_none();
        let has_prepared = voted.has_prepared || is_running;
        let commit = voted
            .commit
            .as_ref()
            .filter(|_| voted.has_committed || is_running);
        [
            has_prepared.then(|| repeated_prepare(&voted.prepare, true)),
            commit.map(|commit| repeated(commit, true)),
        ]
    }

    /// Sends the Commit for the last decided sequence, which shows a member that lacks this sequence what it lacks.
    pub(super) fn show_last_commit(&self, to: ConsenterId, ctx: &mut StepContext<'_>) {
        let votes = self.voted.as_ref().map(|voted| self.decided_votes(voted));
        if let Some([_, Some(commit)]) = votes {
            send(to, commit, ctx);
        }
    }

    /// Repeats what was sent for the proposal in flight, for members that have not answered it.
    pub(super) fn resend_votes(&mut self, ctx: &mut StepContext<'_>) {
        let every = ticks_of(self.config.resend_interval);
        let is_finishing = self.is_finishing();
        let is_running = is_finishing || self.is_in_view();
        let position = self.position();
        let is_due = |accepted: &&AcceptedProposal| {
            let is_voting = matches!(accepted.stage, Stage::Preparing | Stage::Committing);
            is_voting && (is_finishing || accepted.at == position) && self.now >= accepted.sent_at + every
        };
        let accepted = self.accepted.as_ref().filter(is_due);
        let Some(accepted) = accepted.filter(|_| is_running && self.writing.is_none()) else {
            return;
        };
        let at = accepted.at;
        let votes = accepted.sent_votes(false);
        let leads = self.leads() && accepted.has_prepared();
        for member in self.others() {
            let has_prepared = self.votes.has_prepare(member, accepted.voted_at());
            let has_answered = match accepted.stage {
                Stage::Committing => self.votes.has_commit(member, at, accepted.for_view),
                _ => has_prepared,
            };
            if has_answered {
                continue;
            }
            if leads && !has_prepared {
                send(
                    member,
                    Content::PrePrepare(pre_prepare(at, &accepted.proposal)),
                    ctx,
                );
            }
            for vote in votes.iter().flatten() {
                send(member, vote.clone(), ctx);
            }
        }
        if let Some(accepted) = &mut self.accepted {
            accepted.sent_at = self.now;
        }
        self.ask_for_states(ctx); // the others may have gone on without this member
    }
}
