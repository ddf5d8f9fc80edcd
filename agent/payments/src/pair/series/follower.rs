//! The follower requests changes, and signs proposals after checking them.

use super::{MAX_BATCH_SIZE, PairContext, Series, Step, read};
use crate::pair::changes::next_state;
use crate::wire::payments::pair_message::Kind;
use crate::wire::payments::request::Change;
use crate::wire::payments::{Ask, Propose, Refuse, Request, Sign};
use state::wire::settlement::{LedgerState, Part, Signed};

impl Series {
    /// Sends the requests that the leader does not have yet, up to the number that the leader accepts at a time.
    pub(super) fn send_requests(&mut self) -> Step {
        let last = self.complete.follower_done + MAX_BATCH_SIZE as u64;
        let open = &self.record.open;
        let from = open.partition_point(|request| request.number <= self.last_sent_request);
        let new = open[from..].iter().take_while(|request| request.number <= last);
        let requests: Vec<_> = new.cloned().collect();
        let Some(newest) = requests.last() else {
            return Step::default();
        };
        self.last_sent_request = newest.number;
        Step {
            is_changed: true,
            ..send_step(Some(Kind::Ask(Ask { requests })))
        }
    }

    pub(super) fn proposed(&mut self, propose: Propose, outside: &PairContext) -> Step {
        let complete = self.record.complete.as_ref();
        if complete.is_some_and(|complete| complete.body == propose.state) {
            return send_step(self.signature());
        }
        if self.complete.r#final {
            return Step::default(); // a final state pays out immediately, so later states are worthless
        }
        let Some(LedgerState { version, .. }) = read(&self.record, &propose.state) else {
            return Step::default();
        };
        if version <= self.complete.version {
            return Step::default();
        }
        if !self.is_signed_by_other(&propose.state, &propose.signature) {
            return Step::default(); // not signed by the leader
        }
        if propose.is_void && !propose.changes.is_empty() {
            return Step::default(); // the changes would be reported, although a void state applies none
        }
        let expected = if propose.is_void {
            self.void(version).ok_or_else(Vec::new)
        } else {
            self.expected(&propose.changes, outside)
        };
        if version == self.record.refused {
            return send_step(Some(refuse(version, expected.err().unwrap_or_default())));
        }
        let expected = expected.and_then(|expected| {
            let is_it = self.body(&expected) == propose.state;
            if is_it { Ok(expected) } else { Err(Vec::new()) }
        });
        let state = match expected {
            Ok(expected) => expected,
            Err(_) if version != self.complete.version + 1 || propose.is_void => {
                return Step::default(); // an intermediate version is missing
            }
            Err(refused) => {
                self.record.refused = version;
                return Step {
                    is_changed: true,
                    ..send_step(Some(refuse(version, refused)))
                };
            }
        };
        self.sign_proposed(state, propose)
    }

    fn sign_proposed(&mut self, state: LedgerState, propose: Propose) -> Step {
        let signed = Signed {
            follower: self.sign(&propose.state),
            body: propose.state,
            leader: propose.signature,
        };
        let decided = self.complete_with(state, signed, propose.changes);
        if propose.is_void {
            self.last_sent_request = 0; // resend the requests of the refused state
        }
        let ask = self.send_requests().send;
        Step {
            is_changed: true,
            is_newer: true,
            send: self.signature().into_iter().chain(ask).collect(),
            decided,
            ..Step::default()
        }
    }

    /// Returns the void state that replaces a refused version. It has the same content as the latest complete state.
    fn void(&self, version: u64) -> Option<LedgerState> {
        let is_after_refused =
            self.record.refused > self.complete.version && version == self.record.refused + 1;
        is_after_refused.then(|| LedgerState {
            version,
            ..self.complete.clone()
        })
    }

    /// Returns the state after these changes. The error lists the changes that would cause this member a loss. The list
    /// is empty for other failures, such as a payment that this member did not request.
    fn expected(&self, changes: &[Request], outside: &PairContext) -> Result<LedgerState, Vec<Request>> {
        let is_possible = |request: &Request| {
            let change = request.change.as_ref();
            change.is_some_and(|change| self.is_possible(change))
                && (request.part() == Part::Leader || self.has_requested(request))
        };
        if changes.is_empty() || !changes.iter().all(is_possible) {
            return Err(Vec::new());
        }
        let state = next_state(&self.complete, changes).ok_or_else(Vec::new)?;
        let wanted = changes.iter().filter(|request| !request.is_refused());
        let refused = wanted.filter_map(|request| {
            let verdict = self.validate(request, outside).err()?;
            Some(Request {
                change: None,
                verdict: verdict.into(),
                ..request.clone()
            })
        });
        let refused: Vec<_> = refused.collect();
        if refused.is_empty() {
            Ok(state)
        } else {
            Err(refused)
        }
    }

    /// Returns whether this member really made a request that the proposal attributes to it.
    fn has_requested(&self, request: &Request) -> bool {
        let open = &self.record.open;
        let first = open.first().map_or(0, |first| first.number);
        let index = request
            .number
            .checked_sub(first)
            .and_then(|index| usize::try_from(index).ok());
        let own = index.and_then(|index| open.get(index));
        own.is_some_and(|own| match (&own.change, &request.change) {
            // The leader fills in the balances.
            (Some(Change::SettleSub(own)), Some(Change::SettleSub(other))) => own.nonce == other.nonce,
            (own, other) => own == other,
        })
    }

    /// Returns this member's signature on the newest complete state, which the leader may not have received.
    pub(super) fn signature(&self) -> Option<Kind> {
        let signature = self.record.complete.as_ref()?.follower.clone();
        let version = self.complete.version;
        Some(Kind::Sign(Sign { version, signature }))
    }
}

fn send_step(kind: Option<Kind>) -> Step {
    Step {
        send: kind.into_iter().collect(),
        ..Step::default()
    }
}

fn refuse(version: u64, refused: Vec<Request>) -> Kind {
    Kind::Refuse(Refuse {
        version,
        reason: "the proposed state does not match the latest state with the valid changes applied"
            .to_owned(),
        refused,
    })
}
