//! Detects lost votes from a member's own block signatures (`docs/spec/bft.md` §3.11).
//!
//! A member logs its Commit before it sends the signature. So a valid signature that the log cannot account for proves that
//! records are missing. Positions alone are not enough: a member with a new disk may reach the same position again.

use prost::Message as _;
use protos::block::{SLOT_SIGNATURES, header_bytes, metadata};
use protos::wire::common::{Block, IdentifierHeader, MetadataSignature, OrdererBlockMetadata};
use protos::wire::smartbftprotos::{Signature, ViewMetadata};

use super::records::Record;
use super::signature::{from_stored, signed_view, signs_same_block};
use crate::member::{Member, MemberIdentity};

/// The block signatures that a log accounts for.
#[derive(Clone, Debug, Default)]
pub(super) struct LogReach {
    /// The highest view that the member may have voted in.
    view: u64,
    /// The last sequence that the log shows as decided. The Commits up to this sequence may have been compacted.
    decided: u64,
    /// The signature of the newest Commit.
    newest: Option<Signature>,
    /// Commits for the next sequence in lower views may have been dropped, because those views decided nothing.
    dropped_below: u64,
}

impl LogReach {
    /// Covers all signatures up to `view` and `sequence`.
    pub(super) fn through(view: u64, sequence: u64) -> Self {
        Self {
            view,
            decided: sequence,
            ..Self::default()
        }
    }

    /// Determines which signatures a stored log accounts for. `last` is the sequence of the ledger's last block.
    pub(super) fn from_records(records: &[Record], last: u64) -> Self {
        let mut reach = Self::default();
        for record in records {
            reach.extend(record);
            let has_left = matches!(record, Record::ViewChange { next_view } if *next_view == reach.view);
            reach.dropped_below = reach
                .dropped_below
                .max(reach.view.saturating_add(has_left.into()));
        }
        // A stored log can be compacted to a `ViewChange` record, which names no sequence.
        let is_view_change = |record| matches!(record, &Record::ViewChange { .. });
        if !records.is_empty() && records.iter().all(is_view_change) {
            reach.decided = last;
        }
        reach
    }

    /// Adds a record that is appended to the log.
    pub(super) fn extend(&mut self, record: &Record) {
        let (view, decided) = match record {
            Record::Proposed { pre_prepare, .. } => (pre_prepare.view, pre_prepare.seq.saturating_sub(1)),
            Record::Commit(commit) => (commit.view, commit.seq.saturating_sub(1)),
            Record::NewView(view) => (view.view_id, view.latest_sequence),
            Record::ViewChange { next_view: left } => (*left, 0),
        };
        self.view = self.view.max(view);
        if decided > self.decided {
            (self.decided, self.dropped_below) = (decided, 0);
        }
        if let Record::Commit(commit) = record {
            self.newest.clone_from(&commit.signature);
            let signed_for = commit.signature.as_ref().and_then(signed_view);
            self.dropped_below = self.dropped_below.max(signed_for.unwrap_or(commit.view));
        }
    }

    /// Returns whether `block` carries a valid signature by `own` that the log cannot account for. An attacker can add
    /// an invalid signature to a copy of a block, so `verify` must check the signature.
    pub(super) fn is_missing_vote_for(
        &self,
        block: &Block,
        own: &Member,
        verify: impl Fn(&MemberIdentity, &[u8], &[u8]) -> bool,
    ) -> bool {
        let (Some(identity), Some(header), Ok(slot)) =
            (&own.identity, &block.header, metadata(block, SLOT_SIGNATURES))
        else {
            return false;
        };
        let proposed = OrdererBlockMetadata::decode(slot.value.clone())
            .and_then(|signed| ViewMetadata::decode(signed.consenter_metadata))
            .unwrap_or_default();
        if proposed.view_id <= self.view && proposed.latest_sequence <= self.decided {
            return false;
        }
        let header = header_bytes(header).into();
        let is_next = proposed.latest_sequence == self.decided.saturating_add(1);
        let is_logged = |stored: &MetadataSignature| {
            from_stored(stored.clone(), &header, &slot.value)
                .is_some_and(|signature| self.covers_next(&signature, proposed.view_id, &slot.signatures))
        };
        slot.signatures.iter().any(|stored| {
            let is_own = signer(stored).is_some_and(|signer| u64::from(signer.identifier) == own.id.0);
            is_own && !(is_next && is_logged(stored)) && {
                let message = [&slot.value[..], &stored.identifier_header, &header].concat();
                verify(identity, &message, &stored.signature)
            }
        })
    }

    /// Returns whether the log accounts for a signature for the sequence after `decided`. `all` contains every
    /// signature on that block.
    fn covers_next(&self, signature: &Signature, proposed_in: u64, all: &[MetadataSignature]) -> bool {
        let view = signed_view(signature).unwrap_or(proposed_in);
        // A member that finishes a proposal in a later view signs it again, and keeps only that Commit. A stored log can show that
        // twice in one view.
        let is_kept = self.newest.as_ref().is_some_and(|newest| {
            let is_finishing = signed_view(newest).is_some_and(|later| later > proposed_in && later >= view);
            newest.msg == signature.msg || is_finishing && signs_same_block(newest, signature)
        });
        // If a quorum has signed for this view, no correct member has released its lock (§8, invariant 4).
        let names_view = |stored| {
            signer(stored).is_some_and(|signer| configtx::bft::signed_view(&signer.nonce) == Some(view))
        };
        is_kept || view < self.dropped_below && !all.iter().all(names_view)
    }
}

fn signer(stored: &MetadataSignature) -> Option<IdentifierHeader> {
    IdentifierHeader::decode(stored.identifier_header.clone()).ok()
}

#[cfg(test)]
mod tests {
    use configtx::bft::nonce;
    use protos::ConsenterId;
    use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, Proposal};

    use super::*;
    use crate::bft::proposal::into_block;
    use crate::bft::signature::sign_block;
    use crate::bft::testing::{TestKeys, config, decide, genesis, sign};
    use crate::support::Keys as _;

    const OWN: u64 = 3;

    /// A proposal for sequence 3 in view 0.
    fn proposal(request: &'static str) -> Proposal {
        let second = decide(&decide(&genesis(), "a", &[]), "b", &[]);
        decide(&second, request, &[]).proposal
    }

    fn signature(id: u64, request: &'static str, view: u64, unique: u64) -> Signature {
        let nonce = nonce(view, unique);
        sign_block(&proposal(request), ConsenterId(id), nonce, &TestKeys(id)).unwrap()
    }

    /// The signatures of a quorum for proposal "c" in view 0.
    fn quorum() -> [Signature; 3] {
        [1, 2, OWN].map(|id| signature(id, "c", 0, 0))
    }

    fn is_missing_vote(records: &[Record], last: u64, signatures: &[Signature]) -> bool {
        is_beyond(&LogReach::from_records(records, last), signatures)
    }

    fn is_beyond(reach: &LogReach, signatures: &[Signature]) -> bool {
        let block = into_block(&proposal("c"), signatures).unwrap();
        let verify = |signer: &MemberIdentity, message: &[u8], signature: &[u8]| {
            TestKeys(OWN).verify(signer, message, signature)
        };
        reach.is_missing_vote_for(&block, &config([OWN]).members[0], verify)
    }

    fn proposed(seq: u64) -> Record {
        Record::Proposed {
            pre_prepare: PrePrepare {
                seq,
                ..PrePrepare::default()
            },
            prepare: Prepare::default(),
        }
    }

    fn commit(request: &'static str, view: u64, unique: u64) -> Record {
        Record::Commit(Commit {
            seq: 3,
            signature: Some(signature(OWN, request, view, unique)),
            ..Commit::default()
        })
    }

    fn new_view(view_id: u64, latest_sequence: u64) -> Record {
        Record::NewView(ViewMetadata {
            view_id,
            latest_sequence,
            ..ViewMetadata::default()
        })
    }

    const LEFT: Record = Record::ViewChange { next_view: 0 };

    #[test]
    fn own_signature_without_its_commit_is_a_lost_vote() {
        let logs = [
            vec![],
            vec![proposed(2)],
            vec![proposed(3)],
            vec![proposed(3), commit("other", 0, 0)],
            vec![proposed(3), commit("c", 0, 1)],
            vec![proposed(3), LEFT, commit("other", 1, 0)],
            vec![new_view(0, 2)],
            vec![new_view(5, 2)],
            vec![new_view(0, 2), LEFT],
            vec![new_view(0, 0), LEFT],
        ];
        // The ledger already has the block if the member crashed before it recorded the loss.
        for (records, last) in logs.iter().flat_map(|records| [(records, 2), (records, 3)]) {
            assert!(is_missing_vote(records, last, &quorum()), "{records:?}");
            assert!(!is_missing_vote(records, last, &quorum()[..2]), "{records:?}");
        }
    }

    #[test]
    fn logged_or_compacted_commit_is_not_a_lost_vote() {
        let logs = [
            vec![proposed(3), commit("c", 0, 0)],
            vec![proposed(3), commit("c", 0, 0), LEFT],
            vec![proposed(3), commit("c", 1, 1), LEFT],
            vec![proposed(4)],
            vec![new_view(1, 3)],
        ];
        for records in logs {
            assert!(!is_missing_vote(&records, 2, &quorum()), "{records:?}");
        }
    }

    #[test]
    fn abandoned_signature_in_a_later_decision_is_not_a_lost_vote() {
        for other in [signature(1, "c", 2, 0), sign(&proposal("c"), 1)] {
            let signatures = [other, signature(OWN, "c", 0, 0)];
            assert!(!is_missing_vote(&[new_view(1, 2)], 2, &signatures));
            assert!(!is_missing_vote(&[new_view(0, 2), LEFT], 2, &signatures));
            assert!(is_missing_vote(&[new_view(0, 2)], 2, &signatures));
            assert!(is_missing_vote(&[new_view(1, 1)], 2, &signatures));
        }
    }

    #[test]
    fn view_left_at_an_earlier_sequence_hides_no_signature() {
        let mut reach = LogReach::from_records(&[new_view(0, 0), LEFT], 0);
        reach.extend(&new_view(0, 2));
        assert!(is_beyond(
            &reach,
            &[sign(&proposal("c"), 1), signature(OWN, "c", 0, 0)]
        ));
    }

    #[test]
    fn proposal_finished_twice_in_one_view_is_not_a_lost_vote() {
        let records = [proposed(3), commit("c", 1, 1), LEFT];
        let signed_for = |view| [1, 2, OWN].map(|id| signature(id, "c", view, 0));
        assert!(!is_missing_vote(&records, 2, &signed_for(1)));
        assert!(is_missing_vote(&records, 2, &signed_for(2)));
    }

    #[test]
    fn lone_view_change_covers_the_sequences_in_the_ledger() {
        assert!(!is_missing_vote(&[LEFT], 3, &quorum()));
        assert!(is_missing_vote(&[LEFT], 2, &quorum()));
    }
}
