//! Keeps copies of large entries off slow links.
//!
//! raft-rs assumes that an unacknowledged append is lost whenever the follower responds to a heartbeat, and sends the
//! append again or exceeds its window. Heartbeats have their own connection, so on a slow link the copies would use up
//! the bandwidth. The leader sends an empty append instead. It follows the entries on their stream, so its response
//! shows whether they have arrived.

use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};

use super::Node;

/// Empty appends wait in the send queue too, so their interval doubles, up to this many heartbeats.
const PROBE_INTERVAL_MAX: u32 = 16;

impl Node {
    /// Handles a heartbeat response that would make raft send large entries to a follower that has yet to acknowledge
    /// earlier ones. Returns false for any other message.
    pub(super) fn probe_instead_of_resending(&mut self, response: &Message) -> bool {
        if !self.is_response(response, MessageType::MsgHeartbeatResponse) {
            return false;
        }
        let Some(probe) = self.empty_append(response.from) else {
            return false;
        };
        if let Some(progress) = self.raw.raft.mut_prs().get_mut(response.from) {
            progress.recent_active = true;
        }
        let heartbeats = self.waiting_followers.entry(response.from).or_default();
        *heartbeats = heartbeats.wrapping_add(1);
        if heartbeats.is_power_of_two() || heartbeats.is_multiple_of(PROBE_INTERVAL_MAX) {
            self.raw.raft.msgs.push(probe);
        }
        true
    }

    /// Lets raft resend entries once the follower has confirmed an empty append but not the entries sent before it.
    /// raft-rs ignores a response that confirms nothing new.
    pub(super) fn note_append_response(&mut self, response: &Message) {
        if self.is_response(response, MessageType::MsgAppendResponse)
            && self.waiting_followers.remove(&response.from).is_some()
            && let Some(progress) = self.raw.raft.mut_prs().get_mut(response.from)
            && progress.state == ProgressState::Probe
            && !response.reject
            && response.index + 1 == progress.next_idx
        {
            progress.resume();
        }
    }

    fn is_response(&self, message: &Message, kind: MessageType) -> bool {
        message.get_msg_type() == kind && self.leads() && message.term == self.term()
    }

    /// Returns an append without entries, if replication to `to` is paused and the next entries are large.
    fn empty_append(&self, to: u64) -> Option<Message> {
        let progress = self.raw.raft.prs().get(to)?;
        if !progress.is_paused() {
            return None;
        }
        let previous = self.window().position(progress.next_idx.checked_sub(1)?)?;
        if !self.are_large_from(progress.next_idx) {
            return None;
        }
        let mut append = self.message(MessageType::MsgAppend, to);
        append.index = previous.index;
        append.log_term = previous.term;
        append.commit = self.commit();
        Some(append)
    }

    fn are_large_from(&self, first: u64) -> bool {
        let mut bytes = 0;
        (first..=self.window().last()).any(|index| {
            bytes += self.window().bytes_at(index);
            bytes >= self.settings.limits.large_append_bytes
        })
    }
}
