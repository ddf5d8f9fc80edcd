//! The leader: cuts batches, links blocks ahead of the ledger and proposes them.
//!
//! ```text
//! own envelopes, forwarded ones ─> queue ─> still valid? ─> cutter ─> block n+1 ─> raft
//!                                    │ paused while: MaxInflightBlocks are not committed, the ledger is behind,
//!                                    │ a config or membership change is in flight, leadership is being transferred
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use blockcutter::Receiver;
use protos::{BlockNumber, ConfigSeq, ConsenterId, Envelope, Height};

use super::apply::{ApplyState, Link};
use super::block_queue::{BlockQueue, BuiltBlock};
use super::config_facts::ConfigFacts;
use super::context::{Clock, StepContext, Validity, View, view};
use super::event::ActiveConfig;
use super::member::Membership;
use super::ordered::{OrderedEnvelopes, Search, Submitted};
use super::peer_tracker::PeerTracker;
use super::pending::{Arrival, PendingQueue};
use super::persist::LogWrites;
use super::software::PeerSoftware;
use super::{Action, Notice};
use crate::chain::{Submission, SubmissionKind};
use crate::cut_timer::{CutTimer, TimerChange};
use crate::history::RequestKey;
use crate::raft::node::{Node, Settings};
use crate::saving::Exit;
use crate::ticket::TimerToken;
use crate::transport::{CopySource, ForwardKey, ForwardMark};
use crate::wal::VoterChange;

/// A batch is cut early only when it has this fraction of the bytes in flight. Under a steady load, that spreads the
/// blocks evenly over a round trip without a clock.
const EARLY_CUTS_PER_ROUND_TRIP: usize = 4;

/// An envelope in the leader's queue.
#[derive(Debug)]
pub(super) struct QueuedEnvelope {
    envelope: Envelope,
    kind: SubmissionKind,
    config_seq: ConfigSeq,
    mark: ForwardMark,
    /// Position in this node's pending queue, if the envelope was submitted on this node.
    own: Option<Arrival>,
    /// The member whose budget the envelope counts towards.
    sender: Option<ConsenterId>,
}

impl QueuedEnvelope {
    pub(super) fn local(submission: Submission, mark: ForwardMark, position: Arrival) -> Self {
        let is_held = mark.copy.is_some_and(|copy| copy.source == CopySource::Held);
        Self {
            envelope: submission.envelope,
            kind: submission.kind,
            config_seq: submission.config_seq,
            mark,
            own: (!is_held).then_some(position),
            sender: None,
        }
    }

    fn absent_below(&self) -> Option<Height> {
        self.mark.copy.map(|copy| copy.absent_below)
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.envelope.entry().len()
    }
}

#[derive(Debug, Default)]
pub(super) struct Leadership {
    leading: Option<LeaderState>,
    /// Number of leadership transfers, under the current config, that were caused by a config update that changes this
    /// member.
    transfers: u32,
    timer: CutTimer,
    /// The node is stopping, so a batch is cut as soon as the queue is empty.
    is_flushing: bool,
}

#[derive(Debug)]
struct LeaderState {
    term: u64,
    /// The first entry of the leader's term is applied, and the applied config is up to date.
    is_ready: bool,
    cutter: Receiver,
    queue: VecDeque<QueuedEnvelope>,
    /// Bytes in `queue`, by sender.
    forwarded_bytes: BTreeMap<ConsenterId, usize>,
    /// The envelopes that wait for the end of maintenance mode.
    postponed: VecDeque<QueuedEnvelope>,
    postponed_keys: BTreeSet<ForwardKey>,
    postponed_bytes: usize,
    blocks: BlockQueue,
    /// The blocks that are not committed yet.
    proposed: VecDeque<ProposedBlock>,
    /// Index of the config block or membership change that is not applied yet.
    change_at: Option<u64>,
    ordered: OrderedEnvelopes,
    /// The batch timer expired, and the batch is not proposed yet.
    is_overdue: bool,
    /// When leadership was last offered.
    transfer_at: Option<u64>,
}

#[derive(Debug)]
struct ProposedBlock {
    index: u64,
    bytes: usize,
}

impl LeaderState {
    fn new(term: u64, cutter: Receiver, link: Link) -> Self {
        Self {
            term,
            is_ready: false,
            cutter,
            queue: VecDeque::new(),
            forwarded_bytes: BTreeMap::new(),
            postponed: VecDeque::new(),
            postponed_keys: BTreeSet::new(),
            postponed_bytes: 0,
            blocks: BlockQueue::new(term, link),
            proposed: VecDeque::new(),
            change_at: None,
            ordered: OrderedEnvelopes::default(),
            is_overdue: false,
            transfer_at: None,
        }
    }

    /// Returns the number of batches that have been cut but not yet committed.
    fn in_flight(&self) -> usize {
        self.blocks.len() + self.proposed.len()
    }

    fn cut(&mut self) {
        self.is_overdue = false;
        let batch = self.cutter.cut();
        if !batch.is_empty() {
            self.blocks.push(batch, SubmissionKind::Normal);
        }
    }

    /// Returns the block of the envelope that was ordered last.
    fn newest_block(&self) -> BlockNumber {
        let last = self.blocks.last_number();
        if self.cutter.is_pending() {
            last.next()
        } else {
            last
        }
    }

    /// Keeps one copy of an envelope until the next config. The limit exceeds what the members can have pending.
    fn postpone(&mut self, view: View<'_>, queued: QueuedEnvelope) {
        // A member accepts an envelope of any size while it is below its limit.
        let member_bytes = view.pending_bytes_max() + view.config.batch.limits.absolute_max_bytes();
        if self.postponed_bytes < 2 * (view.members.ids().len() + 1) * member_bytes
            && self.postponed_keys.insert(queued.mark.key)
        {
            self.postponed_bytes += queued.envelope.entry().len();
            self.postponed.push_back(queued);
        }
    }

    fn resume_postponed(&mut self) {
        self.postponed_keys.clear();
        self.postponed.append(&mut self.queue);
        (self.queue, self.postponed_bytes) = (std::mem::take(&mut self.postponed), 0);
    }
}

impl Leadership {
    pub(super) fn leads(&self) -> bool {
        self.leading.is_some()
    }

    pub(super) fn queued_batches(&self) -> usize {
        self.leading.as_ref().map_or(0, |leading| leading.blocks.len())
    }

    pub(super) fn has_pending_batch(&self) -> bool {
        self.leading
            .as_ref()
            .is_some_and(|leading| leading.cutter.is_pending())
    }

    pub(super) fn has_queued(&self) -> bool {
        self.leading
            .as_ref()
            .is_some_and(|leading| !leading.queue.is_empty())
    }

    /// The envelopes that this leader has ordered in its term.
    pub(super) fn ordered(&self) -> Option<&OrderedEnvelopes> {
        self.leading.as_ref().map(|leading| &leading.ordered)
    }

    /// The block of the open batch, unless envelopes are still waiting to enter it.
    pub(super) fn open_block(&self) -> Option<BlockNumber> {
        let leading = self.leading.as_ref()?;
        (leading.is_ready && leading.queue.is_empty()).then(|| leading.blocks.last_number().next())
    }

    /// True if nothing is queued or uncommitted.
    pub(super) fn is_idle(&self) -> bool {
        self.leading.as_ref().is_none_or(|leading| {
            let has_envelopes = !leading.queue.is_empty() || leading.cutter.is_pending();
            !has_envelopes && leading.in_flight() == 0 && leading.change_at.is_none()
        })
    }

    /// Orders all further envelopes without waiting for the timer.
    pub(super) fn start_flushing(&mut self) {
        self.is_flushing = true;
    }

    /// Applies the batch limits of the current config, and queues the postponed envelopes again. A new config resets the count of transfers.
    pub(super) fn reconfigure(&mut self, limits: blockcutter::BatchLimits, is_new: bool) {
        if let Some(leading) = &mut self.leading {
            leading.cutter.set_limits(limits);
            leading.resume_postponed();
        }
        if is_new {
            self.transfers = 0;
        }
    }

    /// Returns true once per term, when the leader has applied its first entry and may start proposing.
    pub(super) fn become_ready(&mut self, view: View<'_>, ctx: &mut StepContext<'_>) -> bool {
        let is_due = |leading: &&mut LeaderState| {
            !leading.is_ready && view.apply.term() == leading.term && !view.apply.is_held()
        };
        let Some(leading) = self.leading.as_mut().filter(is_due) else {
            return false;
        };
        leading.is_ready = true;
        leading.blocks = BlockQueue::new(leading.term, view.apply.tip());
        leading.cutter.set_limits(view.config.batch.limits);
        let tip = view.apply.tip().number;
        ctx.notice(Notice::Leading { tip });
        true
    }

    /// Queues a local envelope.
    pub(super) fn queue(&mut self, queued: QueuedEnvelope) {
        if let Some(leading) = &mut self.leading {
            leading.queue.push_back(queued);
        }
    }

    /// Removes the local envelopes that were reported as expired or dropped. `positions` is sorted.
    pub(super) fn discard(&mut self, positions: &[Arrival]) {
        if let Some(leading) = self.leading.as_mut().filter(|_| !positions.is_empty()) {
            let is_kept = |own| positions.binary_search(&own).is_err();
            leading.queue.retain(|queued| queued.own.is_none_or(is_kept));
        }
    }

    /// Whether this member leads, and can queue another envelope of `from`.
    pub(super) fn has_capacity(&self, view: View<'_>, from: ConsenterId) -> bool {
        self.leading.as_ref().is_some_and(|leading| {
            let queued = leading.forwarded_bytes.get(&from);
            queued.is_none_or(|bytes| *bytes < view.forwarded_bytes_max())
        })
    }

    /// Queues an envelope from another member.
    pub(super) fn forwarded(&mut self, from: ConsenterId, submission: Submission, mark: ForwardMark) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        let queued = QueuedEnvelope {
            envelope: submission.envelope,
            kind: submission.kind,
            config_seq: submission.config_seq,
            mark,
            own: None,
            sender: Some(from),
        };
        *leading.forwarded_bytes.entry(from).or_default() += queued.bytes();
        leading.queue.push_back(queued);
    }

    pub(super) fn tick(&mut self, view: View<'_>) {
        if let Some(leading) = &mut self.leading
            && view.clock.now.is_multiple_of(view.clock.election)
        {
            leading.ordered.sweep(Height::of_tip(view.apply.tip().number));
        }
    }

    /// Creates or drops the leader state to match the current Raft role.
    pub(super) fn follow_role(&mut self, view: View<'_>, ctx: &mut StepContext<'_>) {
        let term = view.node.leads().then(|| view.node.term());
        if self.leading.as_ref().map(|leading| leading.term) == term {
            return;
        }
        // Envelopes that were not proposed are forwarded again by their owners, including this node.
        self.leading = None;
        if self.timer.stop() {
            ctx.push(Action::DisarmBatchTimer);
        }
        if let Some(term) = term {
            let cutter = Receiver::new(view.config.batch.limits);
            self.leading = Some(LeaderState::new(term, cutter, view.apply.tip()));
        }
    }

    pub(super) fn block_built(&mut self, block: BuiltBlock) {
        if let Some(leading) = &mut self.leading {
            leading.blocks.finish_job(block);
        }
    }

    pub(super) fn timer_fired(&mut self, token: TimerToken) {
        if let Some(leading) = &mut self.leading
            && self.timer.expire(token)
        {
            leading.is_overdue = leading.cutter.is_pending();
        }
    }
}

/// Everything that the leader reads and modifies while it proposes.
pub(super) struct Proposer<'a> {
    pub(super) leadership: &'a mut Leadership,
    pub(super) node: &'a mut Node,
    pub(super) pending: &'a mut PendingQueue,
    pub(super) tracker: &'a mut PeerTracker,
    pub(super) software: &'a PeerSoftware,
    pub(super) clock: &'a Clock,
    pub(super) log: &'a LogWrites,
    pub(super) apply: &'a ApplyState,
    pub(super) config: &'a ActiveConfig,
    pub(super) members: &'a Membership,
    pub(super) settings: &'a Settings,
}

impl Proposer<'_> {
    /// Proposes queued envelopes as far as possible.
    pub(super) fn run(&mut self, ctx: &mut StepContext<'_>) {
        let Some(mut leading) = self.leadership.leading.take() else {
            return;
        };
        if leading.is_ready {
            self.follow_progress(&mut leading);
            self.propose(&mut leading);
            self.change_members(&mut leading, ctx);
            self.drain(&mut leading, ctx);
            ctx.actions.extend(leading.blocks.next_job().map(Action::Build));
        }
        self.update_timer(&leading, ctx);
        self.leadership.leading = Some(leading);
    }

    /// Drops committed blocks and applied changes from the list of those in flight.
    fn follow_progress(&self, leading: &mut LeaderState) {
        let commit = self.node.commit();
        while leading
            .proposed
            .front()
            .is_some_and(|block| block.index <= commit)
        {
            leading.proposed.pop_front();
        }
        let is_done = |index: u64| self.apply.index() >= index && !self.apply.awaits_config();
        if leading.change_at.is_some_and(is_done) {
            leading.change_at = None;
        }
    }

    /// Changes raft's voters to match the current config, one at a time.
    fn change_members(&mut self, leading: &mut LeaderState, ctx: &mut StepContext<'_>) {
        if leading.change_at.is_some() || self.apply.is_held() || self.node.transferee().is_some() {
            return;
        }
        let Some(change) = self.members.next_change(self.node.voters()) else {
            return;
        };
        if change == VoterChange::Remove(self.node.id()) && self.offer_leadership(leading, ctx) {
            return;
        }
        leading.change_at = self.node.propose_change(change);
    }

    /// True while the next envelope may be ordered.
    fn may_order(&self, leading: &LeaderState) -> bool {
        leading.is_ready
            && self.members.is_raft()
            && leading.in_flight() < self.settings.appends_max
            && !leading.blocks.ends_with_config()
            && leading.change_at.is_none()
            && !self.apply.is_held()
            && self.node.transferee().is_none()
            && self.node.leads()
            && !self.log.pauses_leader()
            && !self
                .apply
                .pauses_leader(self.node.is_single_voter(), &self.settings.limits)
            && self.members.next_change(self.node.voters()).is_none()
    }

    /// With `CutWhenIdle`, a batch is cut while the leader waits at most for its followers.
    fn may_cut_early(&self, leading: &LeaderState) -> bool {
        let is_next_share = || {
            let in_flight: usize = leading.proposed.iter().map(|block| block.bytes).sum();
            leading.cutter.pending_bytes() >= in_flight / EARLY_CUTS_PER_ROUND_TRIP
        };
        self.leadership.timer.permits_early_cut(&self.config.batch)
            && leading.blocks.is_empty()
            && (leading.proposed.is_empty() || (self.log.is_synced() && is_next_share()))
    }

    fn drain(&mut self, leading: &mut LeaderState, ctx: &mut StepContext<'_>) {
        let mut checks = 0;
        while self.may_order(leading) && checks < self.settings.limits.checks {
            let Some(mut queued) = leading.queue.pop_front() else {
                break;
            };
            let sender = queued.sender.take();
            if let Some(sender) = sender {
                *leading.forwarded_bytes.entry(sender).or_default() -= queued.bytes();
            }
            if leading
                .ordered
                .search(queued.mark.key, queued.kind, queued.absent_below())
                != Search::Absent
            {
                continue;
            }
            if let Some(own) = queued.own.and_then(|slot| self.pending.get(slot)) {
                queued.envelope = own.envelope.clone();
                queued.config_seq = own.config_seq;
            }
            let is_stale = queued.config_seq < self.config.sequence;
            let (view, kind) = (view!(self), queued.kind);
            match view.validity(
                &queued.envelope,
                kind,
                queued.config_seq,
                queued.mark.is_saved,
                ctx,
            ) {
                Validity::Valid(envelope) => {
                    // A config may have removed or replaced the owner.
                    let may_have_left = is_stale
                        || sender.is_some_and(|id| !self.members.ids().contains(&id))
                        || queued
                            .mark
                            .copy
                            .is_some_and(|copy| copy.source != CopySource::Accepted);
                    let queued = QueuedEnvelope { envelope, ..queued };
                    if kind == SubmissionKind::Normal {
                        self.order_normal(leading, queued, may_have_left);
                    } else if !self.order_config(leading, queued, ctx) {
                        return;
                    }
                }
                Validity::Invalid(reason) => self.drop_queued(&queued, Exit::Rejected, reason, ctx),
                Validity::Postponed => {
                    leading.postpone(view, queued);
                    continue;
                }
            }
            checks += usize::from(is_stale);
        }
        // An overdue batch was filled first, because a small block occupies the window as long as a full one.
        let skips_timer =
            leading.queue.is_empty() && (self.leadership.is_flushing || self.may_cut_early(leading));
        if (leading.is_overdue || skips_timer) && self.may_order(leading) {
            if leading.cutter.is_pending() {
                self.leadership.timer.record_cut(&self.config.batch);
            }
            leading.cut();
        }
    }

    /// The owner of a forwarded envelope revalidates it too.
    fn drop_queued(
        &mut self,
        queued: &QueuedEnvelope,
        exit: fn(String) -> Exit,
        reason: String,
        ctx: &mut StepContext<'_>,
    ) {
        if let Some(position) = queued.own {
            self.pending.reject(position, exit, reason, ctx);
        }
    }

    /// An owner that has left hands its saved envelopes over as idempotent submissions, so its envelopes are also compared by
    /// creator and nonce. Even one that needs no save may have been saved with a later one.
    fn order_normal(&mut self, leading: &mut LeaderState, queued: QueuedEnvelope, may_have_left: bool) {
        let (submitted, stated) = match queued.envelope.idempotent_height() {
            Some(height) => (Submitted::Idempotently, Some(height)),
            None => (Submitted::Plainly, queued.absent_below()),
        };
        let request = (submitted == Submitted::Idempotently || may_have_left).then(|| self.key(&queued));
        if let Some((request, stated)) = request.zip(stated)
            && leading.ordered.search_request(request, submitted, stated) != Search::Absent
        {
            return;
        }
        let ordered = leading.cutter.ordered(queued.envelope);
        leading.is_overdue &= ordered.pending;
        for batch in ordered.batches {
            leading.blocks.push(batch, SubmissionKind::Normal);
        }
        let block = leading.newest_block();
        leading.ordered.add(queued.mark.key, queued.kind, block);
        if let Some(request) = request {
            let count_max = self.settings.limits.history_requests;
            leading.ordered.add_request(request, submitted, block, count_max);
        }
    }

    fn key(&mut self, queued: &QueuedEnvelope) -> RequestKey {
        let known = queued.own.and_then(|slot| self.pending.get(slot)?.request);
        known.unwrap_or_else(|| self.pending.history.key(queued.envelope.entry()))
    }

    /// Cuts the pending batch, then proposes the config in a block of its own. Returns false if the queue must wait for a
    /// leadership transfer.
    fn order_config(
        &mut self,
        leading: &mut LeaderState,
        queued: QueuedEnvelope,
        ctx: &mut StepContext<'_>,
    ) -> bool {
        leading.cut();
        let facts = ConfigFacts::read(queued.envelope.entry());
        let own = self.node.id();
        if facts.is_some_and(|facts| self.members.displaces(own, &facts)) && self.node.voters() != [own] {
            if !leading.blocks.is_empty() || self.offer_leadership(leading, ctx) {
                leading.queue.push_front(queued);
                return false;
            }
            if queued.own.is_none() {
                // The sender would not learn of a drop. It forwards the update again to the next leader.
                self.node.step_down();
                return false;
            }
            let reason = "the config update changes the leader's own membership, and no other consenter can take over leadership";
            self.drop_queued(&queued, Exit::Refused, reason.to_owned(), ctx);
            return true;
        }
        leading.blocks.push(vec![queued.envelope], SubmissionKind::Config);
        leading
            .ordered
            .add(queued.mark.key, queued.kind, leading.newest_block());
        true
    }

    /// Proposes the next block if it is built. Raft rejects proposals during a leadership transfer.
    fn propose(&mut self, leading: &mut LeaderState) {
        if self.node.transferee().is_some() {
            return;
        }
        let Some((block, kind)) = leading.blocks.pop_built() else {
            return;
        };
        let bytes = block.len();
        let Some(index) = self.node.propose(block) else {
            // The batch is lost, so no later block may link to its block. The nodes that own its envelopes forward them
            // to the next leader.
            return self.node.step_down();
        };
        leading.proposed.push_back(ProposedBlock { index, bytes });
        if kind == SubmissionKind::Config {
            leading.change_at = Some(index);
        }
    }

    /// Transfers leadership to an active member, at first to one that runs Ordain. Returns false after too many attempts.
    fn offer_leadership(&mut self, leading: &mut LeaderState, ctx: &mut StepContext<'_>) -> bool {
        if self.leadership.transfers >= self.settings.limits.transfers
            || self.node.voters() == [self.node.id()]
        {
            self.leadership.transfers = 0;
            return false;
        }
        let now = self.clock.now;
        let interval = self.clock.election;
        if leading.transfer_at.is_none_or(|at| now >= at + interval) && self.node.transferee().is_none() {
            leading.transfer_at = Some(now);
            self.leadership.transfers += 1;
            let prefers = |id| self.leadership.transfers == 1 && self.software.is_preferred_leader(id);
            if let Some(to) = self.tracker.next_offer(view!(self), prefers, ctx) {
                self.node.transfer(to);
            }
        }
        true
    }

    fn update_timer(&mut self, leading: &LeaderState, ctx: &mut StepContext<'_>) {
        let is_waiting = leading.cutter.is_pending() && !leading.is_overdue;
        match self.leadership.timer.update(is_waiting, &self.config.batch) {
            Some(TimerChange::Arm { token, after }) => ctx.push(Action::ArmBatchTimer { token, after }),
            Some(TimerChange::Disarm) => ctx.push(Action::DisarmBatchTimer),
            None => {}
        }
    }
}
