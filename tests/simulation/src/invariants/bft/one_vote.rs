//! A member votes for one proposal per view and sequence, even across crashes, and never in a view that it has left. A member
//! that can know that it has lost votes sends none until its silence ends.
//!
//! When members finish a proposal in a new view, their Commits carry the proposal's original view but count as votes in
//! the new view, as their nonces indicate. Source: `docs/spec/bft.md` §3.5, §3.8, §3.11.

use std::collections::BTreeMap;

use bytes::Bytes;
use configtx::bft::made_for;
use prost::Message as _;
use protos::block::{SLOT_SIGNATURES, metadata};
use protos::der::{OCTET_STRING, Reader};
use protos::wire::common::{Block, IdentifierHeader, MetadataSignature};
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Commit, Message, ViewData};

use crate::invariants::Violation;

/// The votes of the honest members.
#[derive(Debug, Default)]
pub struct OneVote(BTreeMap<usize, Voter>);

#[derive(Debug, Default)]
struct Voter {
    /// The votes that the member must not contradict.
    binding: Votes,
    /// The votes from before a data loss. They are binding again after the member's silence.
    forgotten: Votes,
    /// The lowest view that the member may still vote in.
    left: u64,
    /// The log shows that data was lost.
    is_log_lost: bool,
    /// The member has seen a forgotten signature in this run.
    has_seen_signature: bool,
    /// The digest and the view of the newest Commit in the log since the loss, if it finishes a proposal of an earlier view.
    logged: Option<(String, u64)>,
    /// The lowest sequence that a correct member has reported to this run.
    lowest_state: Option<u64>,
}

#[derive(Debug, Default)]
struct Votes {
    /// Digests by kind, view and sequence.
    digests: BTreeMap<(Kind, u64, u64), String>,
    /// The digest and the view of each block signature.
    signatures: BTreeMap<Bytes, (String, u64)>,
    /// For each loss: the member's value of `left` at that time, and the last sequence that this applies to.
    left_before_loss: Vec<(u64, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Prepare,
    Commit,
}

impl OneVote {
    /// Records a message sent by `node`. Returns whether it is a vote.
    pub fn sent(&mut self, node: usize, content: &Content) -> Result<bool, Violation> {
        let voter = self.voter(node);
        let checked = match content {
            Content::Prepare(vote) => voter.vote(Kind::Prepare, vote.view, vote.seq, &vote.digest),
            Content::Commit(vote) => {
                let view = counts_in(vote);
                if let Some(signature) = &vote.signature {
                    let signatures = &mut voter.binding.signatures;
                    signatures.insert(signature.value.clone(), (vote.digest.clone(), view));
                }
                voter.vote(Kind::Commit, view, vote.seq, &vote.digest)
            }
            Content::ViewData(signed) => ViewData::decode(signed.raw_view_data.clone())
                .map(|data| voter.left = voter.left.max(data.next_view))
                .map_err(|error| format!("sends unreadable view data: {error}")),
            _ => return Ok(false),
        };
        checked.map_err(|problem| format!("one_vote: node {node} {problem}"))?;
        if voter.is_log_lost || voter.has_seen_signature {
            return Err(format!("one_vote: node {node} votes, but must be silent"));
        }
        Ok(true)
    }

    /// Records that `node` lost its log when its last decision was at most `decided`. Unless the loss `is_evident` from the
    /// log, the node cannot distinguish it from a first join until it has [stored](Self::stored) an earlier signature.
    ///
    /// The node cannot know which views it had left, and may resume voting in the view of the others. It must not do so while
    /// its earlier view data can count, which is until the others are more than one decision ahead of that view data.
    pub fn lost_log(&mut self, node: usize, decided: u64, is_evident: bool) {
        let before = std::mem::take(self.voter(node));
        let mut forgotten = before.forgotten;
        forgotten.extend(before.binding);
        forgotten.left_before_loss.push((before.left, decided + 2));
        *self.voter(node) = Voter {
            forgotten,
            is_log_lost: is_evident,
            ..Voter::default()
        };
    }

    /// Records that `node` has stored a block while it was committed to `view`.
    pub fn stored(&mut self, node: usize, view: u64, block: &Block) {
        let voter = self.voter(node);
        if voter.forgotten.signatures.is_empty() {
            return;
        }
        let signatures = metadata(block, SLOT_SIGNATURES).unwrap_or_default().signatures;
        let forgotten = &mut voter.forgotten.signatures;
        let Some(own) = signatures
            .iter()
            .find(|one| forgotten.contains_key(&one.signature))
        else {
            return;
        };
        let (digest, signed_for) = &forgotten[&own.signature];
        // In these two cases, a complete log could also lack the Commit.
        let logged = voter.logged.as_ref();
        let is_replaced = logged.is_some_and(|(logged, later)| logged == digest && later >= signed_for);
        let names_other_view =
            |stored: &MetadataSignature| view_of(&stored.identifier_header) != Some(*signed_for);
        let is_abandoned = view > *signed_for && signatures.iter().any(names_other_view);
        if is_replaced || is_abandoned {
            forgotten.remove(&own.signature);
        } else {
            voter.has_seen_signature = true;
        }
    }

    /// Records that a member that has lost data logs a Commit.
    pub fn logged(&mut self, node: usize, commit: &Commit) {
        let view = counts_in(commit);
        self.voter(node).logged = (view > commit.view).then(|| (commit.digest.clone(), view));
    }

    /// Records a message from a correct member to a member that has lost data.
    pub fn received(&mut self, node: usize, payload: &Bytes) {
        let content = Message::decode(payload.clone()).unwrap_or_default().content;
        if let Some(Content::StateTransferResponse(state)) = content {
            let lowest = self.voter(node).lowest_state.get_or_insert(state.sequence);
            *lowest = state.sequence.min(*lowest);
        }
    }

    /// Records a restart. The node then checks only the blocks in its duplicate window for forgotten signatures.
    pub fn restarted(&mut self, node: usize) {
        let voter = self.voter(node);
        (voter.has_seen_signature, voter.lowest_state) = (false, None);
    }

    /// Records the end of a silence. Faulty members can lower its target to the state of a lagging correct member, so the
    /// earlier votes are binding only up to that target.
    pub fn resumed(&mut self, node: usize) {
        let voter = self.voter(node);
        let mut earlier = std::mem::take(&mut voter.forgotten);
        let target = voter
            .lowest_state
            .map_or(u64::MAX, |lowest| lowest.saturating_add(1));
        earlier.digests.retain(|(_, _, sequence), _| *sequence <= target);
        voter.binding.extend(earlier);
        (voter.is_log_lost, voter.has_seen_signature) = (false, false);
    }

    /// Returns the highest view in which `node` has voted.
    pub fn last_view(&self, node: usize) -> Option<u64> {
        let voter = self.0.get(&node)?;
        let keys = voter.binding.digests.keys().chain(voter.forgotten.digests.keys());
        keys.map(|(_, view, _)| *view).max()
    }

    fn voter(&mut self, node: usize) -> &mut Voter {
        self.0.entry(node).or_default()
    }
}

impl Voter {
    fn vote(&mut self, kind: Kind, view: u64, sequence: u64, digest: &str) -> Result<(), Violation> {
        if let Some(first) = self.binding.digests.get(&(kind, view, sequence)) {
            if first == digest {
                return Ok(());
            }
            return Err(format!(
                "sends a {kind:?} for {first} and one for {digest} in view {view}, sequence {sequence}"
            ));
        }
        let before_loss = self.binding.left_before_loss.iter();
        let before_loss = before_loss.filter(|(_, last)| sequence <= *last);
        let left = before_loss.map(|(view, _)| *view).fold(self.left, u64::max);
        if view < left {
            return Err(format!(
                "sends a {kind:?} in view {view}, sequence {sequence}, and has left it for view {left}"
            ));
        }
        self.binding
            .digests
            .insert((kind, view, sequence), digest.to_owned());
        Ok(())
    }
}

impl Votes {
    fn extend(&mut self, other: Self) {
        self.digests.extend(other.digests);
        self.signatures.extend(other.signatures);
        self.left_before_loss.extend(other.left_before_loss);
    }
}

fn view_of(identifier_header: &[u8]) -> Option<u64> {
    made_for(&IdentifierHeader::decode(identifier_header).ok()?.nonce)
}

/// The view that a Commit was made for.
pub fn counts_in(commit: &Commit) -> u64 {
    let made_for = || {
        let signed = &commit.signature.as_ref()?.msg;
        view_of(Reader::new(signed).sequence()?.read(OCTET_STRING)?)
    };
    made_for().unwrap_or(commit.view)
}

#[cfg(test)]
mod tests {
    use protos::BlockNumber;
    use protos::wire::common::Metadata;
    use protos::wire::smartbftprotos::{Prepare, Signature, SignedViewData, StateTransferResponse};

    use super::*;

    fn prepare(view: u64, digest: &str) -> Content {
        Content::Prepare(Prepare {
            view,
            seq: 7,
            digest: digest.to_owned(),
            assist: false,
        })
    }

    #[test]
    fn double_vote_and_stale_view_vote_are_reported() {
        let mut votes = OneVote::default();
        assert_eq!(votes.sent(0, &prepare(1, "a")), Ok(true));
        assert_eq!(votes.sent(0, &prepare(1, "a")), Ok(true));
        assert_eq!(votes.sent(1, &prepare(1, "b")), Ok(true));
        let error = votes.sent(0, &prepare(1, "b")).unwrap_err();
        assert!(error.contains("for a and one for b in view 1"), "{error}");
        let data = ViewData {
            next_view: 3,
            ..ViewData::default()
        };
        let data = Content::ViewData(SignedViewData {
            raw_view_data: data.encode_to_vec().into(),
            ..SignedViewData::default()
        });
        votes.sent(0, &data).unwrap();
        let error = votes.sent(0, &prepare(2, "a")).unwrap_err();
        assert!(error.contains("has left it for view 3"), "{error}");
        votes.sent(0, &prepare(3, "a")).unwrap();
    }

    #[test]
    fn lost_view_data_binds_while_it_can_count() {
        for (decided, may_vote) in [(5, false), (4, true)] {
            let mut votes = OneVote::default();
            votes.voter(0).left = 3;
            votes.lost_log(0, decided, true);
            votes.resumed(0);
            assert_eq!(votes.sent(0, &prepare(2, "a")).is_ok(), may_vote);
        }
    }

    #[test]
    fn lost_vote_binds_unless_a_state_lowers_the_target() {
        for (sequence, may_vote) in [(6, false), (5, true)] {
            let mut votes = OneVote::default();
            votes.sent(0, &prepare(1, "a")).unwrap();
            votes.lost_log(0, 6, true);
            let state = StateTransferResponse {
                view_num: 1,
                sequence,
            };
            let content = Some(Content::StateTransferResponse(state));
            votes.received(0, &Message { content }.encode_to_vec().into());
            votes.resumed(0);
            assert_eq!(votes.sent(0, &prepare(1, "b")).is_ok(), may_vote);
        }
    }

    #[test]
    fn wiped_member_is_bound_again_by_its_fetched_signature() {
        let value = Bytes::from_static(b"signed by 0");
        let mut votes = OneVote::default();
        let commit = Commit {
            signature: Some(Signature {
                value: value.clone(),
                ..Signature::default()
            }),
            ..Commit::default()
        };
        for vote in [Content::Commit(commit), prepare(1, "a"), prepare(2, "a")] {
            votes.sent(0, &vote).unwrap();
        }
        votes.lost_log(0, 6, false);
        let mut block = protos::block::next(BlockNumber(1), &[0; 32], Vec::new());
        votes.stored(0, 0, &block);
        votes.sent(0, &prepare(1, "b")).unwrap();

        let slot = Metadata {
            signatures: vec![MetadataSignature {
                signature: value,
                ..MetadataSignature::default()
            }],
            ..Metadata::default()
        };
        block.metadata.as_mut().unwrap().metadata[SLOT_SIGNATURES] = slot.encode_to_vec().into();
        votes.stored(0, 0, &block);
        let error = votes.sent(0, &prepare(3, "a")).unwrap_err();
        assert!(error.contains("must be silent"), "{error}");
        votes.resumed(0);
        votes.sent(0, &prepare(2, "b")).unwrap_err();
    }
}
