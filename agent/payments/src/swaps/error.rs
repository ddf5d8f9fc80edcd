//! Why something is not done in a swap channel.

use state::store::StoreError;

use super::Stage;
use crate::PaymentError;

/// Why something is not done in a swap channel.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SwapError {
    #[error("swap channels need at least one member, all with one account, and are started once for each")]
    Members,
    #[error("there is no swap channel {id}")]
    Unknown { id: String },
    #[error("there is no asset `{asset}` here; there are: {known}")]
    NoAsset { asset: String, known: String },
    #[error("several ordering channels have the asset `{asset}`; name the channel too")]
    AmbiguousAsset { asset: String },
    #[error(
        "a swap channel is about two assets, one each of two ordering channels, and needs an amount above 0 of each"
    )]
    NotTwoLedgers,
    #[error(
        "channel {channel} has no swap channels; its setup needs the newest rules, and `swap_channel: 1` among its modules"
    )]
    NoModule { channel: String },
    /// The partner, the window or the deposits.
    #[error(transparent)]
    Terms(#[from] PaymentError),
    #[error("the swap channel was not opened: {0}; what was put in comes back")]
    NotOpened(String),
    #[error("the swap channel is {0}, so nothing was exchanged")]
    NotOpen(Stage),
    #[error(
        "an exchange gives one of the two assets for the other, and not more than the members have in the swap channel"
    )]
    Impossible,
    #[error("the partner does not offer that at the moment")]
    NotOffered,
    #[error("nothing was exchanged: the partner has withdrawn its offer, or has not answered in time")]
    Withdrawn,
    #[error(
        "this member has signed a state that the partner has not answered; wait for the partner, or close the swap channel"
    )]
    Unanswered,
    #[error("the swap channel is being closed; whether the exchange counts shows in what is paid out")]
    Undecided,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the agent is stopping")]
    Stopping,
}
