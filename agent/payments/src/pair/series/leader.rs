//! The leader proposes one state at a time, with all pending requests.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{MAX_BATCH_SIZE, PairContext, Series, Step};
use crate::pair::changes::{apply, count, hash_of, is_exclusive};
use crate::wire::payments::pair_message::Kind;
use crate::wire::payments::request::Change;
use crate::wire::payments::{Ask, Half, Propose, Refuse, Request, SettleSub, Sign, Verdict};
use state::modules::settlement::states::LOCKS_MAX;
use state::wire::settlement::{LedgerState, Part, Signed};

/// A state that is being built.
struct Proposal {
    state: LedgerState,
    changes: Vec<Request>,
}

impl Series {
    /// Proposes the next state, unless a proposed state is awaiting a signature or the latest state is final.
    pub(super) fn propose(&mut self, outside: &PairContext) -> Step {
        let is_idle = self.record.open.is_empty() && self.follower_requests.is_empty();
        if self.record.half.is_some() || self.is_over() || is_idle || outside.is_settling {
            return Step::default();
        }
        let Proposal { state, changes } = self.next(outside);
        if changes.is_empty() {
            return Step::default();
        }
        self.record.half = Some(self.half_signed(&state, changes));
        self.half = Some(state);
        Step {
            is_changed: true,
            send: self.proposal().into_iter().collect(),
            ..Step::default()
        }
    }

    /// Applies the pending requests in order. A close request is applied last.
    fn next(&self, outside: &PairContext) -> Proposal {
        let count = self.record.open.len() + self.follower_requests.len();
        let mut next = Proposal {
            state: LedgerState {
                version: self.complete.version + 1,
                ..self.complete.clone()
            },
            changes: Vec::with_capacity(count.min(MAX_BATCH_SIZE)),
        };
        let mut firsts = self
            .record
            .open
            .first()
            .into_iter()
            .chain(self.follower_requests.front());
        if let Some(settling) = firsts.find_map(|request| to_settle(request, outside)) {
            self.add(settling, &mut next, outside);
            return next;
        }
        let own = self.gather(self.record.open.iter(), &mut next, outside);
        let theirs = self.gather(self.follower_requests.iter(), &mut next, outside);
        if next.changes.is_empty()
            && let Some(end) = own.or(theirs)
        {
            self.add(end.clone(), &mut next, outside);
        }
        next
    }

    /// Adds one member's requests, stopping at the first request that needs a separate state. Returns that request if
    /// it closes the payment channel.
    fn gather<'a>(
        &self,
        requests: impl Iterator<Item = &'a Request>,
        next: &mut Proposal,
        outside: &PairContext,
    ) -> Option<&'a Request> {
        for request in requests {
            if next.changes.len() >= MAX_BATCH_SIZE {
                return None;
            }
            match request.change.as_ref().filter(|_| !request.is_refused()) {
                Some(Change::Finish(_)) => return Some(request),
                // Waits until the sub-channel has no half-signed state.
                Some(Change::SettleSub(settle)) if self.has_sub(&settle.nonce) => return None,
                _ => self.add(request.clone(), next, outside),
            }
        }
        None
    }

    fn has_sub(&self, nonce: &Bytes) -> bool {
        self.complete.subs.iter().any(|sub| sub.nonce == *nonce)
    }

    /// Adds a request, marking it as refused if it does not apply or would cause this member a loss.
    fn add(&self, mut request: Request, next: &mut Proposal, outside: &PairContext) {
        if count(&mut next.state, &request).is_none() {
            return;
        }
        if !request.is_refused() {
            let validated = self.validate(&request, outside);
            let validated = validated.and_then(|()| apply(&mut next.state, &request));
            if let Err(verdict) = validated {
                request.set_verdict(verdict);
            }
        }
        next.changes.push(request);
    }

    fn half_signed(&self, state: &LedgerState, changes: Vec<Request>) -> Half {
        let body = self.body(state);
        let state = Signed {
            leader: self.sign(&body),
            body,
            ..Signed::default()
        };
        Half {
            state: Some(state),
            changes,
        }
    }

    /// Returns the proposal that the follower has not signed yet, if any.
    pub(super) fn proposal(&self) -> Option<Kind> {
        let is_void = self.record.void.is_some();
        let half = self.record.void.as_ref().or(self.record.half.as_ref())?;
        let state = half.state.clone()?;
        Some(Kind::Propose(Propose {
            state: state.body,
            signature: state.leader,
            changes: half.changes.clone(),
            is_void,
        }))
    }

    pub(super) fn on_request(&mut self, ask: Ask, outside: &PairContext) -> Step {
        let in_half = self.half.as_ref().map_or(0, |half| half.follower_done);
        let waiting = self.follower_requests.back().map_or(0, |request| request.number);
        let mut last = in_half.max(waiting).max(self.complete.follower_done);
        for request in ask.requests {
            let is_next = request.number == last + 1 && request.part() == Part::Follower;
            if is_next && self.follower_requests.len() < MAX_BATCH_SIZE && self.can_wait(&request) {
                last = request.number;
                self.follower_requests.push_back(Request {
                    verdict: Verdict::Good.into(),
                    ..request
                });
            }
        }
        self.propose(outside)
    }

    /// Returns whether a request from the follower can be queued.
    fn can_wait(&mut self, request: &Request) -> bool {
        let Some(change) = &request.change else {
            return false;
        };
        let is_over = matches!(
            self.follower_requests
                .back()
                .and_then(|last| last.change.as_ref()),
            Some(Change::Finish(_))
        );
        if is_over || !self.is_possible(change) {
            return false;
        }
        if hash_of(change).is_some() {
            self.wants_locks = true;
            // Locks above the limit would be refused anyway and would make the proposal too large.
            let about_locks = self
                .follower_requests
                .iter()
                .filter_map(|request| hash_of(request.change.as_ref()?));
            return about_locks.count() < 2 * LOCKS_MAX;
        }
        true
    }

    /// Puts the follower's requests from a refused state back into the queue. The leader's own requests are still in
    /// the record.
    fn wait_again(&mut self, changes: Vec<Request>) {
        let of_follower = changes
            .into_iter()
            .filter(|request| request.part() == Part::Follower);
        let all = of_follower.chain(std::mem::take(&mut self.follower_requests));
        let by_number: BTreeMap<_, _> = all.map(|request| (request.number, request)).collect();
        self.follower_requests = by_number.into_values().collect();
    }

    pub(super) fn signed(&mut self, sign: &Sign, outside: &PairContext) -> Step {
        let is_void = self.record.void.is_some();
        let waiting = self.record.void.as_ref().or(self.record.half.as_ref());
        let body = waiting
            .and_then(|half| half.state.as_ref())
            .map(|signed| &signed.body);
        let (Some(body), Some(half)) = (body, &self.half) else {
            return Step::default();
        };
        let is_it = sign.version == half.version + u64::from(is_void);
        if !is_it || !self.is_signed_by_other(body, &sign.signature) {
            return Step::default();
        }
        let half = self.half.take().unwrap_or_default();
        let refused = self.record.half.take().unwrap_or_default();
        let (state, kept) = match self.record.void.take() {
            None => (half, refused),
            Some(void) => {
                self.wait_again(refused.changes);
                let state = LedgerState {
                    version: sign.version,
                    ..self.complete.clone()
                };
                (state, void)
            }
        };
        let signed = Signed {
            follower: sign.signature.clone(),
            ..kept.state.unwrap_or_default()
        };
        let decided = self.complete_with(state, signed, kept.changes);
        let next = if is_void || self.complete.r#final {
            Step::default()
        } else {
            self.propose(outside)
        };
        Step {
            is_changed: true,
            is_newer: true,
            decided,
            ..next
        }
    }

    pub(super) fn refused(&mut self, refuse: &Refuse) -> Step {
        let is_half = self
            .half
            .as_ref()
            .is_some_and(|half| half.version == refuse.version);
        if !is_half || self.record.void.is_some() {
            return Step::default();
        }
        let mut changes = self.record.half.iter().flat_map(|half| &half.changes);
        if changes.any(is_exclusive) {
            return Step {
                must_close: true,
                ..Step::default()
            };
        }
        let void = LedgerState {
            version: refuse.version + 1,
            ..self.complete.clone()
        };
        // After a restart, only the half-signed state has the follower's requests.
        self.wait_again(self.record.half.clone().unwrap_or_default().changes);
        self.skip_refused(&refuse.refused);
        self.record.void = Some(self.half_signed(&void, Vec::new()));
        Step {
            is_changed: true,
            send: self.proposal().into_iter().collect(),
            ..Step::default()
        }
    }

    /// Marks the queued requests that the follower has refused. The half-signed state keeps its verdicts, because the
    /// follower can still register it.
    fn skip_refused(&mut self, refused: &[Request]) {
        let all = self.record.open.iter_mut().chain(&mut self.follower_requests);
        for request in all {
            let is_it = |other: &&Request| other.part == request.part && other.number == request.number;
            match refused.iter().find(is_it).map(Request::verdict) {
                None => {}
                Some(Verdict::Good) => request.set_verdict(Verdict::Unsafe),
                Some(verdict) => request.set_verdict(verdict),
            }
        }
    }
}

/// Adds the current balances to a request that settles a sub-channel. Returns `None` for other requests, and while a
/// state of the sub-channel is half-signed.
fn to_settle(request: &Request, outside: &PairContext) -> Option<Request> {
    let Some(Change::SettleSub(settle)) = request.change.as_ref().filter(|_| !request.is_refused()) else {
        return None;
    };
    let last = outside.subs.get(&settle.nonce)?.clone();
    let settle = SettleSub {
        nonce: settle.nonce.clone(),
        last: Some(last),
    };
    Some(Request {
        change: Some(Change::SettleSub(Box::new(settle))),
        ..request.clone()
    })
}
