use std::assert_matches;

use bytes::Bytes;
use configtx::consensus_metadata::BFT;
use protos::BlockNumber;
use protos::block::{self, SLOT_SIGNATURES};
use protos::der::{self, OCTET_STRING, SEQUENCE};
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, Signature, ViewMetadata};

use super::{Ledger, assert_refused};
use crate::bft::proposal::{self, into_block};
use crate::bft::testing::{decide, genesis};
use crate::bft::{Decision, Record};
use crate::fabric::{Files, Refusal, bft_files};
use crate::wal::{Identity, LogState};

fn decision(sequence: u64) -> Decision {
    (0..sequence).fold(genesis(), |last, _| decide(&last, "request", &[1, 2, 3]))
}

/// Ends at sequence 2 of view 0.
fn ledger() -> Ledger {
    let newest = into_block(&decision(2).proposal, &decision(2).signatures).unwrap();
    Ledger::new(BFT, newest, Bytes::new(), &[1, 2, 3, 4])
}

fn digest(sequence: u64) -> String {
    proposal::digest(&decision(sequence).proposal)
}

fn proposed(seq: u64, voted_in: u64) -> Record {
    Record::Proposed {
        pre_prepare: PrePrepare {
            seq,
            proposal: Some(decision(seq).proposal),
            ..PrePrepare::default()
        },
        prepare: Prepare {
            view: voted_in,
            seq,
            digest: digest(seq),
            assist: false,
        },
    }
}

fn commit(seq: u64) -> Record {
    Record::Commit(Commit {
        seq,
        digest: digest(seq),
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

fn left(next_view: u64) -> Record {
    Record::ViewChange { next_view }
}

/// A follower's log is imported without checks.
fn log(records: &[Record]) -> LogState {
    Ledger { own: 9, ..ledger() }
        .import(&bft_files::write(records))
        .unwrap()
}

#[test]
fn last_records_restore_the_state_in_repeated_round_trips() {
    for (records, expected) in [
        (
            vec![proposed(2, 0), commit(2)],
            vec![new_view(0, 2), new_view(0, 1)],
        ),
        (
            vec![proposed(2, 0), commit(2), proposed(3, 0)],
            vec![proposed(3, 0)],
        ),
        (
            vec![new_view(0, 2), proposed(3, 0), commit(3)],
            vec![proposed(3, 0), commit(3)],
        ),
        (
            vec![proposed(2, 0), commit(2), left(0), left(1)],
            vec![new_view(0, 2), left(1)],
        ),
        (
            vec![proposed(3, 0), left(0), new_view(1, 2)],
            vec![new_view(1, 2)],
        ),
    ] {
        let mut files = bft_files::write(&records);
        for _ in 0..2 {
            files = ledger().export(&ledger().import(&files).unwrap()).unwrap();
            assert_eq!(bft_files::read(&files).unwrap().unwrap(), expected);
        }
    }
}

#[test]
fn undecided_proposal_during_a_view_change_is_refused_both_ways() {
    let earlier_vote = Record::Proposed {
        pre_prepare: PrePrepare::default(),
        prepare: Prepare::default(),
    };
    for records in [
        vec![proposed(3, 0), left(0)],
        vec![proposed(3, 0), commit(3), left(0)],
        vec![left(0), proposed(3, 1)],
        vec![earlier_vote, proposed(3, 0)],
    ] {
        assert_refused!(ledger().import(&bft_files::write(&records)), Refusal::ViewChange);
        assert_refused!(ledger().export(&log(&records)), Refusal::ViewChange);
    }
}

#[test]
fn log_beyond_the_next_sequence_is_refused_both_ways() {
    for records in [[proposed(4, 0)], [new_view(1, 3)]] {
        assert_refused!(
            ledger().import(&bft_files::write(&records)),
            Refusal::AheadOfLedger
        );
        assert_refused!(ledger().export(&log(&records)), Refusal::AheadOfLedger);
    }
}

#[test]
fn member_without_its_votes_is_refused_both_ways() {
    assert_refused!(ledger().import(&Files::new()), Refusal::NoLog);
    assert_refused!(ledger().export(&LogState::default()), Refusal::NotVoting);
    let mut copy = log(&[new_view(0, 2)]);
    copy.identity = copy.identity.and_then(Identity::copied);
    assert_refused!(ledger().export(&copy), Refusal::Lost(_));
}

/// `OrdererBlockMetadata.commit_view` with view 0, which version 2 of the protocol writes too.
const COMMIT_VIEW: &[u8] = &[0x18, 0];

#[test]
fn consenter_whose_last_block_has_a_commit_view_is_refused() {
    let mut ledger = ledger();
    let slot = block::metadata(&ledger.newest, SLOT_SIGNATURES).unwrap();
    let value = [&slot.value, COMMIT_VIEW].concat().into();
    block::set_signatures(&mut ledger.newest, BlockNumber::GENESIS, value, slot.signatures);
    let files = bft_files::write(&[proposed(2, 0), commit(2)]);
    assert_matches!(ledger.import(&files), Err(Refusal::OtherProtocol));
    let follower = Ledger { own: 9, ..ledger };
    assert_matches!(follower.import(&files), Ok(_));
}

#[test]
fn consenter_whose_undecided_vote_has_a_commit_view_is_refused() {
    let parts = [&b"signer"[..], b"header", COMMIT_VIEW].map(|part| der::encode(OCTET_STRING, &[part]));
    let signature = Signature {
        msg: der::encode(SEQUENCE, &[&parts.concat()]).into(),
        ..Signature::default()
    };
    let vote = Record::Commit(Commit {
        seq: 3,
        digest: digest(3),
        signature: Some(signature),
        ..Commit::default()
    });
    let files = bft_files::write(&[proposed(3, 0), vote]);
    assert_matches!(ledger().import(&files), Err(Refusal::OtherProtocol));
}
