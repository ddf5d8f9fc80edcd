//! Robustness against hostile blocks: the cases of `docs/spec/services.md` §7.5 that need no agent.

use bytes::Bytes;
use prost::Message as _;

use super::*;
use crate::account::AccountKey;
use crate::modules::settlement::states::OPEN;
use crate::modules::settlement::testing::{Pair, alice, bob};
use crate::modules::{asset, relay, settlement};
use crate::testing::{Chain, EURO, envelope, list, signer, tick};
use crate::wire::asset::{AssetMessage, Issue, Order, Transfer, asset_message};
use crate::wire::clock::{ClockMessage, Wake, clock_message};
use crate::wire::settlement::{Open, Reveal, SettlementMessage, settlement_message};

const FRAGILE: &str = "fragile";

/// A test module that records each message with its block number, and records the current beat again two beats later.
/// Some messages make the module panic midway.
struct Fragile;

impl Module for Fragile {
    fn name(&self) -> &'static str {
        FRAGILE
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        state.write(&message.data, &block.number);
        state.set_due(block.beat + 2, &message.data);
        assert!(message.data != "bad message", "injected failure");
        Code::Ok
    }

    fn due(&self, state: &mut StateTx<'_>, key: &[u8], block: &BlockCtx<'_>) {
        state.write(key, &(1000 + block.beat));
        assert!(key != b"bad deadline", "injected failure");
    }
}

/// Creates a channel with this module and these tickers. An empty list selects the orderer organisation.
fn channel(tickers: &[&str]) -> Chain {
    let mut chain = Chain::bare(Rules::default().with(Fragile));
    let mut setup = chain.setup();
    list(&mut setup, FRAGILE);
    setup.tickers = tickers.iter().map(|name| (*name).to_owned()).collect();
    assert_eq!(chain.activate(&setup), Code::Ok);
    chain
}

fn text_message(text: &'static str) -> Bytes {
    signer("north").message(FRAGILE, text.into()).bytes
}

fn noted(chain: &Chain, text: &str) -> Option<u64> {
    chain.read(|state| state.read_of(FRAGILE, text.as_bytes()))
}

#[test]
fn module_panic_affects_only_its_message_or_deadline() {
    let mut chain = channel(&[]);
    let messages = ["first", "bad message", "bad deadline", "last"].map(text_message);
    let codes = chain.send(messages.into());
    assert_eq!(codes, [Code::Ok, Code::Panic, Code::Ok, Code::Ok]);
    assert_eq!(noted(&chain, "last"), Some(3));
    chain.wait_until(2);
    let found = ["first", "bad message", "bad deadline", "last"].map(|text| noted(&chain, text));
    assert_eq!(found, [Some(1002), None, Some(3), Some(1002)]);
    let emitted = chain.events.iter().filter(|event| event.kind == "HookFailed");
    let modules: Vec<_> = emitted.map(|event| event.module.as_str()).collect();
    assert_eq!(modules, [FRAGILE; 2]);
}

#[test]
fn only_ticks_advance_the_beat_and_trigger_deadlines() {
    let mut chain = channel(&[]);
    chain.send(vec![text_message("bell")]);
    for _ in 0..1000 {
        chain.send(Vec::new());
    }
    assert_eq!((chain.beat(), noted(&chain, "bell")), (0, Some(3)));
    assert!(chain.read(clock::is_needed));
    chain.wait_until(2); // only ticks are sent
    assert_eq!(noted(&chain, "bell"), Some(1002));
    assert!(!chain.read(clock::is_needed), "the clock rests again");
}

#[test]
fn clock_tolerates_one_faulty_ticker_of_three() {
    let mut chain = channel(&["bank", "north", "south"]);
    let too_early = vec![tick("south", 1), tick("south", 1), tick("south", 2)];
    assert_eq!(chain.send(too_early), [Code::Ok, Code::Same, Code::Early]);
    for _ in 0..10 {
        assert_eq!(chain.send(vec![tick("south", 1)]), [Code::Same]);
    }
    assert_eq!(chain.send(vec![tick("orderers", 1)]), [Code::Denied]);
    assert_eq!(chain.beat(), 0, "it needs an honest one");
    chain.send(vec![tick("bank", 1)]);
    assert_eq!(chain.beat(), 1);
    // From now on the third ticker is silent.
    chain.send(vec![tick("north", 2)]);
    chain.send(vec![tick("bank", 2)]);
    assert_eq!(chain.beat(), 2);
}

#[test]
fn garbage_and_oversized_messages_change_nothing() {
    let mut chain = Chain::new(Rules::default());
    chain.issue(alice().account(), 50);
    let before = chain.state.clone();
    let garbage = [vec![], vec![0xff; 100], vec![0x0a; 1 << 20]].map(Bytes::from);
    for module in [
        asset::NAME,
        clock::NAME,
        settlement::NAME,
        relay::NAME,
        setup::NAME,
    ] {
        for data in &garbage {
            let message = signer("north").message(module, data.clone());
            assert_eq!(chain.send(vec![message.bytes]), [Code::Bad], "{module}");
        }
    }
    let for_unknown_module = signer("north").message("nobody", garbage[1].clone());
    let others = vec![for_unknown_module.bytes, garbage[1].clone(), Bytes::new()];
    assert_eq!(chain.send(others), [Code::Unknown]);
    assert!(chain.state == before);
}

/// Builds a transfer signed by its account.
fn transfer(chain: &Chain, from: &AccountKey, amount: u64, note: String) -> Bytes {
    let transfer = Transfer {
        number: chain.read(|state| asset::next_order(state, from.account())),
        to: bob().account().to_bytes(),
        asset: EURO.to_owned(),
        amount,
        note,
    };
    let body = Bytes::from(transfer.encode_to_vec());
    let order = Order {
        account: from.account().to_bytes(),
        signature: from.sign(asset::TRANSFER, chain.fold.channel(), &body),
        body,
    };
    let kind = Some(asset_message::Kind::Transfer(order));
    envelope("south", asset::NAME, &AssetMessage { kind })
}

#[test]
fn duplicate_or_late_message_is_applied_once() {
    let mut chain = Chain::new(Rules::default());
    for key in [alice(), bob()] {
        chain.issue(key.account(), 50);
    }
    let too_long = transfer(&chain, &alice(), 5, "x".repeat(65));
    assert_eq!(chain.send(vec![too_long]), [Code::Bad]);
    let issue = Issue {
        asset: EURO.to_owned(),
        number: 2,
        account: alice().account().to_bytes(),
        amount: 5,
    };
    let issue = AssetMessage {
        kind: Some(asset_message::Kind::Issue(issue)),
    };
    let pair = Pair::new(&chain, [alice(), bob()]);
    let open = settlement_message::Kind::Open(Open {
        params: Some(pair.sign(OPEN, &pair.params)),
    });
    let reveal = settlement_message::Kind::Reveal(Reveal {
        preimage: Bytes::copy_from_slice(&[7; 32]),
    });
    let settle = |kind| envelope("north", settlement::NAME, &SettlementMessage { kind: Some(kind) });
    let wake = ClockMessage {
        kind: Some(clock_message::Kind::Wake(Wake { until_beat: 20 })),
    };
    let messages = [
        envelope("bank", asset::NAME, &issue),
        transfer(&chain, &alice(), 5, String::new()),
        settle(open),
        settle(reveal),
        envelope("north", clock::NAME, &wake),
        tick("orderers", 1),
    ];
    for message in &messages {
        let codes = chain.send(vec![message.clone(), message.clone()]);
        assert_eq!(codes[0], Code::Ok);
        assert_ne!(codes[1], Code::Ok);
    }
    let before = chain.state.clone();
    let codes = chain.send(messages.into());
    assert!(codes.iter().all(|code| *code != Code::Ok), "{codes:?}");
    assert!(chain.state == before);
}

#[test]
fn setup_without_a_block_applies_next_and_is_idempotent() {
    let mut chain = Chain::bare(Rules::default());
    let setup = Setup {
        from_block: 0,
        ..chain.setup()
    };
    let message = chain.signed_setup(&setup);
    assert_eq!(chain.send(vec![message.clone()]), [Code::Ok]);
    assert_eq!(chain.send(vec![message]), [Code::Same]);
    let now = chain.read(setup::current);
    assert_eq!((now.sequence, now.from_block), (1, 2));
}

/// The new channel has the same members and certificates, so anyone with the old blocks can replay their messages.
#[test]
fn organisation_messages_replayed_from_another_channel_are_rejected() {
    let mut old = Chain::new(Rules::default());
    old.issue(alice().account(), 50);
    old.wait_until(1);
    let mut new = Chain::bare(Rules::default());
    new.fold = Fold::new(ChannelTag([9; 32]), Rules::default());
    let setup = new.signed_setup(&new.setup());
    assert_eq!(new.send(vec![setup]), [Code::Ok]);
    new.send(Vec::new());
    let codes = new.send(old.blocks[2..].concat());
    assert_eq!(codes, [Code::BadSignature; 2], "an Issue and a Tick");
    assert_eq!((new.balance(alice().account()), new.beat()), (0, 0));
}

/// The first release signs messages without naming a channel.
#[test]
fn newer_rules_accept_legacy_messages_only_from_accounts() {
    let mut chain = Chain::new(Rules::default());
    chain.issue(alice().account(), 50);
    let order = Message::read(transfer(&chain, &alice(), 5, String::new())).unwrap();
    let order = signer("south").message(asset::NAME, order.data).bytes;
    let tick = Message::read(tick("orderers", 1)).unwrap();
    let tick = signer("orderers").message(clock::NAME, tick.data).bytes;
    assert_eq!(chain.send(vec![order, tick]), [Code::Ok, Code::BadSignature]);
}

#[test]
fn fabric_peers_parse_a_message_as_a_harmless_transaction() {
    let opened = protos::envelope::Opened::open(tick("orderers", 1)).unwrap();
    assert!(!protos::peer_data::is_fatal(&opened.data));
}
