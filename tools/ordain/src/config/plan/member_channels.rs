//! Finds the channels of a member whose nodes may be down, may be new, or may serve only some of its channels.

use std::collections::BTreeSet;
use std::sync::Arc;

use configtx::Bundle;
use futures::future::join_all;
use protos::ChannelId;

use crate::Failure;
use crate::lookup::channels::{in_time, listeners, on_node, reachable_with_member, with_member};
use crate::lookup::session::Login;
use crate::organisation::saved_channels;
use crate::warnings::{warn, warn_once};

/// Returns the current config of each channel that has the member. The channels of `known` are not read again.
pub(super) async fn find(
    login: &Login,
    msp_id: &str,
    mut known: Vec<Arc<Bundle>>,
) -> Result<Vec<Arc<Bundle>>, Failure> {
    let admins = listeners(&login.file).await?;
    let requests = admins.iter().map(|(node, admin)| in_time(node, on_node(admin)));
    let mut running = BTreeSet::from([login.file.channel_id()?]);
    for ((node, _), response) in admins.iter().zip(join_all(requests).await) {
        match response {
            Ok(channels) => running.extend(channels),
            Err(_) => warn_once(
                &login.file.channel_id()?,
                &[format!(
                    "{node} does not respond; if only that node has a channel, name all channels with --channels"
                )],
            ),
        }
    }
    let mut saved = BTreeSet::new();
    for file in saved_channels(&login.file)? {
        saved.insert(file.channel_id()?);
    }
    let unread = |names: &BTreeSet<ChannelId>, known: &[Arc<Bundle>]| -> Vec<ChannelId> {
        let is_unread = |name: &&ChannelId| known.iter().all(|config| config.channel_id() != *name);
        names.iter().filter(is_unread).cloned().collect()
    };
    let required = unread(&running, &known);
    if !required.is_empty() {
        known.extend(
            with_member(login, msp_id, &required)
                .await?
                .into_iter()
                .map(Arc::new),
        );
    }
    // A genesis block may outlast its channel.
    let optional = unread(&(&saved - &running), &known);
    if !optional.is_empty() {
        let found = reachable_with_member(login, msp_id, &optional).await;
        warn(&found.gaps);
        known.extend(found.configs.into_iter().map(Arc::new));
    }
    // Each lookup includes the system channel.
    known.sort_by(|one, other| one.channel_id().cmp(other.channel_id()));
    known.dedup_by(|one, other| one.channel_id() == other.channel_id());
    Ok(known)
}
