//! Guards (watchtowers) for this member's payment channels: a watcher in the local agent, and remote agents that keep
//! watching while this agent is offline.
//!
//! ```text
//! task ──newest states──> GuardedChannel ──┬──> the watcher of this agent
//! routes ──preimages──────────^              └──> an informer for each remote guard: compares, then sends the missing data
//! ```

mod informer;
mod shortage;
mod status;
mod sync;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message as _;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::preimages::{Preimage, hash};
use crate::watch::{PublishError, SignedState, StatesPub, WatchError, Watcher, local, remote};
use crate::wire::guard::Watched;
use crate::wire::payments::Pair as Record;
use informer::PaymentInformer;
pub(crate) use shortage::{check_guards, lacks_guards};
use state::account::Account;
use state::modules::settlement::states::{Id, channel_id, sub_id};
use state::replica::gate::Current;
use state::tasks::TaskGroup;
use state::wire::settlement::{LedgerState, Params, ShownSub, Signed, Sub};
pub(crate) use status::GuardStatus;
pub(crate) use sync::{Informer, Progress, keep_informed};

/// How long payments wait for a remote guard if they are allowed to proceed without one.
const GUARD_TIMEOUT: Duration = Duration::from_secs(1);
/// How long signing waits for the record to be compared with all guards. After this timeout the required
/// number of guards is sufficient, or no guard if the settings allow that.
pub(crate) const COMPARISON_TIMEOUT: Duration = Duration::from_secs(3);

impl crate::Payments {
    /// Returns this agent's watcher for payment channels of other protocols. Its clients cannot see or stop watching
    /// the member's own payment channels.
    pub fn watcher_for_applications(&self) -> local::Watcher {
        let watcher = self.0.guards.own.of(local::APPLICATIONS);
        watcher.confirming(&self.0.replica, self.gate())
    }
}

/// The policy for payments while too few remote guards respond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WithoutGuard {
    /// Payments wait, so that a guard has each state before it takes effect. A member that lists too few guards opens
    /// no channel and accepts no payment.
    #[default]
    Wait,
    /// Payments continue. This agent must then be online to refute an outdated state.
    GoOn,
}

/// All of a member's guards. Cheap to clone.
#[derive(Clone)]
pub struct Guards {
    pub tasks: TaskGroup,
    pub own: local::Watcher,
    pub remote: Vec<remote::Watcher>,
    pub without: WithoutGuard,
}

/// The guards of one payment channel and its sub-channels.
pub(super) struct GuardedChannel {
    id: Id,
    params: Params,
    own: local::Watcher,
    remote_guards: Vec<remote::Watcher>,
    wanted: watch::Sender<WantedStates>,
    /// The status of each guard, in the same order as `remote_guards`.
    statuses: watch::Sender<Vec<GuardStatus>>,
    comparison_deadline: Instant,
    /// Whether the record was created in this run, in which case it cannot be an outdated copy.
    is_new: bool,
    /// The number of guards that must confirm each state.
    required: usize,
    without: WithoutGuard,
    /// Cancelled when this agent closes the payment channel, after which it no longer waits for remote guards.
    closing: CancellationToken,
    /// Cancelled when the member has deleted its record.
    removed: CancellationToken,
}

/// The member whose payment channel is guarded.
pub(super) trait GuardedMember: Clone + Send + Sync + 'static {
    /// Returns whether the member has loaded its records and finished starting.
    fn has_started(&self) -> bool;

    fn required_confirmations(&self) -> usize {
        1
    }

    /// Returns the account of a guard's agent, or `None` if the guard has not been reached yet.
    fn guard_account(&self, guard: &remote::Watcher) -> Option<Account>;

    /// Called when a guard's record proves that the member's record is an old copy.
    fn found_unknown_state(&self, id: Id, kept: Watched);
}

/// The states and preimages that remote guards should have.
#[derive(Clone, Default)]
struct WantedStates {
    /// Incremented by each change.
    number: u64,
    ledger: Option<Signed>,
    subs: BTreeMap<Id, ShownSub>,
    preimages: BTreeSet<Preimage>,
}

impl Guards {
    /// Creates the guards of one payment channel, given the latest states of its sub-channels. Must be called within a
    /// runtime. Watching starts with [`GuardedChannel::begin`].
    pub(super) fn for_channel(
        &self,
        record: &Record,
        subs: Vec<ShownSub>,
        closing: CancellationToken,
        member: &impl GuardedMember,
    ) -> GuardedChannel {
        let params = record.params.clone().unwrap_or_default();
        let id = channel_id(&params);
        let subs = subs.into_iter();
        let subs = subs.filter_map(|shown| Some((sub_id(&id, shown.sub.as_ref()?), shown)));
        // Send all states again, because the guard may have been replaced, or the agent may have stopped before the
        // guard confirmed them.
        let first = WantedStates {
            number: 1,
            ledger: record.complete.clone(),
            subs: subs.collect(),
            ..WantedStates::default()
        };
        // After a restore the guards may have newer states than this agent, so nothing is sent to them.
        let remote_guards: &[remote::Watcher] = if record.is_restored { &[] } else { &self.remote };
        let wanted = watch::Sender::new(first);
        let statuses = watch::Sender::new(vec![GuardStatus::default(); remote_guards.len()]);
        let is_new = member.has_started();
        let removed = CancellationToken::new();
        for (index, guard) in self.remote.iter().enumerate() {
            let informer = PaymentInformer {
                member: member.clone(),
                guard: guard.clone(),
                params: params.clone(),
                wanted: wanted.subscribe(),
                statuses: statuses.clone(),
                index,
                may_have_record: !is_new || record.is_restored,
                sent: None,
                logged: None,
            };
            self.tasks
                .spawn(informer.run(record.is_restored, removed.clone()));
        }
        GuardedChannel {
            id,
            remote_guards: remote_guards.to_vec(),
            wanted,
            statuses,
            comparison_deadline: Instant::now() + COMPARISON_TIMEOUT,
            is_new,
            required: member.required_confirmations(),
            params,
            own: self.own.clone(),
            without: self.without,
            closing,
            removed,
        }
    }
}

impl GuardedChannel {
    /// Stops guarding a payment channel that is permanently closed.
    pub(super) async fn forget(&self, subs: &[Id], _current: Current) {
        // Errors are ignored: the guard may have stopped watching already.
        for id in subs.iter().chain([&self.id]) {
            let _ = self.own.stop_watching(CancellationToken::new(), id.clone()).await;
        }
        self.removed.cancel();
    }

    /// Starts the local watcher with the member's states. The watcher does not persist these states, so its own record
    /// may be older.
    pub(super) async fn begin(&self, ledger: Option<&Signed>, subs: &[ShownSub]) -> Result<(), PublishError> {
        let first = self.state_of(None, ledger.cloned());
        match self
            .own
            .start_watching_ledger_channel(CancellationToken::new(), first)
            .await
        {
            Ok(_) | Err(WatchError::AlreadyWatching) => {}
            Err(error) => return Err(failed(&error)),
        }
        self.publish_locally(ledger, subs).await
    }

    /// Waits until enough remote guards have these states, which must already be on disk. Messages that depend on them must
    /// not be sent earlier.
    pub(super) async fn publish_remotely(&self, ledger: Option<&Signed>, subs: &[ShownSub]) {
        if ledger.is_none() && subs.is_empty() {
            return;
        }
        let change = |wanted: &mut WantedStates| {
            if let Some(ledger) = ledger {
                wanted.ledger = Some(ledger.clone());
                wanted.forget_preimages();
            }
            for shown in subs {
                wanted.subs.insert(self.id_of(shown), shown.clone());
            }
        };
        self.update_remote(change).await;
    }

    /// Publishes these states to the local watcher.
    pub(super) async fn publish_locally(
        &self,
        ledger: Option<&Signed>,
        subs: &[ShownSub],
    ) -> Result<(), PublishError> {
        match self.own.publish_own(&self.id, ledger, subs) {
            // An earlier attempt to start watching failed, for example because the disk was full.
            Err(PublishError::Closed) => {
                drop(start(&self.own, self.state_of(None, ledger.cloned())).await?);
                self.own.publish_own(&self.id, None, subs)
            }
            published => accept(published),
        }
    }

    /// Returns once a guard has the preimage of an incoming lock. The guard reveals the preimage unless the lock is
    /// settled in another way.
    pub(super) async fn preimage(&self, preimage: Preimage) -> Result<(), PublishError> {
        self.own
            .preimage(CancellationToken::new(), self.id.clone(), preimage)
            .await?;
        let change = |wanted: &mut WantedStates| {
            wanted.preimages.insert(preimage);
        };
        self.update_remote(change).await;
        Ok(())
    }

    /// Stops watching settled sub-channels. A guard already has the state that settles them.
    pub(super) async fn settled(&self, subs: &[Id]) {
        for id in subs {
            // A sub-channel without payments was never watched.
            let _ = self.own.stop_watching(CancellationToken::new(), id.clone()).await;
        }
        self.change_wanted(|wanted| wanted.subs.retain(|id, _| !subs.contains(id)));
    }

    /// Returns whether payments take effect only after a remote guard has confirmed them.
    pub(super) fn needs_confirmation(&self) -> bool {
        self.without == WithoutGuard::Wait
    }

    /// Returns whether confirmations are needed but impossible. Incoming payments must then be refused, and nothing
    /// else waits for the guards.
    pub(super) fn lacks_guards(&self) -> bool {
        self.needs_confirmation() && GuardStatus::are_too_few(&self.statuses.borrow(), self.required)
    }

    /// Returns true if enough remote guards have confirmed the newest states, or if no confirmation is required.
    pub(super) fn is_confirmed(&self) -> bool {
        let number = self.wanted.borrow().number;
        !self.needs_confirmation()
            || GuardStatus::confirmations(&self.statuses.borrow(), number) >= self.required
    }

    pub(super) async fn confirmed(&self) {
        let mut statuses = self.statuses.subscribe();
        while !self.is_confirmed() {
            let _ = statuses.changed().await; // `self` keeps the sender alive
        }
    }

    /// Whether a guard has proved that the member's record is an old copy.
    pub(super) fn is_old_copy(&self) -> bool {
        GuardStatus::any_ahead(&self.statuses.borrow())
    }

    /// Returns whether the record has been compared with the guards since startup and is not an old copy. Nothing is
    /// signed until then.
    pub(super) fn is_compared(&self) -> bool {
        let all = self.statuses.borrow();
        let has_required = GuardStatus::count(&all, |status| status.is_compared) >= self.required;
        let is_optional = !self.needs_confirmation() || GuardStatus::are_too_few(&all, self.required);
        let is_enough = Instant::now() >= self.comparison_deadline && (has_required || is_optional);
        !GuardStatus::any_ahead(&all)
            && (self.is_new || is_enough || all.iter().all(|status| status.is_compared))
    }

    /// Returns whether the record is not an old copy and no confirmation of its latest states is pending.
    pub(super) fn is_verified(&self) -> bool {
        self.is_compared() && (self.is_confirmed() || self.lacks_guards())
    }

    pub(super) async fn compared(&self) {
        let mut statuses = self.statuses.subscribe();
        while !self.is_compared() {
            // Waiting cannot fail, because `self` keeps the sender alive.
            if Instant::now() < self.comparison_deadline {
                let _ = timeout_at(self.comparison_deadline, statuses.changed()).await;
            } else if !self.is_compared() {
                let _ = statuses.changed().await;
            }
        }
    }

    /// Whether too few guards remain because one of them is `partner`.
    pub(super) fn relies_on(&self, partner: Account) -> bool {
        let all = self.statuses.borrow();
        all.iter().any(|status| status.account == Some(partner))
            && GuardStatus::are_too_few(&all, self.required)
    }

    /// Returns the reason why payments are waiting for a remote guard.
    pub(super) fn blocking_reason(&self) -> Option<String> {
        if self.is_old_copy() {
            return Some("a guard has a newer state, so this agent's records are an old copy".to_owned());
        }
        if self.is_confirmed() || self.lacks_guards() {
            return None;
        }
        let all = self.statuses.borrow();
        let guards = self.remote_guards.iter().zip(all.iter()).enumerate();
        let reasons = guards.filter_map(|(index, (guard, status))| {
            let name = guard.name();
            if status.is_party {
                return Some(format!(
                    "the guard {name} is also a party to this payment channel, so it does not count as a guard"
                ));
            }
            if self.required > 1 && status.account.is_some() && all[..index].iter().any(|other| other.account == status.account) {
                return Some(format!("the guard {name} has the account of another listed guard"));
            }
            Some(format!(
                "the guard {name} is rejecting the payment channel's states: {}",
                guard.trouble()?
            ))
        });
        let reasons: Vec<_> = reasons.collect();
        let lacks_guards = all.len() - reasons.len() < self.required;
        lacks_guards.then(|| reasons.join("; "))
    }

    fn state_of(&self, sub: Option<Sub>, state: Option<Signed>) -> SignedState {
        SignedState {
            params: self.params.clone(),
            sub,
            state,
        }
    }

    fn id_of(&self, shown: &ShownSub) -> Id {
        self.state_of(shown.sub.clone(), None).id()
    }

    /// Updates the states that remote guards should have, and waits until enough guards have confirmed them.
    async fn update_remote(&self, change: impl FnOnce(&mut WantedStates)) {
        if self.remote_guards.is_empty() {
            return;
        }
        let number = self.change_wanted(change);
        let mut statuses = self.statuses.subscribe();
        let is_decided = |all: &Vec<GuardStatus>| {
            GuardStatus::confirmations(all, number) >= self.required
                || GuardStatus::any_ahead(all)
                || GuardStatus::are_too_few(all, self.required)
        };
        let decided = async { statuses.wait_for(is_decided).await.is_ok() };
        match self.without {
            WithoutGuard::Wait => drop(self.closing.run_until_cancelled(decided).await),
            WithoutGuard::GoOn => drop(timeout(GUARD_TIMEOUT, decided).await),
        }
    }

    /// Applies `change` to the wanted states and returns the change's sequence number.
    fn change_wanted(&self, change: impl FnOnce(&mut WantedStates)) -> u64 {
        let mut number = 0;
        self.wanted.send_modify(|wanted| {
            change(wanted);
            wanted.number += 1;
            number = wanted.number;
        });
        number
    }
}

impl WantedStates {
    /// Removes preimages of locks that are settled or cancelled.
    fn forget_preimages(&mut self) {
        if self.preimages.is_empty() {
            return;
        }
        let ledger = self.ledger.as_ref();
        let state = ledger.and_then(|signed| LedgerState::decode(signed.body.clone()).ok());
        let locks = state.unwrap_or_default().locks;
        self.preimages
            .retain(|preimage| locks.iter().any(|lock| lock.hash == hash(preimage)[..]));
    }
}

/// Starts or resumes watching a payment channel or sub-channel on a guard.
async fn start(guard: &dyn Watcher, first: SignedState) -> Result<StatesPub, PublishError> {
    let parent = channel_id(&first.params);
    let id = first.id();
    let state = first.state.clone();
    let started = if first.sub.is_none() {
        guard
            .start_watching_ledger_channel(CancellationToken::new(), first)
            .await
    } else {
        guard
            .start_watching_sub_channel(CancellationToken::new(), parent, first)
            .await
    };
    match started {
        Ok((states, _)) => return Ok(states),
        Err(WatchError::AlreadyWatching) => {}
        Err(error) => return Err(failed(&error)),
    }
    let (states, _) = guard
        .resume(CancellationToken::new(), id)
        .await
        .map_err(|error| failed(&error))?;
    if let Some(state) = state {
        states.publish(CancellationToken::new(), state).await?;
    }
    Ok(states)
}

/// Ignores a stale-state error, because the local watcher shares the member's disk and may have a newer state.
fn accept(published: Result<(), PublishError>) -> Result<(), PublishError> {
    match published {
        Err(PublishError::Stale) => Ok(()),
        published => published,
    }
}

fn failed(error: &WatchError) -> PublishError {
    PublishError::Failed(error.to_string())
}
