//! Prints warnings that may quote untrusted text.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use client::config_change::printable;
use protos::ChannelId;

use crate::output;

static PRINTED: Mutex<BTreeSet<(ChannelId, String)>> = Mutex::new(BTreeSet::new());

/// Prints warnings that may quote a file or a config.
pub(crate) fn warn(warnings: &[String]) {
    output::warn(&warnings.iter().map(|text| printable(text)).collect::<Vec<_>>());
}

/// Prints the warnings that are new for `channel`. A step of a plan is checked in the review, and again when it is sent.
pub(crate) fn warn_once(channel: &ChannelId, warnings: &[String]) {
    let mut printed = PRINTED.lock().unwrap_or_else(PoisonError::into_inner);
    let mut new = warnings.to_vec();
    new.retain(|warning| printed.insert((channel.clone(), warning.clone())));
    warn(&new);
}

/// Returns the warnings that [`warn_once`] has printed for `channel`.
pub(crate) fn printed(channel: &ChannelId) -> Vec<String> {
    let printed = PRINTED.lock().unwrap_or_else(PoisonError::into_inner);
    let own = printed.iter().filter(|(subject, _)| subject == channel);
    own.map(|(_, warning)| warning.clone()).collect()
}
