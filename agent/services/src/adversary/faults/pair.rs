//! A member that signs invalid states: the real [`Pair`], with a fault in its input, its record or its output.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use prost::Message as _;

use super::Fault;
use payments::pair::{LockStatus, Pair, PairContext, Step, Steps};
use payments::preimages::Hash;
use payments::wire::payments::pair_message::Kind;
use payments::wire::payments::{Pair as Record, Propose, Sign};
use state::account::{AccountKey, ChannelTag};
use state::modules::settlement::states::{Id, LEDGER_STATE};
use state::wire::settlement::{LedgerState, Signed};

pub(in crate::adversary) struct FaultyPair {
    pair: Pair,
    key: AccountKey,
    fault: Fault,
}

impl Deref for FaultyPair {
    type Target = Pair;

    fn deref(&self) -> &Pair {
        &self.pair
    }
}

impl DerefMut for FaultyPair {
    fn deref_mut(&mut self) -> &mut Pair {
        &mut self.pair
    }
}

impl FaultyPair {
    pub(in crate::adversary) fn new(record: Record, key: AccountKey, fault: Fault) -> Self {
        Self {
            pair: Pair::new(record, Vec::new(), key.clone()),
            key,
            fault,
        }
    }

    pub(in crate::adversary) fn go_on(&mut self, context: &PairContext) -> Steps {
        self.forget_signed();
        self.pair.go_on(&self.faulty_context(context))
    }

    pub(in crate::adversary) fn received(
        &mut self,
        sub: Option<&Id>,
        kind: Kind,
        context: &PairContext,
    ) -> Steps {
        match (self.fault, &kind) {
            (Fault::SignsAfterSettlement, _) if sub.is_some() => self.change(|record| {
                record.half = None;
                record.open.clear();
            }),
            (Fault::AcceptsRefused, Kind::Sign(_)) if self.record().void.is_some() => {
                self.change(|record| record.void = None);
            }
            (Fault::VoidsLast, Kind::Refuse(_)) => {
                self.change(|record| record.half.iter_mut().for_each(|half| half.changes.clear()));
            }
            (_, Kind::Ask(_) | Kind::Propose(_)) => self.forget_signed(),
            _ => {}
        }
        let proposed = match &kind {
            Kind::Propose(propose) if self.fault == Fault::SignsUnchecked => Some(propose.clone()),
            _ => None,
        };
        let steps = self.pair.received(sub, kind, &self.faulty_context(context));
        let is_refused = matches!(steps.ledger.send[..], [Kind::Refuse(_)]);
        match proposed.filter(|_| is_refused) {
            Some(propose) => self.sign(propose),
            None => steps,
        }
    }

    pub(in crate::adversary) fn stop(&mut self) {
        if self.fault != Fault::SignsInDispute {
            self.pair.stop();
        }
    }

    pub(in crate::adversary) fn locks(&self) -> BTreeMap<Hash, LockStatus> {
        let mut locks = self.pair.locks();
        match self.fault {
            Fault::PassesOnHalf => locks.values_mut().for_each(|lock| lock.is_everywhere = true),
            Fault::SeesNewestLocks => {
                let newest = self.half().unwrap_or(self.complete());
                let is_present = |hash: &Hash| newest.locks.iter().any(|lock| lock.hash == hash[..]);
                locks.retain(|hash, lock| lock.is_incoming || is_present(hash));
            }
            _ => {}
        }
        locks
    }

    /// Continues with a modified record.
    fn change(&mut self, change: impl FnOnce(&mut Record)) {
        let mut record = self.record().clone();
        change(&mut record);
        let subs = self.subs().filter_map(|id| self.sub_record(id).cloned());
        self.pair = Pair::new(record, subs.collect(), self.key.clone());
    }

    /// Forgets the half-signed state, or that the complete state is final.
    fn forget_signed(&mut self) {
        let is_final = self.complete().r#final;
        match self.fault {
            Fault::SignsTwice if self.record().half.is_some() && self.record().void.is_none() => {
                self.change(|record| record.half = None);
            }
            Fault::SignsAfterFinal if is_final => {
                let state = LedgerState {
                    r#final: false,
                    ..self.complete().clone()
                };
                self.change(|record| {
                    let complete = record.complete.get_or_insert_default();
                    complete.body = state.encode_to_vec().into();
                });
            }
            _ => {}
        }
    }

    /// Returns the member's faulty view of locks in other payment channels.
    fn faulty_context(&self, context: &PairContext) -> PairContext {
        let mut context = context.clone();
        for about in context.hashes.values_mut() {
            match (self.fault, &mut about.incoming) {
                (Fault::PassesOnLonger, Some(incoming)) => incoming.expiry += 2,
                (Fault::SettlesTooLate, _) => about.claim_until = None,
                _ => {}
            }
        }
        context
    }

    /// Signs a state that was refused.
    fn sign(&mut self, propose: Propose) -> Steps {
        let state = LedgerState::decode(propose.state.clone()).expect("a state");
        let params = self.record().params.as_ref().expect("terms");
        let tag = ChannelTag(params.channel[..].try_into().expect("a channel tag"));
        let signature = self.key.sign(LEDGER_STATE, &tag, &propose.state);
        self.change(|record| {
            record.open.retain(|request| request.number > state.follower_done);
            record.complete = Some(Signed {
                body: propose.state,
                leader: propose.signature,
                follower: signature.clone(),
            });
        });
        let sign = Sign {
            version: state.version,
            signature,
        };
        Steps {
            ledger: Step {
                is_changed: true,
                is_newer: true,
                send: vec![Kind::Sign(sign)],
                decided: propose.changes,
                ..Step::default()
            },
            ..Steps::default()
        }
    }
}
