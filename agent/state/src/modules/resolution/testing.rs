//! Voting fixtures. A beat is two hours long, so an attempt lasts 12 beats and the retry delay lasts 2 beats.

use std::sync::Arc;

use bytes::Bytes;
use configtx::Bundle;
use k256::ecdsa::SigningKey;
use prost::Message;
use protos::ChannelId;

use super::release::{Address, Digest, signer};
use super::{NAME, attempt, id_of};
use crate::account::AccountKey;
use crate::interface::Code;
use crate::modules::{Rules, asset, voter_delay};
use crate::testing::{Chain, MATERIAL, ORGS, envelope};
use crate::wire::asset::{AssetMessage, Order, Redemption, asset_message};
use crate::wire::resolution::resolution_message::Kind;
use crate::wire::resolution::{
    CreditAccount, Deposit, Item, KvSet, Outcome, ResolutionEvent, ResolutionMessage, TakeBack, Vote,
};
use crate::wire::setup::asset::Source;
use crate::wire::setup::{Asset, Outside, Setup, Voter, Windows};

/// How long an attempt accepts votes, in beats.
pub const EXPIRY: u64 = 12;
/// Delay between two attempts, in beats.
pub const PAUSE: u64 = 2;
/// An asset that is held on an external chain.
pub const ETHER: &str = "eth";
pub(crate) const CHAIN_ID: u64 = 5;
pub(crate) const CONTRACT: Address = [7; 20];
/// The recipient of redemptions.
pub(crate) const RECEIVER: &str = "0x00000000000000000000000000000000000000Aa";

const HOUR: u64 = 3_600_000;

/// Returns the organisation's own release key.
pub fn secret(organisation: &str) -> SigningKey {
    let index = ORGS.iter().position(|name| *name == organisation);
    let number = u8::try_from(index.expect("the organisation is in the channel")).unwrap();
    SigningKey::from_slice(&[number + 1; 32]).unwrap()
}

/// Signs a digest in the format that wallets use.
pub fn sign(key: &SigningKey, digest: &Digest) -> Bytes {
    let (signature, recovery) = key.sign_prehash_recoverable(digest);
    let parity = 27 + recovery.to_byte();
    [&signature.to_bytes()[..], &[parity]].concat().into()
}

pub(crate) fn address_of(key: &SigningKey) -> Address {
    signer(&[1; 32], &sign(key, &[1; 32])).expect("the signature is canonical")
}

pub fn voter((organisation, power): (&str, u64)) -> Voter {
    Voter {
        organisation: organisation.to_owned(),
        power,
        release_key: Bytes::copy_from_slice(&address_of(&secret(organisation))),
    }
}

/// Builds the next setup, effective from the block after next, without a voter delay.
pub fn setup(chain: &Chain, voters: &[(&str, u64)]) -> Setup {
    let last = chain.read(crate::modules::setup::current);
    let mut setup = Setup {
        sequence: last.sequence + 1,
        interval_ms: 2 * HOUR,
        windows: Some(Windows {
            payment_min_ms: 1,
            payment_max_ms: HOUR,
            resolution_pause_ms: 4 * HOUR,
            ..Windows::default()
        }),
        voters: voters.iter().copied().map(voter).collect(),
        ..chain.setup()
    };
    setup.modules.push(voter_delay::entry(0));
    setup.assets.push(Asset {
        name: ETHER.to_owned(),
        unit: "GWEI".to_owned(),
        source: Some(Source::Outside(Outside {
            chain_id: CHAIN_ID,
            contract: Bytes::copy_from_slice(&CONTRACT),
        })),
    });
    setup
}

/// Replaces the voters. They are active when this returns.
pub fn set_voters(chain: &mut Chain, voters: &[(&str, u64)]) {
    let setup = setup(chain, voters);
    assert_eq!(chain.activate(&setup), Code::Ok);
}

/// Creates a channel with these voters.
pub fn channel(rules: Rules, voters: &[(&str, u64)]) -> Chain {
    let mut chain = Chain::bare(rules);
    set_voters(&mut chain, voters);
    chain
}

/// Returns the config without the organisations in `gone`.
pub fn config_without(gone: &[&str], sequence: u64) -> Arc<Bundle> {
    let first = Bundle::from_block(&MATERIAL.genesis.decode().unwrap()).unwrap();
    let mut config = first.config().clone();
    config.sequence = sequence;
    let root = config.channel_group.as_mut().unwrap();
    let application = root.groups.get_mut("Application").unwrap();
    application
        .groups
        .retain(|name, _| !gone.contains(&name.as_str()));
    let channel = ChannelId::parse("test").unwrap();
    Arc::new(Bundle::new(channel, config).unwrap())
}

pub fn full(kind: &str, body: &impl Message, attempt: u64, turn: u64) -> Item {
    Item {
        id: Bytes::new(),
        r#type: kind.to_owned(),
        body: body.encode_to_vec().into(),
        attempt,
        turn,
    }
}

/// Returns the item in its short form, which refers to an open resolution by ID.
pub fn short(item: &Item) -> Item {
    Item {
        id: id_of(&item.r#type, &item.body),
        r#type: String::new(),
        body: Bytes::new(),
        ..item.clone()
    }
}

pub fn vote(organisation: &str, term: u64, items: Vec<Item>) -> Bytes {
    let kind = Some(Kind::Vote(Vote { term, items }));
    envelope(organisation, NAME, &ResolutionMessage { kind })
}

pub fn take_back(organisation: &str, id: &Bytes, turn: u64) -> Bytes {
    let kind = Some(Kind::TakeBack(TakeBack { id: id.clone(), turn }));
    envelope(organisation, NAME, &ResolutionMessage { kind })
}

pub fn kv_set(key: &str, value: &str, number: u64) -> KvSet {
    KvSet {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        number,
    }
}

/// Builds a deposit that is the only one in its transaction.
pub fn deposit(transaction: u8, amount: u64) -> CreditAccount {
    CreditAccount {
        account: crate::testing::key(1).account().to_bytes(),
        asset: ETHER.to_owned(),
        amount,
        source: Some(Deposit {
            chain_id: CHAIN_ID,
            contract: Bytes::copy_from_slice(&CONTRACT),
            transaction: Bytes::copy_from_slice(&[transaction; 32]),
            position: 0,
        }),
    }
}

/// Redeems an account's funds to the external chain.
pub fn redeem(chain: &mut Chain, account: &AccountKey, amount: u64) -> Code {
    let redemption = Redemption {
        number: chain.read(|state| asset::next_order(state, account.account())),
        asset: ETHER.to_owned(),
        amount,
        to: RECEIVER.to_owned(),
    };
    let body = Bytes::from(redemption.encode_to_vec());
    let order = Order {
        account: account.account().to_bytes(),
        signature: account.sign(asset::REDEEM, chain.fold.channel(), &body),
        body,
    };
    let kind = Some(asset_message::Kind::Redeem(order));
    chain.submit(asset::NAME, &AssetMessage { kind })
}

/// Returns the resolution outcomes in order, each with its attempt number and reason.
pub fn outcomes(chain: &Chain) -> Vec<(Outcome, u64, String)> {
    let emitted = chain
        .events
        .iter()
        .filter(|event| event.kind == "ResolutionEvent");
    let read = emitted.map(|event| ResolutionEvent::decode(event.data.clone()).unwrap());
    read.map(|event| (event.outcome(), event.attempt, event.reason))
        .collect()
}

/// Whether the item's resolution currently accepts votes.
pub fn is_open(chain: &Chain, item: &Item) -> bool {
    let id = id_of(&item.r#type, &item.body);
    chain.read(|state| attempt(state, &id).is_open(chain.beat()))
}
