//! Groups the work for followers on which no client waits.
//!
//! A follower is *unattended* while it has neither a submission of its own nor a reader. It then writes its blocks in
//! groups, and the leader announces commits to it with the next entries instead of a message of their own. For the core,
//! this is a slower disk and a slower link. Nothing is visible or acknowledged before it is durable.

use std::collections::BTreeSet;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use protos::ConsenterId;
use tokio::time::{Instant, Sleep, sleep};

use crate::raft::core::Action;
use crate::raft::wire;
use crate::transport::{ClusterMessage, MessageKind};

/// The longest delay of an action. After a longer pause, the first one runs immediately.
const INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Deferred {
    actions: Vec<Action>,
    interval_end: Pin<Box<Sleep>>,
    /// The members whose latest message declares them unattended.
    unattended: BTreeSet<ConsenterId>,
}

impl Deferred {
    pub(super) fn new() -> Self {
        Self {
            actions: Vec::new(),
            interval_end: Box::pin(sleep(Duration::ZERO)),
            unattended: BTreeSet::new(),
        }
    }

    pub(super) fn note_message(&mut self, from: ConsenterId, message: &ClusterMessage) {
        match message {
            ClusterMessage::Consensus { payload, .. } if wire::declares_unattended(payload) => {
                self.unattended.insert(from);
            }
            _ => {
                self.unattended.remove(&from);
            }
        }
    }

    /// Takes the actions of one step, and returns those to execute now. `is_unattended` refers to this member.
    pub(super) fn select(
        &mut self,
        actions: impl IntoIterator<Item = Action>,
        is_unattended: bool,
    ) -> Vec<Action> {
        let mut due = Vec::new();
        for action in actions {
            self.drop_superseded(&action);
            if !self.is_awaited(&action, is_unattended) && is_deferrable(&action) {
                self.actions.push(action);
                continue;
            }
            if !may_overtake(&action, &self.actions) {
                due.append(&mut self.actions);
            }
            due.push(action);
        }
        if self.actions.is_empty() {
            return due;
        }
        let is_awaited = |action| self.is_awaited(action, is_unattended);
        let now = Instant::now();
        if now >= self.interval_end.deadline() || self.actions.iter().any(is_awaited) {
            self.interval_end.as_mut().reset(now + INTERVAL);
            due.append(&mut self.actions);
        }
        due
    }

    /// Completes when [`select`](Self::select) will return the deferred actions. Cancel safe.
    pub(super) async fn due(&mut self) {
        if self.actions.is_empty() {
            return pending().await;
        }
        self.interval_end.as_mut().await;
    }

    /// Whether a client may be waiting on the member that `action` serves.
    fn is_awaited(&self, action: &Action, is_unattended: bool) -> bool {
        match append_recipient(action) {
            Some(follower) => !self.unattended.contains(&follower),
            None => !is_unattended,
        }
    }

    /// Every append carries the commit index, so it replaces an earlier empty one. The recipient of a snapshot or a
    /// resignation does not need that index.
    fn drop_superseded(&mut self, action: &Action) {
        if let Some(follower) = append_recipient(action) {
            self.actions
                .retain(|deferred| append_recipient(deferred) != Some(follower));
        }
    }
}

fn is_deferrable(action: &Action) -> bool {
    match action {
        Action::WriteBlock { .. } => true,
        Action::Send { kind, message, .. } => *kind == MessageKind::Append && wire::is_empty_append(message),
        _ => false,
    }
}

fn append_recipient(action: &Action) -> Option<ConsenterId> {
    match action {
        Action::Send {
            to,
            kind: MessageKind::Append,
            ..
        } => Some(*to),
        _ => None,
    }
}

/// Returns false if `action` may rely on the blocks that the ledger has accepted, or on the appends that were sent.
fn may_overtake(action: &Action, deferred: &[Action]) -> bool {
    let is_block = |action: &Action| matches!(action, Action::WriteBlock { .. });
    match action {
        Action::WriteBlock { .. } => !deferred.iter().any(is_block),
        Action::Send { .. }
        | Action::Persist { .. }
        | Action::Build(_)
        | Action::ArmBatchTimer { .. }
        | Action::DisarmBatchTimer
        | Action::Resolve { .. }
        | Action::Place(..) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message as _;
    use protos::BlockNumber;
    use protos::wire::common::Block;
    use protos::wire::raftpb;
    use raft::eraftpb::MessageType;

    use super::*;
    use crate::consenter::ConsenterMetadata;
    use crate::transport::VectoredMessage;

    const FOLLOWER: ConsenterId = ConsenterId(2);

    fn block(number: u64) -> Action {
        Action::WriteBlock {
            number: BlockNumber(number),
            block: Block::default(),
            metadata: ConsenterMetadata(Bytes::new()),
        }
    }

    fn append(commit: u64, entries: usize) -> Action {
        let message = raftpb::Message {
            r#type: MessageType::MsgAppend as i32,
            commit,
            entries: vec![raftpb::Entry::default(); entries],
            ..raftpb::Message::default()
        };
        Action::Send {
            to: FOLLOWER,
            kind: MessageKind::Append,
            message: VectoredMessage {
                payload: vec![message.encode_to_vec().into()],
                metadata: Bytes::new(),
            },
        }
    }

    fn response(payload: &'static [u8]) -> ClusterMessage {
        ClusterMessage::Consensus {
            payload: Bytes::from_static(payload),
            metadata: Bytes::new(),
        }
    }

    /// Returns a queue whose interval has just begun.
    fn busy() -> Deferred {
        let mut deferred = Deferred::new();
        assert_eq!(deferred.select([block(1)], true), [block(1)]);
        deferred
    }

    #[tokio::test(start_paused = true)]
    async fn blocks_are_grouped_until_the_interval_ends() {
        let mut deferred = busy();
        assert_eq!(deferred.select([block(2), block(3)], true), []);
        deferred.due().await;
        assert_eq!(deferred.select([], true), [block(2), block(3)]);
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_client_releases_the_blocks_in_order() {
        let mut deferred = busy();
        assert_eq!(deferred.select([block(2)], true), []);
        assert_eq!(deferred.select([], false), [block(2)]);
        assert_eq!(deferred.select([block(3)], true), []);
        assert_eq!(deferred.select([block(4)], false), [block(3), block(4)]);
    }

    #[tokio::test(start_paused = true)]
    async fn action_that_uses_the_ledger_follows_the_deferred_blocks() {
        let catch_up = || Action::CatchUp {
            through: BlockNumber(9),
        };
        assert_eq!(
            busy().select([block(2), catch_up()], true),
            [block(2), catch_up()]
        );
    }

    /// A removed member must learn of its removal before its connection is closed.
    #[tokio::test(start_paused = true)]
    async fn commit_is_announced_before_the_peers_change() {
        let mut deferred = busy();
        deferred.note_message(FOLLOWER, &response(wire::UNATTENDED));
        let actions = || [append(1, 0), Action::SetPeers(Vec::new())];
        assert_eq!(deferred.select(actions(), false), actions());
    }

    #[tokio::test(start_paused = true)]
    async fn commit_is_announced_later_only_to_an_unattended_follower() {
        let mut deferred = busy();
        assert_eq!(deferred.select([append(1, 0)], false), [append(1, 0)]);
        deferred.note_message(FOLLOWER, &response(wire::UNATTENDED));
        assert_eq!(deferred.select([append(2, 0)], false), []);
        assert_eq!(deferred.select([append(2, 1)], false), [append(2, 1)]);
        assert_eq!(deferred.select([append(3, 0), append(4, 0)], false), []);
        deferred.note_message(FOLLOWER, &response(b""));
        assert_eq!(deferred.select([], false), [append(4, 0)]);
    }
}
