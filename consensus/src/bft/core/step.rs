//! The context of one step: a read-only snapshot of the protocol state, and the step's output.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use protos::ConsenterId;
use protos::wire::smartbftprotos::Message;
use protos::wire::smartbftprotos::message::Content;

use super::votes::Position;
use super::{Action, Notice, TICK};
use crate::bft::Limits;
use crate::bft::outline::Version;
use crate::meter::BftCounts;
use crate::support::Keys;
use crate::ticket::{Outcome, TicketId};
use crate::transport::{ClusterMessage, MessageKind};

/// State that most components read but do not own. Valid until the view, the last block or the config changes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Snapshot {
    pub(super) own: ConsenterId,
    /// The last view that started on this member.
    pub(super) running: u64,
    /// The view that this member is committed to. Above `running` during a view change.
    pub(super) current: u64,
    /// Sequence of the last durable block.
    pub(super) decided: u64,
    /// The sequence for state responses in version 0 of the protocol (`docs/spec/bft.md` §3.7).
    pub(super) reported_sequence: u64,
    /// Leader of the running view.
    pub(super) leader: ConsenterId,
    /// This member may have forgotten votes, so it must not vote.
    pub(super) is_silent: bool,
    /// The ledger has lost blocks that the log refers to. The log no longer has the votes for those blocks, so this
    /// member neither votes nor reports its state until it has fetched the blocks.
    pub(super) is_missing_blocks: bool,
}

impl Snapshot {
    pub(super) fn is_in_view(self) -> bool {
        self.current == self.running
    }

    pub(super) fn is_leader(self) -> bool {
        self.leader == self.own
    }

    pub(super) fn leads(self) -> bool {
        self.is_in_view() && self.is_leader()
    }

    /// The next sequence to decide.
    pub(super) fn sequence(self) -> u64 {
        self.decided.saturating_add(1)
    }

    /// The sequence that this member would report if it spoke `version`.
    pub(super) fn sequence_in(self, version: Version) -> u64 {
        self.reported_sequence
            .max(self.decided.saturating_add(version.lead()))
    }

    /// Position of the next proposal in the running view.
    pub(super) fn position(self) -> Position {
        Position::new(self.running, self.sequence())
    }
}

pub(super) struct Step<'a> {
    pub(super) limits: &'a Limits,
    pub(super) keys: &'a dyn Keys,
    pub(super) actions: &'a mut Vec<Action>,
    /// Ticks since the start.
    pub(super) now: u64,
    pub(super) counts: BftCounts,
    /// Tick of the last broadcast that followers count as a heartbeat.
    pub(super) heartbeat_at: u64,
}

impl Step<'_> {
    pub(super) fn push(&mut self, action: Action) {
        self.actions.push(action);
    }

    pub(super) fn notice(&mut self, notice: Notice) {
        self.push(Action::Notice(notice));
    }

    pub(super) fn resolve(&mut self, tickets: Vec<TicketId>, outcome: Outcome) {
        if !tickets.is_empty() {
            self.push(Action::Resolve { tickets, outcome });
        }
    }

    pub(super) fn send(&mut self, to: ConsenterId, content: Content) {
        self.send_to_each([to], content);
    }

    pub(super) fn broadcast(&mut self, others: impl Iterator<Item = ConsenterId>, content: Content) {
        if let Content::PrePrepare(_) | Content::Prepare(_) | Content::Commit(_) = content {
            self.heartbeat_at = self.now;
        }
        self.send_to_each(others, content);
    }

    pub(super) fn send_to_each(
        &mut self,
        receivers: impl IntoIterator<Item = ConsenterId>,
        content: Content,
    ) {
        let kind = message_kind(&content);
        let content = Some(content);
        let payload = Bytes::from(Message { content }.encode_to_vec());
        for to in receivers {
            let (payload, metadata) = (payload.clone(), Bytes::new());
            let message = ClusterMessage::Consensus { payload, metadata };
            self.push(Action::Send { to, kind, message });
        }
    }
}

/// Normal-case and view-change messages share a stream, which keeps their order.
fn message_kind(content: &Content) -> MessageKind {
    match content {
        Content::PrePrepare(_)
        | Content::Prepare(_)
        | Content::Commit(_)
        | Content::ViewChange(_)
        | Content::ViewData(_)
        | Content::NewView(_) => MessageKind::Append,
        Content::HeartBeat(_)
        | Content::HeartBeatResponse(_)
        | Content::StateTransferRequest(_)
        | Content::StateTransferResponse(_) => MessageKind::Heartbeat,
    }
}

/// Converts to ticks, rounded up. The result fits in 32 bits, so sums do not overflow.
pub(super) fn ticks(time: Duration) -> u64 {
    let ticks = time.as_nanos().div_ceil(TICK.as_nanos());
    u32::try_from(ticks).unwrap_or(u32::MAX).max(1).into()
}
