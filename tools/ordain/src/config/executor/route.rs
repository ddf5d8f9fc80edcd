//! The way in which the executor reaches a channel.

use std::time::Duration;

use client::config_update::{OrderedUpdate, UpdateEnvelope};
use configtx::Bundle;
use configtx::validator::consenters::entries;
use node_api::participation::ChannelInfo;
use sdk::ConnectionFile;

use crate::Failure;
use crate::config::checks::preflight::Access;
use crate::config::checks::restarts::History;
use crate::connect::wait_for;
use crate::lookup::channels::config_on_node;
use crate::lookup::session::Session;
use crate::membership::Watch;
use crate::send::SendArgs;
use crate::send::listeners::Listeners;

/// How long `channel update`, which has no flag for it, waits for each condition.
const LISTENERS_TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Clone, Copy)]
pub(crate) enum Route<'a> {
    Session(&'a Session, &'a SendArgs),
    /// Needs no identity of the channel.
    Listeners(&'a Listeners),
}

#[derive(Default)]
pub(crate) struct Receipt {
    /// The block, if the command has waited for it.
    pub(crate) ordered: Option<OrderedUpdate>,
    /// The response of an admin listener.
    pub(crate) response: Option<ChannelInfo>,
}

impl<'a> Route<'a> {
    pub(crate) fn access(self) -> Access<'a> {
        match self {
            Self::Session(session, _) => Access::Session(session),
            Self::Listeners(listeners) => listeners.file.as_ref().map_or(Access::None, Access::File),
        }
    }

    pub(super) fn history(self) -> History<'a> {
        match self {
            Self::Session(session, _) => History::Session(session),
            Self::Listeners(listeners) => History::Listeners(listeners),
        }
    }

    pub(crate) fn file(self) -> Option<&'a ConnectionFile> {
        self.access().file()
    }

    /// Returns the session, unless the command ends before the update is committed.
    pub(crate) fn waiting_session(self) -> Option<&'a Session> {
        match self {
            Self::Session(session, send) if !send.no_wait => Some(session),
            _ => None,
        }
    }

    pub(crate) fn timeout(self) -> Duration {
        match self {
            Self::Session(_, send) => send.wait_max,
            Self::Listeners(_) => LISTENERS_TIMEOUT,
        }
    }

    /// Looks for the node that the update to `config` is about to add, unless the command cannot or will not wait for it.
    pub(crate) async fn watch_added(self, config: &Bundle, address: &str) -> Result<Option<Watch>, Failure> {
        if matches!(self, Self::Session(_, send) if send.no_wait) {
            return Ok(None);
        }
        Ok(match self.access().watch(config, address).await? {
            Some(node) => Some(Box::pin(node.before_addition(config)).await),
            None => None,
        })
    }

    pub(crate) async fn send(self, current: &Bundle, update: &UpdateEnvelope) -> Result<Receipt, Failure> {
        let mut receipt = Receipt::default();
        match self {
            Self::Session(session, send) => {
                receipt.ordered = send.send(session, current.sequence(), update).await?;
            }
            Self::Listeners(listeners) => {
                receipt.response = Some(listeners.send(current.orderer().is_bft()).await?);
            }
        }
        Ok(receipt)
    }

    /// Waits until the channel has the consenters of `config`. A session has already waited for the block.
    pub(crate) async fn wait_for_consenters(self, config: &Bundle) -> Result<(), Failure> {
        let Self::Listeners(listeners) = self else {
            return Ok(());
        };
        let is_committed = async || match config_on_node(&listeners.first, config.channel_id()).await {
            Ok(newest) if entries(&newest) == entries(config) => Ok(()),
            Ok(_) => Err("the node's config does not contain it".to_owned()),
            Err(failure) => Err(failure.to_string()),
        };
        wait_for("the block of the update", self.timeout(), is_committed).await
    }
}
