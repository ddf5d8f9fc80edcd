//! The member's payments to the partner, and whether the payouts contain them.

use bytes::Bytes;
use prost::Message as _;
use services::modules::settlement::states::{Id, sub_id};
use services::payments::pair::Step;
use services::wire::payments::pair_message::Kind;
use services::wire::payments::request::Change;
use services::wire::settlement::{LedgerState, SubState, adjudicator_event};

use super::Partner;
use super::payments::Channel;
use crate::scenarios::chain::Chain;

/// A payment in the latest state in which the partner has signed it.
pub(super) struct Income {
    reference: Bytes,
    version: u64,
    /// The version of the payment channel at that time.
    parent_version: u64,
}

impl Channel {
    /// Notes the member's payments in the states that a step signs. `sub` is empty for the payment channel itself.
    pub(super) fn note_income(&mut self, sub: &Id, step: &Step) {
        let parent_version = self.pair.complete().version;
        let newest = self.pair.sub_record(sub).map_or(parent_version, |record| {
            let body = record.complete.clone().unwrap_or_default().body;
            SubState::decode(body).unwrap().version
        });
        let proposed = step.send.iter().flat_map(|kind| match kind {
            Kind::Propose(propose) => &propose.changes[..],
            _ => &[],
        });
        let decided = step.decided.iter().map(|request| (request, newest));
        for (request, version) in proposed.map(|request| (request, newest + 1)).chain(decided) {
            let (Some(Change::Pay(pay)), true) = (&request.change, request.part() != self.part) else {
                continue;
            };
            let id = (sub.clone(), request.number);
            if request.is_refused() {
                self.income.remove(&id);
            } else {
                let reference = pay.reference.clone();
                self.income.insert(
                    id,
                    Income {
                        reference,
                        version,
                        parent_version,
                    },
                );
            }
        }
    }
}

impl Partner {
    /// Returns whether the partner has signed a payment with this reference, and how many of them were paid out.
    pub(in crate::scenarios) fn collected(&self, chain: &Chain, reference: &str) -> (bool, u64) {
        let (mut was_signed, mut times) = (false, 0);
        for channel in &self.channels {
            for ((sub, _), income) in channel
                .income
                .iter()
                .filter(|(_, income)| income.reference == reference)
            {
                was_signed = true;
                times += u64::from(is_paid_out(chain, &channel.id, sub, income));
            }
        }
        (was_signed, times)
    }
}

fn is_paid_out(chain: &Chain, id: &Id, sub: &Id, income: &Income) -> bool {
    let version = |id| chain.disputes(id).map(|event| event.version).max().unwrap_or(0);
    let paid = version(id);
    if sub.is_empty() {
        return paid >= income.version;
    }
    let is_locked = chain.disputes(id).any(|event| match event.kind {
        Some(adjudicator_event::Kind::Registered(registered)) if event.version == paid => {
            let state = LedgerState::decode(registered.state.unwrap_or_default().body).unwrap();
            state.subs.iter().any(|locked| sub_id(id, locked) == sub)
        }
        _ => false,
    });
    if is_locked {
        version(sub) >= income.version
    } else {
        // The sub-channel is either not open yet, or settled with all its payments.
        paid > income.parent_version
    }
}
