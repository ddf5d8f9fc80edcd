//! Errors of payments.

use std::fmt;

use super::InvoiceError;
use super::pair::RequestError;
use crate::wire::payments::Verdict;
use state::fold::Code;
use state::store::StoreError;

/// Why a payment or another operation on a payment channel failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PaymentError {
    /// No such payment channel here.
    #[error("there is no payment channel {id}; `payment list` shows those that there are")]
    Unknown {
        /// As it was asked for.
        id: String,
    },
    #[error(
        "no agent of a member called {name} is connected; start it, and name its address in the settings if it is not there"
    )]
    NoPartner {
        /// As it was asked for.
        name: String,
    },
    /// The partner has declined the offer.
    #[error("the other member has declined: {0}")]
    Declined(String),
    #[error("the balance in the payment channel does not cover it")]
    Poor,
    /// The members did not agree on the change.
    #[error("{0}")]
    PassedOver(Verdict),
    #[error(transparent)]
    Request(#[from] RequestError),
    /// A dispute started before the request was decided.
    #[error(
        "the payment channel is being closed; whether this counts is decided by the newest state that is shown there"
    )]
    Undecided,
    /// The state comes from a backup and may be outdated.
    #[error(
        "the payment channel comes from a backup, and is closed as soon as the partner or a guard has shown its newest state; \
         start one of them. If nobody has that any more, `payment close --from-backup` closes it as it was when the backup was \
         made: what was paid to this member since then is lost"
    )]
    Unchecked,
    /// The records were an old copy.
    #[error(
        "this agent goes by a backup or an old copy of its records, so it signs nothing more in the payment channel, and closes it with \
         the newest state; `payment open` makes a new one"
    )]
    OldCopy,
    /// The partner stays with another agent of the same account.
    #[error(
        "another agent with the key of this account answers the partner, from {address}, and this one pays nothing meanwhile; stop the one \
         that runs on a copy"
    )]
    OtherAgent {
        /// From where that one has connected.
        address: String,
    },
    /// The setup or the settings do not allow the dispute window.
    #[error("the payment channel is not opened: {0}")]
    Window(String),
    /// Neither member puts money in.
    #[error("nobody puts money into the payment channel")]
    NoDeposit,
    /// An account does not cover its deposit.
    #[error("{who} has {has} {asset} free, and not the {wanted} to put in")]
    TooLittle {
        /// Which member.
        who: String,
        /// Its free balance.
        has: u64,
        /// Its deposit.
        wanted: u64,
        /// Of which asset.
        asset: String,
    },
    /// Sub-channels have to be settled first.
    #[error("the payment channel has sub-channels; settle those first")]
    HasSubs,
    #[error("the channel has no asset {name}; `asset list` shows those that there are")]
    NoAsset {
        /// As it was asked for.
        name: String,
    },
    /// The text is not an invoice.
    #[error(transparent)]
    Invoice(#[from] InvoiceError),
    #[error("a payment goes over 8 other members at most; choose a shorter route")]
    RouteTooLong,
    /// No payment channel with the next hop has enough balance.
    #[error(
        "no open payment channel with {partner} has {amount} {asset} on this side; `payment open` makes one"
    )]
    NoWay {
        /// As the route names it.
        partner: String,
        /// Required amount.
        amount: u64,
        asset: String,
    },
    /// The amount exceeds what this member forwards.
    #[error("a member on the way passes on {}", forward_limit(asset, *most))]
    TooMuch {
        asset: String,
        /// The limit in its settings.
        most: u64,
    },
    /// The payment has failed and its lock was cancelled.
    #[error("the payment has come back: {0}")]
    GivenBack(String),
    /// The agent's own guard could not store a preimage, so it may not be used.
    #[error("the agent's own guard does not take it: {0}")]
    NotGuarded(String),
    /// The replica is behind, so expiries cannot be checked.
    #[error("the agent has not caught up with the ordering channel")]
    NotCurrent,
    /// The ordering channel has rejected the message.
    #[error("the ordering channel has answered {0}")]
    Refused(Code),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the agent is stopping")]
    Stopping,
}

impl PaymentError {
    /// The error that a verdict means for the caller; none if the request takes effect.
    pub(super) fn of(verdict: Verdict) -> Option<Self> {
        match verdict {
            Verdict::Good => None,
            Verdict::Poor => Some(Self::Poor),
            verdict => Some(Self::PassedOver(verdict)),
        }
    }
}

/// What a member passes on, and what the payer can do about it.
fn forward_limit(asset: &str, most: u64) -> String {
    if most == 0 {
        return format!(
            "no {asset}; choose another route, or have that member add {asset}=AMOUNT to its Channel.Forward"
        );
    }
    format!("{most} {asset} at most; choose another route, or pay in parts")
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Good => "it takes effect",
            Self::Poor => "the balance in the payment channel does not cover it",
            Self::Bad => "the amounts do not fit the payment channel",
            Self::Locked => "payments over other members, or sub-channels, still have money in the payment channel",
            Self::Full => {
                "the payment channel has as many payments under way, or sub-channels, as it can have; try again later"
            }
            Self::Used => "this invoice is paid already, or its payment is under way",
            Self::Late => "too little time is left for it, or it would take longer than the 7 days that are allowed",
            Self::Unknown => "it is settled already",
            Self::Unsafe => "a member could lose money by it",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paying_in_parts_is_advised_only_where_a_member_passes_something_on() {
        let told = |most| {
            let asset = "eur".to_owned();
            PaymentError::TooMuch { asset, most }.to_string()
        };
        assert!(told(500).ends_with("500 eur at most; choose another route, or pay in parts"));
        let nothing = told(0);
        assert!(nothing.contains("eur=AMOUNT to its Channel.Forward"), "{nothing}");
        assert!(!nothing.contains("in parts"), "{nothing}");
    }
}
