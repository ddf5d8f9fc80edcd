//! A Byzantine partner. It completes every state that the member signs, responds at random, and prefers to act in the
//! last beat of each window.

use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::StdRng;

use crate::swaps::channel::Channel;
use crate::swaps::view::View;
use crate::wire::swaps::Update;
use state::account::AccountKey;
use state::modules::swap_channel::testing::{agreement, closer, key_of, signed_params};
use state::modules::swap_channel::{Agreement, PERMIT, STATE, WAIVE};
use state::wire::settlement::{Balances, Part, Signed};
use state::wire::swap_channel::swap_channel_message::Kind;
use state::wire::swap_channel::{Register, State, Waive};

pub(super) struct Adversary {
    agreement: Agreement,
    part: Part,
    key: AccountKey,
    /// Every state that the member has signed, with the adversary's signature added, in order of arrival.
    pub(super) states: Vec<Signed>,
    /// The adversary's own permit if it leads, otherwise the member's permit once that is known.
    pub(super) permit: Bytes,
    /// The probability of responding to a signature.
    response_rate: f64,
    /// The first step at which the adversary attacks each ledger. The adversary may ignore one ledger until the other
    /// has paid out.
    attacks_at: [u64; 2],
}

impl Adversary {
    pub(super) fn new(part: Part, random: &mut StdRng) -> Self {
        let (agreement, key) = (agreement(), key_of(part));
        let permit = (part == Part::Leader).then(|| agreement.sign(&key, PERMIT, agreement.id()));
        Self {
            permit: permit.unwrap_or_default(),
            response_rate: [0.0, 0.0, 0.3, 0.9][random.random_range(0..4)],
            attacks_at: [(); 2].map(|()| random.random_range(0..16) + [0, 0, 45][random.random_range(0..3)]),
            states: Vec::new(),
            agreement,
            part,
            key,
        }
    }

    pub(super) fn receive(&mut self, update: &Update) {
        for signed in update.newest.iter().chain(&update.pending) {
            if self.states.iter().all(|known| known.body != signed.body) {
                let complete = self.agreement.countersign(&self.key, STATE, signed.clone());
                self.states.push(complete);
            }
        }
    }

    /// Builds the adversary's update. The adversary knows everything about the member except its key.
    pub(super) fn build_update(&self, member: &Channel, random: &mut StdRng) -> Update {
        let state = member.state();
        let wanted = member.record.offer.and_then(|offer| member.after(&offer));
        let next = match random.random_range(0..20) {
            0 => Some(State {
                version: state.version + 1,
                r#final: true,
                ..state
            }),
            1 => Some(State {
                version: state.version + 2,
                ..state
            }),
            2 => Some(State {
                version: state.version + random.random_range(1..3),
                r#final: random.random(),
                balances: Some(self.all_for_itself()),
                ..state
            }),
            _ => wanted,
        };
        Update {
            params: Some(signed_params(&self.agreement)),
            newest: self
                .states
                .last()
                .filter(|_| random.random_bool(self.response_rate))
                .cloned(),
            pending: next.map(|next| self.agreement.sign_state(&self.key, &next)),
            offer: member.record.offer,
            is_finishing: random.random_bool(0.02),
        }
    }

    fn all_for_itself(&self) -> Balances {
        let mut balances = Balances {
            leader: vec![0; 2],
            follower: vec![0; 2],
        };
        *balances.of_mut(self.part) = self.agreement.first().sums().unwrap();
        balances
    }

    /// Returns the message that the adversary submits to a ledger in this step. It is ordered immediately.
    pub(super) fn act(
        &self,
        step: u64,
        ledger_index: usize,
        view: &View,
        random: &mut StdRng,
    ) -> Option<Kind> {
        let chance = match view.dispute() {
            _ if step < self.attacks_at[ledger_index] || view.is_closed() => 0.0,
            Some(dispute) if [dispute.end, dispute.late_end, dispute.last].contains(&view.beat) => 0.5,
            Some(_) => 0.02,
            None => 0.2,
        };
        if !random.random_bool(chance) {
            return None;
        }
        if view.dispute().is_some() && random.random_bool(0.1) {
            return Some(Kind::Waive(Waive {
                id: self.agreement.id().clone(),
                signature: self.agreement.sign(&self.key, WAIVE, self.agreement.id()),
            }));
        }
        let state = if view.dispute().is_some() && random.random_bool(0.7) {
            self.states.last()
        } else {
            self.states.get(random.random_range(0..=self.states.len()))
        };
        Some(Kind::Register(Register {
            params: self.agreement.body().clone(),
            closer: Some(closer(&self.agreement, self.part)),
            state: state.cloned(),
            permit: self.permit.clone(),
        }))
    }
}
