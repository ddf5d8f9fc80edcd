//! The state that a refused command must leave unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use protos::ChannelId;
use sdk::participation::{AdminClient, BlockChoice};

use crate::network::{Network, SYSTEM_CHANNEL, Site};

/// A running node writes to these directories.
const NODE_DATA: [&str; 2] = ["data", "archive"];
/// Every client saves the configs that it has verified. The names of these files and of their temporary files contain one
/// of these.
const SAVED_CONFIGS: [&str; 2] = [".block.latest", ".block.verified"];

#[derive(Default)]
pub(crate) struct Snapshot {
    /// The newest config block of each channel on any node. For a system channel, the newest block.
    configs: BTreeMap<String, u64>,
    /// The channels of each node that has responded. With a system channel, nodes add channels on their own.
    channels: BTreeMap<String, BTreeSet<String>>,
    has_system_channel: bool,
    files: BTreeMap<PathBuf, Vec<u8>>,
}

impl Network {
    /// Includes the files below `directory`.
    pub(crate) fn snapshot(&self, directory: &Path) -> Snapshot {
        let mut snapshot = Snapshot {
            has_system_channel: self.has_system_channel,
            ..Snapshot::default()
        };
        snapshot.add_files(directory);
        snapshot.add_ledgers(directory);
        for admin in self.admins() {
            self.runtime.block_on(snapshot.add_node(&admin));
        }
        snapshot
    }

    /// Returns the number of each channel's newest config block on any node.
    pub(crate) fn config_blocks(&self) -> BTreeMap<String, u64> {
        let mut snapshot = Snapshot::default();
        for admin in self.admins() {
            self.runtime.block_on(snapshot.add_node(&admin));
        }
        snapshot.configs
    }

    /// Waits until all running nodes have the same config of `channel`.
    pub(crate) fn wait_for_one_config(&mut self, channel: &str) {
        let channel = ChannelId::parse(channel).expect("a name");
        self.until(|network| {
            let mut numbers = BTreeSet::new();
            for admin in network.admins() {
                let block = network
                    .runtime
                    .block_on(admin.block(&channel, BlockChoice::Config));
                numbers.extend(block.map(|block| block.number().0));
            }
            if numbers.len() == 1 {
                Ok(())
            } else {
                Err(format!(
                    "the nodes have the config blocks {numbers:?} of {channel}"
                ))
            }
        });
    }

    fn admins(&self) -> Vec<AdminClient> {
        let files = self.sites.iter().map(Site::connection_file);
        // A site has no usable admin client before it has certificates, or without nodes.
        files.filter_map(|file| file.admins().ok()).flatten().collect()
    }
}

impl Snapshot {
    fn add_files(&mut self, directory: &Path) {
        for entry in fs::read_dir(directory).expect("a directory") {
            let path = entry.expect("an entry").path();
            if NODE_DATA.iter().any(|name| path.ends_with(name)) {
                continue;
            }
            if path.is_dir() {
                self.add_files(&path);
            } else if !SAVED_CONFIGS
                .iter()
                .any(|name| path.to_string_lossy().contains(name))
            {
                // A symbolic link can refer to a retired node.
                self.files.extend(fs::read(&path).map(|bytes| (path, bytes)));
            }
        }
    }

    /// In a node's directory, adds the names of the stored channels as if they were a file.
    fn add_ledgers(&mut self, directory: &Path) {
        let chains = directory.join("data/chains");
        let entries = fs::read_dir(&chains).into_iter().flatten().flatten();
        let names: BTreeSet<_> = entries.map(|entry| entry.file_name()).collect();
        self.files.insert(chains, format!("{names:?}").into_bytes());
    }

    /// Adds nothing for a node that is stopped, or for a channel that it is still joining.
    async fn add_node(&mut self, admin: &AdminClient) {
        let Ok(channels) = admin.all_channels().await else {
            return;
        };
        let names: BTreeSet<_> = channels.into_iter().map(|channel| channel.name).collect();
        for name in &names {
            let choice = if name == SYSTEM_CHANNEL {
                BlockChoice::Newest
            } else {
                BlockChoice::Config
            };
            if let Ok(block) = admin
                .block(&ChannelId::parse(name).expect("a name"), choice)
                .await
            {
                let newest = self.configs.entry(name.clone()).or_default();
                *newest = block.number().0.max(*newest);
            }
        }
        self.channels.insert(admin.url().to_owned(), names);
    }

    /// Describes the differences to a later snapshot. A new file is no change, because nothing uses it yet.
    pub(crate) fn changes(&self, later: &Self) -> Vec<String> {
        let configs = self
            .configs
            .iter()
            .filter(|(name, number)| later.configs.get(*name) > Some(number));
        let nodes = self
            .channels
            .iter()
            .filter(|(node, before)| match later.channels.get(*node) {
                Some(after) if self.has_system_channel => !after.is_superset(before),
                Some(after) => after != *before,
                None => false,
            });
        let files = self
            .files
            .iter()
            .filter(|(path, bytes)| later.files.get(*path) != Some(bytes));
        configs
            .map(|(name, _)| format!("the config of {name}"))
            .chain(nodes.map(|(node, _)| format!("the channels of {node}")))
            .chain(files.map(|(path, _)| path.display().to_string()))
            .collect()
    }
}
