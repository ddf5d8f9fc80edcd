//! Forwarding from and to Ordain 0.8.0. Nothing else depends on this protocol.
//!
//! In each term, a leader of 0.8.0 accepts each number of a run once, in order from 1. An empty envelope skips all numbers
//! up to its own. An empty *placeholder* is accepted in order, and uses up only its own number.

use std::collections::BTreeMap;

use bytes::Bytes;
use protos::{ConfigSeq, Envelope};

use super::ordered::RUNS_MAX;
use crate::chain::Submission;
use crate::transport::{ClusterMessage, ForwardKey, ForwardMark};

const PLACEHOLDER_SEQ: ConfigSeq = ConfigSeq(u64::MAX);
/// A larger gap follows an envelope that many later ones have overtaken, so the leader has used up its number anyway.
const PLACEHOLDERS_MAX: u64 = 1024;

/// Returns the messages for one envelope. `last` is the key that was sent before it. A gap after a pending envelope needs
/// placeholders, because that envelope may be lost.
pub(super) fn messages(
    envelope: Envelope,
    config_seq: ConfigSeq,
    mark: ForwardMark,
    last: Option<ForwardKey>,
) -> impl Iterator<Item = ClusterMessage> {
    let ForwardKey { incarnation, number } = mark.key;
    let last = last.filter(|last| last.incarnation == incarnation);
    let gap = last.map_or(1, |last| last.number.saturating_add(1))..number;
    let follows_pending = last.is_some() && mark.copy.is_some_and(|copy| copy.previous.is_some());
    let (first, gap_seq) = if follows_pending && number.saturating_sub(gap.start) <= PLACEHOLDERS_MAX {
        (gap.start, PLACEHOLDER_SEQ)
    } else {
        (gap.start.max(number.saturating_sub(1)), config_seq)
    };
    let empty = Envelope::from_received(Bytes::new()).ok();
    let fillers = (first..number).filter_map(move |number| Some((empty.clone()?, gap_seq, number)));
    let all = fillers.chain([(envelope, config_seq, number)]);
    all.map(move |(envelope, config_seq, number)| ClusterMessage::Submit {
        envelope,
        config_seq,
        mark: Some(ForwardMark {
            key: ForwardKey { incarnation, number },
            copy: None,
            ..mark
        }),
    })
}

/// The last number that a leader has accepted from each run of a 0.8.0 follower.
#[derive(Debug, Default)]
pub(super) struct Numbers(BTreeMap<u64, u64>);

impl Numbers {
    /// Runs beyond the limit wait for the next term, because a forgotten run could be ordered twice.
    pub(super) fn accept(&mut self, key: ForwardKey, submission: &Submission) -> bool {
        if self.0.len() >= RUNS_MAX && !self.0.contains_key(&key.incarnation) {
            return false;
        }
        let last = self.0.entry(key.incarnation).or_default();
        if submission.envelope.entry().is_empty() && submission.config_seq != PLACEHOLDER_SEQ {
            *last = key.number.max(*last);
            return false;
        }
        let is_next = last.checked_add(1) == Some(key.number);
        *last += u64::from(is_next);
        is_next
    }
}
