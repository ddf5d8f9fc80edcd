//! The dishonest partner. It speaks the real protocols, sees every block immediately, and keeps every message and signed
//! state. It has no runtime: the world polls it.

mod disputes;
mod income;
mod link;
mod payments;
mod sessions;
mod swaps;

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use sdk::connection::simulation::Peer;
use services::modules::settlement::states::Id;
use services::preimages::{Hash, Preimage};
use services::wire::payments::pair_message::Kind;
use services::wire::payments::request::Change;
use services::wire::payments::{Finish, OtherInstance, PairMessage};
use services::{AccountKey, ChannelTag, Code};
use tokio::sync::mpsc;
use tracing::info;

use super::chain::{GOLD, POUND};
use super::host::Switch;
use super::network::{GUARDS, PARTNER, key};
use super::orderers::Orderers;
use super::plan::Setting;
use link::{Link, Wiretap};
use payments::Channel;
use swaps::Swap;

pub(super) use sessions::SERVICE;

/// The partner's deposit in each payment channel.
pub(super) const PARTNER_DEPOSIT: u64 = 100_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Move {
    Open,
    /// Offers a known payment channel again, whichever protocol it belongs to.
    Reoffer,
    Pay,
    /// Requests a lock whose expiry is too close, or whose hash the member does not know.
    Lock,
    Finish,
    /// Stops sending after up to two more messages, but still completes the states that it receives.
    Stall,
    Resume,
    Close,
    OpenSwap,
    OfferExchange,
    FinishSwap,
    CloseSwap,
    ChangePrice,
    ReplayEnvelope,
    /// Sends a message from either direction of an earlier connection.
    ReplayMessage,
    /// Connects to the member and to a guard, and passes their frames on.
    Intercept,
    HangUp,
    ClaimOtherInstance,
}

/// A loss that an agent must prevent before a deadline.
pub(super) struct Threat {
    pub(super) beats_left: u64,
    /// Whether the member's guards cannot act in its place.
    pub(super) needs_member: bool,
}

pub(super) struct Partner {
    key: AccountKey,
    tag: ChannelTag,
    random: StdRng,
    switch: Arc<Switch>,
    ledgers: Vec<Arc<Orderers>>,
    link: Link,
    incoming: mpsc::Receiver<Peer>,
    wiretap: Option<Wiretap>,
    /// Whether the partner responds when the member requests the latest state.
    answers_recall: bool,
    /// The number of messages until the partner stalls.
    messages_left: usize,
    recorded: Vec<PairMessage>,
    /// The oldest first.
    channels: Vec<Channel>,
    swaps: Vec<Swap>,
    /// The hashes of all locks, with the preimages that the partner has chosen.
    hashes: BTreeMap<Hash, Option<Preimage>>,
    payments: u64,
}

impl Partner {
    pub(super) fn new(setting: &Setting, switch: &Arc<Switch>, ledgers: &[Arc<Orderers>]) -> Self {
        Self {
            key: key(PARTNER),
            tag: ledgers[0].chain().network.tag(),
            random: StdRng::seed_from_u64(setting.seed),
            switch: Arc::clone(switch),
            ledgers: ledgers.to_vec(),
            link: Link::Closed,
            incoming: switch.listen(PARTNER),
            wiretap: None,
            answers_recall: setting.partner_answers_recall,
            messages_left: usize::MAX,
            recorded: Vec::new(),
            channels: Vec::new(),
            swaps: Vec::new(),
            hashes: BTreeMap::new(),
            payments: 0,
        }
    }

    pub(super) fn act(&mut self, action: Move) {
        match (action, self.choose_channel()) {
            (Move::Open, _) => {
                let index = self.add_own(false);
                self.offer(index);
            }
            (Move::Reoffer, Some(index)) => self.offer(index),
            (Move::Pay, Some(index)) => self.pay(index),
            (Move::Finish, Some(index)) => self.request(index, None, Change::Finish(Finish {})),
            (Move::Close, Some(index)) => self.close(index),
            (Move::Reoffer | Move::Pay | Move::Finish | Move::Close, None) => {}
            (Move::Lock, _) => self.lock_wrongly(),
            (Move::Stall, _) => self.messages_left = self.random.random_range(0..3),
            (Move::Resume, _) => {
                self.messages_left = usize::MAX;
                self.repeat();
            }
            (Move::OpenSwap, _) => self.open_swap(),
            (Move::OfferExchange, _) => self.update_swap(Swap::offer),
            (Move::FinishSwap, _) => self.update_swap(Swap::finish),
            (Move::CloseSwap, _) => self.close_swap(),
            (Move::ChangePrice, _) => {
                let asset = [POUND, GOLD].choose(&mut self.random).unwrap();
                self.sell(asset);
            }
            (Move::ReplayEnvelope, _) => self.replay_envelope(),
            (Move::ReplayMessage, _) => self.link.send(
                self.recorded
                    .choose(&mut self.random)
                    .cloned()
                    .unwrap_or_default(),
            ),
            (Move::Intercept, _) => self.wiretap = Wiretap::open(&self.switch, GUARDS[0]).ok(),
            (Move::HangUp, _) => self.link = Link::Closed,
            (Move::ClaimOtherInstance, _) => {
                let other = OtherInstance {
                    address: "elsewhere".to_owned(),
                    is_refused: self.random.random(),
                };
                self.send(&Id::new(), Id::new(), Some(Kind::OtherInstance(other)));
            }
        }
    }

    /// Connects to the member, and handles its messages. Fails if an agent mistakes the partner for another agent.
    pub(super) fn poll(&mut self) -> Result<(), String> {
        if let Ok(peer) = self.incoming.try_recv() {
            self.link = Link::accept(peer, self.tag);
        }
        if self.link.connect(&self.switch, self.tag) {
            self.repeat();
        }
        for message in self.link.receive() {
            if self.recorded.last() != Some(&message) {
                self.recorded.push(message.clone());
            }
            match message.kind {
                Some(kind) => self.receive(&message.id, &message.sub, kind),
                None => self.receive_swap(message.sub),
            }
        }
        self.wiretap
            .as_mut()
            .map_or(Ok(()), |wiretap| wiretap.poll(&self.recorded))
    }

    /// Resends unacknowledged messages.
    pub(super) fn repeat(&mut self) {
        self.repeat_payments();
        self.repeat_swaps();
    }

    /// Acts at the start of a beat.
    pub(super) fn pursue(&mut self) {
        self.pursue_disputes();
        self.pursue_swaps();
        self.pursue_sessions();
    }

    pub(super) fn threats(&self) -> Vec<Threat> {
        self.old_states()
            .chain(self.unequal_ledgers())
            .chain(self.unchallenged_claims())
            .collect()
    }

    fn send(&mut self, id: &Id, sub: Id, kind: Option<Kind>) {
        let message = PairMessage {
            id: id.clone(),
            sub,
            kind,
        };
        self.recorded.push(message.clone());
        if self.messages_left > 0 {
            self.messages_left -= 1;
            self.link.send(message);
        }
    }

    /// Orders a message that an orderer has seen, in the original envelope or in the partner's. Prefers messages that have
    /// not taken effect.
    fn replay_envelope(&mut self) {
        let (mut chain, is_any) = (self.ledgers[0].chain(), self.random.random_bool(0.3));
        let ordered = chain
            .envelopes
            .iter()
            .filter(|(_, code)| is_any || !matches!(code, Some(Code::Ok | Code::Late | Code::Unknown)));
        let known = ordered.map(|(envelope, _)| envelope).chain(&chain.withheld);
        if let Some(envelope) = known.choose(&mut self.random).cloned() {
            let code = if self.random.random() {
                chain.order(envelope)
            } else {
                chain.rewrap(envelope)
            };
            info!("partner replays a message: {code:?}");
        }
    }
}

fn short(id: &Id) -> String {
    hex::encode(&id[..4])
}
