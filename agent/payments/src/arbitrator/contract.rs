//! Chooses the next action for a contract in a closed payment channel, as a pure function of the ordering channel's
//! state. [`duties`] decides when a message is due.
//!
//! | contract | action | resolved when |
//! |---|---|---|
//! | `CommitSweep` | submits Conclude after the window | the balances are paid |
//! | `Breach` | registers the latest states | they are registered |
//! | `IncomingContest` | waits for the preimage | the preimage is known (becomes `IncomingSuccess`), or the lock expires |
//! | `IncomingSuccess` | submits Reveal before the expiry, then Conclude | the lock is paid |
//! | `OutgoingContest` | waits for preimage or expiry | the preimage is revealed and settled upstream, or the lock expires (becomes `OutgoingTimeout`) |
//! | `OutgoingTimeout` | submits Conclude after the expiry | the lock is refunded and cancelled upstream |

use std::collections::BTreeSet;

use super::times::Times;
use crate::preimages::{Hash, Preimage};
use crate::watch::duties::{self, Duty, is_in_time};
use crate::wire::arbitrator::{Contract, ContractKind};
use state::fold::StateTx;
use state::modules::settlement::payment_channel;
use state::modules::settlement::states::Id;
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{Dispute, LedgerState, Lock, Params, Part, Register};

const LATE_REVEAL: &str = "the preimage of a payment was not included in a block before the payment expired";
const LATE_REGISTER: &str =
    "the latest state was not included in a block in time, so an older state was paid out";

/// Status of a payment channel on the ordering channel.
#[derive(Clone, Debug, PartialEq)]
pub enum ChannelStatus {
    /// Not yet open according to the replica.
    Unopened,
    /// Open without a dispute.
    Open,
    /// A dispute is in progress, or has ended with undecided locks.
    Disputed(Box<Dispute>),
    /// Closed and paid out.
    Over,
}

/// Snapshot of a payment channel.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct View {
    pub(super) status: ChannelStatus,
    pub(super) times: Times,
    /// The default value if the payment channel is not open.
    pub(super) params: Params,
    /// The last beat before the balances can be paid.
    pub(super) end: u64,
}

/// Known facts about a lock's hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HashFacts {
    /// The beat at which the preimage was revealed on the ordering channel.
    pub(super) revealed: Option<u64>,
    pub(super) preimage: Option<Preimage>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Action {
    Submit(Kind),
    /// Wait for an event or this beat.
    Wait(Option<u64>),
    /// Record that the ordering channel has paid.
    Credited,
    /// Wait for the incoming lock of the same payment.
    Upstream,
    /// Convert the contract to this kind.
    Become(ContractKind),
    Done,
    /// The contract is resolved with a loss for this member. Contains the reason.
    Lost(&'static str),
}

/// The location of a lock's funds.
enum FundsStatus {
    /// A newer state without this lock was registered. That state has its own contracts.
    Released,
    /// The funds are in a lock in the registered state.
    Locked,
    /// The funds are in a lock that remains after the balances were paid.
    Undecided,
    Paid,
}

impl View {
    pub(super) fn read(state: &StateTx<'_>, id: &[u8]) -> Self {
        let channel = payment_channel(state, id).unwrap_or_default();
        let params = channel.params.unwrap_or_default();
        Self {
            times: Times::read(state, params.window),
            end: channel
                .dispute
                .as_ref()
                .map_or(0, |dispute| duties::last_beat(&params, dispute)),
            status: match channel.dispute {
                _ if params.assets.is_empty() => ChannelStatus::Unopened,
                None => ChannelStatus::Open,
                Some(dispute) => ChannelStatus::Disputed(Box::new(dispute)),
            },
            params,
        }
    }
}

impl From<Duty> for Action {
    fn from(duty: Duty) -> Self {
        match duty {
            Duty::Submit(message) => Self::Submit(message),
            Duty::Wait(beat) => Self::Wait(Some(beat)),
            Duty::Done => Self::Done,
            Duty::Missed => Self::Lost(LATE_REGISTER),
        }
    }
}

impl HashFacts {
    /// Decides whether the member reveals the preimage of an incoming lock.
    pub(super) fn reveal(&self, lock: &Lock, times: &Times, is_final: bool) -> Duty {
        let preimage = self.preimage.as_ref().map(Preimage::as_slice);
        duties::reveal(lock, preimage, self.revealed, times.now, times.claimant(is_final))
    }
}

fn funds_status(dispute: Option<&Dispute>, lock: &Lock) -> FundsStatus {
    let has = |locks: &[Lock]| locks.iter().any(|other| other.hash == lock.hash);
    match dispute {
        None => FundsStatus::Paid,
        Some(dispute) if dispute.paid && has(&dispute.undecided) => FundsStatus::Undecided,
        Some(dispute) if dispute.paid => FundsStatus::Paid,
        Some(dispute) if dispute.ledger.iter().any(|ledger| has(&ledger.locks)) => FundsStatus::Locked,
        Some(_) => FundsStatus::Released,
    }
}

impl Contract {
    /// Returns the hash of the contract's lock, if any.
    pub(super) fn hash(&self) -> Option<Hash> {
        let lock = self.lock.as_ref()?;
        lock.hash.as_ref().try_into().ok()
    }

    /// Returns the next action, given the `known` facts about the lock's hash.
    pub(super) fn next(&self, view: &View, known: &HashFacts) -> Action {
        if self.is_credited {
            return Action::Upstream;
        }
        let dispute = match &view.status {
            // The replica is being rebuilt.
            ChannelStatus::Unopened | ChannelStatus::Open => return Action::Wait(None),
            ChannelStatus::Disputed(dispute) => Some(&**dispute),
            ChannelStatus::Over => None,
        };
        match (self.kind(), &self.lock) {
            (ContractKind::CommitSweep, _) => dispute.map_or(Action::Done, |dispute| {
                duties::conclude(&self.id, &view.params, dispute, view.times.now).into()
            }),
            (ContractKind::Breach, _) => dispute.map_or(Action::Done, |dispute| {
                duties::refute(dispute, self.newest.clone().unwrap_or_default(), view.times.now).into()
            }),
            (_, None) => Action::Done,
            (ContractKind::IncomingContest, Some(lock)) => contest(dispute, lock, view, known),
            (ContractKind::IncomingSuccess, Some(lock)) => self.claim(dispute, lock, view, known),
            (ContractKind::OutgoingContest, Some(lock)) => wait_for_claim(dispute, lock, view, known),
            (ContractKind::OutgoingTimeout, Some(lock)) => self.take_back(dispute, lock, view),
        }
    }

    fn claim(&self, dispute: Option<&Dispute>, lock: &Lock, view: &View, known: &HashFacts) -> Action {
        let funds = funds_status(dispute, lock);
        let is_final = matches!(funds, FundsStatus::Undecided);
        match (funds, known.reveal(lock, &view.times, is_final)) {
            // `Conclude` pays out a revealed lock together with the balances.
            (FundsStatus::Released, _) | (FundsStatus::Locked, Duty::Done) => Action::Wait(None),
            (_, Duty::Missed) => Action::Lost(LATE_REVEAL),
            (FundsStatus::Paid, _) => Action::Done,
            (_, Duty::Done) => duties::conclude_lock(&self.id, lock, known.revealed, view.times.now).into(),
            (_, duty) => duty.into(),
        }
    }

    fn take_back(&self, dispute: Option<&Dispute>, lock: &Lock, view: &View) -> Action {
        match funds_status(dispute, lock) {
            FundsStatus::Paid => Action::Credited,
            FundsStatus::Undecided => duties::conclude_lock(&self.id, lock, None, view.times.now).into(),
            FundsStatus::Locked | FundsStatus::Released => Action::Wait(None),
        }
    }
}

fn contest(dispute: Option<&Dispute>, lock: &Lock, view: &View, known: &HashFacts) -> Action {
    let is_over = view.times.now >= lock.expiry;
    match funds_status(dispute, lock) {
        FundsStatus::Paid => Action::Done,
        FundsStatus::Released => Action::Wait(None),
        _ if is_in_time(lock, known.revealed) => Action::Become(ContractKind::IncomingSuccess),
        _ if is_over => Action::Done,
        _ if known.preimage.is_some() => Action::Become(ContractKind::IncomingSuccess),
        _ => Action::Wait(Some(lock.expiry)),
    }
}

fn wait_for_claim(dispute: Option<&Dispute>, lock: &Lock, view: &View, known: &HashFacts) -> Action {
    match funds_status(dispute, lock) {
        FundsStatus::Released => Action::Wait(None),
        _ if is_in_time(lock, known.revealed) => Action::Upstream,
        FundsStatus::Paid => Action::Become(ContractKind::OutgoingTimeout),
        _ if view.times.now >= lock.expiry => Action::Become(ContractKind::OutgoingTimeout),
        _ => Action::Wait(Some(lock.expiry)),
    }
}

/// Returns the contracts for a payment channel whose registered state is `registered`.
///
/// `others` are the locks of other states that could have been enforced. The outgoing ones are refunded, so the
/// matching incoming locks must be cancelled. `newest` holds the states to register in place of an outdated one.
pub(super) fn contracts(
    id: &Id,
    part: Part,
    registered: &LedgerState,
    others: &[Lock],
    newest: Option<Register>,
) -> Vec<Contract> {
    let contract = |kind: ContractKind, lock: Option<&Lock>| Contract {
        id: id.clone(),
        kind: kind.into(),
        lock: lock.cloned(),
        ..Contract::default()
    };
    let mut contracts = vec![contract(ContractKind::CommitSweep, None)];
    contracts.extend(newest.map(|newest| Contract {
        newest: Some(newest),
        ..contract(ContractKind::Breach, None)
    }));
    let mut hashes = BTreeSet::new();
    for lock in &registered.locks {
        hashes.insert(&lock.hash);
        let kind = if lock.from() == part {
            ContractKind::OutgoingContest
        } else {
            ContractKind::IncomingContest
        };
        contracts.push(contract(kind, Some(lock)));
    }
    for lock in others.iter().filter(|lock| lock.from() == part) {
        if hashes.insert(&lock.hash) {
            contracts.push(Contract {
                is_credited: true,
                ..contract(ContractKind::OutgoingTimeout, Some(lock))
            });
        }
    }
    contracts
}
