//! Decides which members participate: they hear this member, and keep up with the decided blocks (`docs/spec/bft.md` §3.9).
//!
//! Only a state response proves that a member hears this one, and it also gives that member's sequence. A member
//! that does not participate still votes whenever it can.

use std::collections::BTreeMap;

use protos::ConsenterId;
use protos::wire::smartbftprotos::StateTransferRequest;
use protos::wire::smartbftprotos::message::Content;

use super::membership::Membership;
use super::step::Step;
use super::votes::Votes;

/// Ticks between two probes of a member that may not participate.
const PROBE_TICKS: u64 = 8;
/// Consecutive failed probes after which a member no longer counts. A reconnection or a short catch-up ends sooner.
const FAILED_PROBES_MAX: u32 = 4;
/// The time for which a member may leave the probes unanswered.
pub(super) const UNANSWERED_TICKS: u64 = PROBE_TICKS * (FAILED_PROBES_MAX as u64 + 1);

#[derive(Clone, Debug, Default)]
pub(super) struct Liveness {
    members: BTreeMap<ConsenterId, Record>,
}

#[derive(Clone, Debug, Default)]
struct Record {
    responded_at: Option<u64>,
    /// The tick of the first state request since the last response.
    asked_at: Option<u64>,
    /// The highest sequence that the member can have decided at its last response.
    reported: u64,
    unanswered_probes: u32,
    /// The member's sequence at the last probe.
    sequence: u64,
    stalled_probes: u32,
}

impl Record {
    fn note_progress(&mut self, sequence: u64, is_behind: bool) {
        let is_stalled = std::mem::replace(&mut self.sequence, sequence) == sequence && is_behind;
        self.stalled_probes = if is_stalled {
            self.stalled_probes.saturating_add(1)
        } else {
            0
        };
    }
}

/// This member's own state at a probe.
#[derive(Clone, Copy, Debug)]
pub(super) struct OwnState {
    pub(super) decided: u64,
    /// Whether f+1 members have later blocks.
    pub(super) is_behind: bool,
    /// The tick of the last state request to all members.
    pub(super) requested_at: Option<u64>,
}

impl Liveness {
    pub(super) fn retain_members(&mut self, members: &Membership) {
        self.members.retain(|id, _| members.contains(*id));
    }

    pub(super) fn receive_state(&mut self, from: ConsenterId, sequence: u64, now: u64) {
        let record = self.members.entry(from).or_default();
        (record.responded_at, record.reported, record.unanswered_probes) = (Some(now), sequence, 0);
        record.asked_at = None;
    }

    /// Forgets the unanswered requests, which were repeated only as often as the previous options required.
    pub(super) fn restart_silence(&mut self) {
        for record in self.members.values_mut() {
            record.asked_at = None;
        }
    }

    /// A member's silence starts with the first request that it leaves unanswered.
    fn note_request(&mut self, at: u64, members: &Membership) {
        for id in members.others() {
            let record = self.members.entry(id).or_default();
            if record.responded_at < Some(at) {
                record.asked_at.get_or_insert(at);
            }
        }
    }

    /// This member stops being stalled with its next block, without waiting for a probe.
    pub(super) fn note_block(&mut self, own: ConsenterId) {
        self.members.remove(&own);
    }

    /// Probes the members that have not responded or are behind. A probe counts only while the member's messages arrive,
    /// so the time for which a member was down does not count against it.
    pub(super) fn tick(&mut self, own: OwnState, votes: &Votes, members: &Membership, ctx: &mut Step<'_>) {
        if let Some(at) = own.requested_at.filter(|at| at + 1 >= ctx.now) {
            self.note_request(at, members);
        }
        if !ctx.now.is_multiple_of(PROBE_TICKS) {
            return;
        }
        let record = self.members.entry(members.own()).or_default();
        record.note_progress(own.decided, own.is_behind);
        let since = ctx.now.saturating_sub(PROBE_TICKS);
        for id in members.others().filter(|id| members.is_seen_since(*id, since)) {
            let record = self.members.entry(id).or_default();
            let is_unanswered = record.responded_at < own.requested_at;
            record.unanswered_probes = record.unanswered_probes.saturating_add(is_unanswered.into());
            let sequence = record.reported.max(votes.newest_commit(id));
            let is_behind = sequence < own.decided;
            record.note_progress(sequence, is_behind);
            if is_unanswered || is_behind {
                ctx.send(id, Content::StateTransferRequest(StateTransferRequest {}));
            }
        }
    }

    /// The number of other members that have left a request unanswered for at least `ticks`.
    pub(super) fn silent_for(&self, ticks: u64, now: u64) -> usize {
        let requests = self.members.values().filter_map(|record| record.asked_at);
        requests.filter(|at| now - at >= ticks).count()
    }

    /// Whether `id` sends messages, but does not respond to this member's messages.
    pub(super) fn is_unheard_by(&self, id: ConsenterId) -> bool {
        self.members
            .get(&id)
            .is_some_and(|record| record.unanswered_probes > FAILED_PROBES_MAX)
    }

    /// Whether `id` lacks decided blocks and does not obtain them.
    pub(super) fn is_stalled(&self, id: ConsenterId) -> bool {
        self.members
            .get(&id)
            .is_some_and(|record| record.stalled_probes >= FAILED_PROBES_MAX)
    }
}
