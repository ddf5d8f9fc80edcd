//! A member votes for one proposal per view and sequence, even across crashes, and never in a view that it has left. A
//! member that is able to detect that it has lost votes does not vote until its non-voting period ends.
//!
//! When members finish a proposal in a new view, their Commits carry the proposal's original view but count as votes in
//! the new view, as their nonces indicate. Source: `docs/spec/bft.md` §3.5, §3.8, §3.11.

use std::collections::BTreeMap;

use bytes::Bytes;
use configtx::bft::signed_view;
use consensus::bft::records::Record;
use prost::Message as _;
use protos::block::{SLOT_SIGNATURES, metadata};
use protos::der::{OCTET_STRING, Reader};
use protos::wire::common::{Block, IdentifierHeader, MetadataSignature, OrdererBlockMetadata};
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Commit, ViewData, ViewMetadata};

use crate::invariants::Violation;

/// The votes of the honest members.
#[derive(Debug, Default)]
pub struct OneVote(BTreeMap<usize, Voter>);

#[derive(Debug, Default)]
struct Voter {
    /// The votes that the member must not contradict.
    binding: Votes,
    /// The votes cast before a data loss. They become binding again when the member's non-voting period ends.
    forgotten: Votes,
    /// The lowest view that the member may still vote in.
    left: u64,
    /// The highest sequence of a last decision in the member's view data.
    left_after: u64,
    /// The log shows that data was lost.
    is_log_lost: bool,
    /// The member has seen a forgotten signature in this run.
    has_seen_signature: bool,
    /// The digest and view of the newest Commit logged since the loss, if that Commit finishes a proposal from an
    /// earlier view.
    logged: Option<(String, u64)>,
    /// The last sequence that the log shows as decided.
    decided: u64,
    /// The member has restarted or signed since its log reached `decided`, so it may have dropped a Commit for the next sequence.
    may_have_dropped: bool,
    /// The lowest sequence that a correct member has reported to this run.
    lowest_state: Option<u64>,
    /// Another faulty member has reported its state to this run.
    has_faulty_state: bool,
}

#[derive(Debug, Default)]
struct Votes {
    /// Digests by kind, view and sequence.
    digests: BTreeMap<(Kind, u64, u64), String>,
    /// The digest and the view of each block signature.
    signatures: BTreeMap<Bytes, (String, u64)>,
    /// One entry per log loss: the lowest view in which the member could still vote, and the last sequence to which that
    /// bound applies.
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
                .map(|data| voter.leave(data))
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
    /// The node cannot know which views it had left, and may resume voting in the other members' view. It must not do
    /// so while its earlier view data can still be counted, that is, until the others are more than one decision ahead
    /// of that view data.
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

    /// Records that `node` has started without the records of a log that it had found to be incomplete. The view data
    /// that it sent before it detected the loss is now [lost](Self::lost_log) too.
    pub fn discarded_log(&mut self, node: usize) {
        let voter = self.voter(node);
        let bound = (std::mem::take(&mut voter.left), voter.left_after + 2);
        voter.binding.left_before_loss.push(bound);
    }

    /// Records that `node` has stored a block while it was committed to `view`.
    pub fn stored(&mut self, node: usize, view: u64, block: &Block) {
        let voter = self.voter(node);
        if voter.forgotten.signatures.is_empty() {
            return;
        }
        let slot = metadata(block, SLOT_SIGNATURES).unwrap_or_default();
        let signatures = slot.signatures;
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
        let is_next = sequence_of(slot.value) == Some(voter.decided + 1);
        let is_abandoned = is_next
            && voter.may_have_dropped
            && view > *signed_for
            && signatures.iter().any(names_other_view);
        if is_replaced || is_abandoned {
            forgotten.remove(&own.signature);
        } else {
            voter.has_seen_signature = true;
        }
    }

    /// Records a log write of a member that has lost data.
    pub fn logged(&mut self, node: usize, record: &Record) {
        let voter = self.voter(node);
        let decided = match record {
            Record::Proposed { pre_prepare, .. } => pre_prepare.seq.saturating_sub(1),
            Record::Commit(commit) => commit.seq.saturating_sub(1),
            Record::NewView(started) => started.latest_sequence,
            Record::ViewChange { .. } => return,
        };
        if decided > voter.decided {
            (voter.decided, voter.may_have_dropped) = (decided, false);
        }
        if let Record::Commit(commit) = record {
            let view = counts_in(commit);
            voter.logged = (view > commit.view).then(|| (commit.digest.clone(), view));
            voter.may_have_dropped = true;
        }
    }

    /// Records the sequence in a state response sent to a non-voting member.
    pub fn received_state(&mut self, node: usize, sequence: u64, is_sender_faulty: bool) {
        let voter = self.voter(node);
        if is_sender_faulty {
            voter.has_faulty_state = true;
        } else {
            voter.lowest_state = Some(voter.lowest_state.map_or(sequence, |lowest| lowest.min(sequence)));
        }
    }

    /// Records a restart. The node then checks only the blocks in its duplicate window for forgotten signatures.
    pub fn restarted(&mut self, node: usize) {
        let voter = self.voter(node);
        (voter.has_seen_signature, voter.may_have_dropped) = (false, true);
        (voter.lowest_state, voter.has_faulty_state) = (None, false);
    }

    /// Records the end of a non-voting period, which makes the earlier votes binding again. A response from another
    /// faulty member can lower the target to the state of the slowest correct member; the votes above that target then
    /// remain forgotten.
    pub fn resumed(&mut self, node: usize) {
        let voter = self.voter(node);
        let mut earlier = std::mem::take(&mut voter.forgotten);
        if let Some(lowest) = voter.lowest_state.filter(|_| voter.has_faulty_state) {
            earlier
                .digests
                .retain(|(_, _, sequence), _| *sequence <= lowest + 1);
        }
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
    fn leave(&mut self, data: ViewData) {
        let last = ViewMetadata::decode(data.last_decision.unwrap_or_default().metadata);
        self.left = self.left.max(data.next_view);
        self.left_after = self.left_after.max(last.unwrap_or_default().latest_sequence);
    }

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

fn sequence_of(signed_metadata: Bytes) -> Option<u64> {
    let signed = OrdererBlockMetadata::decode(signed_metadata).ok()?;
    Some(
        ViewMetadata::decode(signed.consenter_metadata)
            .ok()?
            .latest_sequence,
    )
}

fn view_of(identifier_header: &[u8]) -> Option<u64> {
    signed_view(&IdentifierHeader::decode(identifier_header).ok()?.nonce)
}

/// Returns the view for which a Commit was created.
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
    use protos::wire::smartbftprotos::{Prepare, Proposal, Signature, SignedViewData};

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
    fn view_data_of_a_discarded_log_binds_while_it_can_count() {
        for (decided, may_vote) in [(5, false), (4, true)] {
            let mut votes = OneVote::default();
            votes.voter(0).leave(ViewData {
                next_view: 3,
                last_decision: Some(Proposal {
                    metadata: after(decided).encode_to_vec().into(),
                    ..Proposal::default()
                }),
                ..ViewData::default()
            });
            votes.discarded_log(0);
            assert_eq!(votes.sent(0, &prepare(2, "a")).is_ok(), may_vote);
        }
    }

    #[test]
    fn lost_vote_binds_unless_a_faulty_member_lowers_the_target() {
        for (slowest, has_faulty_state, may_vote) in [(6, true, false), (5, false, false), (5, true, true)] {
            let mut votes = OneVote::default();
            votes.sent(0, &prepare(1, "a")).unwrap();
            votes.lost_log(0, 6, true);
            votes.received_state(0, slowest, false);
            votes.received_state(0, 6, has_faulty_state);
            votes.resumed(0);
            assert_eq!(votes.sent(0, &prepare(1, "b")).is_ok(), may_vote);
        }
    }

    const SIGNATURE: Bytes = Bytes::from_static(b"signed by 0");

    /// A Commit with `SIGNATURE` for view 0.
    fn commit() -> Content {
        Content::Commit(Commit {
            signature: Some(Signature {
                value: SIGNATURE,
                ..Signature::default()
            }),
            ..Commit::default()
        })
    }

    fn after(latest_sequence: u64) -> ViewMetadata {
        ViewMetadata {
            latest_sequence,
            ..ViewMetadata::default()
        }
    }

    /// Builds a block with one signature that does not encode a view.
    fn block(sequence: u64, signature: Bytes) -> Block {
        let signed = OrdererBlockMetadata {
            consenter_metadata: after(sequence).encode_to_vec().into(),
            ..OrdererBlockMetadata::default()
        };
        let slot = Metadata {
            value: signed.encode_to_vec().into(),
            signatures: vec![MetadataSignature {
                signature,
                ..MetadataSignature::default()
            }],
        };
        let mut block = protos::block::next(BlockNumber(sequence), &[0; 32], Vec::new());
        block.metadata.as_mut().unwrap().metadata[SLOT_SIGNATURES] = slot.encode_to_vec().into();
        block
    }

    /// Returns a checker with a wiped member that left view 0 before its first decision and has since restarted.
    fn restarted_in_view_1() -> OneVote {
        let mut votes = OneVote::default();
        votes.sent(0, &commit()).unwrap();
        votes.lost_log(0, 6, false);
        votes.logged(0, &Record::NewView(after(0)));
        votes.logged(0, &Record::ViewChange { next_view: 0 });
        votes.restarted(0);
        votes
    }

    #[test]
    fn abandoned_signature_is_excused_only_at_the_next_sequence() {
        for (sequence, may_vote) in [(1, true), (2, false)] {
            let mut votes = restarted_in_view_1();
            votes.stored(0, 1, &block(sequence, SIGNATURE));
            assert_eq!(votes.sent(0, &prepare(1, "a")).is_ok(), may_vote);
        }
    }

    #[test]
    fn view_left_at_an_earlier_sequence_excuses_no_signature() {
        let mut votes = restarted_in_view_1();
        votes.logged(0, &Record::NewView(after(2)));
        votes.stored(0, 1, &block(3, SIGNATURE));
        let error = votes.sent(0, &prepare(1, "a")).unwrap_err();
        assert!(error.contains("must be silent"), "{error}");
    }

    #[test]
    fn wiped_member_is_bound_again_by_its_fetched_signature() {
        let mut votes = OneVote::default();
        for vote in [commit(), prepare(1, "a"), prepare(2, "a")] {
            votes.sent(0, &vote).unwrap();
        }
        votes.lost_log(0, 6, false);
        votes.stored(0, 0, &block(1, Bytes::from_static(b"signed by 1")));
        votes.sent(0, &prepare(1, "b")).unwrap();

        votes.stored(0, 0, &block(2, SIGNATURE));
        let error = votes.sent(0, &prepare(3, "a")).unwrap_err();
        assert!(error.contains("must be silent"), "{error}");
        votes.resumed(0);
        votes.sent(0, &prepare(2, "b")).unwrap_err();
    }
}
