//! Lookups that a payment channel's task needs before it agrees to a change of hash locks. Direct payments skip them.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use futures::future::join_all;

use super::admission::Blocked;
use super::{ChannelTask, Command, Effects};
use crate::pair::changes::hash_of;
use crate::pair::{HashFacts, PairContext};
use crate::preimages::{Hash, Preimage};
use crate::routes::MAX_LOCK_LIFETIME;
use crate::routes::registry::worst;
use crate::watch::defence::delay;
use crate::wire::payments::Request;
use crate::wire::payments::pair_message::Kind;
use crate::wire::payments::request::Change;
use state::fold::beats;
use state::modules::settlement::revealed_at;
use state::modules::{clock, setup};
use state::store::StoreError;

/// No payment is forwarded for an incoming lock until the guards have verified the record. The record may be an old
/// copy, or the agent may have stopped before a guard received the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verification {
    Pending,
    Done,
}

impl ChannelTask {
    /// Returns the hashes of the locks that the commands refer to. Direct payments have none.
    pub(super) fn hashes(&self, commands: &[Command]) -> BTreeSet<Hash> {
        let mut hashes: BTreeSet<_> = self.pair.hashes().into_iter().collect();
        for command in commands {
            match command {
                Command::Request(request) => hashes.extend(request.changes.iter().filter_map(hash_of)),
                Command::PeerMessage(message) => {
                    let changes = requests(&message.kind)
                        .iter()
                        .filter_map(|request| request.change.as_ref());
                    hashes.extend(changes.filter_map(hash_of));
                }
                _ => {}
            }
        }
        hashes
    }

    /// Stores preimages and waits for an up-to-date replica. Returns false on failure, in which case no lock change may
    /// be signed.
    pub(super) async fn prepare(&self, commands: &[Command]) -> bool {
        let incoming_requests = commands.iter().filter_map(|command| match command {
            Command::PeerMessage(message) => Some(requests(&message.kind)),
            _ => None,
        });
        let revealed = incoming_requests
            .flatten()
            .filter_map(|request| self.new_preimage(request));
        let storing = join_all(revealed.map(|preimage| self.payments.store_preimage(preimage)));
        // The guards of the incoming payment channels may be offline for a long time.
        let Some(stored) = self.handle.closing.run_until_cancelled(storing).await else {
            return false;
        };
        for error in stored.into_iter().filter_map(Result::err) {
            tracing::error!("cannot store a preimage, so its lock is not settled: {error}");
        }
        // Checking expiries requires the current beat. The preimages are stored first, because revealing a preimage
        // never waits for the gate.
        let current = self.handle.closing.run_until_cancelled(self.payments.current());
        matches!(current.await, Some(Ok(_)))
    }

    /// Returns the preimage with which the partner settles an outgoing lock, unless it is already stored.
    fn new_preimage(&self, request: &Request) -> Option<Preimage> {
        let Some(Change::SettleLock(settle)) = &request.change else {
            return None;
        };
        let hash = hash_of(request.change.as_ref()?)?;
        let is_known = self.payments.0.preimages.get(&hash).is_some();
        let mut locks = self.pair.complete().locks.iter();
        let is_present = locks.any(|lock| lock.hash == hash[..]) && request.part != self.pair.record().part;
        Preimage::try_from(&settle.preimage[..])
            .ok()
            .filter(|_| is_present && !is_known)
    }

    /// Handles the commands. If they involve locks, no other payment channel can agree to changes for the same hashes
    /// in the meantime.
    pub(super) fn handle_with_locks(
        &mut self,
        commands: &mut Vec<Command>,
        hashes: &BTreeSet<Hash>,
    ) -> Effects {
        if hashes.is_empty() {
            return self.handle_commands(commands, PairContext::default());
        }
        let payments = self.payments.clone();
        let mut registry = payments.0.locks.hold();
        let mut context = self.context(hashes).unwrap_or_else(|error| {
            let id = hex::encode(&self.id);
            tracing::warn!("payment channel {id}: refusing hash lock changes for now: {error}");
            PairContext::default()
        });
        // Changes are refused for hashes that the context lacks.
        context.hashes.retain(|hash, about| {
            let preimage = payments.0.preimages.try_get(hash).inspect_err(|error| {
                tracing::warn!("refusing changes of lock {} for now: {error}", hex::encode(hash));
            });
            let known = HashFacts {
                revealed: about.revealed,
                is_known: matches!(preimage, Ok(Some(_))),
                ..registry.about(hash, &self.id)
            };
            *about = known;
            preimage.is_ok()
        });
        let effects = self.handle_commands(commands, context);
        let may_count = worst(effects.locks_before.clone(), &self.pair.locks());
        registry.set(&self.id, self.is_usable(), may_count);
        effects
    }

    /// Looks up these hashes in the ordering channel's state.
    fn context(&self, hashes: &BTreeSet<Hash>) -> Result<PairContext, StoreError> {
        self.payments.0.replica.read(|state| {
            let about = |hash: &Hash| HashFacts {
                revealed: revealed_at(state, hash),
                ..HashFacts::default()
            };
            PairContext {
                now: clock::beat(state),
                delay: delay(state),
                lock_max: beats(&setup::current(state), MAX_LOCK_LIFETIME),
                hashes: hashes.iter().map(|hash| (*hash, about(hash))).collect(),
                ..PairContext::default()
            }
        })
    }

    /// Updates the lock registry and records the reason for each cancelled outgoing lock.
    pub(super) fn note_locks(&mut self, decided: &[Request]) {
        let locks = self.pair.locks();
        let had_locks = std::mem::replace(&mut self.has_locks, !locks.is_empty());
        if !had_locks && !self.has_locks {
            return;
        }
        let registry = &self.payments.0.locks;
        for (hash, reason) in self.cancelled(decided) {
            registry.note_return(&hash, reason);
        }
        let is_over = self.pair.record().is_over;
        let stopped: Vec<_> = locks.keys().copied().filter(|_| is_over).collect();
        registry.set(&self.id, self.is_usable(), locks);
        for hash in &stopped {
            registry.recheck(hash);
        }
    }

    /// Returns the outgoing locks that these requests cancel, each with the reason.
    pub(super) fn cancelled<'a>(
        &self,
        decided: &'a [Request],
    ) -> impl Iterator<Item = (Hash, &'a str)> + use<'a> {
        let own = self.pair.record().part;
        decided.iter().filter_map(move |request| match &request.change {
            Some(Change::CancelLock(cancel)) if request.part != own && !request.is_refused() => {
                Some((Hash::try_from(&cancel.hash[..]).ok()?, &cancel.reason[..]))
            }
            _ => None,
        })
    }

    /// Releases the locks for forwarding once the guards have verified the record. For later states, the step that
    /// signs the state waits for a guard.
    pub(super) fn verify_locks(&mut self) {
        if self.verification == Verification::Done {
            return;
        }
        if self.handle.guarded.is_verified() {
            self.verification = Verification::Done;
            self.note_locks(&[]);
        } else if self.has_locks && self.blocked == Blocked::No && self.handle.guarded.is_compared() {
            self.blocked = Blocked::Confirmation;
        }
    }

    /// Returns whether both members are still signing states and the locks in the record can be trusted.
    fn is_usable(&self) -> bool {
        let is_verified = self.verification == Verification::Done && !self.handle.guarded.is_old_copy();
        is_verified && self.handle.is_open.load(Ordering::Relaxed) && !self.pair.is_over()
    }
}

/// Returns the requests contained in a message.
fn requests(kind: &Kind) -> &[Request] {
    match kind {
        Kind::Ask(ask) => &ask.requests,
        Kind::Propose(propose) => &propose.changes,
        _ => &[],
    }
}
