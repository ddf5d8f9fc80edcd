//! Accepting envelopes: limits, expiry, and revalidation after config changes.

use std::time::Duration;

use protos::{ConfigSeq, Envelope};

use super::event::ConfigInForce;
use super::pending::Arrival;
use super::{Notice, RaftCore, RunState, StepContext, VotingStatus};
use crate::chain::{Submission, SubmissionKind};
use crate::consenter::Members;
use crate::support::RevalidateError;
use crate::ticket::{TicketError, TicketId};

/// Most bytes of pending envelopes, but at least two batches. Sized for links with high latency.
const PENDING_BYTES_MAX: usize = 16 << 20;
/// The same for a single member, which waits for its own disk only: one batch is filled, one synced, one queued. More
/// would only add latency.
///
/// A limit in bytes, not in time: slow disks need larger batches.
const PENDING_ALONE_BYTES_MAX: usize = 8 << 20;
/// Pending envelopes expire after this time.
const PENDING_TIME_MAX: Duration = Duration::from_mins(1);
/// Most own envelopes revalidated per event.
const RECHECKS_MAX: usize = 64;

/// Whether the chain accepts submissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intake {
    Open,
    /// Callers wait: the limit of pending envelopes is reached.
    Paused,
    NoLeader {
        reason: String,
        /// There is no quorum, so waiting is of little use.
        known_lost: bool,
    },
}

impl RaftCore {
    /// True while a submission may be offered.
    pub fn accepts(&self) -> bool {
        self.shutdown.state == RunState::Running && self.has_room()
    }

    /// Whether envelopes forwarded by other implementations are accepted. True during shutdown too: their clients have
    /// got an answer.
    pub fn has_room(&self) -> bool {
        self.pending.bytes() < self.pending_bytes_max()
    }

    fn pending_bytes_max(&self) -> usize {
        let most = if self.is_single_voter() {
            PENDING_ALONE_BYTES_MAX
        } else {
            PENDING_BYTES_MAX
        };
        most.max(2 * self.config.batch.limits.preferred_max_bytes())
    }

    pub fn intake(&self) -> Intake {
        if self.node.leader().is_none() {
            let (reason, known_lost) = self.no_leader_reason();
            let reason = self.trouble().unwrap_or(reason);
            return Intake::NoLeader { reason, known_lost };
        }
        if let Some(reason) = self.outsider_reason() {
            let reason = reason.to_owned();
            return Intake::NoLeader {
                reason,
                known_lost: false,
            };
        }
        if self.accepts() {
            return Intake::Open;
        }
        Intake::Paused
    }

    /// Why envelopes of this node would not be ordered although there is a leader.
    fn outsider_reason(&self) -> Option<&'static str> {
        if !self.members.ids.contains(&self.node.id()) {
            return Some("this node is no longer a consenter of the channel");
        }
        let has_log = self.voting.status == VotingStatus::Voter || self.forwarding_target().is_some();
        (!has_log).then_some("this member has no log yet")
    }

    pub(super) fn submitted(&mut self, ticket: TicketId, submission: Submission, ctx: &mut StepContext<'_>) {
        assert!(self.accepts(), "a submission was offered while none is taken");
        self.take_in(Some(ticket), submission, ctx);
    }

    /// Accepts an envelope that this node is responsible for from now on.
    pub(super) fn take_in(
        &mut self,
        ticket: Option<TicketId>,
        submission: Submission,
        ctx: &mut StepContext<'_>,
    ) {
        let Submission {
            envelope,
            kind,
            config_seq,
        } = submission;
        match self.still_valid(&envelope, kind, config_seq, ctx) {
            Ok(envelope) => {
                let checked = (config_seq.max(self.config.sequence), self.clock.now);
                self.pending.add(ticket, envelope, kind, checked);
            }
            Err(error) => self.drop_all(&[ticket], error.reason, ctx),
        }
    }

    /// Revalidates an envelope if the config has changed. Returns it as it may be ordered now.
    pub(super) fn still_valid(
        &self,
        envelope: &Envelope,
        kind: SubmissionKind,
        config_seq: ConfigSeq,
        ctx: &StepContext<'_>,
    ) -> Result<Envelope, RevalidateError> {
        if config_seq >= self.config.sequence {
            return Ok(envelope.clone());
        }
        match kind {
            SubmissionKind::Normal => ctx.rules.revalidate_normal(envelope).map(|()| envelope.clone()),
            SubmissionKind::Config => ctx.rules.revalidate_config(envelope, &self.members_at_recheck()),
        }
    }

    /// Treats all members as alive, so that the leader and the owner of an envelope decide alike. The quorum was
    /// checked when the update was submitted, and an update of the members is void after another one.
    fn members_at_recheck(&self) -> Members {
        let ids = self.members.ids.clone();
        Members {
            active: ids.clone(),
            ids,
        }
    }

    /// Resolves envelopes that are invalid under the new config and will not be ordered.
    pub(super) fn drop_all(&mut self, of: &[Option<TicketId>], reason: String, ctx: &mut StepContext<'_>) {
        if of.is_empty() {
            return;
        }
        self.pending.dropped += of.len() as u64;
        ctx.notice(Notice::Dropped {
            reason: reason.clone(),
        });
        let tickets = of.iter().copied().flatten().collect();
        ctx.resolve(tickets, Err(TicketError::Dropped { reason }));
    }

    /// Applies a new config.
    pub(super) fn adopt(&mut self, config: &ConfigInForce, ctx: &mut StepContext<'_>) {
        let moved = config.sequence > self.config.sequence;
        self.config.sequence = config.sequence;
        self.config.batch = config.batch;
        self.config.options.snapshot_interval_bytes = config.options.snapshot_interval_bytes;
        if let Some(leading) = &mut self.leadership.leading {
            leading.set_limits(config.batch.limits);
        }
        if moved {
            self.leadership.transfers = 0;
            let until = self.clock.now + self.election_ticks() / 2;
            self.tracker.peers.keep_old_until(until);
            self.pending.recheck_from = Some(self.pending.first());
        }
        self.set_peers(ctx);
    }

    /// Revalidates own envelopes after a config change, some at a time. The leader drops invalid ones without notice,
    /// so their owner must tell the clients.
    pub(super) fn recheck(&mut self, ctx: &mut StepContext<'_>) {
        let Some(mut place) = self
            .pending
            .recheck_from
            .map(|place| place.max(self.pending.first()))
        else {
            return;
        };
        let mut checks = 0;
        while checks < RECHECKS_MAX && place < self.pending.end() {
            checks += usize::from(self.recheck_one(place, ctx));
            place += 1;
        }
        self.pending.recheck_from = (place < self.pending.end()).then_some(place);
    }

    /// Returns whether a check was made.
    fn recheck_one(&mut self, place: Arrival, ctx: &mut StepContext<'_>) -> bool {
        let sequence = self.config.sequence;
        let stale = self
            .pending
            .get(place)
            .filter(|waiting| waiting.config_seq < sequence);
        let Some(waiting) = stale.cloned() else {
            return false;
        };
        match self.still_valid(&waiting.envelope, waiting.kind, waiting.config_seq, ctx) {
            Ok(envelope) => self.pending.renew(place, envelope, sequence),
            Err(error) => {
                self.pending.remove(place);
                self.drop_all(&[waiting.ticket], error.reason, ctx);
            }
        }
        true
    }

    /// Called each tick: drops expired envelopes.
    pub(super) fn expire(&mut self, ctx: &mut StepContext<'_>) {
        let bound = self
            .clock
            .ticks_of(PENDING_TIME_MAX)
            .max(4 * self.election_ticks());
        let [forwarded, others] = self.pending.take_late(self.clock.now, bound);
        let reason = format!(
            "it is not in a block after {} seconds",
            PENDING_TIME_MAX.as_secs()
        );
        ctx.notice_given_up(forwarded.len(), &reason);
        ctx.unknown(forwarded.into_iter().flatten().collect(), &reason);
        let reason = format!(
            "no leader accepted it within {} seconds",
            PENDING_TIME_MAX.as_secs()
        );
        self.drop_all(&others, reason, ctx);
    }
}
