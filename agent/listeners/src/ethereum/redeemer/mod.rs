//! Redemptions: the contract pays out the amounts that accounts redeem on the channel.
//!
//! ```text
//! Redeemed ─► this voter's signature ─► channel ─► all voters' signatures ─► contract, agents take turns
//!    all, in order                                                  the largest first
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`lists`] | signatures for voter lists, including those of former voters |
//! | `backlog` | the order in which redemptions are signed and paid |
//! | `complete` | whether the contract would accept a set of signatures |
//! | `embargo` | suspends signing if a change of voters took effect too early |
//! | `schedule` | which agent submits a call to the contract |
//! | `payer`, `fees`, `transaction` | building and sending the transactions |

mod backlog;
mod complete;
mod embargo;
mod fees;
pub(crate) mod lists;
mod payer;
mod schedule;
mod transaction;

use std::sync::Arc;
use std::time::Duration;

use alloy_primitives::U256;
use alloy_sol_types::SolCall;
use futures::future::try_join_all;
use services::fold::Code;
use services::listeners::{ListenError, Service};
use services::modules::resolution::release::{self, Address, Digest};
use services::modules::{asset, resolution};
use services::store::StoreError;
use services::wire::resolution::resolution_message::Kind;
use services::wire::resolution::{ResolutionMessage, SignRelease, Signatures};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use super::contract::abi;
use super::deposits::{ContractState, Escrow};
use super::key::Key;
use super::providers::Providers;
use super::range_set::RangeSet;
use super::rpc::ProviderError;
use backlog::Backlog;
use complete::complete;
use embargo::Embargo;
use payer::{BATCH_MAX, Outcome, PayError};
use schedule::{Job, Schedule};

pub(crate) use payer::Payer;

/// Number of redemptions processed per batch.
const BATCH_SIZE: usize = 256;
/// Number of signatures submitted concurrently.
const SUBMITTED_MAX: usize = 64;
/// Interval between checks. Redemptions that arrive in between are signed together.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// An unpaid redemption.
struct UnpaidRedemption {
    number: u64,
    to: Address,
    amount: u64,
    digest: Digest,
    signatures: Signatures,
}

struct Contract {
    voters: Vec<(Address, u64)>,
    /// Number of the contract's voter list.
    number: u64,
}

/// Whether redemptions remain to be signed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Signing {
    /// The batch was full, so the next one follows without a delay.
    Behind,
    /// No redemption can be signed until the channel or the contract changes.
    Idle,
}

/// The warning that this agent lacks its organisation's release key, which is logged once.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyWarning {
    /// No redemption has needed a missing key.
    NotLogged,
    /// The warning is in the log.
    Logged,
}

/// A contract job, with its call data.
type Call = (Job, Vec<u8>);

/// Signs releases for this agent's organisation, and submits complete ones to the contract.
pub(crate) struct Redeemer {
    service: Service,
    escrow: Escrow,
    providers: Arc<Providers>,
    keys: Vec<Key>,
    payer: Option<Payer>,
    schedule: Schedule,
    interval: Duration,
    backlog: Backlog,
    /// Number of the largest redemptions to skip, because none of them can be paid now.
    skipped: usize,
    /// The key that has signed all redemptions taken from the backlog so far.
    signed_by: Option<Address>,
    key_warning: KeyWarning,
}

impl Redeemer {
    /// Creates a redeemer. `turn` is how long each agent has for a job before the next agent takes over.
    pub(crate) fn new(
        service: Service,
        escrow: Escrow,
        providers: Arc<Providers>,
        (keys, payer): (Vec<Key>, Option<Payer>),
        (interval, turn): (Duration, Duration),
    ) -> Self {
        Self {
            service,
            escrow,
            providers,
            keys,
            payer,
            schedule: Schedule::new(turn),
            interval,
            backlog: Backlog::default(),
            skipped: 0,
            signed_by: None,
            key_warning: KeyWarning::NotLogged,
        }
    }

    /// Runs until the replica stops.
    pub(crate) async fn run(mut self, mut seen: watch::Receiver<ContractState>) -> Result<(), ListenError> {
        let mut position = self.service.replica.position();
        let (mut next_payment, mut embargo) = (Instant::now(), Embargo::default());
        loop {
            let contract = seen.borrow_and_update().clone();
            // Sign nothing if this replica differs from the replicas of other agents.
            let is_confirmed = position.borrow_and_update().difference.is_none();
            let mut signing = Signing::Idle;
            let may_sign = self.service.replica.read(|state| embargo.allows_signing(state));
            if contract.is_current && is_confirmed {
                if may_sign.map_err(failed)? {
                    signing = self.sign(&contract.released).await?;
                }
                if self.payer.is_some() && next_payment <= Instant::now() {
                    if let Err(failure) = self.pay(&contract.released).await {
                        tracing::warn!(
                            "cannot submit calls to the contract of {}: {failure}",
                            self.escrow.asset
                        );
                    }
                    next_payment = Instant::now() + self.interval;
                }
            }
            if signing == Signing::Behind {
                yield_now().await;
                continue;
            }
            sleep(POLL_INTERVAL).await;
            let changed = tokio::select! {
                changed = seen.changed() => changed,
                changed = position.changed() => changed,
                () = sleep(self.interval) => Ok(()),
            };
            if changed.is_err() {
                return Err(ListenError::Cancelled);
            }
        }
    }

    /// Reads the given redemptions and their signatures.
    fn read_unpaid(&self, numbers: Vec<u64>) -> Result<Vec<UnpaidRedemption>, StoreError> {
        let Escrow { asset, contract } = &self.escrow;
        self.service.replica.read(|state| {
            let unpaid = numbers.into_iter().filter_map(|number| {
                let redeemed = asset::redeemed(state, asset, number)?;
                let to = release::address(&redeemed.to)?;
                Some(UnpaidRedemption {
                    number,
                    to,
                    amount: redeemed.amount,
                    digest: contract.release_digest(number, &to, redeemed.amount),
                    signatures: release::releases(state, asset, number),
                })
            });
            unpaid.collect()
        })
    }

    /// Returns this organisation's current release key, if this agent has it.
    fn own_key(&self) -> Result<Option<Key>, StoreError> {
        let voters = self.service.replica.read(resolution::voters)?;
        let known = voters.get(&self.service.organisation);
        let is_own =
            |key: &&Key| known.is_some_and(|voter| key.address().as_slice() == &voter.release_key[..]);
        Ok(self.keys.iter().find(is_own).cloned())
    }

    /// Signs the next batch of redemptions.
    async fn sign(&mut self, released: &RangeSet) -> Result<Signing, ListenError> {
        let own = self.own_key().map_err(failed)?;
        let address = own.as_ref().map(|key| key.address().0.0);
        if address != self.signed_by {
            self.signed_by = address;
            self.backlog.restart();
        }
        self.backlog.rescan_if_due(Instant::now());
        let asset = &self.escrow.asset;
        let end = self
            .service
            .replica
            .read(|state| asset::next_redemption(state, asset));
        let numbers = self.backlog.take(released, end.map_err(failed)?, BATCH_SIZE);
        let signing = if numbers.len() == BATCH_SIZE {
            Signing::Behind
        } else {
            Signing::Idle
        };
        let unpaid = self.read_unpaid(numbers).map_err(failed)?;
        for redemption in &unpaid {
            self.backlog.add(redemption.number, redemption.amount);
        }
        let Some(own) = own else {
            if !unpaid.is_empty() {
                self.warn_about_key();
            }
            return Ok(signing);
        };
        let (organisation, address) = (&self.service.organisation, own.address().0.0);
        let is_missing = |unpaid: &&UnpaidRedemption| {
            !release::has_signed(&unpaid.signatures, &unpaid.digest, organisation, &address)
        };
        let missing: Vec<_> = unpaid.iter().filter(is_missing).collect();
        for some in missing.chunks(SUBMITTED_MAX) {
            try_join_all(some.iter().map(|unpaid| self.submit(unpaid, &own))).await?;
        }
        Ok(signing)
    }

    /// Submits a signature. Returns when it is in a block.
    async fn submit(&self, unpaid: &UnpaidRedemption, own: &Key) -> Result<(), ListenError> {
        let signed = own.sign(&unpaid.digest.into());
        let (asset, number) = (&self.escrow.asset, unpaid.number);
        let sign = SignRelease {
            asset: asset.clone(),
            number,
            signature: signed.to_bytes().into(),
        };
        let message = ResolutionMessage {
            kind: Some(Kind::SignRelease(sign)),
        };
        let name = format!("release/{asset}/{number}");
        let submitter = &self.service.submitter;
        let code = submitter
            .submit(name.as_bytes(), resolution::NAME, &message)
            .await;
        match code.map_err(failed)? {
            Code::Ok | Code::Same => {}
            code => tracing::warn!(
                "the channel rejected the signature for redemption {number} of {asset}: {code}"
            ),
        }
        Ok(())
    }

    fn warn_about_key(&mut self) {
        if self.key_warning == KeyWarning::NotLogged {
            self.key_warning = KeyWarning::Logged;
            tracing::warn!(
                "redemptions of {} need a signature from {}, but no key in ReleaseKeys matches the key \
                 registered on the channel; next: add the registered key's file to ReleaseKeys, or have the \
                 voters register another key",
                self.escrow.asset,
                self.service.organisation
            );
        }
    }

    /// Sends fully signed calls to the contract if it is this agent's turn.
    async fn pay(&mut self, released: &RangeSet) -> Result<(), PayError> {
        let Some(payer) = &mut self.payer else {
            return Ok(());
        };
        if !payer.is_free(&self.providers).await? {
            return Ok(());
        }
        let contract = contract(&self.providers).await?;
        let calls = self.next_calls(released, &contract)?;
        let Some(payer) = self.payer.as_mut().filter(|_| !calls.is_empty()) else {
            return Ok(());
        };
        let (jobs, calls): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
        let outcomes = payer.send(&self.providers, &calls).await?;
        let mut sent = 0;
        for (job, outcome) in jobs.into_iter().zip(outcomes) {
            if outcome == Outcome::Sent {
                sent += 1;
            } else if let Job::Release(number) = job
                && is_released(&self.providers, number).await
            {
                self.backlog.remove(number);
            }
        }
        if sent > 0 {
            let asset = &self.escrow.asset;
            tracing::info!("sent {sent} calls to the contract of {asset}");
        }
        Ok(())
    }

    /// Returns the fully signed calls for which it is this agent's turn, and schedules their retries.
    fn next_calls(&mut self, released: &RangeSet, contract: &Contract) -> Result<Vec<Call>, StoreError> {
        // A new list changes which signatures are valid, so it is sent alone.
        let calls: Vec<Call> = if let Some(call) = self.new_voters(contract) {
            vec![call]
        } else {
            let largest = self.backlog.largest(self.skipped, BATCH_SIZE);
            let unpaid = self.read_unpaid(largest)?.into_iter();
            unpaid
                .filter_map(|unpaid| release_call(&unpaid, contract))
                .collect()
        };
        self.schedule.retain(|job| match job {
            Job::Release(number) => !released.has(number),
            Job::Voters(number) => number > contract.number,
        });
        let own: Vec<_> = self.keys.iter().map(|key| key.address().0.0).collect();
        let index = contract
            .voters
            .iter()
            .position(|(address, _)| own.contains(address));
        let (count, now) = (contract.voters.len(), Instant::now());
        let mut due = Vec::new();
        for (job, data) in calls {
            if due.len() < BATCH_MAX && self.schedule.is_due(job, index, count, now) {
                self.schedule.schedule_retry(job, now);
                due.push((job, data));
            }
        }
        // Smaller redemptions get their turn while the largest are waiting.
        let is_last = self.backlog.largest(self.skipped + BATCH_SIZE, 1).is_empty();
        self.skipped = if due.is_empty() && !is_last {
            self.skipped + BATCH_SIZE
        } else {
            0
        };
        Ok(due)
    }

    /// Returns the call for the latest voter list that has enough signatures.
    fn new_voters(&self, contract: &Contract) -> Option<Call> {
        let Escrow {
            asset,
            contract: signed,
        } = &self.escrow;
        let found = self.service.replica.read(|state| {
            let first = release::first_list(state, asset)?.max(contract.number) + 1;
            (first..=release::newest_list(state)).rev().find_map(|number| {
                let voters = release::listed(state, number);
                let digest = signed.voters_digest(number, &voters);
                let signatures = release::voter_lists(state, asset, number);
                let signatures = complete(&digest, &signatures, &contract.voters)?;
                (!voters.is_empty()).then_some((number, voters, signatures))
            })
        });
        let (number, voters, signatures) = found.ok()??;
        let voter = |(key, power): (Address, u64)| abi::Voter {
            key: key.into(),
            power,
        };
        let call = abi::setVotersCall {
            number: U256::from(number),
            voters: voters.into_iter().map(voter).collect(),
            signatures,
        };
        Some((Job::Voters(number), call.abi_encode()))
    }
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "`map_err` passes the error by value"
)]
fn failed(error: StoreError) -> ListenError {
    ListenError::Failed(error.to_string())
}

/// Returns `None` if too few of the contract's voters have signed.
fn release_call(unpaid: &UnpaidRedemption, contract: &Contract) -> Option<Call> {
    let signatures = complete(&unpaid.digest, &unpaid.signatures, &contract.voters)?;
    let call = abi::releaseCall {
        number: U256::from(unpaid.number),
        to: unpaid.to.into(),
        amount: U256::from(unpaid.amount),
        signatures,
    };
    Some((Job::Release(unpaid.number), call.abi_encode()))
}

async fn contract(providers: &Providers) -> Result<Contract, ProviderError> {
    let wrong =
        |_| ProviderError::Wrong("no escrow contract found at the asset's contract address".to_owned());
    let voters = providers.view(&abi::getVotersCall.abi_encode()).await?;
    let voters = abi::getVotersCall::abi_decode_returns(&voters).map_err(wrong)?;
    let number = providers.view(&abi::votersNumberCall.abi_encode()).await?;
    let number = abi::votersNumberCall::abi_decode_returns(&number).map_err(wrong)?;
    Ok(Contract {
        voters: voters.iter().map(|voter| (voter.key.0.0, voter.power)).collect(),
        number: number.saturating_to(),
    })
}

/// Returns whether the providers agree that the contract has completed a redemption. They do not all see the latest
/// block at the same time.
async fn is_released(providers: &Providers, number: u64) -> bool {
    let call = abi::isReleasedCall {
        number: U256::from(number),
    };
    let response = providers.view(&call.abi_encode()).await;
    response.is_ok_and(|response| abi::isReleasedCall::abi_decode_returns(&response).unwrap_or_default())
}
