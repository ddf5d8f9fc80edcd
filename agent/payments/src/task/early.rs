//! Incoming payments that wait for the opening or for a guard. Each names its state, because the payment channel may be
//! paid out with a state that contains only some of them.

use bytes::Bytes;
use prost::Message;

use crate::ReceivedPayment;
use state::modules::settlement::states::Id;

/// The stored record. It extends the message `ReceivedPayments`, which the same key can also hold.
#[derive(Message)]
pub(super) struct EarlyPayments {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) id: Id,
    #[prost(message, repeated, tag = "2")]
    pub(super) payments: Vec<EarlyPayment>,
}

#[derive(Clone, Message)]
pub(super) struct EarlyPayment {
    #[prost(string, tag = "1")]
    pub(super) asset: String,
    #[prost(uint64, tag = "2")]
    pub(super) amount: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) reference: Bytes,
    /// The version of the state that makes the payment. `ReceivedPayments` lacks it.
    #[prost(uint64, optional, tag = "4")]
    pub(super) version: Option<u64>,
    /// A void state has replaced that state, so later states do not contain the payment.
    #[prost(bool, tag = "5")]
    pub(super) is_voided: bool,
    /// The sub-channel that the state belongs to.
    #[prost(bytes = "bytes", optional, tag = "6")]
    pub(super) sub: Option<Id>,
    /// A version of the payment channel in which the sub-channel is open.
    #[prost(uint64, tag = "7")]
    pub(super) parent_version: u64,
}

impl EarlyPayment {
    /// Whether a payout contains this payment, given the versions of the payment channel and of its open sub-channels.
    pub(super) fn is_paid(&self, ledger: u64, subs: &[(Id, u64)]) -> bool {
        let is_in = |paid: u64| {
            self.version
                .is_some_and(|version| paid == version || (paid > version && !self.is_voided))
        };
        let Some(sub) = &self.sub else {
            return is_in(ledger);
        };
        match subs.iter().find(|(id, _)| id == sub) {
            Some((_, paid)) => is_in(*paid),
            // The sub-channel is either not open yet, or settled with all its payments.
            None => ledger > self.parent_version && !self.is_voided,
        }
    }

    pub(super) fn into_received(self, id: &Id) -> ReceivedPayment {
        ReceivedPayment {
            id: id.clone(),
            asset: self.asset,
            amount: self.amount,
            reference: self.reference,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payment_in_a_sub_channel_is_paid_with_its_state_or_the_settlement() {
        let sub = Id::from_static(b"sub");
        for is_voided in [false, true] {
            let payment = EarlyPayment {
                version: Some(2),
                is_voided,
                sub: Some(sub.clone()),
                parent_version: 5,
                ..EarlyPayment::default()
            };
            let open = [1, 2, 3].map(|version| payment.is_paid(6, &[(sub.clone(), version)]));
            assert_eq!(open, [false, true, !is_voided]);
            let absent = [4, 6].map(|ledger| payment.is_paid(ledger, &[]));
            assert_eq!(absent, [false, !is_voided]);
        }
    }
}
