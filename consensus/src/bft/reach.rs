//! Detects lost votes from a member's own block signatures (`docs/spec/bft.md` §3.11).
//!
//! A member logs its Commit before it sends the signature. So a valid signature beyond the log proves that records are missing.

use prost::Message as _;
use protos::block::{SLOT_SIGNATURES, header_bytes, metadata};
use protos::wire::common::{Block, IdentifierHeader, MetadataSignature, OrdererBlockMetadata};
use protos::wire::smartbftprotos::ViewMetadata;

use super::records::Record;
use crate::member::{Member, MemberIdentity};

/// The range of positions that the votes in a log cover.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LogReach {
    /// The highest view and sequence of any record.
    position: (u64, u64),
    /// The highest sequence that the member may have signed. A record of a later view must not hide lost votes for later
    /// sequences.
    sequence: u64,
}

impl LogReach {
    /// Covers all signatures up to `view` and `sequence`.
    pub(super) fn through(view: u64, sequence: u64) -> Self {
        Self {
            position: (view, sequence),
            sequence,
        }
    }

    /// Computes the range of a stored log. `next` is the sequence after the ledger's last block.
    pub(super) fn from_records(records: &[Record], next: u64) -> Self {
        let mut reach = Self::default();
        for record in records {
            reach.extend(record);
            // The record may have replaced a Commit.
            let replaced = match record {
                Record::Proposed { pre_prepare, .. } => pre_prepare.seq,
                Record::NewView(view) => view.latest_sequence.saturating_add(1),
                Record::Commit(_) | Record::ViewChange { .. } => 0,
            };
            reach.sequence = reach.sequence.max(replaced).max(next);
        }
        reach
    }

    /// Adds a record that is appended to the log.
    pub(super) fn extend(&mut self, record: &Record) {
        let position = match record {
            Record::Proposed { pre_prepare, .. } => (pre_prepare.view, pre_prepare.seq),
            Record::Commit(commit) => {
                self.sequence = self.sequence.max(commit.seq);
                (commit.view, commit.seq)
            }
            Record::NewView(view) => (view.view_id, view.latest_sequence),
            // The member casts no more votes in a view that it has left.
            Record::ViewChange { next_view } => (*next_view, u64::MAX),
        };
        self.position = self.position.max(position);
    }

    /// Whether `block` has a valid signature of `own` for which the log has no record. An attacker can add an invalid
    /// signature to a copy of a block, so `verify` must check it.
    pub(super) fn lacks_vote_for(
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
        let decided = OrdererBlockMetadata::decode(slot.value.clone())
            .and_then(|signed| ViewMetadata::decode(signed.consenter_metadata))
            .unwrap_or_default();
        let sequence = decided.latest_sequence;
        if (decided.view_id, sequence) <= self.position && sequence <= self.sequence {
            return false;
        }
        let header = header_bytes(header);
        let is_own = |stored: &MetadataSignature| {
            let signer = IdentifierHeader::decode(stored.identifier_header.clone());
            signer.is_ok_and(|signer| u64::from(signer.identifier) == own.id.0) && {
                let message = [&slot.value[..], &stored.identifier_header, &header].concat();
                verify(identity, &message, &stored.signature)
            }
        };
        slot.signatures.iter().any(is_own)
    }
}

#[cfg(test)]
mod tests {
    use protos::wire::smartbftprotos::Commit;

    use super::*;
    use crate::bft::proposal::into_block;
    use crate::bft::testing::{TestKeys, config, decide, genesis};
    use crate::support::Keys as _;

    /// Whether member 3 lacks a vote for block 3, which `signers` signed in view 0.
    fn lacks_vote(reach: LogReach, signers: &[u64]) -> bool {
        let second = decide(&decide(&genesis(), "a", &[]), "b", &[]);
        let third = decide(&second, "c", signers);
        let block = into_block(&third.proposal, &third.signatures).unwrap();
        reach.lacks_vote_for(&block, &config([3]).members[0], |signer, message, signature| {
            TestKeys(3).verify(signer, message, signature)
        })
    }

    fn commit(seq: u64) -> Record {
        Record::Commit(Commit {
            seq,
            ..Commit::default()
        })
    }

    #[test]
    fn own_signature_beyond_last_record_is_a_lost_vote() {
        let reach = |seq| LogReach::from_records(&[commit(seq)], 4);
        assert!(lacks_vote(reach(2), &[1, 2, 3]));
        assert!(!lacks_vote(reach(2), &[1, 2, 4]));
        assert!(!lacks_vote(reach(3), &[1, 2, 3]));
        assert!(lacks_vote(LogReach::from_records(&[], 4), &[1, 2, 3]));
    }

    #[test]
    fn view_change_covers_only_sequences_known_to_the_ledger() {
        let left = [Record::ViewChange { next_view: 5 }];
        assert!(!lacks_vote(LogReach::from_records(&left, 3), &[1, 2, 3]));
        assert!(lacks_vote(LogReach::from_records(&left, 1), &[1, 2, 3]));
    }
}
