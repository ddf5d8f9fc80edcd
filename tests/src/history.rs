//! Timed histories of writers and readers, and a pure checker for them.
//!
//! All times are measured on one monotonic clock. A send time is taken before the request and a response time after
//! the response, so scheduling delays can hide a violation but cannot cause one.

use std::collections::HashMap;
use std::time::Duration;

use protos::block::Hash;

/// The hash of an envelope's bytes.
pub type EnvelopeId = Hash;

/// One envelope, sent once through one node.
#[derive(Clone, Debug)]
pub struct Write {
    pub envelope: EnvelopeId,
    pub node: usize,
    pub sent: Duration,
    pub outcome: Outcome,
}

/// The guarantee that a writer received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Acknowledged at level `committed`, at this time. The envelope is in the chain.
    Committed(Duration),
    /// Acknowledged at level `accepted`. The envelope is in the chain after the next healthy period.
    Accepted,
    /// The envelope is not in any block.
    Rejected,
    /// There was no response, or the response does not determine the outcome.
    Unknown,
}

/// A block without its signatures, which may differ between nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Block {
    pub number: u64,
    pub hash: Hash,
    /// Empty for a config block.
    pub envelopes: Vec<EnvelopeId>,
}

/// One deliver stream.
#[derive(Clone, Debug)]
pub struct Read {
    pub node: usize,
    /// The first requested block.
    pub start: u64,
    /// The received blocks with their arrival times.
    pub blocks: Vec<(Duration, Block)>,
}

/// A period without faults, in which each member must commit a new envelope. Former members have handed over their
/// envelopes before it begins.
#[derive(Clone, Debug)]
pub struct HealthyPeriod {
    pub start: Duration,
    pub end: Duration,
    pub members: Vec<usize>,
}

/// Everything that the clients of one channel observed.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub writes: Vec<Write>,
    pub reads: Vec<Read>,
    pub healthy: Vec<HealthyPeriod>,
    /// The times at which nodes lost the envelopes that they had saved.
    pub lost_disks: Vec<(usize, Duration)>,
}

/// A broken guarantee. `write` is an index into [`History::writes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// An acknowledged envelope is not in the chain.
    Lost { write: usize },
    /// Block `second` repeats an envelope from block `first`.
    Duplicate { first: u64, second: u64 },
    /// A block contains an envelope that was rejected.
    RejectedButOrdered { write: usize, block: u64 },
    /// A block contains an envelope that no writer sent.
    NeverSent { block: u64 },
    /// Envelope A precedes envelope B in the chain, although B was acknowledged or delivered before A was sent.
    Reordered { write: usize, block: u64 },
    /// A stream skipped or repeated a block.
    Gap {
        node: usize,
        expected: u64,
        received: u64,
    },
    /// A node delivered a block that differs from the chain, or that the chain lacks.
    Diverged { node: usize, block: u64 },
    /// A member committed nothing in the healthy period that began at `start`.
    Stalled { node: usize, start: Duration },
}

impl History {
    /// Returns all violations, given the final chain from block 0.
    pub fn check(&self, chain: &[Block]) -> Vec<Violation> {
        let mut violations = self.check_contents(chain);
        violations.extend(self.check_order(chain));
        violations.extend(self.reads.iter().filter_map(|read| check_read(read, chain)));
        violations.extend(self.healthy.iter().flat_map(|period| self.check_progress(period)));
        violations
    }

    /// Returns a violation for each member that has not committed an envelope that was sent within `period`.
    pub fn check_progress(&self, period: &HealthyPeriod) -> Vec<Violation> {
        let is_within = |write: &Write| {
            write.sent >= period.start && matches!(write.outcome, Outcome::Committed(at) if at <= period.end)
        };
        let has_committed = |node| {
            self.writes
                .iter()
                .rev()
                .any(|write| write.node == node && is_within(write))
        };
        let stalled = period.members.iter().filter(|node| !has_committed(**node));
        let start = period.start;
        stalled.map(|&node| Violation::Stalled { node, start }).collect()
    }

    fn write_indices(&self) -> HashMap<EnvelopeId, usize> {
        self.writes.iter().map(|write| write.envelope).zip(0..).collect()
    }

    fn check_contents(&self, chain: &[Block]) -> Vec<Violation> {
        let (indices, mut violations) = (self.write_indices(), Vec::new());
        let mut ordered = HashMap::new();
        for (block, envelope) in envelopes(chain) {
            if let Some(first) = ordered.insert(envelope, block) {
                violations.push(Violation::Duplicate { first, second: block });
            }
            match indices.get(envelope) {
                None => violations.push(Violation::NeverSent { block }),
                Some(&write) if self.writes[write].outcome == Outcome::Rejected => {
                    violations.push(Violation::RejectedButOrdered { write, block });
                }
                Some(_) => {}
            }
        }
        for (index, write) in self.writes.iter().enumerate() {
            if !ordered.contains_key(&write.envelope) && self.is_owed(write) {
                violations.push(Violation::Lost { write: index });
            }
        }
        violations
    }

    /// Whether the chain must contain the envelope.
    fn is_owed(&self, write: &Write) -> bool {
        let is_next = |period: &&HealthyPeriod| period.start > write.sent;
        let keeps_disk = |period: &HealthyPeriod| {
            let mut losses = self.lost_disks.iter();
            !losses.any(|(node, at)| *node == write.node && (write.sent..=period.start).contains(at))
        };
        match write.outcome {
            Outcome::Committed(_) => true,
            Outcome::Accepted => self.healthy.iter().find(is_next).is_some_and(keeps_disk),
            Outcome::Rejected | Outcome::Unknown => false,
        }
    }

    /// Walks the chain backwards, checking that no envelope was sent after one of its successors was known to be
    /// ordered.
    fn check_order(&self, chain: &[Block]) -> Vec<Violation> {
        let (indices, mut violations) = (self.write_indices(), Vec::new());
        let mut delivered = HashMap::new();
        for (at, block) in self.reads.iter().flat_map(|read| &read.blocks) {
            let first = delivered.entry(block.number).or_insert(*at);
            *first = (*first).min(*at);
        }
        let mut known = Duration::MAX;
        for block in chain.iter().rev() {
            known = delivered.get(&block.number).map_or(known, |at| known.min(*at));
            for &write in block.envelopes.iter().rev().filter_map(|id| indices.get(id)) {
                if self.writes[write].sent > known {
                    let block = block.number;
                    violations.push(Violation::Reordered { write, block });
                }
                if let Outcome::Committed(at) = self.writes[write].outcome {
                    known = known.min(at);
                }
            }
        }
        violations
    }
}

fn envelopes(chain: &[Block]) -> impl Iterator<Item = (u64, &EnvelopeId)> {
    chain
        .iter()
        .flat_map(|block| block.envelopes.iter().map(|id| (block.number, id)))
}

/// Returns the first violation in a deliver stream.
fn check_read(read: &Read, chain: &[Block]) -> Option<Violation> {
    let node = read.node;
    (read.start..)
        .zip(&read.blocks)
        .find_map(|(expected, (_, block))| {
            let received = block.number;
            if received != expected {
                return Some(Violation::Gap {
                    node,
                    expected,
                    received,
                });
            }
            let ordered = usize::try_from(received).ok().and_then(|index| chain.get(index));
            (ordered != Some(block)).then_some(Violation::Diverged {
                node,
                block: received,
            })
        })
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Accepted, Committed, Rejected, Unknown};
    use super::Violation::{
        Diverged, Duplicate, Gap, Lost, NeverSent, RejectedButOrdered, Reordered, Stalled,
    };
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Envelope `i` is sent through node 0 at the time `writes[i].0`.
    fn history(writes: &[(u64, Outcome)]) -> History {
        let write = |(id, &(sent, outcome)): (u8, &(u64, Outcome))| Write {
            envelope: [id; 32],
            node: 0,
            sent: at(sent),
            outcome,
        };
        History {
            writes: (0..).zip(writes).map(write).collect(),
            ..History::default()
        }
    }

    fn chain(batches: &[&[u8]]) -> Vec<Block> {
        let block = |(number, batch): (u8, &&[u8])| Block {
            number: number.into(),
            hash: [number; 32],
            envelopes: batch.iter().map(|id| [*id; 32]).collect(),
        };
        (0..).zip(batches).map(block).collect()
    }

    fn read(time: u64, blocks: &[&Block]) -> Read {
        Read {
            node: 0,
            start: 0,
            blocks: blocks.iter().map(|block| (at(time), (*block).clone())).collect(),
        }
    }

    #[test]
    fn concurrent_and_unconfirmed_writes_may_be_in_any_order() {
        let history = history(&[
            (0, Unknown),
            (1, Accepted),
            (2, Committed(at(5))),
            (3, Committed(at(4))),
        ]);
        assert_eq!(history.check(&chain(&[&[2, 3], &[1, 0]])), []);
        assert_eq!(history.check(&chain(&[&[3], &[2]])), []);
    }

    #[test]
    fn missing_committed_envelope_is_lost() {
        let history = history(&[(0, Committed(at(1)))]);
        assert_eq!(history.check(&chain(&[&[]])), [Lost { write: 0 }]);
    }

    #[test]
    fn missing_accepted_envelope_is_lost_unless_its_disk_was() {
        let mut history = history(&[(0, Accepted), (4, Committed(at(5)))]);
        let (start, end, members) = (at(3), at(6), vec![0]);
        history.healthy.push(HealthyPeriod { start, end, members });
        history.lost_disks = vec![(1, at(1)), (0, at(7))];
        assert_eq!(history.check(&chain(&[&[1]])), [Lost { write: 0 }]);
        history.lost_disks.push((0, at(1)));
        assert_eq!(history.check(&chain(&[&[1]])), []);
    }

    #[test]
    fn missing_accepted_envelope_of_a_former_member_is_lost() {
        let mut history = history(&[(0, Accepted)]);
        let (start, end, members) = (at(3), at(6), Vec::new());
        history.healthy.push(HealthyPeriod { start, end, members });
        assert_eq!(history.check(&chain(&[&[]])), [Lost { write: 0 }]);
    }

    #[test]
    fn envelope_in_two_blocks_is_a_duplicate() {
        let violations = history(&[(0, Accepted)]).check(&chain(&[&[0], &[0]]));
        assert_eq!(violations, [Duplicate { first: 0, second: 1 }]);
    }

    #[test]
    fn rejected_and_unsent_envelopes_must_not_be_ordered() {
        let violations = history(&[(0, Rejected)]).check(&chain(&[&[0], &[7]]));
        assert_eq!(
            violations,
            [RejectedButOrdered { write: 0, block: 0 }, NeverSent { block: 1 }]
        );
    }

    #[test]
    fn write_must_follow_an_earlier_acknowledged_write() {
        let history = history(&[(0, Committed(at(1))), (2, Unknown)]);
        assert_eq!(history.check(&chain(&[&[0, 1]])), []);
        for chain in [chain(&[&[1, 0]]), chain(&[&[1], &[0]])] {
            assert_eq!(history.check(&chain), [Reordered { write: 1, block: 0 }]);
        }
    }

    #[test]
    fn write_must_follow_an_earlier_delivered_block() {
        let (mut history, chain) = (history(&[(2, Unknown)]), chain(&[&[0]]));
        history.reads = vec![read(3, &[&chain[0]]), read(1, &[&chain[0]])];
        assert_eq!(history.check(&chain), [Reordered { write: 0, block: 0 }]);
    }

    #[test]
    fn skipped_or_repeated_block_is_a_gap() {
        let (mut history, chain) = (History::default(), chain(&[&[], &[], &[]]));
        for block in [&chain[0], &chain[2]] {
            history.reads = vec![read(0, &[&chain[0], block])];
            let (node, expected, received) = (0, 1, block.number);
            assert_eq!(
                history.check(&chain),
                [Gap {
                    node,
                    expected,
                    received
                }]
            );
        }
    }

    #[test]
    fn changed_or_vanished_block_diverges() {
        let (mut history, chain) = (history(&[(0, Unknown)]), chain(&[&[0]]));
        let (mut other_hash, mut other_data) = (chain[0].clone(), chain[0].clone());
        other_hash.hash = [9; 32];
        other_data.envelopes.clear();
        for (block, chain) in [(&other_hash, &chain[..]), (&other_data, &chain), (&chain[0], &[])] {
            history.reads = vec![read(1, &[block])];
            assert_eq!(history.check(chain), [Diverged { node: 0, block: 0 }]);
        }
    }

    #[test]
    fn member_without_commit_in_healthy_period_is_stalled() {
        let (mut history, chain) = (history(&[(2, Committed(at(4)))]), chain(&[&[0]]));
        for (start, end, node, is_stalled) in [
            (2, 4, 0, false),
            (3, 9, 0, true),
            (1, 3, 0, true),
            (2, 4, 1, true),
        ] {
            let (start, end, members) = (at(start), at(end), vec![node]);
            history.healthy = vec![HealthyPeriod { start, end, members }];
            let expected = is_stalled.then_some(Stalled { node, start });
            assert_eq!(history.check(&chain), Vec::from_iter(expected));
        }
    }
}
