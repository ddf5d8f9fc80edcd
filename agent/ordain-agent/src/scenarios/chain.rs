//! The channel's agreed blocks and the resulting state.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use configtx::bft;
use prost::Message as _;
use protos::wire::common::{
    Block, ChannelHeader, Envelope, IdentifierHeader, MetadataSignature, Payload, SignatureHeader,
};
use protos::{BlockNumber, SealedBlock, block};
use services::fold::{self, Fold, Writes};
use services::modules::batch::items_in;
use services::modules::{Rules, RulesVersion, asset, clock, relay, setup};
use services::wire::asset::{AssetMessage, Booked, Issue, Redeemed, Total, asset_message};
use services::wire::clock::{ClockMessage, Tick, clock_message};
use services::wire::settlement::AdjudicatorEvent;
use services::wire::setup::asset::Source;
use services::wire::setup::{
    Asset, Issuer, Module as ModuleEntry, Setup, SetupMessage, SignedSetup, Voter, Windows, setup_message,
};
use services::{Account, BlockCtx, Code, Message, Module, StateTx};

use super::network::{CLIENTS, MEMBER, Network, ORDERERS, PARTNER};

/// Beat interval. Longer beats would increase the shortest safe window, and shorter ones need more blocks.
pub(super) const INTERVAL: Duration = Duration::from_secs(30);
/// The shortest window that the agent accepts by default.
pub(super) const WINDOW_BEATS: u64 = 8;
pub(super) const WINDOW_MS: u64 = WINDOW_BEATS * INTERVAL.as_secs() * 1000;
/// The member's hop delta. Its consecutive outages are shorter.
pub(super) const HOP_BEATS: u64 = 30;
/// The name of a custom module.
pub(super) const NOTES: &str = "notes";

// Features have their own assets, so that uncertain results of one feature do not hide a loss in another.
/// For transfers and redemptions.
pub(super) const DOLLAR: &str = "usd";
/// For metered services.
pub(super) const POUND: &str = "gbp";
/// For swap channels, on the first and on the second ordering channel.
pub(super) const YEN: &str = "jpy";
pub(super) const FRANC: &str = "chf";
/// The asset that the member issues.
pub(super) const POINTS: &str = "points";
/// For payment channels.
pub(super) const EURO: &str = "eur";
/// An asset that the member holds and never chooses to spend.
pub(super) const GOLD: &str = "gold";

pub(super) struct Chain {
    pub(super) network: Arc<Network>,
    pub(super) blocks: Vec<SealedBlock>,
    /// All ordered envelopes, with their result.
    pub(super) envelopes: Vec<(Bytes, Option<Code>)>,
    /// Envelopes that a faulty node has received without ordering them.
    pub(super) withheld: Vec<Bytes>,
    /// Envelopes that a faulty node will order later, at most one beat after it has received them.
    pub(super) delayed: Vec<Bytes>,
    events: Vec<fold::Event>,
    fold: Fold,
    state: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Chain {
    /// Creates a chain whose setup makes the partner the issuer of `assets`.
    pub(super) fn new(network: &Arc<Network>, assets: &[&str], version: RulesVersion) -> Self {
        let mut chain = Self {
            network: Arc::clone(network),
            blocks: vec![network.genesis.clone()],
            envelopes: Vec::new(),
            withheld: Vec::new(),
            delayed: Vec::new(),
            events: Vec::new(),
            fold: Fold::new(network.tag(), rules()),
            state: BTreeMap::new(),
        };
        let mut first = first_setup(assets);
        version.name_in(&mut first);
        let kind = Some(setup_message::Kind::Setup(sign_setup(network, &first)));
        assert_eq!(
            chain.send(PARTNER, setup::NAME, &SetupMessage { kind }),
            Some(Code::Ok)
        );
        chain
    }

    pub(super) fn height(&self) -> u64 {
        self.blocks.len() as u64
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&StateTx<'_>) -> T) -> T {
        read(&StateTx::new(
            &self.state,
            &Writes::new(),
            &RefCell::default(),
            "",
        ))
    }

    /// Orders an envelope in its own block. Returns `None` if it is not a module message.
    pub(super) fn order(&mut self, envelope: Bytes) -> Option<Code> {
        let content = Fold::read(self.height(), [envelope.clone()]);
        let folded = self
            .fold
            .fold(&self.state, &content, &self.network.config)
            .unwrap();
        for (key, value) in folded.writes {
            match value {
                Some(value) => self.state.insert(key, value),
                None => self.state.remove(&key),
            };
        }
        let last = self.blocks.last().unwrap();
        let next = block::next(last.number().next(), last.hash(), vec![envelope.clone()]);
        let signers = bft::quorum(self.network.nodes.len());
        self.blocks.push(self.seal(next, signers));
        let code = folded.codes.first().map(|(_, code)| *code);
        self.envelopes.push((envelope, code));
        self.events
            .extend(folded.events.into_iter().map(|(_, event)| event));
        code
    }

    pub(super) fn is_bft(&self) -> bool {
        self.network.config.orderer().is_bft()
    }

    /// BFT orders no envelope twice.
    pub(super) fn accepts(&self, envelope: &Bytes) -> bool {
        !self.is_bft() || self.envelopes.iter().all(|(ordered, _)| ordered != envelope)
    }

    pub(super) fn order_delayed(&mut self) {
        for envelope in std::mem::take(&mut self.delayed) {
            if self.accepts(&envelope) {
                self.order(envelope);
            }
        }
    }

    /// Orders the messages to the `asset` module again that were rejected for lack of funds or were never ordered.
    pub(super) fn replay_failed_orders(&mut self) {
        // The code of a batch does not show those of its items.
        let is_batch = |envelope: &Bytes| {
            let message = Message::read(envelope.clone()).unwrap();
            items_in(&message.module, &message.data)
                .iter()
                .any(|item| !item.key.is_empty())
        };
        let all = self.envelopes.iter();
        let rejected =
            all.filter(|(envelope, code)| *code == Some(Code::InsufficientFunds) || is_batch(envelope));
        let failed = rejected.map(|(envelope, _)| envelope).chain(&self.withheld);
        let is_order = |envelope: &&Bytes| Message::read((*envelope).clone()).unwrap().module == asset::NAME;
        for envelope in failed.filter(is_order).cloned().collect::<Vec<_>>() {
            if self.accepts(&envelope) {
                self.order(envelope);
            } else {
                self.rewrap(envelope);
            }
        }
    }

    /// Orders a copy with the same nonce and creator, and so without a valid signature. The copy is addressed to another
    /// module, which either accepts it or does not exist.
    pub(super) fn forge(&mut self, envelope: Bytes) {
        let module = if self.height().is_multiple_of(3) {
            NOTES
        } else {
            "nothing"
        };
        let extension = format!("{module} {}", hex::encode(self.network.tag().0));
        let forged = alter(envelope, |header, _| header.extension = extension.into());
        self.order(forged.encode_to_vec().into());
    }

    /// Orders the message in an envelope of a node, with a timestamp in the distant past or future.
    pub(super) fn misdate(&mut self, envelope: Bytes) {
        let seconds = if self.height().is_multiple_of(3) {
            4_000_000_000
        } else {
            1_000_000_000
        };
        let node = &self.network.nodes[0];
        let mut own = alter(envelope, |header, signer| {
            header.timestamp.get_or_insert_default().seconds = seconds;
            signer.creator = node.serialized().clone();
        });
        own.signature = node.sign(&own.payload).into();
        self.order(own.encode_to_vec().into());
    }

    pub(super) fn redemptions_to(&self, destination: &str) -> u64 {
        let redeemed = self.events::<Redeemed>("Redeemed");
        redeemed.filter(|redeemed| redeemed.to == destination).count() as u64
    }

    /// Returns how often the account has staked exactly this amount.
    pub(super) fn stakes_of(&self, account: Account, amount: u64) -> usize {
        let is_stake = |booked: &Booked| {
            booked.reason == relay::NAME && booked.account == account.to_bytes() && booked.taken == amount
        };
        self.events("Booked").filter(is_stake).count()
    }

    /// Returns the events of a payment channel or sub-channel.
    pub(super) fn disputes(&self, id: &Bytes) -> impl Iterator<Item = AdjudicatorEvent> {
        let events = self.events::<AdjudicatorEvent>("AdjudicatorEvent");
        events.filter(move |event| event.id == id)
    }

    fn events<E: prost::Message + Default>(&self, kind: &'static str) -> impl Iterator<Item = E> {
        let events = self.events.iter().filter(move |event| event.kind == kind);
        events.map(|event| E::decode(event.data.clone()).unwrap())
    }

    /// Signs a block with the keys of the first `signers` nodes, or with one key on a Raft channel.
    pub(super) fn seal(&self, mut block: Block, signers: usize) -> SealedBlock {
        let header = block.header.clone().unwrap();
        let value = block::orderer_metadata_value(BlockNumber::GENESIS, Bytes::new());
        let nonce = Bytes::copy_from_slice(&bft::nonce(0, header.number));
        let (nodes, orderer) = (&self.network.nodes, self.network.config.orderer());
        let signatures = if orderer.is_bft() {
            let consenters = orderer.consenters.iter().zip(nodes).take(signers);
            let signatures = consenters.map(|(consenter, node)| {
                let identifier = IdentifierHeader {
                    identifier: consenter.id,
                    nonce: nonce.clone(),
                };
                let identifier_header = Bytes::from(identifier.encode_to_vec());
                MetadataSignature {
                    signature: node
                        .sign(&block::signed_bytes(&value, &identifier_header, &header))
                        .into(),
                    signature_header: Bytes::new(),
                    identifier_header,
                }
            });
            signatures.collect()
        } else {
            let sign = |bytes: &[u8]| nodes[0].sign(bytes).into();
            vec![block::signature(
                &value,
                &header,
                nodes[0].serialized().clone(),
                nonce,
                sign,
            )]
        };
        block::set_signatures(&mut block, BlockNumber::GENESIS, value, signatures);
        SealedBlock::seal(&block).unwrap()
    }

    /// Orders a message sent by `org`.
    pub(super) fn send(&mut self, org: &str, module: &str, message: &impl prost::Message) -> Option<Code> {
        self.send_bytes(org, module, message.encode_to_vec().into())
    }

    pub(super) fn send_bytes(&mut self, org: &str, module: &str, data: Bytes) -> Option<Code> {
        let rules = self.read(|state| RulesVersion::of(&setup::for_block(state, self.height())));
        let signer = self.network.signer(org);
        self.order(fold::sign(&signer, &self.network.tag(), rules, module, data).bytes)
    }

    /// Orders the message of an envelope in an envelope of the partner.
    pub(super) fn rewrap(&mut self, envelope: Bytes) -> Option<Code> {
        let message = Message::read(envelope)?;
        self.send_bytes(PARTNER, &message.module, message.data)
    }

    /// Starts the next beat, unless the clock is idle.
    pub(super) fn tick(&mut self) {
        if !self.read(clock::is_needed) {
            return;
        }
        let tick = Tick {
            beat: self.read(clock::beat) + 1,
            ..Tick::default()
        };
        let kind = Some(clock_message::Kind::Tick(tick));
        assert_eq!(
            self.send(ORDERERS, clock::NAME, &ClockMessage { kind }),
            Some(Code::Ok)
        );
    }

    pub(super) fn issue(&mut self, name: &str, account: Account, amount: u64) {
        let key = format!("asset/{name}");
        let total: Option<Total> = self.read(|state| state.read_of(asset::NAME, key.as_bytes()));
        let issue = Issue {
            asset: name.to_owned(),
            number: total.unwrap_or_default().next_issue,
            account: account.to_bytes(),
            amount,
        };
        let kind = Some(asset_message::Kind::Issue(issue));
        assert_eq!(
            self.send(PARTNER, asset::NAME, &AssetMessage { kind }),
            Some(Code::Ok)
        );
    }
}

/// Changes the headers of an envelope, and keeps its signature.
fn alter(envelope: Bytes, change: impl FnOnce(&mut ChannelHeader, &mut SignatureHeader)) -> Envelope {
    let mut envelope = Envelope::decode(envelope).unwrap();
    let mut payload = Payload::decode(envelope.payload.clone()).unwrap();
    let header = payload.header.as_mut().unwrap();
    let mut channel = ChannelHeader::decode(header.channel_header.clone()).unwrap();
    let mut signer = SignatureHeader::decode(header.signature_header.clone()).unwrap();
    change(&mut channel, &mut signer);
    header.channel_header = channel.encode_to_vec().into();
    header.signature_header = signer.encode_to_vec().into();
    envelope.payload = payload.encode_to_vec().into();
    envelope
}

/// Stores each message as a key.
struct Notes;

impl Module for Notes {
    fn name(&self) -> &'static str {
        NOTES
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, _: &BlockCtx<'_>) -> Code {
        state.write(&message.data, &());
        Code::Ok
    }
}

pub(super) fn rules() -> Rules {
    Rules::default().with(Notes)
}

pub(super) fn sign_setup(network: &Network, next: &Setup) -> SignedSetup {
    let body = Bytes::from(next.encode_to_vec());
    let signatures = CLIENTS
        .map(|org| setup::sign(&network.admins[org], &network.tag(), &body))
        .into();
    SignedSetup { body, signatures }
}

fn first_setup(assets: &[&str]) -> Setup {
    let mut modules = setup::defaults().modules;
    modules.extend(
        [NOTES, "swap_channel", "settlement/example-nim"].map(|name| ModuleEntry {
            name: name.to_owned(),
            version: 1,
        }),
    );
    let voter = |name: &str| Voter {
        organisation: name.to_owned(),
        power: 1,
        release_key: Bytes::new(),
    };
    let asset = |name: &str, issuer: &str| Asset {
        name: name.to_owned(),
        unit: "1".to_owned(),
        source: Some(Source::Issuer(Issuer {
            organisation: issuer.to_owned(),
            limit: u64::MAX,
        })),
    };
    Setup {
        interval_ms: INTERVAL.as_secs() * 1000,
        windows: Some(Windows {
            payment_min_ms: 60_000,
            payment_max_ms: 3_600_000,
            relay_session_ms: 60_000,
            relay_grace_ms: 60_000,
            relay_claim_ms: 60_000,
            relay_challenge_ms: WINDOW_MS,
            relay_proof_ms: WINDOW_MS,
            ..Windows::default()
        }),
        assets: assets
            .iter()
            .map(|name| asset(name, PARTNER))
            .chain([asset(POINTS, MEMBER)])
            .collect(),
        voters: [MEMBER, PARTNER].map(voter).into(),
        modules,
        ..setup::defaults()
    }
}
