//! Generates the rounds of a run from a seed.

use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};

use crate::faults::{Fault, Kind, NODES};
use crate::operator::Procedure;

/// The period in which the faults of one round start.
const ROUND_MILLIS: u64 = 8000;

/// Longer than the timeout of a pending Raft envelope, and than the BFT channel's request timeouts.
const OUTAGE: Duration = Duration::from_secs(70);

/// The subject of a round.
#[derive(Clone, Copy)]
enum Subject {
    /// A member is added.
    Addition,
    /// A member's disk is wiped.
    Wipe,
    /// A disk is wiped under load without any other fault, so Raft may lose nothing.
    Loss,
    /// Maintenance mode is switched on and off.
    Maintenance,
    /// A member is removed.
    Removal,
    /// The channel has no quorum for a long time.
    Outage,
}

/// The rounds repeat these subjects.
const SUBJECTS: [Subject; 6] = [
    Subject::Loss,
    Subject::Addition,
    Subject::Wipe,
    Subject::Maintenance,
    Subject::Removal,
    Subject::Outage,
];
pub(crate) const ROUNDS_MIN: usize = SUBJECTS.len();

/// A small correction, more than the time window of Deliver requests, and more than the lifetime of the certificates.
const SHIFT_SECONDS: [i64; 3] = [30, 3600, 11 * 365 * 86_400];

/// These faults may overlap in any way. Each occurs once before any of them repeats.
const KINDS: [Kind; 13] = [
    Kind::Kill,
    Kind::Stop,
    Kind::Pause,
    Kind::PowerFailure,
    Kind::Blackout,
    Kind::BlockOutgoing,
    Kind::BlockIncoming,
    Kind::Partition,
    Kind::FullDisk,
    Kind::HungDisk,
    Kind::ClockAhead,
    Kind::ClockBehind,
    Kind::Prune,
];

/// Faults and at most one operator procedure, each with its offset from the start of the round.
pub(crate) struct Round {
    /// Sorted by offset.
    pub(crate) faults: Vec<(Duration, Fault)>,
    pub(crate) procedure: Option<(Duration, Procedure)>,
}

pub(crate) struct Schedule {
    rng: StdRng,
    /// The consenters after the last generated round.
    pub(crate) members: Vec<usize>,
    /// The nodes that still run the old binary.
    pub(crate) outdated: Vec<usize>,
    /// The kinds that have not occurred since the last shuffle.
    kinds: Vec<Kind>,
    rounds: usize,
}

impl Schedule {
    pub(crate) fn new(mut rng: StdRng, members: usize, has_upgrade: bool) -> Self {
        let mut outdated: Vec<usize> = (0..NODES).filter(|_| has_upgrade).collect();
        outdated.shuffle(&mut rng);
        Self {
            rng,
            members: (0..members).collect(),
            outdated,
            kinds: Vec::new(),
            rounds: 0,
        }
    }

    /// A round wipes at most one disk, which is within the fault models of Raft and BFT.
    pub(crate) fn next_round(&mut self) -> Round {
        let subject = SUBJECTS[self.rounds % SUBJECTS.len()];
        self.rounds += 1;
        let member = *self.members.choose(&mut self.rng).expect("a member");
        match subject {
            Subject::Addition => {
                let spares: Vec<_> = (0..NODES).filter(|node| !self.members.contains(node)).collect();
                let spare = *spares.choose(&mut self.rng).expect("a spare");
                self.members.push(spare);
                self.round(Procedure::Add(spare))
            }
            Subject::Wipe => self.round(Procedure::Rebuild(member)),
            Subject::Loss => {
                let (offset, wipe) = self.fault(Kind::Wipe, member);
                Round {
                    faults: vec![(offset, wipe)],
                    procedure: Some((offset, Procedure::Rebuild(member))),
                }
            }
            Subject::Maintenance => self.round(Procedure::Maintain),
            Subject::Removal => {
                self.members.retain(|node| *node != member);
                self.round(Procedure::Remove(member))
            }
            Subject::Outage => self.outage(member),
        }
    }

    /// Returns a round in which random faults overlap `procedure`.
    pub(crate) fn round(&mut self, procedure: Procedure) -> Round {
        let count = self.rng.random_range(7..=11);
        let mut faults: Vec<_> = (0..count).map(|_| self.random_fault()).collect();
        let offset = self.offset();
        if let Procedure::Rebuild(node) = procedure {
            faults.push((offset, self.fault(Kind::Wipe, node).1));
        }
        if self.rng.random()
            && let Some(node) = self.outdated.pop()
        {
            faults.push(self.fault(Kind::Upgrade, node));
        }
        faults.sort_by_key(|(offset, _)| *offset);
        let procedure = Some((offset, procedure));
        Round { faults, procedure }
    }

    /// Isolates two of the three or four members, and kills `restarted`. Random faults could end the partitions early.
    fn outage(&mut self, restarted: usize) -> Round {
        let isolate = |node: &usize| {
            let fault = Fault {
                kind: Kind::Partition,
                node: *node,
                peers: (0..NODES).filter(|peer| peer != node).collect(),
                duration: OUTAGE,
                shift_seconds: 0,
            };
            (Duration::ZERO, fault)
        };
        let mut faults: Vec<_> = self.members.sample(&mut self.rng, 2).map(isolate).collect();
        faults.push(self.fault(Kind::Kill, restarted));
        let procedure = None;
        Round { faults, procedure }
    }

    fn random_fault(&mut self) -> (Duration, Fault) {
        if self.kinds.is_empty() {
            self.kinds = KINDS.to_vec();
            self.kinds.shuffle(&mut self.rng);
        }
        let kind = self.kinds.pop().expect("a kind");
        let node = self.rng.random_range(0..NODES);
        self.fault(kind, node)
    }

    fn fault(&mut self, kind: Kind, node: usize) -> (Duration, Fault) {
        let mut peers: Vec<usize> = (0..NODES).filter(|peer| *peer != node).collect();
        peers.shuffle(&mut self.rng);
        peers.truncate(self.rng.random_range(1..=NODES));
        let millis_max = match kind {
            // A long blackout would only suppress the other faults.
            Kind::Blackout => 500,
            // Some hangs must last until the node detects them.
            Kind::HungDisk => 15_000,
            _ => 4000,
        };
        let duration = Duration::from_millis(self.rng.random_range(0..millis_max));
        (
            self.offset(),
            Fault {
                kind,
                node,
                peers,
                duration,
                shift_seconds: *SHIFT_SECONDS.choose(&mut self.rng).expect("a shift"),
            },
        )
    }

    fn offset(&mut self) -> Duration {
        Duration::from_millis(self.rng.random_range(0..ROUND_MILLIS))
    }
}
