//! Resolves the locks of a closed payment channel step by step. Each due message is included in a block immediately.

use super::*;
use crate::arbitrator::contract::{Action, HashFacts, View, contracts};
use crate::preimages::{Preimage, hash};
use crate::wire::arbitrator::{Contract, ContractKind};
use state::modules::settlement::revealed_at;
use state::modules::settlement::testing::{W, carol, reveal, submit};
use state::testing::key;
use state::wire::settlement::Lock;

/// The contracts of one member in one payment channel.
#[derive(Default)]
struct Case {
    contracts: Vec<Contract>,
    preimages: Vec<Preimage>,
    /// The matching incoming locks are still open upstream.
    is_open_upstream: bool,
    lost: Vec<&'static str>,
}

fn view(chain: &Chain, id: &Id) -> View {
    let mut view = chain.read(|state| View::read(state, id));
    if view.status == ChannelStatus::Unopened {
        view.status = ChannelStatus::Over; // every channel in these tests was once open
    }
    view
}

impl Case {
    /// Builds the contracts of the registered state. `others` are the locks of other states.
    fn new(chain: &Chain, pair: &Pair, part: Part, others: &[Lock]) -> Self {
        let ChannelStatus::Disputed(dispute) = view(chain, &pair.id()).status else {
            panic!("expected a dispute");
        };
        let registered = dispute.ledger.unwrap();
        Self {
            contracts: contracts(&pair.id(), part, &registered, others, None),
            ..Self::default()
        }
    }

    fn known(&self, chain: &Chain, contract: &Contract) -> HashFacts {
        let Some(wanted) = contract.hash() else {
            return HashFacts::default();
        };
        let mut preimages = self.preimages.iter().copied();
        HashFacts {
            revealed: chain.read(|state| revealed_at(state, &wanted)),
            preimage: preimages.find(|preimage| hash(preimage) == wanted),
        }
    }

    /// Performs due actions until none remain.
    fn advance(&mut self, chain: &mut Chain) {
        loop {
            let height = chain.height;
            for contract in std::mem::take(&mut self.contracts) {
                let left = self.resolve(chain, contract);
                self.contracts.extend(left);
            }
            if chain.height == height {
                return;
            }
        }
    }

    /// Returns the contract if it is still waiting.
    fn resolve(&mut self, chain: &mut Chain, mut contract: Contract) -> Option<Contract> {
        loop {
            let known = self.known(chain, &contract);
            match contract.next(&view(chain, &contract.id), &known) {
                Action::Submit(kind) => assert_eq!(submit(chain, kind), Code::Ok),
                Action::Become(kind) => contract.kind = kind.into(),
                Action::Credited => contract.is_credited = true,
                Action::Wait(_) => return Some(contract),
                Action::Upstream if self.is_open_upstream => return Some(contract),
                Action::Upstream | Action::Done => return None,
                Action::Lost(why) => {
                    self.lost.push(why);
                    return None;
                }
            }
        }
    }

    /// Performs the due actions at each beat up to `until`. Returns the beat at which the last contract was resolved.
    fn run(&mut self, chain: &mut Chain, until: u64) -> Option<u64> {
        for beat in chain.beat()..=until {
            chain.wait_until(beat);
            self.advance(chain);
            if self.contracts.is_empty() {
                return Some(beat);
            }
        }
        None
    }

    fn kinds(&self) -> Vec<ContractKind> {
        self.contracts.iter().map(Contract::kind).collect()
    }
}

fn balances(chain: &Chain) -> [u64; 2] {
    [alice(), bob()].map(|key| chain.balance(key.account()))
}

/// Bob closes at beat 0 with a state in which Alice has locked 4 for him until beat 40.
fn closed() -> (Chain, Pair) {
    let (mut chain, pair) = opened();
    let mut ledger = pair.state(2, 6, 10);
    ledger.locks.push(lock(Part::Leader, 4, [7; 32], 40));
    let closed = pair.register(&mut chain, Some(Part::Follower), Some(&ledger), vec![]);
    assert_eq!(closed, Code::Ok);
    (chain, pair)
}

#[test]
fn known_preimage_is_revealed_once_state_is_final() {
    let (mut chain, pair) = closed();
    let mut bob = Case::new(&chain, &pair, Part::Follower, &[]);
    bob.preimages.push([7; 32]);
    bob.advance(&mut chain);
    let expected = [ContractKind::CommitSweep, ContractKind::IncomingSuccess];
    assert_eq!(bob.kinds(), expected);
    let revealed = chain.read(|state| revealed_at(state, &hash(&[7; 32])));
    assert_eq!(
        revealed, None,
        "a newer state may still replace the registered one"
    );
    assert_eq!(bob.run(&mut chain, 40), Some(W + 1));
    assert_eq!(balances(&chain), [46, 54]);
}

#[test]
fn lock_expiring_within_window_is_revealed_before_expiry() {
    let (mut chain, pair) = opened();
    chain.wait_until(10);
    let mut ledger = pair.state(2, 6, 10);
    ledger.locks.push(lock(Part::Leader, 4, [7; 32], 17));
    let closed = pair.register(&mut chain, Some(Part::Follower), Some(&ledger), vec![]);
    assert_eq!(closed, Code::Ok);
    let mut bob = Case::new(&chain, &pair, Part::Follower, &[]);
    bob.preimages.push([7; 32]);
    bob.advance(&mut chain);
    let revealed = chain.read(|state| revealed_at(state, &hash(&[7; 32])));
    assert_eq!(revealed, Some(10));
    assert_eq!(bob.run(&mut chain, 40), Some(10 + W + 1));
    assert_eq!(balances(&chain), [46, 54]);
}

#[test]
fn contested_lock_is_paid_only_if_preimage_is_learnt() {
    for is_known in [true, false] {
        let (mut chain, pair) = closed();
        let [mut alice, mut bob] =
            [Part::Leader, Part::Follower].map(|part| Case::new(&chain, &pair, part, &[]));
        assert_eq!(bob.run(&mut chain, 38), None);
        assert_eq!(bob.kinds(), [ContractKind::IncomingContest]);
        let expected = if is_known {
            bob.preimages.push([7; 32]);
            (Some(38), [46, 54])
        } else {
            (Some(40), [46, 50])
        };
        let ended = bob.run(&mut chain, 40);
        assert_eq!((ended, balances(&chain)), expected);
        // Alice is responsible for collecting the refund.
        assert_eq!(alice.run(&mut chain, 40), Some(chain.beat()));
        let all = if is_known { [46, 54] } else { [50, 50] };
        assert_eq!(balances(&chain), all);
    }
}

#[test]
fn lock_revealed_by_third_party_is_paid() {
    let (mut chain, pair) = closed();
    let mut bob = Case::new(&chain, &pair, Part::Follower, &[]);
    bob.run(&mut chain, 20);
    assert_eq!(reveal(&mut chain, [7; 32]), Code::Ok);
    assert_eq!(bob.run(&mut chain, 20), Some(20));
    assert_eq!(balances(&chain), [46, 54]);
}

#[test]
fn reveal_at_expiry_is_reported_as_loss() {
    let (mut chain, pair) = closed();
    let mut bob = Case::new(&chain, &pair, Part::Follower, &[]);
    bob.preimages.push([7; 32]);
    bob.advance(&mut chain); // Bob can claim the lock, but his agent now goes offline
    chain.wait_until(40);
    assert_eq!(reveal(&mut chain, [7; 32]), Code::Ok);
    bob.advance(&mut chain);
    assert_eq!(bob.lost.len(), 1, "{:?}", bob.lost);
}

/// Alice has forwarded a payment that she received through another payment channel.
#[test]
fn outgoing_lock_resolves_after_upstream_settles_or_cancels() {
    for is_revealed in [true, false] {
        let (mut chain, pair) = closed();
        let mut alice = Case::new(&chain, &pair, Part::Leader, &[]);
        alice.is_open_upstream = true;
        assert_eq!(alice.run(&mut chain, 39), None);
        if is_revealed {
            assert_eq!(reveal(&mut chain, [7; 32]), Code::Ok);
        }
        assert_eq!(alice.run(&mut chain, 45), None, "the lock is still open upstream");
        let kind = if is_revealed {
            ContractKind::OutgoingContest
        } else {
            ContractKind::OutgoingTimeout
        };
        assert_eq!(alice.kinds(), [kind]);
        alice.is_open_upstream = false;
        assert_eq!(alice.run(&mut chain, 45), Some(45));
        if !is_revealed {
            assert_eq!(balances(&chain), [50, 50]);
        }
    }
}

#[test]
fn lock_only_in_older_state_is_cancelled_upstream() {
    let (mut chain, pair) = closed();
    let newest = pair.state(3, 10, 10);
    assert_eq!(pair.show(&mut chain, Some(&newest), vec![]), Code::Ok);
    let older = lock(Part::Leader, 4, [7; 32], 40);
    let mut alice = Case::new(&chain, &pair, Part::Leader, std::slice::from_ref(&older));
    let expected = [ContractKind::CommitSweep, ContractKind::OutgoingTimeout];
    assert_eq!(alice.kinds(), expected);
    alice.is_open_upstream = true;
    assert_eq!(alice.run(&mut chain, W + 1), None);
    alice.is_open_upstream = false;
    assert_eq!(alice.run(&mut chain, W + 1), Some(W + 1));
    assert_eq!(balances(&chain), [50, 50]);
    // The recipient of that lock has nothing to refund.
    let bob = contracts(&pair.id(), Part::Follower, &newest, &[older], None);
    assert_eq!(bob.len(), 1);
}

#[test]
fn one_reveal_settles_three_payment_channels() {
    let mut chain = Chain::new(Rules::default());
    let members = [alice(), bob(), carol(), key(4)];
    for key in &members {
        chain.issue(key.account(), 50);
    }
    let pairs: Vec<_> = members
        .windows(2)
        .map(|two| Pair::new(&chain, [two[0].clone(), two[1].clone()]))
        .collect();
    for (pair, expiry) in pairs.iter().zip([50, 40, 30]) {
        assert_eq!(pair.open(&mut chain), Code::Ok);
        let mut ledger = pair.state(2, 6, 10);
        ledger.locks.push(lock(Part::Leader, 4, [7; 32], expiry));
        let closed = pair.register(&mut chain, Some(Part::Leader), Some(&ledger), vec![]);
        assert_eq!(closed, Code::Ok);
    }
    let parts = [Part::Leader, Part::Follower];
    let cases = pairs
        .iter()
        .flat_map(|pair| parts.map(|part| Case::new(&chain, pair, part, &[])));
    let mut cases: Vec<_> = cases.collect();
    chain.wait_until(29);
    // The payee learns the preimage at the last possible beat.
    cases[5].preimages.push([7; 32]);
    for _ in 0..2 {
        for case in &mut cases {
            case.advance(&mut chain);
        }
    }
    assert!(cases.iter().all(|case| case.contracts.is_empty()));
    let balances = members.map(|key| chain.balance(key.account()));
    assert_eq!(balances, [46, 50, 50, 54]);
}
