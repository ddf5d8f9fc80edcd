//! Payment errors.

use std::fmt;

use super::InvoiceError;
use super::pair::RequestError;
use crate::wire::payments::Verdict;
use state::fold::Code;
use state::operations::Outcome;
use state::store::StoreError;

/// An error from a payment or another operation on a payment channel.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PaymentError {
    /// This agent has no such payment channel.
    #[error("there is no payment channel {id}; run `payment list` to see the existing payment channels")]
    Unknown {
        /// The requested ID.
        id: String,
    },
    #[error(
        "the agent of member {name} is not connected; start that agent, and add its address to the settings \
         if it is missing"
    )]
    NoPartner {
        /// The requested name.
        name: String,
    },
    /// The partner has declined the offer.
    #[error("the other member declined the offer: {0}")]
    Declined(String),
    #[error("insufficient balance in the payment channel")]
    InsufficientFunds,
    /// The members did not agree on the change.
    #[error("{0}")]
    PassedOver(Verdict),
    #[error(transparent)]
    Request(#[from] RequestError),
    /// A dispute started before the request was decided.
    #[error(
        "the payment channel is being closed; the newest state registered in the dispute determines whether \
         this request takes effect"
    )]
    Undecided,
    /// An earlier request with the same key may have taken effect, and a later repetition will show whether it has.
    #[error("{0}")]
    Unresolved(String),
    /// A lost copy of the records may have made the same request.
    #[error(
        "the outcome is unknown, because this agent has lost the records of payments that it made after its \
         backup; nothing was paid now. Reconcile your records with the recipient, and then run \
         `ordain-agent restore --reconciled`"
    )]
    Lost,
    /// The state comes from a backup and may be outdated.
    #[error(
        "the payment channel was restored from a backup and will be closed once the partner or a guard \
         provides its newest state; start the partner's agent or a guard. If neither has that state, \
         `payment close --from-backup` closes the channel with the state in the backup, and payments \
         received since the backup are lost"
    )]
    Unchecked,
    /// The agent is running on an outdated copy of its records.
    #[error(
        "this agent is running on a backup or an old copy of its records, so it has stopped signing updates \
         to this payment channel and will close it with the newest state; run `payment open` to open a new \
         one"
    )]
    OldCopy,
    /// The partner is connected to another agent with the same account.
    #[error(
        "another agent with this account's key is connected to the partner from {address}, so this agent \
         cannot make payments; stop the agent that is running on copied data"
    )]
    OtherAgent {
        /// The remote address of the other agent.
        address: String,
    },
    /// The setup or the settings do not allow the dispute window.
    #[error("cannot open the payment channel: {0}")]
    Window(String),
    /// The settings require guards, but list too few that are independent of both members.
    #[error(
        "the agent has too few guards other than itself and the partner, so it opens no payment or swap channel and \
         accepts no payment; set `Channel.Guards: [HOST:PORT]`, or accept the risk with `Channel.WithoutGuard: go on`"
    )]
    TooFewGuards,
    #[error(
        "{partner} accepts no payment channel, because its agent has too few guards other than the two members; have it \
         set `Channel.Guards: [HOST:PORT]` or `Channel.WithoutGuard: go on`"
    )]
    PartnerLacksGuards { partner: String },
    /// Neither member makes a deposit.
    #[error("at least one member must make a deposit into the payment channel")]
    NoDeposit,
    /// An account's balance is less than its deposit.
    #[error("insufficient balance: {who} has {has} {asset} available, but the deposit is {wanted}")]
    TooLittle {
        /// The member with the insufficient balance.
        who: String,
        /// The member's available balance.
        has: u64,
        /// The required deposit.
        wanted: u64,
        /// The name of the asset.
        asset: String,
    },
    /// Sub-channels have to be settled first.
    #[error("the payment channel has sub-channels; settle them first")]
    HasSubs,
    #[error("the channel has no asset {name}; run `asset list` to see the available assets")]
    NoAsset {
        /// The requested name.
        name: String,
    },
    /// The text is not an invoice.
    #[error(transparent)]
    Invoice(#[from] InvoiceError),
    #[error("a route can have at most 8 intermediate members; choose a shorter route")]
    RouteTooLong,
    /// No payment channel with the next hop has enough balance.
    #[error(
        "no open payment channel with {partner} has a local balance of {amount} {asset}; run `payment open` to open one"
    )]
    NoWay {
        /// The partner's name in the route.
        partner: String,
        /// Required amount.
        amount: u64,
        asset: String,
    },
    /// The amount exceeds this member's forwarding limit.
    #[error("a member on the route forwards {}", forward_limit(asset, *most))]
    TooMuch {
        asset: String,
        /// The limit in the forwarding member's settings.
        most: u64,
    },
    /// The payment has failed and its lock was cancelled.
    #[error("the payment was refunded: {0}")]
    GivenBack(String),
    /// The agent's local guard could not store a preimage, so the preimage must not be used.
    #[error("the agent's local guard rejected the update: {0}")]
    NotGuarded(String),
    /// The replica is behind, so expiries cannot be checked.
    #[error("the agent has not caught up with the ordering channel")]
    NotCurrent,
    /// The ordering channel has rejected the message.
    #[error("the ordering channel rejected the message with code {0}")]
    Refused(Code),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the agent is stopping")]
    Stopping,
}

impl PaymentError {
    /// Returns what this error proves about the request that it ends.
    pub fn outcome(&self) -> Outcome {
        match self {
            // The partner keeps the signature on an offer, and a rejected opening can be replayed.
            Self::Declined(_)
            | Self::Refused(_)
            | Self::Undecided
            | Self::Unresolved(_)
            | Self::NotGuarded(_)
            // The other agent may have used the key.
            | Self::OtherAgent { .. }
            | Self::Store(_)
            | Self::Stopping => Outcome::Undecided(self.to_string()),
            Self::Lost => Outcome::Lost,
            Self::Unknown { .. }
            | Self::NoPartner { .. }
            | Self::InsufficientFunds
            | Self::PassedOver(_)
            | Self::Request(_)
            | Self::Unchecked
            | Self::OldCopy
            | Self::Window(_)
            | Self::TooFewGuards
            | Self::PartnerLacksGuards { .. }
            | Self::NoDeposit
            | Self::TooLittle { .. }
            | Self::HasSubs
            | Self::NoAsset { .. }
            | Self::Invoice(_)
            | Self::RouteTooLong
            | Self::NoWay { .. }
            | Self::TooMuch { .. }
            | Self::GivenBack(_)
            | Self::NotCurrent => Outcome::failed(self),
        }
    }

    /// Converts a verdict to the caller's error, or `None` if the request is applied.
    pub(super) fn from_verdict(verdict: Verdict) -> Option<Self> {
        match verdict {
            Verdict::Good => None,
            Verdict::InsufficientFunds => Some(Self::InsufficientFunds),
            verdict => Some(Self::PassedOver(verdict)),
        }
    }
}

/// Describes a member's forwarding limit and how the payer can work around it.
fn forward_limit(asset: &str, most: u64) -> String {
    if most == 0 {
        return format!(
            "no {asset}; choose another route, or have that member add {asset}=AMOUNT to its Channel.Forward"
        );
    }
    format!("at most {most} {asset}; choose another route, or split the payment")
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Good => "the request was applied",
            Self::InsufficientFunds => "insufficient balance in the payment channel",
            Self::Bad => "the amounts are invalid for this payment channel",
            Self::Locked => "funds in the payment channel are still locked by routed payments or sub-channels",
            Self::Full => {
                "the payment channel has reached its limit of pending payments or sub-channels; try again later"
            }
            Self::Used => "this invoice has already been paid, or its payment is in progress",
            Self::Late => "the payment would expire too soon, or more than 7 days from now",
            Self::Unknown => "the payment or sub-channel is already settled",
            Self::Unsafe => "the change could cause a member to lose money, for example because the payee has too few guards",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splitting_is_advised_only_for_nonzero_forward_limit() {
        let message = |most| {
            let asset = "eur".to_owned();
            PaymentError::TooMuch { asset, most }.to_string()
        };
        assert!(message(500).ends_with("at most 500 eur; choose another route, or split the payment"));
        let nothing = message(0);
        assert!(nothing.contains("eur=AMOUNT to its Channel.Forward"), "{nothing}");
        assert!(!nothing.contains("split the payment"), "{nothing}");
    }
}
