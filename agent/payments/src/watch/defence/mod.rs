//! The guard's main loop: compares stored states with the ordering channel, and submits due messages.
//!
//! ```text
//! a block, a beat ──┐
//! a publish ────────┼──> Agenda: due channels ─────> duties ──> Submitter
//! a start ──────────┘                ^──────────────────┘ time of next check      ^
//! ahead: old states in blocks that have not been applied yet ──────────────────────┘
//! ```
//!
//! The loop uses the current state instead of individual events, so restarts, missed events and additional guards need
//! no special handling. A block causes work only for the payment channels that it affects and for those with an open
//! dispute or an expiring lock. The records of guarded payment channels are deleted once they have ended.

mod read_ahead;
mod schedule;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

pub use super::duties::delay;
use super::duties::{Duties, duties, has_ended};
use super::event::read_new;
use super::local::{FamilyId, Watcher};
use super::submissions::Submissions;
use crate::wire::guard::Watched;
use schedule::CheckSchedule;
use state::fold::{Code, StateTx, beats};
use state::modules::{RulesVersion, clock, setup};
use state::replica::Replica;
use state::replica::gate::Gate;
use state::store::StoreError;
use state::submit::Submitter;
use state::wire::clock::{ClockMessage, Wake, clock_message};

/// Submission key prefix for messages that keep the clock running.
const WAKE: &str = "wake/";
/// Maximum number of payment channels checked per batch.
const MAX_BATCH_SIZE: usize = 1000;
/// Capacity of the queue of refutations from the read-ahead.
const AHEAD_MAX: usize = 100;
/// Delay before retrying the read-ahead after an error.
const RETRY_DELAY: Duration = Duration::from_secs(1);

struct Guard {
    watcher: Watcher,
    replica: Replica,
    organisation: String,
    schedule: CheckSchedule,
    /// Number of the next event to read.
    next_event: u64,
    submissions: Submissions,
    /// Key of the last rejected clock message, so that it is not resent at every block.
    refused_wake: Option<String>,
    /// Guarded payment channels that have ended, and whose deletion has not started.
    ended: BTreeSet<FamilyId>,
}

/// Defends all payment channels of `watcher` until the replica stops. `organisation` is the submitting organisation.
pub async fn run(watcher: Watcher, replica: Replica, submitter: Submitter, organisation: &str) {
    let mut position = replica.position();
    let mut guard = Guard {
        next_event: position.borrow_and_update().next_event,
        watcher,
        replica,
        organisation: organisation.to_owned(),
        schedule: CheckSchedule::default(),
        submissions: Submissions::new(submitter.clone(), Duration::ZERO),
        refused_wake: None,
        ended: BTreeSet::new(),
    };
    for family in guard.watcher.families() {
        guard.schedule.check_now(family);
    }
    let (responses, mut ahead) = mpsc::channel(AHEAD_MAX);
    let client = submitter.client().clone();
    // Aborted when this function returns.
    let mut reading = JoinSet::new();
    let read_ahead = read_ahead::run(guard.watcher.clone(), guard.replica.clone(), client, responses);
    reading.spawn(supervisor::Task::scoped("guard read-ahead").run(read_ahead));
    // A separate task, because a full disk must not delay refutations.
    let mut deleting = JoinSet::new();
    loop {
        if let Err(error) = guard.check_due() {
            tracing::warn!("cannot check payment channels (retrying at the next block): {error}");
        }
        if deleting.is_empty() && !guard.ended.is_empty() {
            let ended = std::mem::take(&mut guard.ended);
            let deletion = delete_ended(guard.watcher.clone(), submitter.gate().clone(), ended);
            deleting.spawn(supervisor::Task::scoped("guard cleanup").run(deletion));
        }
        tokio::select! {
            Some(_) = deleting.join_next() => {}
            changed = position.changed() => {
                if changed.is_err() {
                    return;
                }
            }
            () = guard.watcher.changed() => {}
            Some(response) = ahead.recv() => drop(guard.submissions.send(response)),
            done = guard.submissions.done() => {
                if let Some((key, code)) = done && code != Code::Ok && key.starts_with(WAKE) {
                    guard.refused_wake = Some(key);
                }
            }
        }
    }
}

impl Guard {
    /// Checks all payment channels that have changed or are due.
    fn check_due(&mut self) -> Result<(), StoreError> {
        for family in self.watcher.take_changed() {
            self.schedule.check_now(family);
        }
        while let Some(events) = read_new(&self.replica, &mut self.next_event)? {
            let families = events
                .iter()
                .flat_map(|event| self.watcher.families_of(&event.family));
            families.for_each(|family| self.schedule.check_now(family));
        }
        let beat = self.replica.position().borrow().beat;
        for families in self.schedule.due(beat).chunks(MAX_BATCH_SIZE) {
            self.check_families(families)?;
        }
        self.keep_clock_running()
    }

    fn check_families(&mut self, families: &[FamilyId]) -> Result<(), StoreError> {
        let mut kept = Vec::with_capacity(families.len());
        for family in families {
            match self.watcher.watched(family) {
                Some(watched) => kept.push((family.clone(), watched)),
                None => self.schedule.note(family.clone(), &Duties::default()), // no longer watched
            }
        }
        let (ended, duties) = self.replica.read(|state| {
            let ended = self.ended_among(&kept, state);
            (ended, compute_duties(kept, state))
        })?;
        self.ended.extend(ended);
        for (family, duties) in duties {
            self.schedule.note(family, &duties);
            for message in duties.due {
                self.submissions.send(message);
            }
        }
        Ok(())
    }

    fn ended_among(&self, kept: &[(FamilyId, Watched)], state: &StateTx<'_>) -> Vec<FamilyId> {
        let guarded = kept.iter().filter(|(family, _)| self.watcher.is_guarded(family));
        let ended = guarded.filter(|(family, watched)| {
            let params = watched.params.as_ref();
            params.is_some_and(|params| has_ended(state, &family.channel, params))
        });
        ended.map(|(family, _)| family.clone()).collect()
    }

    /// Keeps the clock running for deadlines that the ordering channel does not know about.
    fn keep_clock_running(&mut self) -> Result<(), StoreError> {
        let Some(until) = self.schedule.clock_until() else {
            return Ok(());
        };
        let wake = self
            .replica
            .read(|state| wake(state, &self.organisation, until))?;
        let Some(wake) = wake else {
            return Ok(());
        };
        let key = format!("{WAKE}{}", wake.until_beat);
        if self.refused_wake.as_ref() != Some(&key) {
            let kind = Some(clock_message::Kind::Wake(wake));
            self.submissions.submit(key, clock::NAME, ClockMessage { kind });
        }
        Ok(())
    }
}

async fn delete_ended(watcher: Watcher, gate: Gate, ended: BTreeSet<FamilyId>) {
    gate.opened().await;
    let deletions = stream::iter(ended).for_each_concurrent(MAX_BATCH_SIZE, |at| watcher.delete_ended(at));
    deletions.await;
}

/// Computes the duties for these payment channels.
fn compute_duties(kept: Vec<(FamilyId, Watched)>, state: &StateTx<'_>) -> Vec<(FamilyId, Duties)> {
    let (now, delay) = (clock::beat(state), delay(state));
    let compute_duties =
        |(family, watched): (FamilyId, Watched)| (family, duties(&watched, state, now, delay));
    kept.into_iter().map(compute_duties).collect()
}

/// Returns the message that keeps the clock running until beat `until`. A distant beat is reached with several
/// successive messages.
fn wake(state: &StateTx<'_>, organisation: &str, until: u64) -> Option<Wake> {
    let now = clock::beat(state);
    let setup = setup::current(state);
    let horizon = beats(&setup, clock::wake_max(RulesVersion::of(&setup)));
    let needed = until.min(now + horizon.div_ceil(2));
    let is_needed = until > now && clock::awake_until(state, organisation) < needed;
    is_needed.then(|| Wake {
        until_beat: until.min(now + horizon),
    })
}
