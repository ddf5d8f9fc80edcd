//! Swap channel errors.

use state::operations::Outcome;
use state::store::StoreError;

use super::Stage;
use crate::PaymentError;

/// An error from an operation on a swap channel.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SwapError {
    #[error(
        "swap channels require at least one member; all members must share one account, and each can be started only once"
    )]
    Members,
    #[error("there is no swap channel {id}")]
    Unknown { id: String },
    #[error("unknown asset `{asset}`; available assets: {known}")]
    NoAsset { asset: String, known: String },
    #[error("several ordering channels have the asset `{asset}`; specify the channel as well")]
    AmbiguousAsset { asset: String },
    #[error(
        "the settings of the two ordering channels give the name {name} to different members, or its new \
         address has not answered yet; specify the account, or correct Channel.Partners"
    )]
    AmbiguousPartner { name: String },
    #[error(
        "a swap channel requires two assets from two different ordering channels, with a positive deposit of each"
    )]
    NotTwoLedgers,
    #[error(
        "swap channels are disabled on channel {channel}; its setup must use the newest rules and list \
         `swap_channel: 1` among its modules"
    )]
    NoModule { channel: String },
    /// The partner, the window or the deposits are not acceptable.
    #[error(transparent)]
    Terms(#[from] PaymentError),
    #[error("the swap channel was not opened: {0}; any deposits will be refunded")]
    NotOpened(String),
    #[error("the swap channel was not opened, and it holds no deposit")]
    Cancelled,
    #[error("the swap channel is {0}, so nothing was exchanged")]
    NotOpen(Stage),
    #[error(
        "an exchange must trade one of the two assets for the other and must not exceed the members' \
         balances in the swap channel"
    )]
    Impossible,
    #[error("the partner is not currently offering this exchange")]
    NotOffered,
    #[error("nothing was exchanged: the partner withdrew its offer or did not respond in time")]
    Withdrawn,
    #[error(
        "the partner has not responded to a state that this member signed; wait for the partner, or close \
         the swap channel"
    )]
    Unanswered,
    #[error("the swap channel is being closed; the payout will show whether the exchange took effect")]
    Undecided,
    #[error(
        "a later exchange has followed; the swap channel's balances show whether this exchange took effect"
    )]
    Superseded,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the agent is stopping")]
    Stopping,
}

impl SwapError {
    /// Returns what this error proves about the request that it ends.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Terms(error) => error.outcome(),
            Self::Unknown { .. }
            | Self::NoAsset { .. }
            | Self::AmbiguousAsset { .. }
            | Self::AmbiguousPartner { .. }
            | Self::NotTwoLedgers
            | Self::NoModule { .. }
            | Self::Cancelled
            | Self::NotOpen(_)
            | Self::Impossible
            | Self::NotOffered
            | Self::Unanswered
            | Self::Withdrawn => Outcome::failed(self),
            _ => Outcome::Undecided(self.to_string()),
        }
    }
}
