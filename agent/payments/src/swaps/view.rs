//! The state of a swap channel on its ledgers.

use state::wire::settlement::Signed;
use state::wire::swap_channel::{Dispute, SwapChannel};

/// The state of a swap channel on one ledger.
#[derive(Clone, Debug)]
pub(super) struct View {
    pub(super) beat: u64,
    pub(super) channel: Option<SwapChannel>,
}

/// The views of both ledgers, with `None` for a ledger that cannot be read.
pub(super) type Views = [Option<View>; 2];

impl View {
    /// Returns the dispute, which is retained after the payout.
    pub(super) fn dispute(&self) -> Option<&Dispute> {
        self.channel.as_ref()?.dispute.as_ref()
    }

    pub(super) fn registered(&self) -> Option<&Signed> {
        self.channel.as_ref()?.registered()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.channel.as_ref().is_some_and(|channel| channel.is_closed)
    }

    pub(super) fn are_funded(views: &Views) -> bool {
        let is_funded = |view: &Self| view.channel.is_some() && !view.is_closed();
        views.iter().all(|view| view.as_ref().is_some_and(is_funded))
    }

    pub(super) fn are_closed(views: &Views) -> bool {
        views
            .iter()
            .all(|view| view.as_ref().is_some_and(Self::is_closed))
    }
}
