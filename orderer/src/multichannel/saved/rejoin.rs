//! Keeps saved envelopes while their channel is removed, and recognizes their chain when a channel of that name is joined.

use std::sync::Arc;

use consensus::ConsenterSupport as _;
use consensus::raft::responses::{ChannelQuery, ChannelStatus};
use consensus::saving::Exit;
use consensus::wal::{LogError, RetiredLogOrigin, SavedEnvelopes};
use protos::Height;
use supervisor::block_in_place;

use super::Saved;
use crate::multichannel::manager::removed_chain;
use crate::multichannel::view::View;
use crate::multichannel::{ChainSupport, ChannelLedger, LOGGER};

/// Whether the removal of a channel keeps its saved envelopes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRemoval {
    /// They are ordered if this node joins the same chain again.
    Keep,
    /// The operator has asked to delete them.
    Discard,
}

/// Whether the ledger continues the chain that has accepted the envelopes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The first blocks are the same.
    SameChain,
    /// The channel was created again, perhaps from the same genesis block.
    OtherChain,
    /// The first blocks are not available yet.
    Unknown,
}

/// Searches the ledger for the last time, and records its chain. Performs blocking I/O.
pub(in crate::multichannel) fn prepare_removal(
    channel: &ChainSupport,
    choice: OnRemoval,
) -> Result<(), LogError> {
    let Some(mut saved) = Saved::load(channel.node(), channel.id())? else {
        return Ok(());
    };
    if let Some(view) = channel.view().filter(|_| saved.stored.origin.is_none()) {
        saved.search(view)?;
        let origin = removed_chain(view).map(RetiredLogOrigin::from);
        saved.set_origin(origin)?;
    }
    if choice == OnRemoval::Discard {
        saved.remove_all(&Exit::Discarded)?;
    } else if saved.stored.origin.is_none() && saved.is_copied()? {
        // The log of an unidentified chain is deleted, and with it the mark of a copy.
        saved.remove_all(&Exit::copied_log())?;
    }
    if let count @ 1.. = saved.stored.envelopes.len() {
        let name = channel.id();
        tracing::warn!(target: LOGGER, "channel {name}: keeping {count} saved envelopes until the channel is joined again");
    }
    Ok(())
}

/// Returns false while a chain could put the saved envelopes into the wrong ledger.
pub(in crate::multichannel) async fn may_begin(channel: &ChainSupport, ledger: &Arc<ChannelLedger>) -> bool {
    if !channel.saved_summary().has_origin {
        return true;
    }
    let checked = async {
        let Some(mut saved) = block_in_place(|| Saved::load(channel.node(), channel.id()))? else {
            return Ok(true);
        };
        let found = saved.find_origin(ledger).await;
        // A removal may have changed the log meanwhile.
        let applied = block_in_place(|| channel.unless_closed(|| saved.apply_origin(found, ledger.view())));
        applied.unwrap_or(Ok(false))
    };
    match checked.await {
        // Only the other consenters can end the doubt about a ledger that has just the genesis block.
        Ok(is_known) => is_known || channel.is_onboarding() || channel.height() != Height(1),
        Err(error) => {
            tracing::warn!(target: LOGGER, "channel {}: cannot check the saved envelopes: {error}", channel.id());
            false
        }
    }
}

impl Saved {
    pub(super) async fn find_origin(&self, ledger: &Arc<ChannelLedger>) -> Origin {
        match &self.stored.origin {
            Some(origin) => compare(origin, ledger).await,
            None => Origin::SameChain,
        }
    }

    /// Clears the origin, or removes the envelopes if they belong to another chain. Returns false while that is unknown.
    pub(super) fn apply_origin(&mut self, found: Origin, view: &View) -> Result<bool, LogError> {
        match found {
            Origin::SameChain if self.stored.origin.is_some() => {
                // A chain would order the envelopes again if the join has skipped their blocks.
                self.search(view)?;
                self.set_origin(None)?;
            }
            Origin::OtherChain => {
                let reason = "they belong to an earlier channel with this name".to_owned();
                self.remove_all(&Exit::Untraceable(reason))?;
            }
            Origin::SameChain | Origin::Unknown => {}
        }
        Ok(found != Origin::Unknown)
    }

    fn set_origin(&mut self, origin: Option<RetiredLogOrigin>) -> Result<(), LogError> {
        let stored = self.stored.clone();
        self.store(SavedEnvelopes { origin, ..stored })
    }
}

async fn compare(origin: &RetiredLogOrigin, ledger: &Arc<ChannelLedger>) -> Origin {
    let Some(own) = block_in_place(|| removed_chain(ledger.view())) else {
        return Origin::Unknown;
    };
    match (origin.first, own.first) {
        _ if origin.genesis != own.genesis => Origin::OtherChain,
        (Some(was), Some(is)) if was != is => Origin::OtherChain,
        (Some(_), None) => ask_consenters(origin, ledger).await,
        _ => Origin::SameChain,
    }
}

/// Asks the consenters of the genesis block and of the removed channel whether the chain still exists (ADR 019).
async fn ask_consenters(origin: &RetiredLogOrigin, ledger: &Arc<ChannelLedger>) -> Origin {
    let query = ChannelQuery::among(ledger.members(), origin.first, &origin.members, |members| {
        ledger.own_place(members)
    });
    let source = Arc::clone(ledger).block_source();
    let (served, heights) = tokio::join!(source.first_blocks(), source.heights(query.others.clone()));
    match query.evaluate(&heights, &served) {
        Some(ChannelStatus::HasBlocks { is_known: true }) => Origin::SameChain,
        Some(ChannelStatus::HasBlocks { is_known: false } | ChannelStatus::New) => Origin::OtherChain,
        None => {
            let (channel, waiting) = (ledger.channel_id(), query.waits_for(&heights));
            tracing::warn!(target: LOGGER, "channel {channel}: envelopes were saved before the channel was removed. {waiting}");
            Origin::Unknown
        }
    }
}
