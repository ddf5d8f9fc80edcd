//! Keeps the order of each sender's envelopes on a link that loses messages (ADR 016).

use std::collections::BTreeMap;

use protos::ConsenterId;

use super::context::View;
use super::ordered::RUNS_MAX;
use super::release_0_8::Numbers;
use crate::chain::Submission;
use crate::transport::{ForwardKey, ForwardMark};

#[derive(Debug, Default)]
pub(super) struct Inbound {
    term: u64,
    /// The highest number that has arrived in this term, per sender and run. If one is forgotten, the sender starts again.
    highest: BTreeMap<(ConsenterId, u64), u64>,
    release_0_8: Numbers,
}

impl Inbound {
    /// Returns whether a copy is next in order or a repetition, and records its arrival. A sender with an outdated id was
    /// removed and added again; it retransmits after catching up.
    pub(super) fn admit(
        &mut self,
        view: View<'_>,
        from: ConsenterId,
        mark: ForwardMark,
        submission: &Submission,
    ) -> bool {
        if mark.term != view.node.term() || mark.sender.is_some_and(|id| id != from) {
            return false;
        }
        if self.term != mark.term {
            *self = Self {
                term: mark.term,
                ..Self::default()
            };
        }
        let is_in_order = match mark.copy {
            Some(copy) => self.follow(from, copy.previous, mark.key),
            None => self.release_0_8.accept(mark.key, submission),
        };
        is_in_order && !submission.envelope.entry().is_empty()
    }

    fn follow(&mut self, from: ConsenterId, previous: Option<ForwardKey>, key: ForwardKey) -> bool {
        if previous.is_some_and(|previous| self.highest(from, previous.incarnation) < previous.number) {
            return false;
        }
        if self.highest.len() >= RUNS_MAX {
            self.highest.clear();
        }
        let highest = self.highest.entry((from, key.incarnation)).or_default();
        *highest = key.number.max(*highest);
        true
    }

    /// The sender has no pending envelope of this run up to the returned number that has not arrived.
    pub(super) fn highest(&self, from: ConsenterId, incarnation: u64) -> u64 {
        self.highest.get(&(from, incarnation)).copied().unwrap_or(0)
    }
}
