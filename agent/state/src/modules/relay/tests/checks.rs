//! Authorisation and validation of messages.

use bytes::Bytes;

use super::{FIRST, Market, application, other, supplier};
use crate::account::{Account, AccountKey, Claim};
use crate::interface::{Code, Message, Module as _};
use crate::modules::relay::random_challenge;
use crate::modules::relay::testing::{
    BOND, PRICE, SERVICE, STAKED, SUPPLIERS, Tree, challenge, claim, friend, market, offer, open_session,
    owner, proof, relay_envelope, send, set_service, short_windows, stake, unstake,
};
use crate::modules::relay::{
    NUMBERS, Relays, claimed, offers, offers_from, read, service, services, sessions_of,
};
use crate::modules::{Rules, RulesVersion};
use crate::testing::{Chain, key};
use crate::wire::relay::LeafProof;
use crate::wire::relay::relay_message::Kind;

#[test]
fn service_name_belongs_to_its_first_owner() {
    let mut chain = market(Rules::default(), short_windows);
    for (by, price, bond, expected) in [
        (friend(), PRICE, BOND, Code::Denied),
        (owner(), 0, BOND, Code::Bad),
        (owner(), PRICE, 0, Code::Bad),
    ] {
        assert_eq!(
            chain.send(vec![set_service(&chain, &by, price, bond)]),
            [expected]
        );
    }
    let again = set_service(&chain, &owner(), 4, BOND);
    assert_eq!(chain.send(vec![again.clone()]), [Code::Ok]);
    assert_eq!(chain.send(vec![again]), [Code::OldNumber]);
    let service = chain.read(|state| service(state, SERVICE)).unwrap();
    assert_eq!((service.price, service.owner), (4, owner().account().to_bytes()));
}

#[test]
fn session_requires_offers_and_a_share_per_supplier() {
    let mut chain = market(Rules::default(), short_windows);
    let suppliers: Vec<_> = SUPPLIERS.map(|number| key(number).account()).collect();
    let unknown_accounts: Vec<_> = (20..37).map(|number| key(number).account()).collect();
    let mut open = |suppliers: &[Account]| {
        let message = open_session(&chain, &application(), suppliers, &[]);
        chain.send(vec![message])[0]
    };
    assert_eq!(open(&[]), Code::Bad);
    assert_eq!(open(&[suppliers[0], suppliers[0]]), Code::Bad);
    assert_eq!(open(&unknown_accounts), Code::Bad, "17 of them");
    assert_eq!(open(&unknown_accounts[1..]), Code::Unknown);
    assert_eq!(open(&suppliers), Code::Ok);
    assert_eq!(
        open(&suppliers[..1]),
        Code::InsufficientFunds,
        "1 is left, and a request costs 3"
    );
}

#[test]
fn empty_address_withdraws_an_offer() {
    let mut chain = market(Rules::default(), short_windows);
    let listed = |chain: &Chain| chain.read(|state| offers(state, SERVICE, 9));
    assert_eq!(listed(&chain).len(), 3);
    let names = chain.read(|state| services(state, 9)).into_iter();
    assert_eq!(names.map(|(name, _)| name).collect::<Vec<_>>(), [SERVICE]);
    for (address, expected) in [("two words", Code::Bad), ("", Code::Ok)] {
        let message = offer(&chain, &supplier(), address);
        assert_eq!(chain.send(vec![message]), [expected]);
    }
    let address = "https://weather.example".to_owned();
    let mut expected = [5, 6].map(|number| (key(number).account(), address.clone()));
    expected.sort();
    assert_eq!(listed(&chain), expected);
    let message = open_session(&chain, &application(), &[supplier().account()], &[]);
    assert_eq!(chain.send(vec![message]), [Code::Unknown]);
}

/// Accounts are free, so a thousand of them could offer a service.
#[test]
fn unstaked_offers_do_not_hide_staked_ones() {
    for (rules, offered) in [
        (RulesVersion::V1, Code::Ok),
        (RulesVersion::V2, Code::InsufficientFunds),
    ] {
        let mut chain = market(Rules::default(), |setup| rules.name_in(setup));
        for number in 20..60 {
            let free = offer(&chain, &key(number), "https://free.example");
            assert_eq!(send(&mut chain, free), offered);
        }
        let mut suppliers: Vec<_> = SUPPLIERS.map(|number| key(number).account()).collect();
        suppliers.sort();
        for first in [Account([0; 32]), suppliers[1], suppliers[2], Account([0xff; 32])] {
            let listed = chain.read(|state| offers_from(state, SERVICE, first, 9));
            let mut listed: Vec<_> = listed.into_iter().map(|(account, _)| account).collect();
            let next = suppliers.iter().find(|account| **account >= first);
            assert_eq!(listed.first(), next.or(suppliers.first()));
            listed.sort();
            assert_eq!(listed, suppliers);
        }
        // A supplier whose whole stake is reserved can still change its address.
        let own = open_session(&chain, &supplier(), &[other().account()], &[]);
        assert_eq!(send(&mut chain, own), Code::Ok);
        let moved = offer(&chain, &supplier(), "https://weather.example/2");
        assert_eq!(send(&mut chain, moved), Code::Ok);
    }
}

#[test]
fn claim_cannot_be_changed() {
    let mut market = Market::open();
    let [tree, larger] = [5, 6].map(|count| Tree::of(&market.served(count)));
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    assert_eq!(market.claim(&tree), Code::Same);
    assert_eq!(market.claim(&larger), Code::Denied);
}

#[test]
fn claim_requires_a_bond_and_a_matching_sum() {
    let mut market = Market::open();
    let tree = Tree::of(&market.served(5));
    market.chain.wait_until(8);
    let with_root = |root: &[u8]| Tree {
        root: Bytes::copy_from_slice(root),
        ..tree.clone()
    };
    let overpriced = LeafProof {
        weight: PRICE + 1,
        ..market.served(1).remove(0)
    };
    for root in [
        &tree.root[1..],
        &[0; 48],
        &[0xff; 48],
        &Tree::of(&[overpriced]).root,
    ] {
        assert_eq!(market.claim(&with_root(root)), Code::Bad);
    }
    assert_eq!(market.claim_by(&key(6), &tree), Code::Denied);
    let message = unstake(&market.chain, &supplier(), STAKED - BOND + 1);
    assert_eq!(market.send(message), Code::Ok);
    assert_eq!(market.claim(&tree), Code::InsufficientFunds);
    let message = stake(&market.chain, &supplier(), 1);
    assert_eq!(market.send(message), Code::Ok);
    assert_eq!(market.claim(&tree), Code::Ok);
    let message = unstake(&market.chain, &supplier(), 1);
    assert_eq!(
        market.send(message),
        Code::InsufficientFunds,
        "the bond is reserved"
    );
}

#[test]
fn each_authorised_challenger_can_challenge_once() {
    let mut market = Market::open();
    let tree = Tree::of(&market.served(5));
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    market.chain.wait_until(14);
    assert_eq!(market.challenge(&other(), &FIRST), Code::Denied);
    assert_eq!(market.challenge(&friend(), &[0; NUMBERS - 1]), Code::Bad);
    assert_eq!(market.challenge(&friend(), &[0; NUMBERS + 1]), Code::Bad);
    assert_eq!(market.challenge(&friend(), &[0, 0, 0, 0, 0, 0, 0, 5]), Code::Bad);
    assert_eq!(market.challenge(&friend(), &[4; NUMBERS]), Code::Ok);
    assert_eq!(market.challenge(&friend(), &[4; NUMBERS]), Code::Same);
    assert_eq!(market.challenge(&friend(), &FIRST), Code::Denied);
    assert_eq!(market.challenge(&application(), &FIRST), Code::Ok);
    let id = &market.header.id;
    let claimed = market
        .chain
        .read(|state| claimed(state, id, supplier().account()));
    let numbers: Vec<_> = claimed
        .unwrap()
        .challenges
        .into_iter()
        .map(|asked| asked.numbers)
        .collect();
    assert_eq!(numbers, [[4; NUMBERS], FIRST]);
}

#[test]
fn challenge_by_another_challenger_leaves_ours_due() {
    let mut market = Market::open();
    let tree = Tree::of(&market.served(5));
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    market.chain.wait_until(14);
    for (challenger, expected) in [(friend(), [false, true]), (application(), [false, false])] {
        assert_eq!(market.challenge(&challenger, &FIRST), Code::Ok);
        let due = [friend(), other()].map(|own| {
            let (header, supplier) = (&market.header, supplier().account());
            market
                .chain
                .read(|state| random_challenge(state, header, supplier, own.account()).is_some())
        });
        assert_eq!(due, expected);
    }
}

#[test]
fn claim_accepts_at_most_four_challenges() {
    let mut chain = market(Rules::default(), short_windows);
    let friends = [8, 9, 10, 11].map(key);
    let accounts = friends.each_ref().map(AccountKey::account);
    let message = open_session(&chain, &application(), &[supplier().account()], &accounts);
    assert_eq!(chain.send(vec![message]), [Code::Ok]);
    let mut market = Market::for_application(chain);
    let tree = Tree::of(&market.served(5));
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    market.chain.wait_until(14);
    for friend in &friends {
        assert_eq!(market.challenge(friend, &FIRST), Code::Ok);
    }
    assert_eq!(market.challenge(&application(), &FIRST), Code::Bad);
}

/// Returns the message with an invalid account signature.
fn unsigned(message: &Bytes) -> Bytes {
    let mut kind = read(&Message::read(message.clone()).unwrap(), RulesVersion::NEWEST).unwrap();
    let signature = match &mut kind {
        Kind::SetService(order)
        | Kind::Offer(order)
        | Kind::Stake(order)
        | Kind::Unstake(order)
        | Kind::OpenSession(order) => &mut order.signature,
        Kind::Claim(signed) | Kind::Challenge(signed) | Kind::Proof(signed) => &mut signed.signature,
    };
    *signature = Bytes::from(vec![1; 64]);
    relay_envelope(kind)
}

/// Sends a message with an invalid signature, and then unchanged.
fn check(market: &mut Market, message: Bytes) {
    let before = market.chain.state.clone();
    assert_eq!(market.send(unsigned(&message)), Code::BadSignature);
    assert!(market.chain.state == before);
    assert_eq!(market.send(message), Code::Ok);
}

#[test]
fn every_message_requires_its_account_signature() {
    let mut market = Market::open();
    let tree = Tree::of(&market.served(5));
    let (tag, id) = (market.tag(), market.header.id.clone());
    let message = set_service(&market.chain, &owner(), PRICE, BOND);
    check(&mut market, message);
    let message = offer(&market.chain, &supplier(), "https://weather.example/2");
    check(&mut market, message);
    let message = unstake(&market.chain, &key(2), 1);
    check(&mut market, message);
    let message = stake(&market.chain, &key(2), 1);
    check(&mut market, message);
    let message = open_session(&market.chain, &key(2), &[supplier().account()], &[]);
    check(&mut market, message);
    market.chain.wait_until(8);
    check(&mut market, claim(&tag, &supplier(), &id, &tree.root));
    market.chain.wait_until(14);
    let part = (&id, supplier().account());
    check(&mut market, challenge(&tag, &application(), part, &FIRST));
    let asked = (&id, application().account());
    check(&mut market, proof(&tag, &supplier(), asked, tree.show(&FIRST)));
}

#[test]
fn proof_signatures_are_verified_in_the_block_batch() {
    let mut market = Market::open();
    let tree = Tree::of(&market.served(5));
    let asked = (&market.header.id, application().account());
    let message = proof(&market.tag(), &supplier(), asked, tree.show(&FIRST));
    let message = Message::read(message).unwrap();
    let signatures = |market: &Market| {
        let tag = market.tag();
        let claims = market.chain.read(|state| Relays.claims(state, &message, &tag));
        assert!(claims.iter().all(Claim::verify));
        claims.len()
    };
    assert_eq!(signatures(&market), 1, "no leaves were challenged");
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    market.chain.wait_until(14);
    assert_eq!(market.challenge(&application(), &FIRST), Code::Ok);
    assert_eq!(signatures(&market), 1 + NUMBERS);
}

/// A gateway that did not find its own sessions would keep opening new ones.
#[test]
fn paid_sessions_are_listed_before_served_sessions() {
    let mut chain = market(Rules::default(), short_windows);
    for (pays, serves) in [(supplier(), other()), (other(), supplier())] {
        let message = open_session(&chain, &pays, &[serves.account()], &[]);
        assert_eq!(chain.send(vec![message]), [Code::Ok]);
    }
    for key in [supplier(), other()] {
        let first = chain.read(|state| sessions_of(state, key.account(), 1));
        assert_eq!(first[0].application, key.account().to_bytes());
    }
}
