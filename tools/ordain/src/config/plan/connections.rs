//! Updates the operator's connection files and member file after a plan has changed its nodes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use devnet::network::connection_file;
use sdk::ConnectionFile;
use sdk::connection_file::OrdererAddresses;
use sdk::connection_profile::ConnectionProfile;

use super::nodes::endpoints;
use super::retirement::published_lists;
use crate::connect::{includes, lists, sdk_client};
use crate::lookup::channels::in_time;
use crate::lookup::member_channels::MemberChannels;
use crate::lookup::session::Login;
use crate::organisation::nodes::use_endpoints;
use crate::organisation::{Directory, PUBLIC_MODE, forget_dropped_nodes, slots};
use crate::warnings::warn;
use crate::{Failure, files, output};

/// The result of a completed plan.
#[derive(Default)]
pub(crate) struct Effect {
    /// The addresses of the consenters that have come or gone.
    pub(crate) changed: Vec<String>,
    /// The current configs of the plan's channels.
    pub(crate) configs: Vec<Arc<Bundle>>,
}

/// `path` is the connection file of `login`. It is written last, so that a repeated command completes the other files.
pub(crate) async fn refresh(path: Option<&Path>, login: &Login, mut effect: Effect) -> Result<(), Failure> {
    let Some(path) = path else {
        return Ok(());
    };
    effect
        .changed
        .extend(unused_addresses(path, &effect.configs).unwrap_or_default());
    let main = ConnectionFile::read(path)?;
    let mut own = main.orderers.clone();
    own.retain(|node| node.admin.is_some());
    let msp_id = login.clone().into_orderer().file.identity.msp_id;
    let is_changed = |node: &OrdererAddresses| includes(&effect.changed, &node.address);
    if !own.iter().any(is_changed)
        || !effect
            .configs
            .iter()
            .all(|config| config.msps().contains(&msp_id))
    {
        return Ok(());
    }
    let update = async {
        let mut update = Update {
            own,
            gone: effect.changed,
            configs: effect.configs,
        };
        update.forget_used_addresses();
        if !update.gone.is_empty() {
            match MemberChannels::find(login, &msp_id, &[])
                .await
                .require_those_with_nodes(&msp_id)
            {
                Ok(all) => update.add_other_channels(all),
                Err(cause) => warn(&[format!(
                    "the connection files keep {}, which another channel may need: {cause}",
                    std::mem::take(&mut update.gone).join(", ")
                )]),
            }
            update.forget_used_addresses();
        }
        Box::pin(update.apply(path)).await
    };
    update.await.map_err(|failure| {
        failure
            .context("the channels are up to date, but the connection files are not")
            .and_hint("repeat the command")
    })
}

/// Returns the addresses of the revoked nodes, and of the moves that `configs` have. No channel knows the first address
/// of a corrected move, or a node that was created by mistake.
fn unused_addresses(path: &Path, configs: &[Arc<Bundle>]) -> Option<Vec<String>> {
    let directory = Directory::open(path.parent()?).ok()?;
    let consenters: Vec<_> = configs
        .iter()
        .flat_map(|config| entries(config))
        .map(|entry| address(&entry))
        .collect();
    let mut addresses =
        directory.revoked_nodes(&published_lists(&directory, configs.iter().map(Arc::as_ref)));
    for moved in directory.moves().ok()? {
        let leftovers = directory.leftovers(&moved);
        if !moved.is_inferred && !leftovers.is_empty() && includes(&consenters, &moved.to) {
            addresses.extend(leftovers.into_iter().chain([moved.to]));
        }
    }
    Some(addresses)
}

struct Update {
    /// The operator's nodes, with their admin listeners.
    own: Vec<OrdererAddresses>,
    /// The addresses to drop.
    gone: Vec<String>,
    configs: Vec<Arc<Bundle>>,
}

impl Update {
    /// Keeps the plan's own configs, because the node that has delivered `all` may lag.
    fn add_other_channels(&mut self, mut all: Vec<Bundle>) {
        all.retain(|other| {
            self.configs
                .iter()
                .all(|own| own.channel_id() != other.channel_id())
        });
        self.configs.extend(all.into_iter().map(Arc::new));
    }

    fn forget_used_addresses(&mut self) {
        for config in &self.configs {
            let mut used: Vec<_> = entries(config).iter().map(address).collect();
            used.extend(endpoints(config).cloned());
            self.gone.retain(|node| !includes(&used, node));
        }
    }

    async fn apply(&self, main: &Path) -> Result<(), Failure> {
        let root = main.parent().unwrap_or(Path::new(""));
        let directory = Directory::open(root)
            .ok()
            .filter(|_| connection_file(root) == main);
        if let Some(mut directory) = directory {
            for path in other_files(root)? {
                self.rewrite(&path).await?;
            }
            directory.omit_nodes(&self.gone)?;
            directory.save_published(published_lists(&directory, self.configs.iter().map(Arc::as_ref)))?;
            directory.refresh_member_file();
        }
        self.rewrite(main).await
    }

    /// Skips a file that lists none of the operator's nodes, because it may belong to another network.
    async fn rewrite(&self, path: &Path) -> Result<(), Failure> {
        let Ok(mut file) = ConnectionFile::read(path) else {
            return Ok(());
        };
        let own = self.own.iter().map(|node| &node.address);
        if ConnectionProfile::behind(&file).is_some() || !own.chain(&self.gone).any(|node| lists(&file, node))
        {
            return Ok(());
        }
        let mut configs = self.configs.iter();
        let config = configs
            .find(|config| config.channel_id().as_str() == file.channel)
            .map(Arc::as_ref);
        let before = file.orderers.clone();
        file.orderers = self.orderers(&file, config);
        if let Some(config) = config.filter(|_| file.orderers.is_empty()) {
            // The files of one directory belong to channels with different members.
            let cas = path.with_file_name(format!("orderers-{}.crt", config.channel_id()));
            use_endpoints(&mut file, cas, config)?;
        }
        if file.orderers != before && !file.orderers.is_empty() {
            forget_dropped_nodes(path, &file.orderers)?;
            files::replace(path, file.to_json(path)?.as_bytes(), PUBLIC_MODE)?;
            output::step(format_args!("refreshed {}", path.display()))?;
        }
        for config in &self.configs {
            save_config(&file.for_channel(config.channel_id().as_str())).await;
        }
        Ok(())
    }

    fn orderers(&self, file: &ConnectionFile, config: Option<&Bundle>) -> Vec<OrdererAddresses> {
        let consenters: Vec<_> = config.map_or_default(entries).iter().map(address).collect();
        let mut orderers = file.orderers.clone();
        orderers.retain(|node| !includes(&self.gone, &node.address));
        let has_admins = file.orderers.iter().any(|node| node.admin.is_some());
        for node in &self.own {
            if includes(&consenters, &node.address) && !lists(file, &node.address) {
                orderers.push(OrdererAddresses {
                    address: node.address.clone(),
                    admin: node.admin.clone().filter(|_| has_admins),
                    operations: node.operations.clone().filter(|_| has_admins),
                });
            }
        }
        orderers
    }
}

/// A client whose listed nodes are down finds the others in its saved config. A revoked user cannot read the channel,
/// so a failure causes only a warning.
async fn save_config(file: &ConnectionFile) {
    let Some(genesis) = &file.genesis else {
        return;
    };
    let save = async { Ok(sdk_client(file)?.refresh(&mut file.orderers.clone()).await?) };
    if let Err(cause) = in_time("the nodes", Box::pin(save)).await {
        warn(&[format!(
            "the config beside {} is not refreshed: {cause}",
            genesis.display()
        )]);
    }
}

/// Returns the connection files of the further channels and of the users.
fn other_files(root: &Path) -> Result<Vec<PathBuf>, Failure> {
    let mut paths = slots::entries(&Path::new(".").join(root))?;
    paths.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with("connection-") && name.ends_with(".json")
    });
    let users = slots::entries(&root.join("users"))?;
    paths.extend(users.iter().map(|user| connection_file(user)));
    Ok(paths)
}
