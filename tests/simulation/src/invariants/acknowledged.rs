//! Every acknowledgement is honoured, and no envelope appears in the chain more often than it was sent.
//!
//! - An outcome `Ok(n)` (level `committed`) means that the envelope is permanently in block n.
//! - An envelope that is acknowledged at level `accepted` ends up in a block, whatever happens to the process and to
//!   the node's membership. It may be lost only with the node's disk, or if a BFT leader refuses it for the auto-remove timeout.
//!   On Raft, it also survives the loss of that disk, unless no member can hold it, or one that has received it stops too.
//! - Every submission gets an outcome, unless the node stopped first. No simulated config invalidates a client envelope
//!   permanently. Only at level `committed` may a submission fail because of a maintenance or a long outage, or on Raft
//!   because a fault of the leader or its links lasts far into the quorum phase.
//! - Only a deliberate resubmission may put the same envelope into a block again. On BFT channels, equal submissions
//!   are one request, which appears once unless a Byzantine leader repeats it.
//! - On Raft channels, the acknowledged envelopes of one stream are in the chain in their order.
//! - On Raft channels, the SDK reports `committed` only after such an outcome, and an envelope that it reports as safe to
//!   resend is in no block.
//!
//! Source: `docs/spec/behaviour.md` §1.5; the two levels in `docs/architecture.md`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use consensus::ticket::{Outcome, TicketId};
use consensus::{SubmissionKind, TicketError};
use protos::wire::common::{Block, HeaderType};
use protos::{BlockNumber, Envelope, Height};

use super::Violation;
use crate::kernel::Run;

/// Records all submissions and their outcomes.
#[derive(Debug, Default)]
pub struct Acknowledged {
    /// Number of submissions of each envelope, keyed by [`identity`].
    sent: BTreeMap<Bytes, u64>,
    /// Number of submissions of each envelope that the SDK has reported as not ordered.
    not_ordered: BTreeMap<Bytes, u64>,
    promises: BTreeMap<(Run, TicketId), Promise>,
    carried_over: Vec<Bytes>,
    /// The envelopes that the current core of each node has received from other members.
    received: BTreeMap<usize, BTreeSet<Bytes>>,
    /// Whether equal submissions count as one request.
    merges_duplicates: bool,
}

/// An accepted submission.
#[derive(Debug)]
struct Promise {
    identity: Bytes,
    kind: SubmissionKind,
    state: State,
    may_expire: bool,
    needs_save: bool,
    /// The node may have responded with SUCCESS at level `accepted`.
    is_saved: bool,
    /// The node has lacked the block of this submission while it had an identical one.
    may_be_matched_again: bool,
    holder: Holder,
    /// A leader may have dropped the envelope in maintenance mode, and ordered a later copy.
    may_lose_place: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Holder {
    /// No SUCCESS has promised one.
    Unpromised,
    Promised,
    /// A member that may have held the envelope has stopped.
    Lost,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Pending,
    InBlock(BlockNumber),
    /// The run has ended, and has saved the submission for a later run.
    Saved,
    /// The submission was saved, and the run that restored it has no envelopes left.
    InSomeBlock,
    /// The submission was saved on a disk that is lost.
    Orphaned,
    /// The submission may or may not be in a block.
    Open,
    /// The submission is not in any block.
    Dropped,
}

/// Counts of submissions by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Envelopes sent, including repeats.
    pub sent: u64,
    pub accepted: usize,
    /// Submissions acknowledged with a block number.
    pub committed: usize,
    /// Submissions that are neither in a block nor allowed to be lost.
    pub pending: usize,
}

impl Acknowledged {
    /// Creates the checker for a BFT channel.
    pub fn for_requests() -> Self {
        Self {
            merges_duplicates: true,
            ..Self::default()
        }
    }

    /// Records that a client sent an envelope. A config is identified by its update.
    pub fn sent(&mut self, identity: Bytes) {
        *self.sent.entry(identity).or_default() += 1;
    }

    /// Records that a node accepted a submission.
    pub fn accepted(
        &mut self,
        run: Run,
        ticket: TicketId,
        kind: SubmissionKind,
        identity: Bytes,
        needs_save: bool,
    ) {
        let state = State::Pending;
        self.promises.entry((run, ticket)).or_insert(Promise {
            identity,
            kind,
            state,
            may_expire: false,
            needs_save,
            is_saved: false,
            may_be_matched_again: false,
            holder: Holder::Unpromised,
            may_lose_place: false,
        });
    }

    /// Records that a node has saved the submissions up to `through` that have no outcome.
    pub fn saved(&mut self, run: Run, through: TicketId) {
        for (_, promise) in self.promises.range_mut((run, TicketId(0))..=(run, through)) {
            promise.is_saved |= promise.needs_save && promise.state == State::Pending;
        }
    }

    /// Records that the submissions which [`saved`](Self::saved) is about to acknowledge must survive the loss of their node.
    pub fn held(&mut self, run: Run, through: TicketId) {
        for (_, promise) in self.promises.range_mut((run, TicketId(0))..=(run, through)) {
            if promise.needs_save && !promise.is_saved && promise.holder == Holder::Unpromised {
                promise.holder = Holder::Promised;
            }
        }
    }

    /// Records that a node has received another member's envelope.
    pub fn may_hold(&mut self, node: usize, entry: &Bytes) {
        self.received.entry(node).or_default().insert(entry.clone());
    }

    /// Returns the envelopes that the other members must order without a node that has stopped.
    pub fn held_for(&self, node: usize) -> Vec<Bytes> {
        let promises = self.promises.iter().filter(|((run, _), _)| run.node == node);
        let held = promises.filter(|(_, one)| one.state == State::Saved && one.holder == Holder::Promised);
        held.map(|(_, one)| one.identity.clone()).collect()
    }

    /// Records that a leader has received a copy that it cannot match with the others.
    pub fn may_be_repeated(&mut self, entry: &Bytes) {
        *self.sent.entry(identity(entry)).or_default() += 1;
    }

    pub fn is_saved(&self, run: Run, ticket: TicketId) -> bool {
        self.promises
            .get(&(run, ticket))
            .is_some_and(|promise| promise.is_saved)
    }

    pub fn needs_save(&self, run: Run, ticket: TicketId) -> bool {
        self.promises
            .get(&(run, ticket))
            .is_some_and(|promise| promise.needs_save)
    }

    /// Permits a timeout as the outcome of a submission.
    pub fn allow_expiry(&mut self, run: Run, ticket: TicketId) {
        if let Some(promise) = self.promises.get_mut(&(run, ticket)) {
            promise.may_expire = true;
        }
    }

    /// Records that a maintenance has begun while the submission was pending. Only a saved envelope keeps its place.
    pub fn met_maintenance(&mut self, run: Run, ticket: TicketId) {
        if let Some(promise) = self.promises.get_mut(&(run, ticket)) {
            promise.may_lose_place = !promise.needs_save;
        }
    }

    /// Records the outcome that a node reports for a submission.
    pub fn resolved(&mut self, run: Run, ticket: TicketId, outcome: &Outcome) -> Result<(), Violation> {
        let node = run.node;
        let promise = self.promises.get_mut(&(run, ticket)).ok_or_else(|| {
            format!(
                "acknowledged: node {node} resolves ticket {} that it has not accepted",
                ticket.0
            )
        })?;
        let is_ending = matches!(promise.state, State::Open | State::Saved | State::Orphaned);
        if promise.state != State::Pending && !is_ending {
            return Err(format!(
                "acknowledged: node {node} resolves ticket {} twice",
                ticket.0
            ));
        }
        let wrong = |problem: &dyn std::fmt::Display| {
            Err(format!(
                "acknowledged: node {node}, ticket {}: {problem}",
                ticket.0
            ))
        };
        promise.state = match outcome {
            Ok(number) => State::InBlock(*number),
            Err(TicketError::Dropped { .. }) if promise.kind == SubmissionKind::Config => State::Dropped,
            Err(TicketError::Unknown { .. } | TicketError::Halted) if is_ending => promise.state.clone(),
            Err(TicketError::Dropped { .. }) if promise.may_expire => State::Dropped,
            Err(TicketError::Unknown { .. }) if promise.may_expire => State::Open,
            Err(error) => return wrong(error),
        };
        Ok(())
    }

    /// Checks that the SDK may report a submission as committed. Returns the block that must contain it.
    pub fn reported_committed(&self, run: Run, ticket: TicketId) -> Result<BlockNumber, Violation> {
        match self.promises.get(&(run, ticket)).map(|promise| &promise.state) {
            Some(State::InBlock(number)) => Ok(*number),
            state => Err(format!(
                "acknowledged: node {}, ticket {}: the SDK reports it as committed, but its state is {state:?}",
                run.node, ticket.0
            )),
        }
    }

    /// Records that the SDK reports a submission as not ordered, so that the client may resend it.
    pub fn reported_not_ordered(&mut self, run: Run, ticket: TicketId) {
        if let Some(promise) = self.promises.get(&(run, ticket)) {
            *self.not_ordered.entry(promise.identity.clone()).or_default() += 1;
        }
    }

    /// Records that a run crashed, shut down or left the channel. Only its saved submissions are still owed, except configs,
    /// which a later run may drop without notification.
    pub fn run_ended(&mut self, run: Run) {
        for (_, promise) in self
            .promises
            .range_mut((run, TicketId(0))..=(run, TicketId(u64::MAX)))
        {
            if promise.state == State::Pending {
                let is_owed = promise.is_saved && promise.kind == SubmissionKind::Normal;
                promise.state = if is_owed { State::Saved } else { State::Open };
            }
        }
        let received = self.received.remove(&run.node).unwrap_or_default();
        for ((owner, _), promise) in &mut self.promises {
            if owner.node != run.node && received.contains(&promise.identity) {
                promise.holder = Holder::Lost;
            }
        }
    }

    /// Records a node's height when it starts or accepts a submission. A node that fetches its lost blocks again cannot
    /// distinguish its own entries in them from those of the submissions that it has at that time (ADR 016).
    pub fn note_height(&mut self, node: usize, height: Height) {
        let of_node = self.promises.iter_mut().filter(|((run, _), _)| run.node == node);
        let (waiting, others): (Vec<_>, Vec<_>) = of_node
            .map(|(_, promise)| promise)
            .partition(|promise| matches!(promise.state, State::Pending | State::Saved));
        for promise in others {
            let is_lost = matches!(promise.state, State::InBlock(number) if number.0 >= height.0);
            promise.may_be_matched_again |=
                is_lost && waiting.iter().any(|one| one.identity == promise.identity);
        }
    }

    /// Records that a node has nothing left of the submissions that its earlier runs have saved.
    pub fn saved_are_ordered(&mut self, node: usize) {
        self.change_saved(node, &State::InSomeBlock);
    }

    /// Records the loss of the submissions that the earlier runs of a node have saved. Only their holders still owe them.
    pub fn saved_may_be_lost(&mut self, node: usize) {
        self.change_saved(node, &State::Orphaned);
    }

    /// Records that one envelope, which an earlier run of a node has saved, needs no entry of its own.
    pub fn may_be_lost(&mut self, node: usize, entry: &Bytes) {
        for ((run, _), promise) in &mut self.promises {
            if run.node == node && promise.state == State::Saved && promise.identity == entry {
                promise.state = State::Open;
            }
        }
    }

    /// Records an envelope that a node keeps for the chain of another consensus type. It counts like a block entry.
    pub fn carried_over(&mut self, entry: &Bytes) {
        self.carried_over.push(identity(entry));
    }

    fn change_saved(&mut self, node: usize, to: &State) {
        for ((run, _), promise) in &mut self.promises {
            if run.node == node && promise.state == State::Saved {
                promise.state = to.clone();
            }
        }
    }

    /// Returns the counts of submissions by outcome.
    pub fn counts(&self) -> Counts {
        let count = |is: fn(&State) -> bool| {
            self.promises
                .values()
                .filter(|promise| is(&promise.state))
                .count()
        };
        Counts {
            sent: self.sent.values().sum(),
            accepted: self.promises.len(),
            committed: count(|state| matches!(state, State::InBlock(_))),
            pending: count(|state| *state == State::Pending),
        }
    }

    /// Checks all submissions and outcomes against a complete chain.
    pub fn check<'a>(&self, chain: impl Iterator<Item = &'a Block>) -> Result<(), Violation> {
        let mut occurrences: BTreeMap<Bytes, BTreeMap<BlockNumber, u64>> = BTreeMap::new();
        let mut positions = BTreeMap::new();
        for block in chain.skip(1) {
            let number = BlockNumber(block.header.as_ref().map_or(0, |header| header.number));
            for entry in block.data.iter().flat_map(|data| &data.data) {
                positions.insert(entry, positions.len());
                *occurrences
                    .entry(identity(entry))
                    .or_default()
                    .entry(number)
                    .or_default() += 1;
            }
        }
        for entry in &self.carried_over {
            let blocks = occurrences.entry(entry.clone()).or_default();
            *blocks.entry(BlockNumber(u64::MAX)).or_default() += 1;
        }
        self.check_occurrences(&occurrences)?;
        self.check_promises(&occurrences)?;
        self.check_order(&positions)
    }

    /// A run has one stream per level. The entry of an envelope that was sent several times may belong to any submission.
    fn check_order(&self, positions: &BTreeMap<&Bytes, usize>) -> Result<(), Violation> {
        let mut newest = BTreeMap::new();
        for ((run, ticket), promise) in self.promises.iter().filter(|_| !self.merges_duplicates) {
            let is_acknowledged = promise.is_saved || matches!(promise.state, State::InBlock(_));
            let is_unique = self.sent.get(&promise.identity) == Some(&1);
            if let Some(position) = positions
                .get(&promise.identity)
                .filter(|_| is_acknowledged && is_unique && !promise.may_lose_place)
                && newest.insert((run, promise.needs_save), position) > Some(position)
            {
                return Err(format!(
                    "acknowledged: node {}, ticket {}, {}: has overtaken an earlier envelope of its stream",
                    run.node,
                    ticket.0,
                    name(&promise.identity)
                ));
            }
        }
        Ok(())
    }

    fn check_occurrences(
        &self,
        occurrences: &BTreeMap<Bytes, BTreeMap<BlockNumber, u64>>,
    ) -> Result<(), Violation> {
        for (entry, blocks) in occurrences {
            let (found, sent) = (
                blocks.values().sum::<u64>(),
                self.sent.get(entry).copied().unwrap_or(0),
            );
            if found > sent && (sent == 0 || !self.merges_duplicates) {
                let name = name(entry);
                return Err(format!(
                    "acknowledged: {name} was sent {sent} times but ordered {found} times: {blocks:?}"
                ));
            }
            if self
                .not_ordered
                .get(entry)
                .is_some_and(|count| found + count > sent)
            {
                return Err(format!(
                    "acknowledged: the SDK reports {} as not ordered, but it is in a block: {blocks:?}",
                    name(entry)
                ));
            }
        }
        Ok(())
    }

    /// Each submission acknowledged by a run needs its own entry in the chain. Submissions on different nodes may share
    /// an entry, because an envelope does not identify the node.
    fn check_promises(
        &self,
        occurrences: &BTreeMap<Bytes, BTreeMap<BlockNumber, u64>>,
    ) -> Result<(), Violation> {
        let mut taken: BTreeMap<_, u64> = BTreeMap::new();
        for ((run, ticket), promise) in &self.promises {
            let subject = || {
                format!(
                    "acknowledged: node {}, ticket {}, {}",
                    run.node,
                    ticket.0,
                    name(&promise.identity)
                )
            };
            match &promise.state {
                State::InBlock(number) => {
                    let found = occurrences
                        .get(&promise.identity)
                        .and_then(|blocks| blocks.get(number));
                    let taken = taken.entry((*run, &promise.identity, *number)).or_default();
                    *taken = if self.merges_duplicates { 1 } else { *taken + 1 };
                    if *taken > found.copied().unwrap_or(0) {
                        return Err(format!(
                            "{}: acknowledged with block {number}, but missing from that block",
                            subject()
                        ));
                    }
                }
                State::Pending => return Err(format!("{}: accepted, but in no block", subject())),
                State::Orphaned
                    if promise.holder == Holder::Promised && !occurrences.contains_key(&promise.identity) =>
                {
                    return Err(format!("{}: acknowledged, but lost with one disk", subject()));
                }
                State::Saved | State::InSomeBlock | State::Orphaned | State::Open | State::Dropped => {}
            }
        }
        self.check_saved(occurrences)
    }

    /// Saved submissions need entries in addition to those that the same node has acknowledged, unless it has lacked those.
    fn check_saved(
        &self,
        occurrences: &BTreeMap<Bytes, BTreeMap<BlockNumber, u64>>,
    ) -> Result<(), Violation> {
        let mut needed: BTreeMap<_, (u64, bool)> = BTreeMap::new();
        for ((run, _), promise) in &self.promises {
            let is_saved = matches!(promise.state, State::Saved | State::InSomeBlock);
            if is_saved || (matches!(promise.state, State::InBlock(_)) && !promise.may_be_matched_again) {
                let (count, any_saved) = needed.entry((run.node, &promise.identity)).or_default();
                *count = if self.merges_duplicates { 1 } else { *count + 1 };
                *any_saved |= is_saved;
            }
        }
        for ((node, identity), (count, _)) in needed.into_iter().filter(|(_, (_, any_saved))| *any_saved) {
            let found = occurrences
                .get(identity)
                .map_or(0, |blocks| blocks.values().sum());
            if found < count {
                let name = name(identity);
                return Err(format!(
                    "acknowledged: node {node}, {name}: acknowledged as saved, but ordered only {found} of {count} times"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the bytes that identify an entry. A normal entry identifies itself. A config is identified by its update,
/// because a leader may rewrap the update.
pub fn identity(entry: &Bytes) -> Bytes {
    let is_config = protos::envelope::header_type(entry) == Some(HeaderType::Config as i32);
    let update = is_config.then(|| {
        let envelope = Envelope::from_received(entry.clone()).ok()?;
        orderer::processor::config_update::last_update(&envelope).ok()
    });
    update.flatten().unwrap_or_else(|| entry.clone())
}

/// Returns the text of a simulated envelope, for use in messages.
fn name(entry: &Bytes) -> String {
    let at = entry.windows(9).position(|window| window == b"envelope ");
    let text = at.map(|at| {
        entry[at..]
            .iter()
            .take_while(|byte| **byte != b'.')
            .map(|byte| char::from(*byte))
            .collect()
    });
    text.unwrap_or_else(|| "a config update".to_owned())
}

#[cfg(test)]
mod tests {
    use protos::block::next;

    use super::*;

    const RUN: Run = Run { node: 1, number: 1 };

    fn chain(batches: &[&[&'static str]]) -> Vec<Block> {
        let entries = |batch: &[&'static str]| {
            batch
                .iter()
                .map(|name| Bytes::from_static(name.as_bytes()))
                .collect()
        };
        let block = |(number, batch): (usize, &&[&'static str])| {
            next(BlockNumber(number as u64), &[0; 32], entries(batch))
        };
        batches.iter().enumerate().map(block).collect()
    }

    fn checker(sent: &[&'static str], outcomes: &[Outcome]) -> Acknowledged {
        let mut checker = Acknowledged::default();
        for (index, name) in sent.iter().enumerate() {
            let (ticket, entry) = (TicketId(index as u64 + 1), Bytes::from_static(name.as_bytes()));
            checker.sent(entry.clone());
            checker.accepted(RUN, ticket, SubmissionKind::Normal, entry, true);
            if let Some(outcome) = outcomes.get(index) {
                checker.resolved(RUN, ticket, outcome).unwrap();
            }
        }
        checker
    }

    #[test]
    fn every_broken_promise_is_reported() {
        let good = chain(&[&["genesis"], &["a"], &["a", "b"]]);
        let in_block = |number| Ok(BlockNumber(number));
        let all = checker(&["a", "a", "b"], &[in_block(1), in_block(2), in_block(2)]);
        assert_eq!(all.check(good.iter()), Ok(()));
        for (checker, text) in [
            (
                checker(&["a", "a", "b"], &[in_block(1), in_block(1), in_block(2)]),
                "acknowledged with block 1, but missing",
            ),
            (
                checker(&["a", "a", "b"], &[in_block(1), in_block(2)]),
                "accepted, but in no block",
            ),
            (
                checker(&["a", "b"], &[in_block(1), in_block(2)]),
                "sent 1 times but ordered 2 times",
            ),
            (
                checker(&["a", "a"], &[in_block(1), in_block(2)]),
                "sent 0 times but ordered 1 times",
            ),
        ] {
            let error = checker.check(good.iter()).unwrap_err();
            assert!(error.contains(text), "{error}");
        }
        let swapped = checker(&["b", "a"], &[in_block(2), in_block(1)]);
        let error = swapped.check(chain(&[&["genesis"], &["a"], &["b"]]).iter());
        assert!(error.unwrap_err().contains("has overtaken"));
    }

    #[test]
    fn crash_allows_unsaved_submissions_to_be_lost() {
        let mut checker = checker(&["a"], &[]);
        assert_eq!(checker.counts().pending, 1);
        checker.run_ended(RUN);
        assert_eq!(checker.counts().pending, 0);
        assert_eq!(checker.check(chain(&[&["genesis"]]).iter()), Ok(()));
    }

    #[test]
    fn saved_submission_must_be_ordered_unless_its_disk_is_lost() {
        let without = chain(&[&["genesis"], &["b"]]);
        let crashed = || {
            let mut checker = checker(&["a", "b"], &[]);
            checker.saved(RUN, TicketId(1));
            checker.run_ended(RUN);
            checker.run_ended(Run { number: 2, ..RUN });
            checker
        };
        assert_eq!(crashed().check(chain(&[&["genesis"], &["a"]]).iter()), Ok(()));
        assert!(
            crashed()
                .check(without.iter())
                .unwrap_err()
                .contains("acknowledged as saved")
        );
        let mut finished = crashed();
        finished.saved_are_ordered(RUN.node);
        finished.saved_may_be_lost(RUN.node);
        assert!(finished.check(without.iter()).is_err());
        let mut wiped = crashed();
        wiped.saved_may_be_lost(RUN.node);
        assert_eq!(wiped.check(without.iter()), Ok(()));
    }

    #[test]
    fn held_submission_must_be_ordered_unless_its_holder_stops_too() {
        let mut checker = checker(&["a"], &[]);
        checker.may_hold(2, &"a".into());
        checker.held(RUN, TicketId(1));
        checker.saved(RUN, TicketId(1));
        checker.run_ended(RUN);
        checker.saved_may_be_lost(RUN.node);
        checker.run_ended(Run { node: 3, ..RUN });
        let empty = chain(&[&["genesis"]]);
        assert!(
            checker
                .check(empty.iter())
                .unwrap_err()
                .contains("lost with one disk")
        );
        checker.run_ended(Run { node: 2, ..RUN });
        assert_eq!(checker.check(empty.iter()), Ok(()));
    }

    #[test]
    fn saved_copy_needs_its_own_entry_unless_the_node_lacks_the_first_one() {
        let later = Run { number: 2, ..RUN };
        for (height, needs_entry) in [(1, false), (2, true)] {
            let mut checker = checker(&["a"], &[Ok(BlockNumber(1))]);
            checker.run_ended(RUN);
            checker.note_height(RUN.node, Height(1));
            checker.sent("a".into());
            checker.accepted(later, TicketId(1), SubmissionKind::Normal, "a".into(), true);
            checker.note_height(RUN.node, Height(height));
            checker.saved(later, TicketId(1));
            checker.run_ended(later);
            let verdict = checker.check(chain(&[&["genesis"], &["a"]]).iter());
            assert_eq!(verdict.is_err(), needs_entry, "{verdict:?}");
        }
    }

    #[test]
    fn false_reports_of_the_sdk_are_violations() {
        let mut checker = checker(&["a", "b"], &[Ok(BlockNumber(1))]);
        assert_eq!(checker.reported_committed(RUN, TicketId(1)), Ok(BlockNumber(1)));
        assert!(checker.reported_committed(RUN, TicketId(2)).is_err());
        checker.run_ended(RUN);
        checker.reported_not_ordered(RUN, TicketId(2));
        assert_eq!(checker.check(chain(&[&["genesis"], &["a"]]).iter()), Ok(()));
        assert!(checker.check(chain(&[&["genesis"], &["a", "b"]]).iter()).is_err());
    }

    #[test]
    fn timeout_is_a_violation_unless_expiry_is_allowed() {
        let reason = "timeout";
        for error in [
            TicketError::Unknown {
                reason: reason.into(),
            },
            TicketError::Dropped {
                reason: reason.into(),
            },
        ] {
            let (mut checker, outcome) = (checker(&["a", "b"], &[]), Err(error));
            checker.allow_expiry(RUN, TicketId(1));
            assert_eq!(checker.resolved(RUN, TicketId(1), &outcome), Ok(()));
            assert!(checker.resolved(RUN, TicketId(2), &outcome).is_err());
        }
    }

    #[test]
    fn client_envelope_must_not_be_dropped() {
        let mut checker = checker(&["a"], &[]);
        let dropped = Err(TicketError::Dropped { reason: "no".into() });
        assert!(checker.resolved(RUN, TicketId(1), &dropped).is_err());
    }
}
