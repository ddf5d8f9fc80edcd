//! The kinds of clusters that are simulated, and the bugs that are put back into each.

use std::ops::Range;

use tests::{bft_sim, sim};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Raft,
    Bft,
}

/// A bug put back on purpose.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Plant {
    Raft(sim::Plant),
    Bft(bft_sim::Plant),
}

/// What came of a run.
pub(crate) struct Outcome {
    pub(crate) violation: Option<String>,
    pub(crate) events: u64,
    pub(crate) blocks: usize,
    pub(crate) hash: u64,
    pub(crate) summary: String,
}

impl Kind {
    pub(crate) const ALL: [Self; 2] = [Self::Raft, Self::Bft];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Bft => "bft",
        }
    }

    /// Seeds that run when none are asked for: together about a minute of one core.
    pub(crate) fn seeds(self) -> Range<u64> {
        match self {
            Self::Raft | Self::Bft => 0..300,
        }
    }

    pub(crate) fn run(self, seed: u64, prints: bool) -> Outcome {
        match self {
            Self::Raft => {
                let report = sim::run(seed, sim::Plant::Nothing, prints);
                Outcome {
                    violation: report.violation,
                    events: report.events,
                    blocks: report.blocks,
                    hash: report.hash,
                    summary: format!("{:?}, {} ms", report.counts, report.time.0 / 1000),
                }
            }
            Self::Bft => {
                let report = bft_sim::run(seed, bft_sim::Plant::Nothing, prints);
                Outcome {
                    violation: report.violation,
                    events: report.events,
                    blocks: report.blocks,
                    hash: report.hash,
                    summary: format!("{:?}, {} ms", report.counts, report.time.0 / 1000),
                }
            }
        }
    }

    pub(crate) fn planted(self) -> Vec<(&'static str, Plant)> {
        match self {
            Self::Raft => RAFT.map(|(bug, plant)| (bug, Plant::Raft(plant))).to_vec(),
            Self::Bft => BFT.map(|(bug, plant)| (bug, Plant::Bft(plant))).to_vec(),
        }
    }
}

impl Plant {
    /// What a seed finds with this bug.
    pub(crate) fn violation(self, seed: u64) -> Option<String> {
        match self {
            Self::Raft(plant) => sim::run(seed, plant, false).violation,
            Self::Bft(plant) => bft_sim::run(seed, plant, false).violation,
        }
    }
}

const RAFT: [(&str, sim::Plant); 7] = [
    (
        "writes reported before they are synced",
        sim::Plant::PersistedBeforeSync,
    ),
    ("votes not persisted", sim::Plant::VoteNotPersisted),
    ("old copies of disks that vote", sim::Plant::CopiesVote),
    ("nothing left for the next run", sim::Plant::NothingLeft),
    (
        "forwarded anew to the same leader",
        sim::Plant::LeftIsForwardedAnew,
    ),
    (
        "a chain that cannot be told from the one before it",
        sim::Plant::OneIncarnation,
    ),
    (
        "a member that never notices its removal",
        sim::Plant::RemovedIsNotTold,
    ),
];

const BFT: [(&str, bft_sim::Plant); 10] = [
    (
        "writes reported before they are synced",
        bft_sim::Plant::PersistedBeforeSync,
    ),
    (
        "accepted proposals not written",
        bft_sim::Plant::ProposalsNotWritten,
    ),
    ("commits not written", bft_sim::Plant::CommitsNotWritten),
    ("left views not written", bft_sim::Plant::LeftViewsNotWritten),
    ("a lost log that nobody notices", bft_sim::Plant::LostLogVotes),
    ("entries that nobody checks", bft_sim::Plant::UncheckedEntries),
    ("proposals that nobody checks", bft_sim::Plant::UncheckedProposals),
    (
        "signatures that nobody checks",
        bft_sim::Plant::UncheckedSignatures,
    ),
    ("senders that nobody checks", bft_sim::Plant::UncheckedSenders),
    ("nothing left for the next run", bft_sim::Plant::NothingLeft),
];
