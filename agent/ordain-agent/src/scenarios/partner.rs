//! The dishonest partner. It speaks the real protocol ([`Pair`]), sees every block immediately, and keeps every signed
//! state. It has no runtime: the world polls it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use sdk::connection::simulation::Socket;
use services::account::Purpose;
use services::modules::settlement::states::{CLOSE, Id, OPEN, channel_id};
use services::modules::settlement::{self, payment_channel};
use services::modules::{asset, clock, relay};
use services::payments::link::{Incoming, Outgoing, PeerConnection, meet};
use services::payments::pair::{Pair, PairContext, Steps};
use services::wire::asset::Order;
use services::wire::payments::pair_message::Kind;
use services::wire::payments::request::Change;
use services::wire::payments::{Accept, Newest, Offer, OtherInstance, Pair as Record, PairMessage, Pay};
use services::wire::relay::{self as services_wire, RelayMessage, relay_message};
use services::wire::settlement::{
    Balances, Close, Closer, Conclude, Dispute, LedgerState, Open, Params, Part, Register, SettlementMessage,
    Signed, settlement_message,
};
use services::{AccountKey, ChannelTag, Code, Message};
use tracing::info;

use super::chain::{Chain, EURO};
use super::host::Switch;
use super::member::DEPOSIT;
use super::network::{MEMBER, PARTNER, key};

/// The partner's deposit in each payment channel.
pub(super) const PARTNER_DEPOSIT: u64 = 100_000;
pub(super) const SERVICE: &str = "prices";
/// Number of beats during which a proposed payment channel can be opened.
const OFFER_BEATS: u64 = 4;

type Stream = Box<dyn Socket>;

enum Link {
    Closed,
    Handshake(BoxFuture<'static, io::Result<PeerConnection<Stream>>>),
    Open(Outgoing<Stream>, Incoming<Stream>),
}

pub(super) struct Partner {
    key: AccountKey,
    tag: ChannelTag,
    random: StdRng,
    switch: Arc<Switch>,
    link: Link,
    /// Whether the partner responds when the member requests the latest state.
    answers_recall: bool,
    channels: BTreeMap<Id, Channel>,
    /// The payment channel in which the partner pays.
    current: Option<Id>,
    payments: u64,
}

struct Channel {
    params: Params,
    part: Part,
    pair: Pair,
    /// All complete states, including those of abandoned forks. Version 0 has no signatures.
    states: Vec<(LedgerState, Option<Signed>)>,
    /// The record as it was when the member's folder was last copied.
    saved: Record,
}

impl Partner {
    pub(super) fn new(seed: u64, tag: ChannelTag, switch: &Arc<Switch>, answers_recall: bool) -> Self {
        Self {
            key: key(PARTNER),
            tag,
            random: StdRng::seed_from_u64(seed),
            switch: Arc::clone(switch),
            link: Link::Closed,
            answers_recall,
            channels: BTreeMap::new(),
            current: None,
            payments: 0,
        }
    }

    /// Connects to the member, and handles its messages.
    pub(super) fn poll(&mut self, chain: &mut Chain) {
        loop {
            match &mut self.link {
                Link::Closed => {
                    let Ok(peer) = self.switch.dial(PARTNER, MEMBER) else {
                        return;
                    };
                    let (key, tag) = (self.key.clone(), self.tag);
                    self.link =
                        Link::Handshake(async move { meet(peer.socket, &key, &tag, false).await }.boxed());
                }
                Link::Handshake(handshake) => match handshake.now_or_never() {
                    None => return,
                    Some(Err(_)) => return self.hang_up(),
                    Some(Ok(connection)) => {
                        let (outgoing, incoming) = connection.split();
                        self.link = Link::Open(outgoing, incoming);
                        self.repeat();
                    }
                },
                Link::Open(_, incoming) => match incoming.messages().now_or_never() {
                    None => return,
                    Some(Err(_)) => return self.hang_up(),
                    Some(Ok(messages)) => messages
                        .into_iter()
                        .for_each(|message| self.receive(message, chain)),
                },
            }
        }
    }

    pub(super) fn hang_up(&mut self) {
        self.link = Link::Closed;
    }

    fn send(&mut self, id: &Id, kind: Kind) {
        let message = PairMessage {
            id: id.clone(),
            kind: Some(kind),
            ..PairMessage::default()
        };
        if let Link::Open(outgoing, _) = &mut self.link
            && !matches!(outgoing.say(vec![message]).now_or_never(), Some(Ok(())))
        {
            self.hang_up();
        }
    }

    fn receive(&mut self, message: PairMessage, chain: &mut Chain) {
        let id = &message.id;
        match (message.kind, self.channels.get(id)) {
            (Some(Kind::Offer(offer)), None) => {
                let signature = self.add(offer.params.unwrap(), Part::Follower).1;
                self.send(id, Kind::Accept(Accept { signature }));
            }
            (Some(Kind::Accept(accept)), Some(channel)) => {
                let body = Bytes::from(channel.params.encode_to_vec());
                let params = Some(Signed {
                    leader: self.key.sign(OPEN, &self.tag, &body),
                    follower: accept.signature,
                    body,
                });
                let code = settle(chain, settlement_message::Kind::Open(Open { params }));
                info!("partner opens {}: {code:?}", short(id));
            }
            (Some(Kind::Recall(_)), Some(channel)) if self.answers_recall => {
                let ledger = channel.pair.record().complete.clone();
                self.send(
                    id,
                    Kind::Newest(Newest {
                        ledger,
                        subs: Vec::new(),
                    }),
                );
            }
            (Some(kind @ (Kind::Ask(_) | Kind::Propose(_) | Kind::Sign(_) | Kind::Refuse(_))), Some(_)) => {
                self.step(id, |pair| pair.received(None, kind, &PairContext::default()));
            }
            _ => {}
        }
    }

    /// Returns the id, and the partner's signature for the opening.
    fn add(&mut self, params: Params, part: Part) -> (Id, Bytes) {
        let (id, signature) = (
            channel_id(&params),
            self.key.sign(OPEN, &self.tag, &params.encode_to_vec()),
        );
        let saved = Record {
            params: Some(params.clone()),
            part: part.into(),
            ..Record::default()
        };
        let channel = Channel {
            pair: Pair::new(saved.clone(), Vec::new(), self.key.clone()),
            states: vec![(params.first_state(), None)],
            params,
            part,
            saved,
        };
        self.channels.insert(id.clone(), channel);
        self.current = Some(id.clone());
        (id, signature)
    }

    fn step(&mut self, id: &Id, event: impl FnOnce(&mut Pair) -> Steps) {
        let Channel { pair, states, .. } = self.channels.get_mut(id).unwrap();
        let mut steps = event(pair);
        steps.add(pair.go_on(&PairContext::default()));
        if steps.ledger.is_newer {
            info!("partner has version {} of {}", pair.complete().version, short(id));
            states.push((pair.complete().clone(), pair.record().complete.clone()));
        }
        steps.ledger.send.into_iter().for_each(|kind| self.send(id, kind));
    }

    /// Resends unacknowledged messages.
    pub(super) fn repeat(&mut self) {
        for id in self.ids() {
            self.step(&id, Pair::resume);
        }
    }

    fn ids(&self) -> Vec<Id> {
        self.channels.keys().cloned().collect()
    }

    pub(super) fn offer(&mut self, chain: &Chain, window: u64) {
        let params = Params {
            channel: Bytes::copy_from_slice(&self.tag.0),
            leader: self.key.account().to_bytes(),
            follower: key(MEMBER).account().to_bytes(),
            assets: vec![EURO.to_owned()],
            first: Some(Balances {
                leader: vec![PARTNER_DEPOSIT],
                follower: vec![DEPOSIT],
            }),
            window,
            open_until: chain.read(clock::beat) + OFFER_BEATS,
            nonce: Bytes::copy_from_slice(&self.random.random::<[u8; 16]>()),
            app: None,
        };
        let (id, signature) = self.add(params.clone(), Part::Leader);
        let params = Some(params);
        self.send(&id, Kind::Offer(Box::new(Offer { params, signature })));
    }

    /// Pays, whether or not the payment channel is still open.
    pub(super) fn pay(&mut self, amount: u64) {
        if let Some(id) = self.current.clone() {
            self.pay_in(&id, amount);
        }
    }

    pub(super) fn pay_in_all(&mut self, amount: u64) {
        for id in self.ids() {
            self.pay_in(&id, amount);
        }
    }

    fn pay_in(&mut self, id: &Id, amount: u64) {
        self.payments += 1;
        let pay = Pay {
            asset: 0,
            amount,
            reference: self.payments.to_string().into(),
        };
        self.step(id, |pair| {
            pair.request(None, Change::Pay(pay)).unwrap();
            Steps::default()
        });
    }

    /// Claims that another agent with the member's key is connected.
    pub(super) fn claim_other_instance(&mut self) {
        let other = OtherInstance {
            address: "elsewhere".to_owned(),
            is_refused: true,
        };
        self.send(&Id::new(), Kind::OtherInstance(other));
    }

    pub(super) fn save(&mut self) {
        for channel in self.channels.values_mut() {
            channel.saved = channel.pair.record().clone();
        }
    }

    /// Resumes from the saved records, and so signs conflicting states for existing versions.
    pub(super) fn rewind(&mut self) {
        for channel in self.channels.values_mut() {
            channel.pair = Pair::new(channel.saved.clone(), Vec::new(), self.key.clone());
        }
    }

    /// Orders `flood` unrelated blocks, then closes the current payment channel with its latest state or an older one.
    /// The member is not notified.
    pub(super) fn close(&mut self, chain: &mut Chain, is_newest: bool, flood: u64) {
        for _ in 0..flood {
            chain.send_bytes(PARTNER, "noise", Bytes::new());
        }
        let Some((id, channel)) = self
            .current
            .as_ref()
            .and_then(|id| self.channels.get_key_value(id))
        else {
            return;
        };
        let state = if is_newest {
            channel.states.last()
        } else {
            channel.states[..(channel.states.len() - 1).max(1)].choose(&mut self.random)
        };
        let closer = Closer {
            part: channel.part.into(),
            signature: self
                .key
                .sign(CLOSE, &self.tag, &Close { id: id.clone() }.encode_to_vec()),
        };
        register(chain, id, state.unwrap(), Some(closer));
    }

    /// Replaces a registered state with a later state that pays the member less, and collects the funds after the
    /// dispute window. Called on every beat.
    pub(super) fn pursue_disputes(&self, chain: &mut Chain) {
        let beat = chain.read(clock::beat);
        for (id, channel) in &self.channels {
            let Some(Dispute {
                end,
                ledger: Some(registered),
                ..
            }) = dispute(chain, id)
            else {
                continue;
            };
            let share = |state: &LedgerState| state.balances.as_ref().unwrap().of(channel.part)[0];
            let later = channel
                .states
                .iter()
                .filter(|(state, _)| state.version > registered.version);
            let better = later.filter(|(state, _)| share(state) > share(&registered));
            if beat > end {
                let code = settle(
                    chain,
                    settlement_message::Kind::Conclude(Conclude { id: id.clone() }),
                );
                info!(
                    "partner concludes {} at version {}: {code:?}",
                    short(id),
                    registered.version
                );
            } else if let Some(state) = better
                .max_by_key(|(state, _)| share(state))
                .filter(|_| beat == end)
            {
                register(chain, id, state, None);
            }
        }
    }

    /// Returns the last beat of the earliest dispute window in which an old state is registered.
    pub(super) fn old_state_deadline(&self, chain: &Chain) -> Option<u64> {
        let deadlines = self.channels.iter().filter_map(|(id, channel)| {
            let dispute = dispute(chain, id)?;
            let version = dispute.ledger?.version;
            channel
                .states
                .iter()
                .any(|(state, _)| state.version > version)
                .then_some(dispute.end)
        });
        deadlines.min()
    }

    /// Replays a public message, either in the partner's own envelope or in the original envelope. Prefers messages
    /// that were rejected.
    pub(super) fn replay(&mut self, chain: &mut Chain) {
        let only_rejected = self.random.random_bool(0.7);
        let messages = chain.envelopes.iter().filter_map(|(envelope, code)| {
            let message = Message::read(envelope.clone())?;
            let is_wanted =
                !only_rejected || (*code != Some(Code::Ok) && message.claimed_organisation()? != PARTNER);
            is_wanted.then(|| (envelope.clone(), message))
        });
        let Some((envelope, message)) = messages.choose(&mut self.random) else {
            return;
        };
        let code = if self.random.random() {
            chain.order(envelope)
        } else {
            chain.send_bytes(PARTNER, &message.module, message.data)
        };
        info!("partner replays a message for {}: {code:?}", message.module);
    }

    /// Prices the partner's service in an asset, and offers it.
    pub(super) fn sell(&self, chain: &mut Chain, asset: &str) {
        let (service, asset) = (SERVICE.to_owned(), asset.to_owned());
        self.order(
            chain,
            relay::SET_SERVICE,
            relay_message::Kind::SetService,
            |number| services_wire::SetService {
                number,
                service: service.clone(),
                asset: asset.clone(),
                price: 1,
                bond: 1,
            },
        );
        self.order(chain, relay::STAKE, relay_message::Kind::Stake, |number| {
            services_wire::Stake {
                number,
                asset,
                amount: 1,
            }
        });
        self.order(chain, relay::OFFER, relay_message::Kind::Offer, |number| {
            services_wire::Offer {
                number,
                service,
                address: "http://partner.invalid".to_owned(),
            }
        });
    }

    fn order<B: prost::Message>(
        &self,
        chain: &mut Chain,
        purpose: Purpose,
        kind: fn(Order) -> relay_message::Kind,
        body: impl FnOnce(u64) -> B,
    ) {
        let account = self.key.account();
        let body = Bytes::from(body(chain.read(|state| asset::next_order(state, account))).encode_to_vec());
        let kind = Some(kind(Order {
            account: account.to_bytes(),
            signature: self.key.sign(purpose, &self.tag, &body),
            body,
        }));
        assert_eq!(
            chain.send(PARTNER, relay::NAME, &RelayMessage { kind }),
            Some(Code::Ok)
        );
    }
}

pub(super) fn dispute(chain: &Chain, id: &Id) -> Option<Dispute> {
    chain.read(|state| payment_channel(state, id))?.dispute
}

fn register(
    chain: &mut Chain,
    id: &Id,
    (state, signed): &(LedgerState, Option<Signed>),
    closer: Option<Closer>,
) {
    let register = Register {
        id: id.clone(),
        closer,
        ledger: signed.clone(),
        subs: Vec::new(),
    };
    let code = settle(chain, settlement_message::Kind::Register(register));
    info!(
        "partner registers version {} of {}: {code:?}",
        state.version,
        short(id)
    );
}

fn settle(chain: &mut Chain, kind: settlement_message::Kind) -> Option<Code> {
    chain.send(PARTNER, settlement::NAME, &SettlementMessage { kind: Some(kind) })
}

fn short(id: &Id) -> String {
    hex::encode(&id[..4])
}
