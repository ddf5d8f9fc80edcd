//! The adversary's side of a payment channel with the honest member. It ignores the protocol: it responds to old
//! proposals, signs arbitrary states, repeats or drops messages, and keeps each state that the honest member has
//! signed.

use bytes::Bytes;
use prost::Message as _;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::member::closer;
use payments::pair::{Pair, next_state};
use payments::wire::payments::pair_message::Kind;
use payments::wire::payments::request::Change;
use payments::wire::payments::{Ask, Finish, Pay, Propose, Refuse, Request, Sign, Verdict};
use state::account::{AccountKey, ChannelTag};
use state::modules::settlement::states::{LEDGER_STATE, canonical, channel_id};
use state::wire::settlement::{LedgerState, Params, Part, Register, Signed};

/// Number of recent states that are still useful to the adversary.
const RECENT: usize = 3;

pub(super) struct Partner {
    key: AccountKey,
    tag: ChannelTag,
    params: Params,
    /// Complete states: the adversary adds its own signature to every state it receives.
    held: Vec<(LedgerState, Signed)>,
    /// The leader's proposals.
    proposals: Vec<Propose>,
    /// The adversary's requests, if the honest member leads.
    requests: Vec<Request>,
}

impl Partner {
    pub(super) fn new(key: AccountKey, tag: ChannelTag, params: Params) -> Self {
        Self {
            key,
            tag,
            params,
            held: Vec::new(),
            proposals: Vec::new(),
            requests: Vec::new(),
        }
    }

    /// Handles a message from the honest member.
    pub(super) fn receive(&mut self, kind: &Kind) {
        match kind {
            Kind::Propose(propose) => {
                let signed = Signed {
                    body: propose.state.clone(),
                    leader: propose.signature.clone(),
                    follower: self.sign(&propose.state),
                };
                self.hold(signed);
                self.proposals.push(propose.clone());
            }
            Kind::Sign(sign) => {
                let complete = |propose: &Propose| Signed {
                    body: propose.state.clone(),
                    leader: propose.signature.clone(),
                    follower: sign.signature.clone(),
                };
                let of_version = self
                    .proposals
                    .iter()
                    .filter(|propose| version(propose) == sign.version);
                let signed = of_version
                    .map(complete)
                    .find(|signed| self.params.is_signed(LEDGER_STATE, signed));
                if let Some(signed) = signed {
                    self.hold(signed);
                }
            }
            _ => {}
        }
    }

    fn hold(&mut self, signed: Signed) {
        let state = canonical::<LedgerState>(&signed.body).expect("a state");
        if !self.held.iter().any(|(held, _)| *held == state) {
            self.held.push((state, signed));
        }
    }

    fn sign(&self, body: &Bytes) -> Bytes {
        self.key.sign(LEDGER_STATE, &self.tag, body)
    }

    /// Returns the adversary's next message, if any.
    pub(super) fn next_message(&mut self, random: &mut StdRng, member: &Pair) -> Option<Kind> {
        match member.record().part() {
            Part::Leader => Some(self.follow(random, member)),
            Part::Follower => self.lead(random, member).map(Kind::Propose),
        }
    }

    /// Acts as follower while the honest member leads.
    fn follow(&mut self, random: &mut StdRng, member: &Pair) -> Kind {
        let recent = recent(&self.proposals);
        let (Some(newest), Some(any)) = (recent.last(), recent.choose(random)) else {
            return self.request_message(random, member);
        };
        let is_final = canonical::<LedgerState>(&newest.state).is_some_and(|state| state.r#final);
        // After a void, try the refused state again.
        let before = recent.iter().rev().nth(usize::from(newest.is_void));
        let signed = before.filter(|_| random.random_bool(0.5)).unwrap_or(newest);
        match random.random_range(0..100) {
            0..70 if is_final => refuse(newest),
            0..45 => self.signature(signed),
            45..55 => self.signature(any),
            55..70 => refuse(any),
            _ => self.request_message(random, member),
        }
    }

    fn signature(&self, propose: &Propose) -> Kind {
        Kind::Sign(Sign {
            version: version(propose),
            signature: self.sign(&propose.state),
        })
    }

    /// Sends one new request, plus all requests that are not in a state yet.
    fn request_message(&mut self, random: &mut StdRng, member: &Pair) -> Kind {
        let last = self.requests.last().map_or(0, |last| last.number);
        self.requests
            .push(request(Part::Follower, last + 1, random_change(random)));
        let done = member.complete().follower_done;
        let open = self.requests.iter().filter(|request| request.number > done);
        Kind::Ask(Ask {
            requests: open.cloned().collect(),
        })
    }

    /// Acts as leader while the honest member follows.
    fn lead(&mut self, random: &mut StdRng, member: &Pair) -> Option<Propose> {
        let complete = member.complete();
        let refused = member.record().refused;
        let roll = random.random_range(0..100);
        if roll < 8 && !self.proposals.is_empty() {
            return self.proposals.choose(random).cloned();
        }
        let (state, changes) = if roll < 20 && refused > complete.version {
            let void = LedgerState {
                version: refused + 1,
                ..complete.clone()
            };
            (void, Vec::new())
        } else {
            let changes = changes(random, member);
            let mut state = next_state(complete, &changes)?;
            if roll >= 90 {
                help_itself(random, &mut state);
            }
            (state, changes)
        };
        let body = Bytes::from(state.encode_to_vec());
        let propose = Propose {
            signature: self.sign(&body),
            state: body,
            is_void: changes.is_empty(),
            changes,
        };
        self.proposals.push(propose.clone());
        Some(propose)
    }

    /// Registers a state to close the payment channel. Prefers an outdated final state, because it pays out
    /// immediately.
    pub(super) fn show(&self, random: &mut StdRng, member: &Pair) -> Register {
        let newest = member.complete().version;
        let mut held = self.held.iter();
        let old_final = held.find(|(state, _)| state.r#final && state.version < newest);
        let shown = old_final.or_else(|| match random.random_range(0..100) {
            0..15 => None,
            15..60 => recent(&self.held).choose(random),
            _ => self.held.choose(random),
        });
        self.register(shown)
    }

    /// Registers one of the latest states at the last moment.
    pub(super) fn show_newest(&self, random: &mut StdRng) -> Register {
        self.register(recent(&self.held).choose(random))
    }

    fn register(&self, shown: Option<&(LedgerState, Signed)>) -> Register {
        Register {
            id: channel_id(&self.params),
            closer: Some(closer(&self.key, &self.params)),
            ledger: shown.map(|(_, signed)| signed.clone()),
            subs: Vec::new(),
        }
    }
}

fn recent<T>(all: &[T]) -> &[T] {
    &all[all.len().saturating_sub(RECENT)..]
}

fn version(propose: &Propose) -> u64 {
    canonical::<LedgerState>(&propose.state).map_or(0, |state| state.version)
}

fn refuse(propose: &Propose) -> Kind {
    Kind::Refuse(Refuse {
        version: version(propose),
        ..Refuse::default()
    })
}

/// Returns a random change: usually a payment, sometimes a cooperative close.
pub(super) fn random_change(random: &mut StdRng) -> Change {
    if random.random_bool(0.1) {
        return Change::Finish(Finish {});
    }
    Change::Pay(Pay {
        asset: 0,
        amount: random.random_range(1..=5),
        reference: Bytes::new(),
    })
}

fn request(part: Part, number: u64, change: Change) -> Request {
    Request {
        part: part.into(),
        number,
        change: Some(change),
        ..Request::default()
    }
}

/// Combines the adversary's own changes as leader with the honest member's requests. Impossible changes are refused.
fn changes(random: &mut StdRng, member: &Pair) -> Vec<Request> {
    let complete = member.complete();
    let asked = &member.record().open;
    let mut changes = Vec::new();
    if asked.is_empty() || random.random_bool(0.5) {
        changes.push(request(
            Part::Leader,
            complete.leader_done + 1,
            random_change(random),
        ));
    }
    let ends = changes
        .iter()
        .any(|request| matches!(request.change, Some(Change::Finish(_))));
    if !ends {
        changes.extend_from_slice(asked);
    }
    for count in 1..=changes.len() {
        if next_state(complete, &changes[..count]).is_none() {
            changes[count - 1].set_verdict(Verdict::InsufficientFunds);
        }
    }
    changes
}

/// Moves funds from the honest follower to the leader.
fn help_itself(random: &mut StdRng, state: &mut LedgerState) {
    let balances = state.balances.as_mut().expect("balances");
    let amount = balances.follower[0].min(random.random_range(0..=2));
    balances.follower[0] -= amount;
    balances.leader[0] += amount;
}
