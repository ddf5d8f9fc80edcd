//! A member votes once in a term, and a node that lost its log does not vote.
//!
//! Raft's election safety depends on the first property. For the second, there are two cases. If the node still has its
//! identity record, it sends no binding message until it has a new Raft ID. Otherwise, it grants no vote until it has
//! received part of the leader's log, unless the candidate's voters are even in number, in which case its vote alone cannot undo
//! anything. Source: ADR 017.

use std::collections::BTreeMap;

use prost::Message as _;
use protos::ConsenterId;
use protos::wire::raftpb::{self, MessageType};

use super::Violation;

/// The votes cast, and the nodes that lost their logs.
#[derive(Debug, Default)]
pub struct Votes {
    /// The candidate that each member voted for in each term.
    given: BTreeMap<(ConsenterId, u64), ConsenterId>,
    /// The number of voters of each candidate, by term.
    electorates: BTreeMap<(ConsenterId, u64), usize>,
    losses: BTreeMap<usize, Loss>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    /// The node knows its former ID and must no longer vote under it.
    Known(ConsenterId),
    /// The node had this ID but no longer knows it, and has not received an entry from a leader yet.
    Unknown(ConsenterId),
}

impl Votes {
    /// Records that `node` has lost its log but still knows that its ID was `id`.
    pub fn lost_log(&mut self, node: usize, id: ConsenterId) {
        self.losses.insert(node, Loss::Known(id));
    }

    /// Records that `node`, formerly `id`, has lost everything, including its promises. ADR 017 describes the remaining
    /// guarantees.
    pub fn lost_all(&mut self, node: usize, id: ConsenterId) {
        self.given.retain(|(voter, _), _| *voter != id);
        self.losses.insert(node, Loss::Unknown(id));
    }

    /// Records that an operator has allowed `node` to vote without its log.
    pub fn allowed(&mut self, node: usize) {
        self.losses.remove(&node);
    }

    /// Records that `node` has written an entry or a checkpoint to its log.
    pub fn has_log(&mut self, node: usize) {
        if matches!(self.losses.get(&node), Some(Loss::Unknown(_))) {
            self.losses.remove(&node);
        }
    }

    /// Records a Raft message that `node` sends as `id`, given its number of voters. Returns whether it is a vote.
    pub fn sent(
        &mut self,
        node: usize,
        id: ConsenterId,
        members: usize,
        payload: &[u8],
    ) -> Result<bool, Violation> {
        let message = raftpb::Message::decode(payload).map_err(|error| format!("votes: {error}"))?;
        self.votes_once(id, &message)?;
        let candidate = vote_of(id, &message);
        if candidate == Some(id) {
            self.electorates.insert((id, message.term), members);
        }
        let is_vote = candidate.is_some();
        let Some(loss) = self.losses.get(&node) else {
            return Ok(is_vote);
        };
        let kind = message.r#type();
        let electorate = candidate.and_then(|candidate| self.electorates.get(&(candidate, message.term)));
        let is_odd = electorate.is_none_or(|members| members % 2 == 1);
        let binds = match loss {
            Loss::Known(former) => *former == id && kind != MessageType::PreVoteResp,
            Loss::Unknown(former) => *former == id && is_vote && is_odd,
        };
        if binds {
            return Err(format!(
                "votes: node {node} lost its log and sends {kind:?} as {id}"
            ));
        }
        Ok(is_vote)
    }

    fn votes_once(&mut self, id: ConsenterId, message: &raftpb::Message) -> Result<(), Violation> {
        let Some(vote) = vote_of(id, message) else {
            return Ok(());
        };
        let term = message.term;
        let first = *self.given.entry((id, term)).or_insert(vote);
        if first == vote {
            return Ok(());
        }
        Err(format!(
            "votes: {id} votes for {first} and for {vote} in term {term}"
        ))
    }
}

/// Returns the candidate that `id` votes for with this message.
fn vote_of(id: ConsenterId, message: &raftpb::Message) -> Option<ConsenterId> {
    match message.r#type() {
        MessageType::Vote => Some(id),
        MessageType::VoteResp if !message.reject => Some(ConsenterId(message.to)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(kind: MessageType) -> Vec<u8> {
        raftpb::Message {
            r#type: kind as i32,
            ..raftpb::Message::default()
        }
        .encode_to_vec()
    }

    #[test]
    fn second_vote_in_a_term_is_reported() {
        let vote = |to, term| {
            let mut message = raftpb::Message::default();
            message.set_type(MessageType::VoteResp);
            (message.to, message.term) = (to, term);
            message.encode_to_vec()
        };
        let mut votes = Votes::default();
        let mut send = |to, term| votes.sent(0, ConsenterId(1), 3, &vote(to, term));
        assert_eq!(
            [send(2, 5), send(2, 5), send(3, 6)],
            [Ok(true), Ok(true), Ok(true)]
        );
        assert!(
            send(3, 5)
                .unwrap_err()
                .contains("votes for 2 and for 3 in term 5")
        );
    }

    #[test]
    fn lost_log_forbids_votes_until_replaced() {
        let (vote, one) = (message(MessageType::VoteResp), ConsenterId(1));
        let mut votes = Votes::default();
        votes.sent(0, one, 3, &vote).unwrap();
        votes.lost_log(0, one);
        votes.lost_all(1, one);
        votes.has_log(0);
        assert!(votes.sent(0, one, 3, &vote).unwrap_err().contains("VoteResp"));
        votes.sent(0, ConsenterId(4), 3, &vote).unwrap();
        assert!(votes.sent(1, one, 3, &vote).is_err());
        votes.sent(1, one, 3, &message(MessageType::AppResp)).unwrap();
        votes.has_log(1);
        votes.sent(1, one, 3, &vote).unwrap();
    }
}
