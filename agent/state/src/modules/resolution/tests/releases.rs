//! Withdrawals to the external chain: the voters' signatures and how they are stored.

use bytes::Bytes;
use k256::ecdsa::{Signature, SigningKey};
use sha3::{Digest as _, Keccak256};

use crate::account::ChannelTag;
use crate::interface::Code;
use crate::modules::resolution::release::{
    Digest, OutsideContract, address, contract_of, first_list, gone, hand_overs, has_signed, listed,
    lists_to_sign, newest_list, release_digest, releases, signer, voter_lists, voters_digest,
};
use crate::modules::resolution::testing::{
    CHAIN_ID, CONTRACT, ETHER, RECEIVER, address_of, channel, config_without, deposit, full, redeem, secret,
    set_voters, setup, sign, vote,
};
use crate::modules::resolution::{CREDIT_ACCOUNT, NAME, REDEMPTIONS_PAID};
use crate::modules::{Rules, RulesVersion};
use crate::testing::{Chain, key};
use crate::wire::resolution::resolution_message::Kind;
use crate::wire::resolution::{RedemptionsPaid, ResolutionMessage, SignRelease, SignVoters, Vote};
use crate::wire::setup::asset::Source;
use crate::wire::setup::{Asset, Outside};

/// Uses the key and message from the Ethereum libraries' own examples.
#[test]
fn signer_recovery_matches_ethereum() {
    let key = hex::decode("4c0883a69102937d6231471b5dbb6204fe5129617082792ae468d01a3f362318").unwrap();
    let key = SigningKey::from_slice(&key).unwrap();
    assert_eq!(
        hex::encode(address_of(&key)),
        "2c7536e3605d9c16a7a3d7b1898e529396a65c23"
    );
    let digest: Digest = Keccak256::digest(b"message").into();
    let signature = sign(&key, &digest);
    assert_eq!(signer(&digest, &signature), Some(address_of(&key)));
    assert_ne!(signer(&[1; 32], &signature), Some(address_of(&key)));
    for wrong in [
        &signature[..64],
        &[],
        &[0; 65],
        &[&signature[..64], &[0]].concat(),
    ] {
        assert_eq!(signer(&digest, wrong), None);
    }
}

/// Every signature has a malleated form, which the contract rejects.
#[test]
fn malleated_signature_is_rejected() {
    let (key, digest) = (secret("bank"), [7; 32]);
    let signature = sign(&key, &digest);
    let low = Signature::from_slice(&signature[..64]).unwrap();
    let high = Signature::from_scalars(low.r(), -low.s()).unwrap();
    let parity = 27 + 28 - signature[64];
    let second = [&high.to_bytes()[..], &[parity]].concat();
    assert_eq!(signer(&digest, &second), None);
}

/// The expected values were computed in Solidity: `keccak256(abi.encode(...))`.
#[test]
fn digests_match_the_contract_encoding() {
    let hash = |text: &str| hex::encode(Keccak256::digest(text.as_bytes()));
    let to = address(RECEIVER).unwrap();
    let contract = "07".repeat(20);
    let pad = "0".repeat(24);
    let laid_out = [
        hash("ordain/release"),
        format!("{:064x}", 5),
        format!("{pad}{contract}"),
        format!("{:064x}", 3),
        format!("{pad}{}", hex::encode(to)),
        format!("{:064x}", 1_000_000),
    ];
    let laid_out = hex::decode(laid_out.concat()).unwrap();
    let expected: Digest = Keccak256::digest(laid_out).into();
    assert_eq!(release_digest(5, &CONTRACT, 3, &to, 1_000_000), expected);
    let packed = format!("{}{:016x}", "01".repeat(20), 9);
    let laid_out = [
        hash("ordain/voters"),
        format!("{:064x}", 5),
        format!("{pad}{contract}"),
        format!("{:064x}", 3),
        hex::encode(Keccak256::digest(hex::decode(packed).unwrap())),
    ];
    let laid_out = hex::decode(laid_out.concat()).unwrap();
    let expected: Digest = Keccak256::digest(laid_out).into();
    assert_eq!(voters_digest(5, &CONTRACT, 3, &[([1; 20], 9)]), expected);
}

/// The expected values were computed in Solidity: `abi.encodePacked("ordain/release", channel)`.
#[test]
fn digests_of_a_bound_contract_cover_the_channel() {
    let contract = |channel| OutsideContract {
        chain_id: 5,
        address: CONTRACT,
        channel,
    };
    let (none, ours) = (contract(None), contract(Some(ChannelTag([9; 32]))));
    assert_eq!(
        none.release_digest(3, &[1; 20], 4),
        release_digest(5, &CONTRACT, 3, &[1; 20], 4)
    );
    let purpose = Keccak256::digest([&b"ordain/release"[..], &[9; 32]].concat());
    let word = |bytes: &[u8]| [&vec![0; 32 - bytes.len()], bytes].concat();
    let laid_out = [
        purpose.to_vec(),
        word(&[5]),
        word(&CONTRACT),
        word(&[3]),
        word(&[1; 20]),
        word(&[4]),
    ];
    let expected: Digest = Keccak256::digest(laid_out.concat()).into();
    assert_eq!(ours.release_digest(3, &[1; 20], 4), expected);
    let list = [([1; 20], 9)];
    assert_ne!(ours.voters_digest(3, &list), none.voters_digest(3, &list));
}

/// Returns the asset's contract, as agents read it from the state.
fn contract(chain: &Chain) -> OutsideContract {
    let next = crate::modules::setup::for_block;
    let found =
        chain.read(|state| contract_of(state, &next(state, chain.height), chain.fold.channel(), ETHER));
    found.expect("the asset has a contract")
}

/// Creates a chain in which an account was credited 10 and has redeemed 4.
fn redeemed(voters: &[(&str, u64)]) -> Chain {
    let mut chain = channel(Rules::default(), voters);
    let item = full(CREDIT_ACCOUNT, &deposit(1, 10), 1, 1);
    let all = voters.iter().map(|(by, _)| vote(by, 1, vec![item.clone()]));
    chain.send(all.collect());
    assert_eq!(redeem(&mut chain, &key(1), 4), Code::Ok);
    chain
}

fn sign_release(chain: &Chain, organisation: &str, by: &SigningKey, amount: u64) -> Bytes {
    let digest = contract(chain).release_digest(0, &address(RECEIVER).unwrap(), amount);
    let kind = Some(Kind::SignRelease(SignRelease {
        asset: ETHER.to_owned(),
        number: 0,
        signature: sign(by, &digest),
    }));
    chain.envelope(organisation, NAME, &ResolutionMessage { kind })
}

#[test]
fn voters_sign_a_redemption_with_their_own_keys() {
    let mut chain = redeemed(&[("bank", 1), ("north", 1)]);
    let messages = vec![
        sign_release(&chain, "bank", &secret("bank"), 4),
        sign_release(&chain, "bank", &secret("bank"), 4),
        sign_release(&chain, "north", &secret("north"), 5),
        sign_release(&chain, "south", &secret("south"), 4),
    ];
    let expected = [Code::Ok, Code::Same, Code::Denied, Code::Denied];
    assert_eq!(chain.send(messages), expected);
    // The signature counts for north, regardless of who submits it.
    let submitted = sign_release(&chain, "south", &secret("north"), 4);
    assert_eq!(chain.send(vec![submitted]), [Code::Ok]);
    let (kept, digest) = (
        chain.read(|state| releases(state, ETHER, 0)),
        contract(&chain).release_digest(0, &address(RECEIVER).unwrap(), 4),
    );
    let signed = ["bank", "north", "south"].map(|name| {
        let key = address_of(&secret(name));
        has_signed(&kept, &digest, name, &key)
    });
    assert_eq!(signed, [true, true, false]);
    let unknown = SignRelease {
        asset: ETHER.to_owned(),
        number: 1,
        signature: Bytes::new(),
    };
    let kind = Some(Kind::SignRelease(unknown));
    let message = chain.envelope("bank", NAME, &ResolutionMessage { kind });
    assert_eq!(chain.send(vec![message]), [Code::Unknown]);
}

#[test]
fn signatures_for_paid_redemptions_are_deleted() {
    let mut chain = redeemed(&[("bank", 1), ("north", 1)]);
    let signed = ["bank", "north"].map(|name| sign_release(&chain, name, &secret(name), 4));
    assert_eq!(chain.send(signed.into()), [Code::Ok; 2]);
    let kept = |chain: &Chain| chain.read(|state| releases(state, ETHER, 0)).signatures.len();
    assert_eq!(kept(&chain), 2);
    let paid = RedemptionsPaid {
        asset: ETHER.to_owned(),
        number: 1,
    };
    let item = full(REDEMPTIONS_PAID, &paid, 1, 1);
    let votes = ["bank", "north"].map(|by| vote(by, 1, vec![item.clone()]));
    assert_eq!(chain.send(votes.into()), [Code::Ok; 2]);
    assert_eq!(kept(&chain), 0);
    let again = sign_release(&chain, "bank", &secret("bank"), 4);
    assert_eq!(chain.send(vec![again]), [Code::Ok]);
    assert_eq!(kept(&chain), 1, "the voters may have been wrong");
}

fn sign_voters(chain: &Chain, organisation: &str, number: u64) -> Bytes {
    submitted_by(organisation, chain, organisation, number)
}

fn submitted_by(sender: &str, chain: &Chain, organisation: &str, number: u64) -> Bytes {
    let list = chain.read(|state| listed(state, number));
    let digest = contract(chain).voters_digest(number, &list);
    let kind = Some(Kind::SignVoters(SignVoters {
        asset: ETHER.to_owned(),
        number,
        signature: sign(&secret(organisation), &digest),
    }));
    chain.envelope(sender, NAME, &ResolutionMessage { kind })
}

#[test]
fn former_voters_sign_the_new_voter_list() {
    let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 2)]);
    let first = chain.read(|state| (newest_list(state), first_list(state, ETHER)));
    assert_eq!(first, (1, Some(1)), "the contract begins with it");
    set_voters(&mut chain, &[("bank", 1), ("south", 3)]);
    let list = chain.read(|state| listed(state, 2));
    let mut expected = [("bank", 1), ("south", 3)].map(|(name, power)| (address_of(&secret(name)), power));
    expected.sort_unstable();
    assert_eq!(list, expected);
    let due = |chain: &Chain, name: &str| chain.read(|state| lists_to_sign(state, ETHER, name));
    assert_eq!(
        ["bank", "north", "south"].map(|name| due(&chain, name)),
        [vec![2], vec![2], vec![]]
    );
    let messages = ["bank", "north", "south"].map(|name| sign_voters(&chain, name, 2));
    assert_eq!(chain.send(messages.into()), [Code::Ok, Code::Ok, Code::Denied]);
    assert!(due(&chain, "north").is_empty());
    let kept = chain.read(|state| voter_lists(state, ETHER, 2)).signatures;
    assert_eq!(kept.len(), 2);
    let (old, unknown) = (sign_voters(&chain, "bank", 1), sign_voters(&chain, "bank", 3));
    assert_eq!(chain.send(vec![old, unknown]), [Code::Late, Code::Unknown]);
}

/// The contract holds the departed voters' list, so without their signatures it could never pay out again.
#[test]
fn voters_that_left_the_channel_can_sign_their_successors() {
    let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1), ("south", 1)]);
    chain.config = config_without(&["north", "south"], 1);
    chain.send(Vec::new());
    let away = ["north", "south"].map(str::to_owned);
    assert_eq!(chain.read(gone), (away.into(), false));
    set_voters(&mut chain, &[("bank", 1)]);
    let open = |chain: &Chain| chain.read(|state| hand_overs(state, &contract(chain), ETHER));
    assert_eq!(open(&chain)[0].missing, ["bank", "north", "south"]);
    let messages = ["bank", "north", "south"].map(|name| submitted_by("bank", &chain, name, 2));
    assert_eq!(chain.send(messages.into()), [Code::Ok; 3]);
    assert!(
        chain
            .read(|state| lists_to_sign(state, ETHER, "north"))
            .is_empty()
    );
    assert!(open(&chain).is_empty());
}

/// Such a contract has no channel tag, and accepts only untagged signatures.
#[test]
fn first_release_contract_keeps_paying_under_newer_rules() {
    let mut chain = Chain::bare(Rules::default());
    let mut first = setup(&chain, &[("bank", 1), ("north", 1)]);
    RulesVersion::V1.name_in(&mut first);
    assert_eq!(chain.activate(&first), Code::Ok);
    let vote = |name: &str| {
        let items = vec![full(CREDIT_ACCOUNT, &deposit(1, 10), 1, 1)];
        let kind = Some(Kind::Vote(Vote { term: 1, items }));
        chain.envelope(name, NAME, &ResolutionMessage { kind })
    };
    let votes = ["bank", "north"].map(vote);
    assert_eq!(chain.send(votes.into()), [Code::Ok; 2]);
    assert_eq!(redeem(&mut chain, &key(1), 4), Code::Ok);
    let old = OutsideContract {
        chain_id: CHAIN_ID,
        address: CONTRACT,
        channel: None,
    };
    assert_eq!(contract(&chain), old);
    let message = sign_release(&chain, "bank", &secret("bank"), 4);
    assert_eq!(chain.send(vec![message]), [Code::Ok]);

    let mut raised = setup(&chain, &[("bank", 1), ("north", 1)]);
    let other = |name: &str, contract: u8| Asset {
        name: name.to_owned(),
        unit: "GWEI".to_owned(),
        source: Some(Source::Outside(Outside {
            chain_id: CHAIN_ID,
            contract: Bytes::copy_from_slice(&[contract; 20]),
        })),
    };
    raised.assets.push(other("with", 8));
    assert_eq!(chain.send(vec![chain.signed_setup(&raised)]), [Code::Ok]);
    assert_eq!(contract(&chain), old, "before the first block of the new rules");
    chain.send(Vec::new());
    assert_eq!(contract(&chain), old);
    let message = sign_release(&chain, "north", &secret("north"), 4);
    assert_eq!(chain.send(vec![message]), [Code::Ok]);
    let kept = chain.read(|state| releases(state, ETHER, 0)).signatures;
    let digest = release_digest(CHAIN_ID, &CONTRACT, 0, &address(RECEIVER).unwrap(), 4);
    let signers: Vec<_> = kept.values().map(|made| signer(&digest, made)).collect();
    assert_eq!(signers.len(), 2);
    assert!(signers.contains(&Some(address_of(&secret("bank")))));
    assert!(signers.contains(&Some(address_of(&secret("north")))));

    let mut later = setup(&chain, &[("bank", 1), ("north", 1)]);
    later.assets.extend([other("with", 8), other("after", 9)]);
    assert_eq!(chain.activate(&later), Code::Ok);
    let tag = *chain.fold.channel();
    // When the members deployed the first contract, `escrow show` did not print a tag yet.
    for (name, expected) in [("with", None), ("after", Some(tag))] {
        let contract = chain.read(|state| {
            let setup = crate::modules::setup::current(state);
            contract_of(state, &setup, &tag, name).unwrap()
        });
        assert_eq!(contract.channel, expected, "{name}");
    }
}
