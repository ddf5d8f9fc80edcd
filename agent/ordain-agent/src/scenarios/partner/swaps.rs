//! The partner's side of swap channels. It completes every state that the member signs.

use bytes::Bytes;
use prost::Message as _;
use rand::RngExt as _;
use services::modules::settlement::states::{Id, other};
use services::modules::swap_channel::{self, Agreement, CLOSE, OPEN, STATE};
use services::payments::wire::swaps::swap_message::Kind;
use services::payments::wire::swaps::{Offer, SwapMessage, Update};
use services::wire::settlement::{Balances, Closer, Part, Signed};
use services::wire::swap_channel::{
    Ledger, Params, Register, State, SwapChannel, SwapChannelMessage, swap_channel_message,
};
use tracing::info;

use super::{PARTNER_DEPOSIT, Partner, Threat, short};
use crate::scenarios::books::RATE;
use crate::scenarios::chain::{FRANC, WINDOW_BEATS, YEN};
use crate::scenarios::member::{DEPOSIT, application};
use crate::scenarios::network::{MEMBER, PARTNER, key};

pub(super) struct Swap {
    agreement: Agreement,
    part: Part,
    is_custom: bool,
    /// The partner's current message.
    update: Update,
    /// All complete states.
    states: Vec<Signed>,
    /// The states whose signature the application has not sent, because its agent has not confirmed them.
    unsent: Vec<Signed>,
}

impl Swap {
    fn new(params: Signed, part: Part, is_custom: bool) -> Self {
        let agreement = Agreement::read(&params.body).unwrap();
        let params = Some(agreement.countersign(&key(PARTNER), OPEN, params));
        Self {
            agreement,
            part,
            is_custom,
            update: Update {
                params,
                ..Update::default()
            },
            states: Vec::new(),
            unsent: Vec::new(),
        }
    }

    fn state(&self) -> State {
        self.agreement.state_or_first(self.update.newest.as_ref())
    }

    pub(super) fn offer(&mut self) {
        let (leader_pays_on, leader_pays, follower_pays) = match self.part {
            Part::Leader => (1, RATE, 1),
            Part::Follower => (0, 1, RATE),
        };
        self.update.offer = Some(Offer {
            version: self.state().version,
            leader_pays_on,
            leader_pays,
            follower_pays,
        });
    }

    pub(super) fn finish(&mut self) {
        let state = self.state();
        self.update.is_finishing = true;
        self.propose(&State {
            version: state.version + 1,
            r#final: true,
            ..state
        });
    }

    fn propose(&mut self, state: &State) {
        if self.part == Part::Leader {
            self.update.pending = Some(self.agreement.sign_state(&key(PARTNER), state));
        }
    }

    fn after_exchange(&self, mut state: State) -> State {
        let balances = state.balances.as_mut().unwrap();
        for (payer, ledger, amount) in [(other(self.part), 0, 1), (self.part, 1, RATE)] {
            balances.of_mut(payer)[ledger] -= amount;
            balances.of_mut(other(payer))[ledger] += amount;
        }
        state.version += 1;
        state
    }

    fn receive(&mut self, theirs: Update) {
        for signed in theirs.newest.into_iter().chain(theirs.pending) {
            if self.states.iter().all(|known| known.body != signed.body) {
                let complete = self.agreement.countersign(&key(PARTNER), STATE, signed);
                self.states.push(complete.clone());
                (self.update.newest, self.update.pending, self.update.offer) = (Some(complete), None, None);
            }
        }
        if theirs.is_finishing {
            self.finish();
        } else if theirs
            .offer
            .is_some_and(|offer| offer.version == self.state().version)
        {
            self.offer();
            self.propose(&self.after_exchange(self.state()));
        }
    }
}

impl Partner {
    pub(super) fn open_swap(&mut self) {
        // Some deposits exceed the member's limit.
        let deposit = if self.random.random_bool(0.8) {
            DEPOSIT
        } else {
            PARTNER_DEPOSIT
        };
        self.add_swap(deposit, false);
        self.update_swap(Swap::offer);
    }

    pub(in crate::scenarios) fn add_swap(&mut self, deposit: u64, is_custom: bool) -> Agreement {
        let ledgers = self
            .ledgers
            .iter()
            .zip([YEN, FRANC])
            .map(|(ledger, asset)| Ledger {
                channel: Bytes::copy_from_slice(&ledger.chain().network.tag().0),
                asset: asset.to_owned(),
                window: WINDOW_BEATS,
            });
        let params = Params {
            leader: self.key.account().to_bytes(),
            follower: key(MEMBER).account().to_bytes(),
            ledgers: ledgers.collect(),
            first: Some(Balances {
                leader: vec![0, PARTNER_DEPOSIT],
                follower: vec![deposit, 0],
            }),
            nonce: self.swaps.len().to_string().into(),
        };
        let params = Signed {
            body: params.encode_to_vec().into(),
            ..Signed::default()
        };
        self.swaps.push(Swap::new(params, Part::Leader, is_custom));
        self.swaps.last().unwrap().agreement.clone()
    }

    /// Exchanges with the member's application in the newest undisputed swap channel that it uses.
    pub(in crate::scenarios) fn exchange_custom(
        &mut self,
        is_used: impl Fn(&Id) -> bool,
    ) -> Option<(Id, Signed)> {
        let is_open = |half: &Option<SwapChannel>| half.as_ref().is_some_and(|half| half.dispute.is_none());
        let index = self
            .swaps
            .iter()
            .rposition(|swap| is_used(swap.agreement.id()) && self.halves(swap).iter().all(is_open))?;
        let swap = &mut self.swaps[index];
        let next = swap.after_exchange(swap.agreement.state_or_first(swap.states.last()));
        let signed = application::sign(&self.tag, STATE, next.encode_to_vec());
        swap.states.push(signed.clone());
        swap.unsent.push(signed.clone());
        Some((next.id, signed))
    }

    pub(in crate::scenarios) fn receive_countersigned(&mut self, state: &Signed) {
        for swap in &mut self.swaps {
            swap.unsent.retain(|unsent| unsent != state);
        }
    }

    /// Returns the complete states that the partner has received or can read on a ledger.
    fn known_states<'a>(&self, swap: &'a Swap) -> Vec<&'a Signed> {
        let halves = self.halves(swap);
        let is_public = |state: &Signed| {
            halves
                .iter()
                .flatten()
                .any(|half| half.registered() == Some(state))
        };
        swap.states
            .iter()
            .filter(|state| !swap.unsent.contains(state) || is_public(state))
            .collect()
    }

    pub(super) fn receive_swap(&mut self, message: Bytes) {
        let Ok(SwapMessage {
            id,
            kind: Some(Kind::Update(theirs)),
        }) = SwapMessage::decode(message)
        else {
            return;
        };
        if let Some(index) = self.swaps.iter().position(|swap| *swap.agreement.id() == id) {
            let before = self.swaps[index].update.clone();
            self.swaps[index].receive(theirs);
            if self.swaps[index].update != before {
                self.send_update(index);
            }
        } else if let Some(params) = theirs.params {
            self.swaps.push(Swap::new(params, Part::Follower, false));
            self.update_swap(Swap::offer);
        }
    }

    /// Changes the message for the newest swap channel, whichever protocol it belongs to.
    pub(super) fn update_swap(&mut self, change: fn(&mut Swap)) {
        if let Some(swap) = self.swaps.last_mut() {
            change(swap);
            self.send_update(self.swaps.len() - 1);
        }
    }

    pub(super) fn repeat_swaps(&mut self) {
        for index in 0..self.swaps.len() {
            self.send_update(index);
        }
    }

    fn send_update(&mut self, index: usize) {
        let swap = &self.swaps[index];
        let message = SwapMessage {
            id: swap.agreement.id().clone(),
            kind: Some(Kind::Update(swap.update.clone())),
        };
        self.send(&Id::from_static(b"swap"), message.encode_to_vec().into(), None);
    }

    /// Closes the newest swap channel on one ledger, with any state.
    pub(super) fn close_swap(&mut self) {
        if let Some(swap) = self.swaps.last() {
            let states = self.known_states(swap);
            let (ledger, state) = (
                self.random.random_range(0..2),
                self.random.random_range(0..=states.len()),
            );
            self.register_swap(swap, ledger, states.get(state).copied());
        }
    }

    /// In the last beat of the window, registers the newest state only on the ledger on which the partner gains.
    pub(super) fn pursue_swaps(&self) {
        for swap in &self.swaps {
            let ([gaining, _], newest) = (self.halves(swap), self.known_states(swap).pop());
            if gaining.and_then(|half| half.dispute).is_some_and(|dispute| {
                dispute.end == self.ledgers[0].beat() && dispute.state.as_ref() != newest
            }) {
                self.register_swap(swap, 0, newest);
            }
        }
    }

    fn register_swap(&self, swap: &Swap, ledger: usize, state: Option<&Signed>) {
        let Swap { agreement, part, .. } = swap;
        let closer = Some(Closer {
            part: (*part).into(),
            signature: agreement.sign(&self.key, CLOSE, agreement.id()),
        });
        let register = Register {
            params: agreement.body().clone(),
            closer,
            state: state.cloned(),
            permit: Bytes::new(),
        };
        let message = SwapChannelMessage {
            kind: Some(swap_channel_message::Kind::Register(register)),
        };
        let code = self.ledgers[ledger]
            .chain()
            .send(PARTNER, swap_channel::NAME, &message);
        let version = agreement.state_or_first(state).version;
        info!(
            "partner registers version {version} of swap {} on ledger {ledger}: {code:?}",
            short(agreement.id())
        );
    }

    /// Returns the disputes in which a ledger lacks the dispute or the newest state.
    pub(super) fn unequal_ledgers(&self) -> impl Iterator<Item = Threat> {
        self.swaps.iter().filter_map(|swap| {
            let halves = self.halves(swap);
            let is_settled = |half: &SwapChannel| {
                half.is_closed || (half.dispute.is_some() && half.registered() == swap.states.last())
            };
            let left = halves.iter().zip(&self.ledgers).filter_map(|(half, ledger)| {
                let (end, beat) = (half.as_ref()?.dispute.as_ref()?.end, ledger.beat());
                // A state from the last beat is copied during the next window.
                (end > 0 && beat <= end + WINDOW_BEATS).then_some(end.saturating_sub(beat))
            });
            let beats_left = left.min()?;
            (!halves.iter().flatten().all(is_settled)).then_some(Threat {
                beats_left,
                needs_member: swap.is_custom,
            })
        })
    }

    /// Returns the halves of swap channels that hold funds.
    pub(in crate::scenarios) fn funded_swaps(&self) -> impl Iterator<Item = SwapChannel> {
        self.swaps
            .iter()
            .flat_map(|swap| self.halves(swap))
            .flatten()
            .filter(|half| !half.is_closed)
    }

    fn halves(&self, swap: &Swap) -> [Option<SwapChannel>; 2] {
        [0, 1].map(|ledger| {
            self.ledgers[ledger]
                .chain()
                .read(|state| swap_channel::find(state, swap.agreement.id()))
        })
    }
}
