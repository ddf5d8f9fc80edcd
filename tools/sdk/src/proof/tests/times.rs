//! Builds proofs with timed statements (`docs/spec/time.md` §4).

use std::time::{SystemTime, UNIX_EPOCH};

use fakeorderer::SignedChain;
use node_api::statement::Statement;
use protos::BlockTime;

use super::cases::{consenter, from_later_config, hello, raft, stated, with};
use super::genesis;
use crate::proof::configs::VerifiedConfig;
use crate::proof::format::{ProofFile, Signature};
use crate::proof::verification::statement;
use crate::proof::{ProofError, verify};

const NOON: u64 = 1_800_014_400_123;

pub(super) fn millis(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis()
        .try_into()
        .unwrap()
}

/// Consenters 1, 2 and so on state these times.
fn timed(chain: &SignedChain, times: &[u64]) -> ProofFile {
    with_times(stated(chain, &[]), times)
}

fn with_times(mut file: ProofFile, times: &[u64]) -> ProofFile {
    let last = VerifiedConfig::trusted(file.configs.last().unwrap()).unwrap();
    let untimed = statement(&file, &genesis(&file), &last);
    let signatures = (1..).map(consenter).zip(times).map(|(signer, millis)| {
        let time = BlockTime::from_millis(*millis);
        let message = Statement { time, ..untimed }.signed_bytes(signer.serialized());
        Signature {
            signer: signer.serialized().clone(),
            value: signer.sign(&message).into(),
            time: *millis,
        }
    });
    file.statements = signatures.collect();
    file
}

fn bft() -> SignedChain {
    with(raft(1).bft_from_genesis(), hello())
}

pub(super) fn valid() -> Vec<(&'static str, ProofFile)> {
    let (raft, pair) = (with(raft(1), hello()), [NOON - 1, NOON]);
    vec![
        ("time-bft", timed(&bft(), &pair)),
        ("time-backdated-by-one", timed(&bft(), &[1, NOON])),
        (
            "time-postponed-by-one",
            timed(&bft(), &[2 * NOON, NOON, NOON - 1]),
        ),
        ("time-raft", timed(&raft, &[NOON])),
        ("time-before-migration", timed(&raft.migrated(), &pair)),
        (
            "time-later-config",
            from_later_config(timed(&bft().with_updates(1), &pair)),
        ),
    ]
}

/// Returns each forgery with a part of the expected error.
pub(super) fn forged() -> Vec<(&'static str, ProofFile, &'static str)> {
    let (mut changed, mut removed) = (timed(&bft(), &[NOON; 2]), timed(&bft(), &[NOON; 2]));
    changed.statements[1].time -= 1;
    for statement in &mut removed.statements {
        statement.time = 0;
    }
    vec![
        ("time-changed", changed, "a signature of the statement"),
        ("time-removed", removed, "a signature of the statement"),
        ("time-of-one-member", timed(&bft(), &[1]), "1 of the 2"),
    ]
}

#[test]
fn one_member_cannot_move_the_time_of_a_proof() {
    for (index, (name, file)) in valid().into_iter().enumerate() {
        let proven = verify(&file.to_bytes(), &genesis(&file)).expect(name);
        assert_eq!(proven.ordered_no_later_than.map(millis), Some(NOON), "{name}");
        assert_eq!(proven.is_time_bft, index < 3, "{name}");
    }
}

#[test]
fn timed_statement_beside_an_untimed_one_is_malformed() {
    let file = timed(&bft(), &[1, 0]);
    assert_eq!(
        verify(&file.to_bytes(), &genesis(&file)),
        Err(ProofError::Malformed)
    );
}

/// One Raft key can give the migration's config any number, and so place it before a Raft block.
#[test]
fn time_under_a_config_that_one_key_has_signed_is_not_bft() {
    let mut file = stated(&with(raft(1).migrated(), hello()), &[]);
    (file.block, file.entry) = (2, hello());
    let file = with_times(file, &[NOON; 2]);
    let proven = verify(&file.to_bytes(), &genesis(&file)).unwrap();
    assert!(proven.is_bft && !proven.is_time_bft);
}

#[test]
fn requiring_bft_removes_a_time_that_one_orderer_may_have_chosen() {
    for (chain, expected) in [(bft(), Some(NOON)), (with(raft(1), hello()).migrated(), None)] {
        let file = timed(&chain, &[NOON; 2]);
        let proven = verify(&file.to_bytes(), &genesis(&file)).unwrap();
        assert_eq!(
            proven.require_bft().unwrap().ordered_no_later_than.map(millis),
            expected
        );
    }
}
