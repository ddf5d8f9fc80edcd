//! `Votes`: proposals and votes from other members for sequences that this member has not decided yet.
//!
//! Members are not in lockstep, so messages for later positions are buffered too, within a limit per sender.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use protos::ConsenterId;
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, Signature};

use crate::bft::Limits;
use crate::bft::options::BftConfig;

/// A view and sequence, which identify the slot of one proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) view: u64,
    pub(super) sequence: u64,
}

impl Position {
    pub(super) fn new(view: u64, sequence: u64) -> Self {
        Self { view, sequence }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Votes {
    kept_max: usize,
    /// Each proposal is from the leader of its view, and has the size of the received message.
    proposals: VecDeque<(PrePrepare, usize)>,
    prepares: BTreeMap<ConsenterId, VecDeque<Prepare>>,
    commits: BTreeMap<ConsenterId, VecDeque<CommitVote>>,
}

#[derive(Clone, Debug)]
struct CommitVote {
    commit: Commit,
    /// The view that the Commit was created for: its proposal's view, or a later view that finishes the proposal.
    for_view: u64,
    /// Whether the signature is valid for the proposal with this digest. `None` until it is verified.
    is_valid: Option<bool>,
}

trait Vote {
    fn position(&self) -> Position;
}

impl Vote for PrePrepare {
    fn position(&self) -> Position {
        Position::new(self.view, self.seq)
    }
}

impl Vote for Prepare {
    fn position(&self) -> Position {
        Position::new(self.view, self.seq)
    }
}

impl Vote for CommitVote {
    fn position(&self) -> Position {
        Position::new(self.commit.view, self.commit.seq)
    }
}

impl Votes {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            kept_max: limits.kept_messages,
            proposals: VecDeque::new(),
            prepares: BTreeMap::new(),
            commits: BTreeMap::new(),
        }
    }

    /// Buffers a leader's proposal that arrived in a message of `bytes` bytes, unless its position already has one or
    /// the messages of its view would exceed `bytes_max`.
    pub(super) fn add_proposal(&mut self, message: PrePrepare, bytes: usize, bytes_max: usize) {
        let view = message.view;
        let same_view = self.proposals.iter().filter(|(kept, _)| kept.view == view);
        let mut count = 0;
        let mut total = bytes;
        for (kept, kept_bytes) in same_view {
            if kept.seq == message.seq {
                return;
            }
            count += 1;
            total += kept_bytes;
        }
        if count == 0 || count < self.kept_max && total <= bytes_max {
            self.proposals.push_back((message, bytes));
        }
    }

    pub(super) fn take_proposal(&mut self, at: Position) -> Option<PrePrepare> {
        let index = self
            .proposals
            .iter()
            .position(|(kept, _)| kept.position() == at)?;
        self.proposals.remove(index).map(|(message, _)| message)
    }

    pub(super) fn discard_proposals_after(&mut self, view: u64) {
        self.proposals.retain(|(kept, _)| kept.view <= view);
    }

    /// Stores a member's first Prepare for each position. Returns false for a duplicate.
    pub(super) fn add_prepare(&mut self, from: ConsenterId, message: Prepare) -> bool {
        add(self.prepares.entry(from).or_default(), message, self.kept_max)
    }

    /// Stores a member's first Commit for each position. A Commit created for a later view replaces it. Returns false
    /// for a duplicate.
    pub(super) fn add_commit(&mut self, from: ConsenterId, commit: Commit, for_view: u64) -> bool {
        let votes = self.commits.entry(from).or_default();
        let vote = CommitVote {
            commit,
            for_view,
            is_valid: None,
        };
        let at = vote.position();
        match votes.iter_mut().find(|first| first.position() == at) {
            Some(first) if first.for_view < for_view => {
                *first = vote;
                true
            }
            Some(_) => false,
            None => add(votes, vote, self.kept_max),
        }
    }

    /// Counts the members that have prepared this proposal in `for_view`.
    ///
    /// Fabric finishes a proposal without sending a Prepare, so its Commit also counts as a Prepare.
    pub(super) fn prepared(&self, (at, for_view): (Position, u64), digest: &str) -> usize {
        let voted_at = Position::new(for_view, at.sequence);
        let is_prepare = |vote: &Prepare| vote.position() == voted_at && vote.digest == digest;
        let is_commit = |vote: &CommitVote| {
            at.view < for_view
                && vote.position() == at
                && vote.for_view == for_view
                && vote.commit.digest == digest
        };
        let members: BTreeSet<_> = voters(&self.prepares, is_prepare)
            .chain(voters(&self.commits, is_commit))
            .collect();
        members.len()
    }

    pub(super) fn has_prepare(&self, from: ConsenterId, at: Position) -> bool {
        has(self.prepares.get(&from), at)
    }

    pub(super) fn has_commit(&self, from: ConsenterId, at: Position, for_view: u64) -> bool {
        let mut votes = self.commits.get(&from).into_iter().flatten();
        votes.any(|vote| vote.position() == at && vote.for_view == for_view)
    }

    /// Returns up to `max` valid signatures of members that have committed to this proposal in `for_view`. `check` is
    /// called once per signature.
    pub(super) fn committed(
        &mut self,
        (at, for_view): (Position, u64),
        digest: &str,
        max: usize,
        check: impl Fn(ConsenterId, &Signature) -> bool,
    ) -> Vec<Signature> {
        let mut signatures = Vec::new();
        for (from, votes) in &mut self.commits {
            let vote = votes.iter_mut().find(|vote| vote.position() == at);
            let counts = |vote: &&mut CommitVote| vote.for_view == for_view && vote.commit.digest == digest;
            let Some(vote) = vote.filter(counts) else {
                continue;
            };
            if signatures.len() == max {
                break;
            }
            if let Some(signature) = &vote.commit.signature
                && *vote.is_valid.get_or_insert_with(|| check(*from, signature))
            {
                signatures.push(signature.clone());
            }
        }
        signatures
    }

    /// Whether a member has sent the Prepare for this proposal.
    pub(super) fn is_prepared_by(&self, from: ConsenterId, at: Position, digest: &str) -> bool {
        let mut votes = self.prepares.get(&from).into_iter().flatten();
        votes.any(|vote| vote.position() == at && vote.digest == digest)
    }

    /// Whether a member's Commit for this proposal has passed verification.
    pub(super) fn is_committed_by(&self, from: ConsenterId, at: Position) -> bool {
        let mut votes = self.commits.get(&from).into_iter().flatten();
        votes.any(|vote| vote.position() == at && vote.is_valid == Some(true))
    }

    /// The highest undecided sequence for which a member has sent a Commit, or 0.
    pub(super) fn newest_commit(&self, from: ConsenterId) -> u64 {
        let votes = self.commits.get(&from).into_iter().flatten();
        votes.map(|vote| vote.commit.seq).max().unwrap_or(0)
    }

    /// Counts the members whose latest Commit is for a later sequence or view than `at`.
    pub(super) fn ahead_of(&self, at: Position) -> usize {
        let newest = self.commits.values().filter_map(VecDeque::back);
        newest
            .map(Vote::position)
            .filter(|newest| newest.sequence > at.sequence || newest.view > at.view)
            .count()
    }

    /// Counts the members that have sent a Commit for this sequence or a later one.
    pub(super) fn committed_from(&self, sequence: u64) -> usize {
        let newest = self.commits.values().filter_map(VecDeque::back);
        newest.filter(|vote| vote.commit.seq >= sequence).count()
    }

    /// Drops the messages for sequences up to and including `decided`.
    pub(super) fn prune(&mut self, decided: u64) {
        self.proposals.retain(|(kept, _)| kept.seq > decided);
        for votes in self.prepares.values_mut() {
            votes.retain(|vote| vote.seq > decided);
        }
        for votes in self.commits.values_mut() {
            votes.retain(|vote| vote.commit.seq > decided);
        }
    }

    /// Drops proposals and Prepares of views before this one.
    pub(super) fn prune_views(&mut self, view: u64) {
        self.proposals.retain(|(kept, _)| kept.view >= view);
        for votes in self.prepares.values_mut() {
            votes.retain(|vote| vote.view >= view);
        }
    }

    /// Drops the messages whose senders have lost their role with a new config.
    pub(super) fn reconfigure(&mut self, old: &BftConfig, new: &BftConfig) {
        let stays = |id| {
            let [before, after] =
                [old, new].map(|config| Some(&config.member(id)?.identity.as_ref()?.certificate));
            before == after
        };
        self.proposals.retain(|(kept, _)| {
            let sender = old.leader(kept.view);
            sender == new.leader(kept.view) && stays(sender)
        });
        self.retain_members(stays);
    }

    /// Drops the votes of removed members.
    pub(super) fn retain_members(&mut self, is_member: impl Fn(ConsenterId) -> bool) {
        self.prepares.retain(|from, _| is_member(*from));
        self.commits.retain(|from, _| is_member(*from));
    }
}

/// The members that have sent a matching vote.
fn voters<T>(
    votes: &BTreeMap<ConsenterId, VecDeque<T>>,
    matches: impl Fn(&T) -> bool,
) -> impl Iterator<Item = ConsenterId> {
    let matching = votes.iter().filter(move |(_, votes)| votes.iter().any(&matches));
    matching.map(|(from, _)| *from)
}

fn has<T: Vote>(votes: Option<&VecDeque<T>>, at: Position) -> bool {
    votes.is_some_and(|votes| votes.iter().any(|vote| vote.position() == at))
}

fn add<T: Vote>(votes: &mut VecDeque<T>, vote: T, kept_max: usize) -> bool {
    if has(Some(votes), vote.position()) {
        return false;
    }
    // Keep the oldest votes, which are needed next, and the newest, which shows the sender's progress.
    if votes.len() == kept_max {
        votes.pop_back();
    }
    votes.push_back(vote);
    true
}
