//! Withdrawals to an external chain: accounts redeem, voters sign, and a contract pays.
//!
//! Voters leave the channel and are replaced, an adversary redeems the smallest possible amounts, and administrators
//! try to remove the votes module. In the end, the contract must have paid every redemption, and no redemption may be
//! worth less than the cost of paying it (`docs/spec/services.md` §3.6).

use std::collections::BTreeSet;
use std::sync::LazyLock;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::Fault;
use super::clock::holds;
use state::fold::{Code, StateTx};
use state::modules::resolution::release::{
    Address, Digest, OutsideContract, address, contract_of, first_list, has_signed, listed, lists_to_sign,
    newest_list, releases, signer, voter_lists,
};
use state::modules::resolution::testing::{
    ETHER, config_without, deposit, full, redeem, secret, setup as next_setup, short, sign, vote, voter,
};
use state::modules::resolution::{self, CREDIT_ACCOUNT, REDEMPTIONS_PAID, done_in, voting_term};
use state::modules::{Rules, asset, setup};
use state::testing::{Chain, ORGS, key};
use state::wire::resolution::resolution_message::Kind;
use state::wire::resolution::{
    CreditAccount, RedemptionsPaid, ResolutionMessage, SignRelease, SignVoters, Signatures,
};
use state::wire::setup::Setup;

const ROUNDS: usize = 20;
/// Initial balance of each of the two accounts.
const MONEY: u64 = 100;
/// Smallest amount that justifies the cost of a payout.
const SMALLEST: u32 = 10;

/// Addresses of the release keys, in the order of [`ORGS`].
static ADDRESSES: LazyLock<[Address; 4]> =
    LazyLock::new(|| ORGS.map(|name| voter((name, 1)).release_key[..].try_into().expect("an address")));

/// A chain on which all organisations vote and have credited both accounts.
static FUNDED: LazyLock<Chain> = LazyLock::new(|| {
    let mut chain = Chain::bare(Rules::default());
    let first = next(&chain, &ORGS);
    assert_eq!(chain.activate(&first), Code::Ok);
    for number in 1..=2 {
        let credit = CreditAccount {
            account: key(number).account().to_bytes(),
            ..deposit(number, MONEY)
        };
        let item = full(CREDIT_ACCOUNT, &credit, 1, 1);
        chain.send(ORGS.map(|by| vote(by, 1, vec![item.clone()])).into());
    }
    chain
});

/// Builds the next setup with the given voters.
fn next(chain: &Chain, voters: &[&str]) -> Setup {
    let voters: Vec<_> = voters.iter().map(|name| (*name, 1)).collect();
    let mut next = next_setup(chain, &voters);
    next.modules.push(setup::smallest_redemption(ETHER, SMALLEST));
    next
}

struct Episode {
    chain: Chain,
    random: StdRng,
    /// Number of the contract's current voter list.
    list: u64,
    /// Numbers of the redemptions that the contract has paid.
    paid: BTreeSet<u64>,
    /// Organisations that have left the channel.
    gone: Vec<&'static str>,
    is_traced: bool,
}

pub(super) fn run(seed: u64, fault: Fault, is_traced: bool) -> Result<(), String> {
    let mut chain = FUNDED.clone();
    fault.plant(&mut chain);
    let first = chain.read(|state| first_list(state, ETHER));
    let mut episode = Episode {
        chain,
        random: StdRng::seed_from_u64(seed),
        list: first.expect("a list of voters"),
        paid: BTreeSet::new(),
        gone: Vec::new(),
        is_traced,
    };
    for _ in 0..ROUNDS {
        if episode.random.random_bool(0.6) {
            episode.redeem()?;
        }
        episode.change_voters()?;
        if episode.random.random_bool(0.2) && episode.leave_out_votes()? {
            return Ok(());
        }
        episode.sign(0.3);
        episode.pay();
    }
    episode.sign(1.0);
    episode.pay();
    holds(episode.unpaid().is_empty(), "every redemption is eventually paid")
}

impl Episode {
    /// Redeems from a random account. The second account is the adversary's.
    fn redeem(&mut self) -> Result<(), String> {
        let number = self.random.random_range(1..=2);
        let account = key(number);
        let has = self
            .chain
            .read(|state| asset::balance(state, account.account(), ETHER));
        let amount = match number {
            1 => has.min(20),
            _ => self.random.random_range(1..=30).min(has),
        };
        let code = redeem(&mut self.chain, &account, amount);
        if self.is_traced {
            println!("account {number} redeems {amount} of {has}: {code}");
        }
        holds(
            code != Code::Ok || amount >= u64::from(SMALLEST),
            "no payment costs more than it is worth",
        )
    }

    /// Some voters leave or rejoin the channel. A new setup may list the organisations that are now present as the
    /// voters.
    fn change_voters(&mut self) -> Result<(), String> {
        if self.random.random_bool(0.2) {
            let random = &mut self.random;
            let gone = ORGS.into_iter().skip(1).filter(|_| random.random_bool(0.5));
            self.gone = gone.take(2).collect();
            let sequence = self.chain.config.sequence().0 + 1;
            self.chain.config = config_without(&self.gone, sequence);
        }
        if self.random.random_bool(0.15) {
            let next = next(&self.chain, &self.present());
            let code = self.chain.activate(&next);
            holds(code == Code::Ok, "the remaining members can become the voters")?;
        }
        Ok(())
    }

    fn present(&self) -> Vec<&'static str> {
        let all = ORGS.into_iter();
        all.filter(|name| !self.gone.contains(name)).collect()
    }

    /// Administrators try to remove the module that all payouts need. Returns whether the channel accepts the removal.
    fn leave_out_votes(&mut self) -> Result<bool, String> {
        let mut next = next(&self.chain, &self.present());
        next.modules.retain(|module| module.name != resolution::NAME);
        let is_out = self.chain.activate(&next) == Code::Ok;
        let left = asset::sums(&self.chain.state).map_or(0, |sums| sums[ETHER].0);
        holds(
            !is_out || (left == 0 && self.unpaid().is_empty()),
            "no setup strands funds",
        )?;
        Ok(is_out)
    }

    fn unpaid(&self) -> Vec<u64> {
        let next = self.chain.read(|state| asset::next_redemption(state, ETHER));
        (0..next).filter(|number| !self.paid.contains(number)).collect()
    }

    fn contract(&self) -> OutsideContract {
        let channel = self.chain.fold.channel();
        let contract = self
            .chain
            .read(|state| contract_of(state, &setup::current(state), channel, ETHER));
        contract.expect("the contract of an outside asset")
    }

    /// Voters send their missing signatures, and vote once everything is paid. Other members submit the signatures of
    /// voters that have left.
    fn sign(&mut self, likely: f64) {
        let (contract, unpaid) = (self.contract(), self.unpaid());
        let mut messages = Vec::new();
        for (name, own) in ORGS.into_iter().zip(*ADDRESSES) {
            if !self.random.random_bool(likely) {
                continue;
            }
            let sender = if self.gone.contains(&name) { ORGS[0] } else { name };
            let signed = self
                .chain
                .read(|state| missing(state, &contract, (name, own), &unpaid));
            let envelope = |kind| {
                let message = ResolutionMessage { kind: Some(kind) };
                self.chain.envelope(sender, resolution::NAME, &message)
            };
            messages.extend(signed.into_iter().map(envelope));
        }
        if unpaid.is_empty() {
            messages.extend(self.votes_on_paid());
        }
        let codes = self.chain.send(messages);
        if self.is_traced {
            println!("without {:?}: {codes:?}, unpaid {unpaid:?}", self.gone);
        }
    }

    /// Returns a vote from each present voter confirming that the contract has paid all redemptions.
    fn votes_on_paid(&self) -> Vec<Bytes> {
        let paid = RedemptionsPaid {
            asset: ETHER.to_owned(),
            number: self.paid.len() as u64,
        };
        let item = full(REDEMPTIONS_PAID, &paid, 1, 1);
        self.chain.read(|state| {
            if paid.number == 0 || done_in(state, &short(&item).id).is_some() {
                return Vec::new();
            }
            let setup = setup::current(state);
            let votes = ORGS.into_iter().filter_map(|name| {
                let term = voting_term(state, &setup, &self.chain.config, name)?;
                Some(vote(name, term, vec![item.clone()]))
            });
            votes.collect()
        })
    }

    /// The contract accepts newer voter lists and pays redemptions, if enough of its current voters have signed.
    fn pay(&mut self) {
        let contract = self.contract();
        let (mut list, unpaid) = (self.list, self.unpaid());
        let paid: Vec<u64> = self.chain.read(|state| {
            let mut known = listed(state, list);
            while list < newest_list(state) {
                let next = listed(state, list + 1);
                let digest = contract.voters_digest(list + 1, &next);
                if !is_signed(&voter_lists(state, ETHER, list + 1), &digest, &known) {
                    break;
                }
                (list, known) = (list + 1, next);
            }
            let is_paid = |number: &u64| {
                let digest = release(state, &contract, *number);
                is_signed(&releases(state, ETHER, *number), &digest, &known)
            };
            unpaid.into_iter().filter(is_paid).collect()
        });
        self.list = list;
        self.paid.extend(paid);
    }
}

/// Returns the digest that voters sign to pay a redemption.
fn release(state: &StateTx<'_>, contract: &OutsideContract, number: u64) -> Digest {
    let redeemed = asset::redeemed(state, ETHER, number).expect("a redemption");
    let to = address(&redeemed.to).expect("an address");
    contract.release_digest(number, &to, redeemed.amount)
}

/// Returns the signatures that an organisation still has to provide.
fn missing(
    state: &StateTx<'_>,
    contract: &OutsideContract,
    (name, own): (&str, Address),
    unpaid: &[u64],
) -> Vec<Kind> {
    let mut kinds = Vec::new();
    for number in lists_to_sign(state, ETHER, name) {
        let digest = contract.voters_digest(number, &listed(state, number));
        kinds.push(Kind::SignVoters(SignVoters {
            asset: ETHER.to_owned(),
            number,
            signature: sign(&secret(name), &digest),
        }));
    }
    let voters = listed(state, newest_list(state));
    if !voters.iter().any(|(address, _)| *address == own) {
        return kinds;
    }
    for number in unpaid.iter().copied() {
        let digest = release(state, contract, number);
        if !has_signed(&releases(state, ETHER, number), &digest, name, &own) {
            kinds.push(Kind::SignRelease(SignRelease {
                asset: ETHER.to_owned(),
                number,
                signature: sign(&secret(name), &digest),
            }));
        }
    }
    kinds
}

/// Returns whether two thirds of these voters have signed. All have equal power.
fn is_signed(signatures: &Signatures, digest: &Digest, voters: &[(Address, u64)]) -> bool {
    let is_enough = |count: usize| 3 * count >= 2 * voters.len();
    let signatures = signatures.signatures.values();
    if !is_enough(signatures.len()) {
        return false;
    }
    let signers: BTreeSet<_> = signatures.filter_map(|made| signer(digest, made)).collect();
    is_enough(
        voters
            .iter()
            .filter(|(address, _)| signers.contains(address))
            .count(),
    )
}
