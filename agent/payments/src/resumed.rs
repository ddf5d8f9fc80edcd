//! Payments that were in flight when the agent last stopped. They continue, although no caller waits for their results.

use parking_lot::Mutex;

use super::Payments;
use super::pair::Pair;
use crate::wire::payments::request::Change;
use crate::wire::payments::{Pay, Request};
use state::modules::settlement::states::Id;

/// The resumed payments of one payment channel and its sub-channels.
pub(super) struct ResumedPayments(Mutex<Vec<ResumedPayment>>);

struct ResumedPayment {
    sub: Option<Id>,
    /// The payment's request number.
    number: u64,
    pay: Pay,
}

impl ResumedPayments {
    pub(super) fn from_pair(pair: &Pair) -> Self {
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

    /// Removes decided payments. Requests are decided in numerical order.
    pub(super) fn remove_decided(&self, pair: &Pair) {
        self.0.lock().retain(|payment| {
            let oldest = undecided(pair, payment.sub.as_ref()).first();
            oldest.is_some_and(|oldest| oldest.number <= payment.number)
        });
    }
}

/// Returns this member's requests that may still be executed.
fn undecided<'a>(pair: &'a Pair, sub: Option<&Id>) -> &'a [Request] {
    let record = sub.map_or(Some(pair.record()), |sub| pair.sub_record(sub));
    record
        .filter(|_| !pair.is_over())
        .map_or(&[], |record| &record.open)
}

impl Payments {
    /// Returns the undecided payments in payment channel `id` that were made before the agent started.
    pub fn resumed(&self, id: &Id) -> Vec<Pay> {
        let Ok(handle) = self.handle(id) else {
            return Vec::new();
        };
        let payments = handle.resumed.0.lock();
        payments.iter().map(|payment| payment.pay.clone()).collect()
    }
}
