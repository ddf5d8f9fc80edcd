//! The next action for an incoming hash lock, as a pure function of the current facts.
//!
//! ```text
//! for this member: its preimage is used ────┐
//! for a later hop: forwarded ──────> known ─┴──> settled
//!                          └──> cancelled downstream, cannot be forwarded, expired ──> cancelled
//! ```

use crate::pair::LockStatus;

/// Action for an incoming lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockAction {
    Wait,
    /// The lock pays one of this member's invoices, so the preimage may be used.
    Accept,
    /// Forward the payment to the next hop.
    PassOn,
    /// The preimage is known: settle the lock.
    Settle,
    /// Cancel the lock with the given reason.
    GiveBack(String),
}

/// The inputs to the decision.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The current beat of the replica.
    pub now: u64,
    /// Maximum delay, in beats, between submitting a message and its inclusion in a block.
    pub delay: u64,
    /// The beat at which the preimage was revealed on the ordering channel.
    pub revealed: Option<u64>,
    /// This member has the preimage.
    pub is_known: bool,
    /// Asset and amount of this member's invoice with the hash, unless the invoice has expired.
    pub invoice: Option<(String, u64)>,
    /// The latest expiry of an outgoing lock with the hash.
    pub outgoing: Option<u64>,
    pub why: Option<String>,
}

impl Facts {
    /// Whether the receiver of a lock can still claim it.
    pub(crate) fn is_alive(&self, expiry: u64) -> bool {
        self.now < expiry || self.revealed.is_some_and(|beat| beat < expiry)
    }
}

impl LockAction {
    /// Chooses the action for an incoming lock.
    pub fn of(lock: &LockStatus, facts: &Facts) -> Self {
        let give_back = |why: &str| Self::GiveBack(why.to_owned());
        if !lock.is_everywhere {
            return Self::Wait;
        }
        if !facts.is_alive(lock.expiry) {
            return give_back("the preimage was not revealed in time");
        }
        if facts.is_known {
            return Self::Settle;
        }
        if facts.revealed.is_some() || facts.outgoing.is_some_and(|expiry| facts.is_alive(expiry)) {
            return Self::Wait; // wait for the preimage
        }
        if let Some(why) = &facts.why {
            return give_back(why);
        }
        if !lock.route.is_empty() {
            // A second lock could release the preimage, and the forwarded amount would be reported as received.
            return match facts.invoice {
                Some(_) => give_back("the route continues beyond the payee"),
                None => Self::PassOn,
            };
        }
        match &facts.invoice {
            None => give_back("the invoice is unknown to the payee or has expired; request a new invoice"),
            Some((asset, amount)) if *asset != lock.asset || *amount > lock.amount => {
                give_back("the asset or amount does not match the invoice")
            }
            Some(_) if lock.expiry < facts.now + facts.delay + 2 => {
                give_back("the payment reached the payee too late")
            }
            Some(_) => Self::Accept,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lock(expiry: u64, route: &[&str]) -> LockStatus {
        LockStatus {
            is_incoming: true,
            is_everywhere: true,
            asset: "eur".to_owned(),
            amount: 5,
            expiry,
            route: route.iter().map(|name| (*name).to_owned()).collect(),
        }
    }

    fn facts(now: u64) -> Facts {
        Facts {
            now,
            delay: 2,
            ..Facts::default()
        }
    }

    fn is_refund(next: &LockAction) -> bool {
        matches!(next, LockAction::GiveBack(_))
    }

    #[test]
    fn payee_rejects_lock_below_invoice_amount() {
        let invoice = |asset: &str, amount| Facts {
            invoice: Some((asset.to_owned(), amount)),
            ..facts(10)
        };
        assert_eq!(
            LockAction::of(&lock(14, &[]), &invoice("eur", 5)),
            LockAction::Accept
        );
        for facts in [invoice("eur", 6), invoice("usd", 5), facts(10)] {
            assert!(is_refund(&LockAction::of(&lock(14, &[]), &facts)), "{facts:?}");
        }
        let too_late = LockAction::of(&lock(13, &[]), &invoice("eur", 5));
        assert!(
            is_refund(&too_late),
            "the preimage may come too late into a block"
        );
    }

    #[test]
    fn payee_does_not_forward_its_own_invoice() {
        let facts = Facts {
            invoice: Some(("eur".to_owned(), 5)),
            ..facts(10)
        };
        assert!(is_refund(&LockAction::of(&lock(60, &["carol"]), &facts)));
    }

    #[test]
    fn forwarder_waits_for_preimage_or_refund() {
        let lock = lock(60, &["carol"]);
        assert_eq!(LockAction::of(&lock, &facts(10)), LockAction::PassOn);
        let passed_on = |now, revealed| Facts {
            outgoing: Some(50),
            why: Some("it came back".to_owned()),
            revealed,
            ..facts(now)
        };
        assert_eq!(LockAction::of(&lock, &passed_on(49, None)), LockAction::Wait);
        assert_eq!(
            LockAction::of(&lock, &passed_on(55, Some(49))),
            LockAction::Wait,
            "the preimage was revealed in time"
        );
        assert!(is_refund(&LockAction::of(&lock, &passed_on(50, None))));
        let known = Facts {
            is_known: true,
            ..passed_on(55, None)
        };
        assert_eq!(LockAction::of(&lock, &known), LockAction::Settle);
        assert!(is_refund(&LockAction::of(&lock, &Facts { now: 60, ..known })));
        let half = LockStatus {
            is_everywhere: false,
            ..lock
        };
        assert_eq!(LockAction::of(&half, &facts(10)), LockAction::Wait);
    }
}
