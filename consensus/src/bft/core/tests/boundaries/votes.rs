//! The vote buffers (`docs/spec/bft.md` §3.5, §3.6, and invariant 8 of §8).

use crate::bft::Limits;
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, Proposal, Signature};

use super::ConsenterId;
use crate::bft::core::votes::{Position, Votes};

const SENDER: ConsenterId = ConsenterId(3);

fn at(view: u64, sequence: u64) -> Position {
    Position::new(view, sequence)
}

fn proposal(view: u64, seq: u64, bytes: usize) -> PrePrepare {
    let proposal = Proposal {
        payload: vec![0; bytes].into(),
        ..Proposal::default()
    };
    PrePrepare {
        view,
        seq,
        proposal: Some(proposal),
        ..PrePrepare::default()
    }
}

fn prepare(view: u64, seq: u64, digest: &str) -> Prepare {
    Prepare {
        view,
        seq,
        digest: digest.to_owned(),
        assist: false,
    }
}

fn commit(view: u64, seq: u64, digest: &str) -> Commit {
    Commit {
        view,
        seq,
        digest: digest.to_owned(),
        signature: Some(Signature::default()),
        assist: false,
    }
}

/// Offers proposals of these sizes for sequences 1, 2, ..., and counts the buffered ones.
fn buffered(sizes: &[usize], bytes_max: usize) -> usize {
    let mut votes = Votes::new(&Limits::default());
    for (sequence, bytes) in (1..).zip(sizes) {
        votes.add_proposal(proposal(0, sequence, *bytes), *bytes, bytes_max);
    }
    let sequences = 1..=sizes.len() as u64;
    sequences
        .filter_map(|one| votes.take_proposal(at(0, one)))
        .count()
}

#[test]
fn proposals_of_a_view_are_bounded_in_count_and_bytes() {
    assert_eq!(buffered(&[1; 20], 100), 16);
    assert_eq!(buffered(&[50, 50], 100), 2);
    assert_eq!(buffered(&[50, 51], 100), 1);
    assert_eq!(buffered(&[101, 1], 100), 1, "the first proposal always fits");
}

#[test]
fn only_first_proposal_of_a_position_is_buffered() {
    let mut votes = Votes::new(&Limits::default());
    for message in [proposal(0, 1, 1), proposal(0, 1, 2), proposal(1, 1, 3)] {
        votes.add_proposal(message, 1, 100);
    }
    assert_eq!(votes.take_proposal(at(0, 1)), Some(proposal(0, 1, 1)));
    assert_eq!(votes.take_proposal(at(0, 1)), None);
    assert_eq!(votes.take_proposal(at(1, 1)), Some(proposal(1, 1, 3)));
}

#[test]
fn full_buffer_keeps_oldest_votes_and_the_newest() {
    let mut votes = Votes::new(&Limits::default());
    for sequence in 1..=20 {
        assert!(votes.add_prepare(SENDER, prepare(0, sequence, "a")));
    }
    let kept = (1..=20).filter(|sequence| votes.has_prepare(SENDER, at(0, *sequence)));
    assert!(kept.eq((1..=15).chain([20])));
}

#[test]
fn only_first_vote_of_a_sender_counts() {
    let mut votes = Votes::new(&Limits::default());
    for (digest, is_first) in [("a", true), ("b", false)] {
        assert_eq!(votes.add_prepare(SENDER, prepare(0, 1, digest)), is_first);
        assert_eq!(votes.add_commit(SENDER, commit(0, 1, digest), 0), is_first);
    }
    for (digest, count) in [("a", 1), ("b", 0)] {
        assert_eq!(votes.prepared((at(0, 1), 0), digest), count);
        assert_eq!(
            votes.committed((at(0, 1), 0), digest, 2, |_, _| true).len(),
            count
        );
    }
}

#[test]
fn commit_counts_only_for_its_position_and_view() {
    let mut votes = Votes::new(&Limits::default());
    votes.add_commit(SENDER, commit(0, 1, "a"), 2);
    for (position, for_view, counts) in [(at(0, 1), 2, true), (at(0, 1), 1, false), (at(0, 2), 2, false)] {
        assert_eq!(votes.has_commit(SENDER, position, for_view), counts);
        assert_eq!(votes.prepared((position, for_view), "a"), usize::from(counts));
        let signatures = votes.committed((position, for_view), "a", 2, |_, _| true);
        assert_eq!(signatures.len(), usize::from(counts));
    }
    assert_eq!(votes.prepared((at(0, 1), 2), "b"), 0);
}

#[test]
fn commit_in_view_of_its_proposal_is_no_prepare() {
    let mut votes = Votes::new(&Limits::default());
    votes.add_commit(SENDER, commit(0, 1, "a"), 0);
    assert_eq!(votes.prepared((at(0, 1), 0), "a"), 0);
}

#[test]
fn newest_commit_shows_the_progress_of_its_sender() {
    let mut votes = Votes::new(&Limits::default());
    for sender in [1, 3] {
        votes.add_commit(ConsenterId(sender), commit(2, 5, "a"), 2);
    }
    let ahead = [at(2, 5), at(2, 4), at(1, 5), at(2, 6), at(3, 5)].map(|own| votes.ahead_of(own));
    assert_eq!(ahead, [0, 2, 2, 0, 0]);
    assert_eq!(
        [4, 5, 6].map(|sequence| votes.committed_from(sequence)),
        [2, 2, 0]
    );
}

/// Buffers a proposal, a Prepare and a Commit at each position, and returns which of them remain after `prune`.
fn remaining<const N: usize>(positions: [Position; N], prune: impl Fn(&mut Votes)) -> [[bool; 3]; N] {
    let mut votes = Votes::new(&Limits::default());
    for Position { view, sequence } in positions {
        votes.add_proposal(proposal(view, sequence, 1), 1, 100);
        votes.add_prepare(SENDER, prepare(view, sequence, "a"));
        votes.add_commit(SENDER, commit(view, sequence, "a"), view);
    }
    prune(&mut votes);
    positions.map(|position| {
        [
            votes.take_proposal(position).is_some(),
            votes.has_prepare(SENDER, position),
            votes.has_commit(SENDER, position, position.view),
        ]
    })
}

#[test]
fn decision_drops_messages_up_to_its_sequence() {
    let kept = remaining([at(0, 1), at(0, 2), at(0, 3)], |votes| votes.prune(2));
    assert_eq!(kept, [[false; 3], [false; 3], [true; 3]]);
}

/// A proposal that a later view finishes keeps its own view in its Commits.
#[test]
fn view_change_keeps_only_commits_of_earlier_views() {
    let kept = remaining([at(0, 1), at(1, 1)], |votes| votes.prune_views(1));
    assert_eq!(kept, [[false, false, true], [true; 3]]);
}

#[test]
fn votes_of_a_removed_member_are_dropped() {
    let kept = remaining([at(0, 1)], |votes| votes.retain_members(|id| id != SENDER));
    assert_eq!(kept, [[true, false, false]]);
}
