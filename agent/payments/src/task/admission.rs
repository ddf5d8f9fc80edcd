//! Admission checks that a payment channel's task must pass to sign a state, report a payment or delete its record.

use std::future::pending;

use tokio::time::Instant;

use super::{ChannelTask, RETRY_DELAY};
use crate::watch::duties::has_ended;
use state::fold::StateTx;
use state::modules::settlement::payment_channel;
use state::replica::gate::Current;

/// Proof that states may be signed: the gate is open, the record has been compared with the guards, and the payment
/// channel is neither disputed nor closed.
pub(super) struct Admitted(Current);

/// The condition that the task waits for besides commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Blocked {
    #[default]
    No,
    Admission,
    /// Waiting for a guard's confirmation in order to report or forward payments.
    Confirmation,
    /// Waiting for the gate in order to delete the record.
    Removal,
}

impl ChannelTask {
    pub(super) fn admit(&mut self) -> Option<Admitted> {
        if self.pair.record().is_over {
            return None;
        }
        // In stored records, an ID may belong to both the agent and an application.
        if self.payments.0.guards.own.is_for_application(&self.id) {
            self.backoff_until = Some(Instant::now() + RETRY_DELAY);
            return None;
        }
        let current = self.payments.gate().check_within(self.handle.window);
        let (Ok(current), true) = (current, self.handle.guarded.is_compared()) else {
            self.blocked = Blocked::Admission;
            return None;
        };
        // Read the state directly, because a dispute event may be queued after the partner's message.
        let is_live = self.read(|state, task| match payment_channel(state, &task.id) {
            Some(channel) => channel.dispute.is_none(),
            None => !task.has_ended(state),
        });
        is_live?.then_some(Admitted(current))
    }

    /// Grants or rejects a pending request to delete the record, once the gate is open. A record with a signed state is
    /// never treated as a failed offer: the record is kept until the ordering channel shows that the payment channel
    /// can no longer be opened.
    pub(super) fn admit_removal(&mut self) -> Option<Current> {
        if !self.is_removal_requested {
            return None;
        }
        let Ok(current) = self.payments.gate().check() else {
            self.blocked = Blocked::Removal;
            return None;
        };
        let record = self.pair.record();
        let is_unused = record.complete.is_none() && record.half.is_none();
        let is_worthless = self.read(|state, task| {
            task.has_ended(state) || (is_unused && payment_channel(state, &task.id).is_none())
        })?;
        self.is_removal_requested = false;
        is_worthless.then_some(current)
    }

    /// Waits until the condition that blocked the last step has cleared.
    pub(super) async fn unblocked(&self) {
        let (gate, guarded) = (self.payments.gate(), &self.handle.guarded);
        match self.blocked {
            Blocked::No => pending().await,
            Blocked::Admission => {
                guarded.compared().await;
                gate.opened_within(self.handle.window).await;
            }
            Blocked::Confirmation => guarded.confirmed().await,
            Blocked::Removal => {
                gate.opened().await;
            }
        }
    }

    fn has_ended(&self, state: &StateTx<'_>) -> bool {
        let params = self.pair.record().params.as_ref();
        params.is_some_and(|params| has_ended(state, &self.id, params))
    }

    /// Returns `None` if the state cannot be read, in which case the task retries after a delay.
    pub(super) fn read<T>(&mut self, read: impl FnOnce(&StateTx<'_>, &Self) -> T) -> Option<T> {
        let result = self.payments.0.replica.read(|state| read(state, self));
        if result.is_err() {
            self.backoff_until = Some(Instant::now() + RETRY_DELAY);
        }
        result.ok()
    }
}
