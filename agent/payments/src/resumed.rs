//! Payments that were under way when the agent last ended. They go on, though nobody waits for their answers.

use parking_lot::Mutex;

use super::Payments;
use super::pair::Pair;
use crate::wire::payments::request::Change;
use crate::wire::payments::{Pay, Request};
use state::modules::settlement::states::Id;

/// Those of one payment channel and its sub-channels.
pub(super) struct ResumedPayments(Mutex<Vec<ResumedPayment>>);

struct ResumedPayment {
    sub: Option<Id>,
    /// The number of its request.
    number: u64,
    pay: Pay,
}

impl ResumedPayments {
    pub(super) fn of(pair: &Pair) -> Self {
        let mut payments = Vec::new();
        for sub in std::iter::once(None).chain(pair.subs().map(Some)) {
            for request in undecided(pair, sub) {
                if let Some(Change::Pay(pay)) = &request.change {
                    payments.push(ResumedPayment {
                        sub: sub.cloned(),
                        number: request.number,
                        pay: pay.clone(),
                    });
                }
            }
        }
        Self(Mutex::new(payments))
    }

    /// Requests are decided in the order of their numbers.
    pub(super) fn remove_decided(&self, pair: &Pair) {
        self.0.lock().retain(|payment| {
            let oldest = undecided(pair, payment.sub.as_ref()).first();
            oldest.is_some_and(|oldest| oldest.number <= payment.number)
        });
    }
}

/// The own requests that may still be carried out.
fn undecided<'a>(pair: &'a Pair, sub: Option<&Id>) -> &'a [Request] {
    let record = sub.map_or(Some(pair.record()), |sub| pair.sub_record(sub));
    record
        .filter(|_| !pair.is_over())
        .map_or(&[], |record| &record.open)
}

impl Payments {
    /// The payments in the payment channel `id` that were made before the agent's start and are not decided yet.
    pub fn resumed(&self, id: &Id) -> Vec<Pay> {
        let Ok(handle) = self.handle(id) else {
            return Vec::new();
        };
        let payments = handle.resumed.0.lock();
        payments.iter().map(|payment| payment.pay.clone()).collect()
    }
}
