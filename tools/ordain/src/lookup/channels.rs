//! Finds the channels of the operator's nodes and an organisation's MSPs in them, including the system channel and its
//! consortiums. Commands that act on "all channels" must use these functions.

use std::collections::BTreeSet;
use std::time::Duration;

use client::ConnectionFile;
use client::participation::{AdminClient, BlockChoice};
use configtx::Bundle;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use prost::Message as _;
use protos::ChannelId;
use protos::wire::msp::{FabricMspConfig, MspConfig};
use tokio::time::timeout;

use super::LOOKUP_TIMEOUT;
use super::session::{self, Login};
use crate::config_block::{config_in_block, msp_value};
use crate::connect::await_response;
use crate::organisation::saved_channels;
use crate::{Failure, admin_tls, output};

/// How long a node may delay a command for the sake of a warning.
const WARNING_TIMEOUT: Duration = Duration::from_secs(5);

/// The system channel according to the admin listeners.
pub(crate) enum SystemChannel {
    Named(ChannelId),
    Absent,
    /// No admin listener responds.
    Unknown,
}

impl SystemChannel {
    /// One node with a system channel decides, because a node may have been started without it by mistake.
    pub(crate) async fn find(file: &ConnectionFile) -> Self {
        let admins = admin_tls::listeners(file).await.unwrap_or_default();
        let mut responses: FuturesUnordered<_> = admins
            .iter()
            .map(|(_, admin)| timeout(LOOKUP_TIMEOUT, admin.system_channel()))
            .collect();
        let mut found = Self::Unknown;
        while let Some(response) = responses.next().await {
            match response {
                Ok(Ok(Some(entry))) => {
                    return ChannelId::parse(&entry.name).map_or(Self::Unknown, Self::Named);
                }
                Ok(Ok(None)) => found = Self::Absent,
                _ => {}
            }
        }
        found
    }
}

/// Like [`admin_tls::listeners`], but accepts a file without any.
pub(crate) async fn listeners(file: &ConnectionFile) -> Result<Vec<(String, AdminClient)>, Failure> {
    if file.orderers.iter().all(|node| node.admin.is_none()) {
        return Ok(Vec::new());
    }
    admin_tls::listeners(file).await
}

/// Lists all channels of one node.
pub(crate) async fn on_node(admin: &AdminClient) -> Result<Vec<ChannelId>, Failure> {
    let entries = await_response(admin, admin.all_channels()).await?;
    let names = entries.iter().map(|entry| Ok(ChannelId::parse(&entry.name)?));
    names.collect()
}

/// Returns the current config on one of the operator's nodes. Fails with older Fabric orderers, which do not serve blocks
/// on their admin listeners.
pub(crate) async fn config_on_node(admin: &AdminClient, channel: &ChannelId) -> Result<Bundle, Failure> {
    config_in_block(&admin.block(channel, BlockChoice::Config).await?)
}

/// Returns the connection file's channel and its nodes' channels. Fails if a node does not respond.
pub(crate) async fn on_nodes(file: &ConnectionFile) -> Result<BTreeSet<ChannelId>, Failure> {
    let mut channels = BTreeSet::from([file.channel_id()?]);
    for (_, admin) in listeners(file).await? {
        channels.extend(on_node(&admin).await?);
    }
    Ok(channels)
}

/// Returns the current config of each channel that has the MSP `msp_id`; at least one. Fails if a channel cannot be
/// read. If `named` (`--channels`) is not empty, it selects the application channels.
pub(crate) async fn with_member(
    login: &Login,
    msp_id: &str,
    named: &[ChannelId],
) -> Result<Vec<Bundle>, Failure> {
    let advise = |failure: Failure| failure.append("; --channels selects the channels");
    let mut channels: BTreeSet<_> = named.iter().cloned().collect();
    let mut may_miss_system = false;
    if named.is_empty() {
        channels = on_nodes(&login.file).await.map_err(advise)?;
    } else {
        match SystemChannel::find(&login.file).await {
            // New channels copy their MSPs from it.
            SystemChannel::Named(system) => channels.extend([system]),
            SystemChannel::Absent => {}
            SystemChannel::Unknown => may_miss_system = true,
        }
    }
    let mut configs = Vec::new();
    for channel in &channels {
        configs.push(session::open_to_edit(login, channel).await.map_err(advise)?.1);
    }
    if named.is_empty() && listeners(&login.file).await?.is_empty() {
        configs.iter().try_for_each(accept_as_only_channel)?;
    }
    let has_consortium = |config: &Bundle| !config.channel().consortium.is_empty();
    if may_miss_system && configs.iter().any(has_consortium) && !configs.iter().any(Bundle::has_consortiums) {
        output::warn(&[format!(
            "--channels names no system channel. If the network has one, its administrators must update {msp_id} \
             there with ordain config set-org-msp, because new channels copy their MSPs from it"
        )]);
    }
    configs.retain(|config| config.msps().contains(msp_id));
    if configs.is_empty() {
        return Err(Failure::new(format!("no channel has a member {msp_id}")).hint("check the MSP id"));
    }
    Ok(configs)
}

/// The result of [`reachable_with_member`].
#[derive(Default)]
pub(crate) struct Reachable {
    pub(crate) configs: Vec<Bundle>,
    /// The reasons why channels may be missing.
    pub(crate) gaps: Vec<String>,
}

/// Like [`with_member`], but skips the nodes and channels that fail.
pub(crate) async fn reachable_with_member(login: &Login, msp_id: &str, named: &[ChannelId]) -> Reachable {
    let mut found = Reachable::default();
    let mut channels: BTreeSet<_> = named.iter().cloned().collect();
    if named.is_empty() {
        if let Err(cause) = add_known(&login.file, &mut channels).await {
            found.gaps.push(format!("cannot list all channels: {cause}"));
        }
    } else if let SystemChannel::Named(system) = SystemChannel::find(&login.file).await {
        channels.insert(system);
    }
    for channel in &channels {
        match in_time("its nodes", Box::pin(session::open_to_edit(login, channel))).await {
            Ok((_, config)) => found.configs.push(config),
            Err(cause) => found.gaps.push(format!("channel {channel} is skipped: {cause}")),
        }
    }
    let is_unlisted = named.is_empty() && login.file.orderers.iter().all(|node| node.admin.is_none());
    if is_unlisted && let Some(config) = found.configs.first() {
        let refusal = accept_as_only_channel(config).err();
        found.gaps.extend(refusal.map(|cause| cause.to_string()));
    }
    found.configs.retain(|config| config.msps().contains(msp_id));
    found
}

/// Limits the wait for a response from `source` to [`LOOKUP_TIMEOUT`].
pub(crate) async fn in_time<T>(
    source: &str,
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let response = crate::connect::unless_stalled(LOOKUP_TIMEOUT, request).await;
    response.ok_or_else(|| Failure::new(format!("no response from {source} within {LOOKUP_TIMEOUT:?}")))?
}

/// Adds the channels of all nodes that respond, even if it fails. A member without nodes has only genesis blocks.
async fn add_known(file: &ConnectionFile, channels: &mut BTreeSet<ChannelId>) -> Result<(), Failure> {
    channels.insert(file.channel_id()?);
    let admins = listeners(file).await?;
    let requests = admins
        .iter()
        .map(|(address, admin)| in_time(address, on_node(admin)));
    let responses = join_all(requests).await;
    channels.extend(responses.iter().flatten().flatten().cloned());
    if responses.iter().all(Result::is_err) {
        for saved in saved_channels(file)? {
            channels.insert(saved.channel_id()?);
        }
    }
    responses.into_iter().try_for_each(|response| response.map(drop))
}

/// Without an admin listener, other channels cannot be listed. A consortium indicates that there is a system channel.
fn accept_as_only_channel(config: &Bundle) -> Result<(), Failure> {
    let channel = config.channel_id();
    let cause =
        format!("cannot list channels other than {channel}: the connection file has no admin listener");
    if config.channel().consortium.is_empty() && !config.has_consortiums() {
        output::warn(&[format!("{cause}; name any others with --channels")]);
        return Ok(());
    }
    Err(Failure::new(cause).hint("name all channels with --channels, including the system channel"))
}

/// Returns a warning for a command that changes or removes `msp_id` only in the channel of `file`.
pub(crate) async fn other_memberships(file: &ConnectionFile, msp_id: &str) -> Option<String> {
    let fact = format!("{msp_id} is also a member of");
    unchanged_channels(file, &fact, |config| config.msps().contains(msp_id)).await
}

/// Returns a warning that states `fact` about the matching channels, except the file's channel. Nodes that do not
/// respond are skipped.
pub(crate) async fn unchanged_channels(
    file: &ConnectionFile,
    fact: &str,
    is_match: impl Fn(&Bundle) -> bool,
) -> Option<String> {
    let search = async |admin: &AdminClient| {
        let mut found = on_node(admin).await.unwrap_or_default();
        found.retain(|channel| channel.as_str() != file.channel);
        for channel in std::mem::take(&mut found) {
            if config_on_node(admin, &channel)
                .await
                .is_ok_and(|config| is_match(&config))
            {
                found.push(channel);
            }
        }
        found
    };
    let admins = listeners(file).await.ok()?;
    let searches = admins
        .iter()
        .map(|(_, admin)| timeout(WARNING_TIMEOUT, search(admin)));
    let found = join_all(searches).await;
    let channels: BTreeSet<_> = found.iter().flatten().flatten().map(ChannelId::as_str).collect();
    if channels.is_empty() {
        return None;
    }
    let others = Vec::from_iter(channels).join(", ");
    Some(format!(
        "this changes only {}, but {fact} {others}; select each channel with --channel",
        file.channel
    ))
}

/// Returns the path of each group with the X.509 MSP `msp_id`: as an application, consortium or orderer organisation.
pub(crate) fn msp_groups<'a>(config: &'a Bundle, msp_id: &str) -> Vec<&'a str> {
    let groups = config.msps().orgs().filter(|(_, msp)| msp.name() == msp_id);
    groups.map(|(path, _)| path).collect()
}

/// Returns the name that the edits of [`client::config_edit::msp`] take. They change all [`msp_groups`].
pub(crate) fn group_name<'a>(config: &'a Bundle, msp_id: &str) -> Result<&'a str, Failure> {
    let groups = msp_groups(config, msp_id);
    let name = groups.into_iter().find_map(|path| path.rsplit('/').next());
    name.ok_or_else(|| no_msp(config, msp_id))
}

/// Returns the MSP that all [`msp_groups`] share.
pub(crate) fn msp_settings(config: &Bundle, msp_id: &str) -> Result<FabricMspConfig, Failure> {
    let value = msp_value(config, msp_id).ok_or_else(|| no_msp(config, msp_id))?;
    Ok(FabricMspConfig::decode(MspConfig::decode(value.clone())?.config)?)
}

fn no_msp(config: &Bundle, msp_id: &str) -> Failure {
    Failure::new(format!(
        "{msp_id} has no X.509 MSP in channel {}",
        config.channel_id()
    ))
}
