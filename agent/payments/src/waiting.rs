//! Reasons why payments in a payment channel are delayed.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{Payments, WithoutGuard};
use state::modules::settlement::states::Id;

/// An upper bound on the usual time to produce a block.
const BLOCK_TIME: Duration = Duration::from_secs(10);

pub(crate) const APPLICATION_OWNS: &str = "an application watches this channel, so the agent signs nothing for it; call StopWatching, or open a new channel";

/// A guard that is not accepting states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GuardTrouble {
    /// The guard's configured name.
    pub guard: String,
    /// The guard's error message, or the reason why it is unreachable.
    pub reason: String,
    /// Payments are blocked, because too few other guards accept their states.
    pub blocks_payments: bool,
}

impl Payments {
    /// Returns a human-readable reason why a payment made now would be delayed, or `None` if there is no known reason.
    pub fn waits_for(&self, id: &Id) -> Option<String> {
        let handle = self.handle(id).ok()?;
        let partner = self.name_of(handle.partner);
        if let Some(address) = self.0.links.instances().refused_by(handle.partner) {
            return Some(format!(
                "{partner} is connected to another agent with this account, at {address}"
            ));
        }
        if self.0.guards.own.is_for_application(id) {
            return Some(APPLICATION_OWNS.to_owned());
        }
        if let Some(reason) = handle.guarded.blocking_reason() {
            return Some(reason);
        }
        if !self.0.links.is_connected(handle.partner) {
            return Some(format!("the agent of {partner} is not connected"));
        }
        if self.0.offers.lock().contains_key(id) {
            return Some(format!("{partner} has not responded to the offer yet"));
        }
        if !handle.is_open.load(Ordering::Relaxed) && handle.added.elapsed() > BLOCK_TIME {
            return Some("the payment channel has not been included in a block yet".to_owned());
        }
        let why = self.gate().check_within(handle.window).err()?;
        Some(format!("this agent has paused signing: {why}"))
    }

    /// Returns the partners whose payment channels have too few guards, because the partner is one of the guards.
    pub fn partners_as_only_guard(&self) -> BTreeSet<String> {
        let handles = self.0.handles.lock();
        let unguarded = handles
            .values()
            .filter(|handle| handle.guarded.relies_on(handle.partner));
        unguarded.map(|handle| self.name_of(handle.partner)).collect()
    }

    /// Returns the remote guards that are not accepting states.
    pub fn guard_troubles(&self) -> Vec<GuardTrouble> {
        let guards = &self.0.guards;
        let problems = guards.remote.iter().filter_map(|guard| {
            Some(GuardTrouble {
                guard: guard.name().to_owned(),
                reason: guard.trouble()?,
                blocks_payments: false,
            })
        });
        let mut problems: Vec<_> = problems.collect();
        let accepting = guards.remote.len() - problems.len();
        let blocks_payments = guards.without == WithoutGuard::Wait && accepting < self.0.confirmations.get();
        for problem in &mut problems {
            problem.blocks_payments = blocks_payments;
        }
        problems
    }
}
