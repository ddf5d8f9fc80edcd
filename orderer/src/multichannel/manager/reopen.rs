//! Retries the channels that could not be opened at startup for lack of disk space or file descriptors. The node runs
//! meanwhile, so that an operator can free space by pruning or removing other channels.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use input::advice::NEXT;
use protos::ChannelId;
use supervisor::Task;

use super::Manager;
use super::start::StoredChannel;
use crate::multichannel::LOGGER;
use crate::multichannel::chain_support::ChainSupport;

const RETRY_DELAY: Duration = Duration::from_secs(3);

impl Manager {
    /// Quarantines a channel until the next attempt to open it.
    pub(super) fn postpone(&self, channel: &ChannelId, error: &dyn Display) -> Arc<ChainSupport> {
        self.postponed.lock().insert(channel.clone());
        let reason =
            format!("{error}{NEXT}free disk space or file descriptors; the channel then opens automatically");
        ChainSupport::quarantined(channel.clone(), &self.node, &reason)
    }

    /// Opens the expensive channels in the background, and retries the postponed ones until none is left.
    pub(crate) fn start_reopening(self: &Arc<Self>) {
        self.start_expensive();
        self.retry_postponed();
    }

    pub(super) fn retry_postponed(self: &Arc<Self>) {
        let manager = Arc::downgrade(self);
        let has_work = |manager: &Arc<Self>| !manager.is_closed() && !manager.postponed.lock().is_empty();
        Task::scoped("channel reopening").spawn(async move {
            while let Some(manager) = manager.upgrade().filter(has_work) {
                // A panic while opening a channel is caught, and quarantines that channel.
                let _ = tokio::task::spawn_blocking(move || manager.reopen()).await;
                tokio::time::sleep(RETRY_DELAY).await;
            }
        });
    }

    fn reopen(&self) {
        let _one_at_a_time = self.changing.blocking_lock();
        let mut joins = match self.joins.load() {
            Ok(joins) => joins,
            Err(error) => return tracing::warn!(target: LOGGER, "cannot read the join files: {error}"),
        };
        let postponed = std::mem::take(&mut *self.postponed.lock());
        for channel in postponed.into_iter().take_while(|_| !self.is_closed()) {
            let stored = match joins.iter().position(|file| file.channel == channel) {
                Some(index) => StoredChannel::Join(joins.swap_remove(index)),
                None => StoredChannel::Ledger(channel.clone()),
            };
            match self.open_one(stored) {
                Some(opened) => self.insert(&opened),
                None => self.forget(&channel),
            }
        }
    }
}
