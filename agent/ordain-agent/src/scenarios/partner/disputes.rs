//! The partner's messages to the `settlement` module.

use bytes::Bytes;
use prost::Message as _;
use rand::RngExt as _;
use services::Code;
use services::modules::settlement::states::{CLOSE, Id};
use services::modules::settlement::{self, payment_channel};
use services::wire::settlement::settlement_message::Kind;
use services::wire::settlement::{
    Close, Closer, Conclude, Dispute, LedgerState, Register, Reveal, SettlementMessage, ShownSub, SubState,
};
use tracing::info;

use super::payments::{Channel, State};
use super::{Partner, Threat, short};
use crate::scenarios::network::PARTNER;

impl Partner {
    /// Closes with any state, sometimes after a flood of unrelated blocks. The member is not notified.
    pub(super) fn close(&mut self, index: usize) {
        if self.random.random_bool(0.3) {
            for _ in 0..self.random.random_range(20..70) {
                self.ledgers[0].chain().send_bytes(PARTNER, "noise", Bytes::new());
            }
        }
        let Channel { id, part, states, .. } = &self.channels[index];
        let newest = states.len() - 1;
        let chosen = if self.random.random_bool(0.3) {
            newest
        } else {
            self.random.random_range(0..newest.max(1))
        };
        let signature = self
            .key
            .sign(CLOSE, &self.tag, &Close { id: id.clone() }.encode_to_vec());
        self.register(
            &states[chosen],
            Some(Closer {
                part: (*part).into(),
                signature,
            }),
        );
    }

    /// Registers later states and reveals preimages in the last possible beat, and collects the funds afterwards.
    pub(super) fn pursue_disputes(&mut self) {
        let (beat, is_late_mover) = (self.ledgers[0].beat(), self.random.random_bool(0.8));
        for Channel { id, part, states, .. } in self.channels.iter().filter(|_| is_late_mover) {
            let mut locks = states.iter().flat_map(|state| &state.ledger.locks);
            let expiring = locks.find(|lock| lock.from() != *part && lock.expiry == beat + 1);
            if let Some(preimage) = expiring.and_then(|lock| self.preimage(&lock.hash)) {
                info!(
                    "partner reveals a preimage: {:?}",
                    self.settle(Kind::Reveal(Reveal { preimage }))
                );
            }
            let Some(dispute) = self.dispute(id) else {
                continue;
            };
            let share = |state: &LedgerState| state.balances.as_ref().unwrap().of(*part)[0];
            // A stalling partner also registers a state whose signature it has withheld.
            let is_wanted = |state: &&State| {
                state.refutes(&dispute)
                    && (self.messages_left == 0
                        || share(&state.ledger) > share(dispute.ledger.as_ref().unwrap()))
            };
            if beat == dispute.end
                && let Some(best) = states
                    .iter()
                    .filter(is_wanted)
                    .max_by_key(|state| share(&state.ledger))
            {
                self.register(best, None);
            } else if beat == dispute.end + 1 {
                self.settle(Kind::Conclude(Conclude { id: id.clone() }));
            }
        }
    }

    pub(super) fn old_states(&self) -> impl Iterator<Item = Threat> {
        self.channels.iter().filter_map(|channel| {
            let dispute = self.dispute(&channel.id)?;
            let beats_left = dispute.end.checked_sub(self.ledgers[0].beat())?;
            let is_old = channel.states.iter().any(|state| state.refutes(&dispute));
            is_old.then_some(Threat {
                beats_left,
                needs_member: channel.is_custom,
            })
        })
    }

    pub(in crate::scenarios) fn dispute(&self, id: &Id) -> Option<Dispute> {
        self.ledgers[0]
            .chain()
            .read(|state| payment_channel(state, id))?
            .dispute
    }

    pub(super) fn register(&self, state: &State, closer: Option<Closer>) {
        let State { ledger, signed, subs } = state.clone();
        let code = self.settle(Kind::Register(Register {
            id: ledger.id.clone(),
            closer,
            ledger: signed,
            subs,
        }));
        info!(
            "partner registers version {} of {}: {code:?}",
            ledger.version,
            short(&ledger.id)
        );
    }

    pub(super) fn settle(&self, kind: Kind) -> Option<Code> {
        self.ledgers[0]
            .chain()
            .send(PARTNER, settlement::NAME, &SettlementMessage { kind: Some(kind) })
    }
}

impl State {
    fn refutes(&self, dispute: &Dispute) -> bool {
        let registered = dispute.ledger.as_ref().unwrap();
        let is_newer = |shown: &ShownSub| {
            let own = SubState::decode(shown.state.clone().unwrap().body).unwrap();
            registered.subs.contains(shown.sub.as_ref().unwrap())
                && !dispute
                    .subs
                    .iter()
                    .any(|sub| sub.id == own.id && sub.version >= own.version)
        };
        self.ledger.version > registered.version || self.subs.iter().any(is_newer)
    }
}
