//! The channel's agreed blocks and the resulting state.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use configtx::bft;
use prost::Message as _;
use protos::wire::common::{Block, IdentifierHeader, MetadataSignature};
use protos::{BlockNumber, SealedBlock, block};
use services::fold::{self, Fold, Writes};
use services::modules::{Rules, RulesVersion, asset, clock, setup};
use services::wire::asset::{AssetMessage, Issue, Total, asset_message};
use services::wire::clock::{ClockMessage, Tick, clock_message};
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
    fold: Fold,
    state: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Chain {
    /// Creates a chain whose setup makes the partner the issuer of `assets`.
    pub(super) fn new(network: &Arc<Network>, assets: &[&str]) -> Self {
        let mut chain = Self {
            network: Arc::clone(network),
            blocks: vec![network.genesis.clone()],
            envelopes: Vec::new(),
            withheld: Vec::new(),
            fold: Fold::new(network.tag(), rules()),
            state: BTreeMap::new(),
        };
        let kind = Some(setup_message::Kind::Setup(sign_setup(
            network,
            &first_setup(assets),
        )));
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
        code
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
