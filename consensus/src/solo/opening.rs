//! Loads the saved envelopes of a solo channel.

use std::fmt::Display;

use protos::block::header_hash;
use protos::{BlockNumber, ChannelId};

use crate::saving::{Exit, Exits, Saver, content, restore};
use crate::support::{BlockReadError, ConsenterSupport, find_block};
use crate::wal::{SavedEnvelope, SharedWal};

pub(super) struct OpenedLog {
    pub(super) wal: SharedWal,
    pub(super) saver: Saver,
    /// Derived from the genesis block, and saved with each envelope. The log has no other state that would tie it to a
    /// ledger.
    pub(super) ledger_id: u64,
    pub(super) restored: Vec<SavedEnvelope>,
}

/// Returns `None` if the log is unusable. Performs blocking I/O.
pub(super) fn open_log(wal: &SharedWal, support: &dyn ConsenterSupport) -> Option<OpenedLog> {
    let channel = support.channel_id();
    let read = |number| find_block(support, number)?.ok_or(BlockReadError::Missing(number));
    let saved = wal
        .log
        .saved(channel)
        .inspect_err(|error| warn_unsaved(channel, error))
        .ok()?;
    let genesis = read(BlockNumber::GENESIS)
        .inspect_err(|error| warn_unsaved(channel, error))
        .ok()?;
    let ledger_id = u64::from_le_bytes(*header_hash(&genesis.header?).first_chunk()?);
    let is_own = |one: &SavedEnvelope| one.incarnation == ledger_id && one.config_seq <= support.config_seq();
    let unordered = restore(channel, &saved, support.height(), read, content).envelopes;
    let (restored, foreign): (Vec<_>, Vec<_>) = unordered.into_iter().partition(is_own);
    let mut exits = Exits::default();
    let reason = "they were accepted under a config that this ledger lacks".to_owned();
    exits.leave(foreign.len(), &Exit::Untraceable(reason));
    exits.report(channel, &*support.meter());
    Some(OpenedLog {
        wal: wal.clone(),
        saver: Saver::new(&saved),
        ledger_id,
        restored,
    })
}

pub(super) fn warn_unsaved(channel: &ChannelId, error: &dyn Display) {
    tracing::warn!(%channel, "cannot save envelopes, so each is acknowledged only with its block: {error}");
}
