//! The files beside a genesis block record facts about its channel: whether it has run, and which nodes should have it.

use std::path::Path;

use client::genesis::FirstJoins;
use protos::ChannelId;
use sdk::ConnectionFile;
use sdk::participation::AdminClient;

use crate::config_block::read_block;
use crate::connect::{is_same_address, lists, own_nodes};
use crate::lookup::genesis_path;
use crate::organisation::slots;
use crate::{Failure, files};

/// A change of a node's channels. The record has it as a sign before the admin listener's address.
#[derive(Clone, Copy)]
pub(crate) enum Change {
    /// The node has joined the channel, with any block.
    Joined,
    /// The operator has removed the channel from the node.
    Removed,
}

impl Change {
    /// Does nothing unless `file` lists the node, and has the channel's genesis block.
    pub(crate) fn record(self, file: &ConnectionFile, channel: &ChannelId, node: &AdminClient) {
        let sign = match self {
            Self::Joined => '+',
            Self::Removed => '-',
        };
        if let Some(record) = of_channel(file, channel.as_str()).filter(|_| lists(file, node.url())) {
            record.append(&format!("{sign}{}", node.url()));
        }
    }
}

/// Whether the node with this admin listener has joined `channel`, and has not been removed from it since.
pub(crate) fn is_expected(file: &ConnectionFile, channel: &str, admin: &str) -> bool {
    let is_admin = |address: &str| is_same_address(address, admin);
    let own = own_nodes(file).find(|node| node.admin.as_deref().is_some_and(is_admin));
    let is_consenter = |name: &str| match name {
        FirstJoins::SOLO_NODE => own_nodes(file).count() == 1,
        _ => is_admin(name) || own.is_some_and(|own| is_same_address(name, &own.address)),
    };
    let entries = of_channel(file, channel).map_or_default(|record| record.nodes());
    let newest = entries
        .iter()
        .rev()
        .find_map(|entry| match entry.split_at_checked(1) {
            Some(("+", node)) => is_admin(node).then_some(true),
            Some(("-", node)) => is_admin(node).then_some(false),
            _ => is_consenter(entry).then_some(true),
        });
    own.is_some() && newest.unwrap_or(false)
}

/// Forgets that a channel without blocks has run, but not which nodes have it.
pub(crate) fn forget_run(file: &ConnectionFile, channel: &str) {
    let admins = own_nodes(file).filter_map(|node| node.admin.as_deref());
    let joined: Vec<_> = admins.filter(|admin| is_expected(file, channel, admin)).collect();
    FirstJoins::forget(&genesis_path(&file.for_channel(channel)));
    if let Some(record) = of_channel(file, channel) {
        for admin in joined {
            record.append(&format!("+{admin}"));
        }
    }
}

/// Deletes the config that clients have saved from the abandoned chain of the genesis block at `path`.
pub(crate) fn start_over(path: &Path) -> Result<(), Failure> {
    slots::remove(&path.with_added_extension(files::SAVED_CONFIG))
}

fn of_channel(file: &ConnectionFile, channel: &str) -> Option<FirstJoins> {
    let path = Some(genesis_path(&file.for_channel(channel))).filter(|path| path.is_file())?;
    FirstJoins::beside(&path, &read_block(&path).ok()?)
}
