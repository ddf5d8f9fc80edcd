//! Queries the operator's nodes for their channels, and finds an organisation's MSPs in a channel, including the
//! consortiums of a system channel.

use configtx::Bundle;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use prost::Message as _;
use protos::ChannelId;
use protos::wire::msp::{FabricMspConfig, MspConfig};
use sdk::ConnectionFile;
use sdk::connection::Target;
use sdk::participation::{AdminClient, BlockChoice};
use tokio::time::timeout;

use super::LOOKUP_TIMEOUT;
use crate::config_block::{config_in_block, msp_value};
use crate::connect::{await_response, silence};
use crate::{Failure, admin_tls};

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
        let admins = responsive_listeners(file).await;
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

/// Returns the admin listeners that are not known to be silent.
pub(crate) async fn responsive_listeners(file: &ConnectionFile) -> Vec<(String, AdminClient)> {
    let mut admins = listeners(file).await.unwrap_or_default();
    admins.retain(|(_, admin)| !silence::is_silent(admin.url()));
    admins
}

/// Finds the [silent](silence) listeners in `file` and `others`.
pub(crate) async fn detect_silence(file: &ConnectionFile, mut others: Vec<Target>) {
    others.extend(file.targets().unwrap_or_default());
    let admins = responsive_listeners(file).await.into_iter();
    Box::pin(silence::detect(others, admins.map(|(_, admin)| admin).collect())).await;
}

/// Limits the wait for a response from `source` to [`LOOKUP_TIMEOUT`].
pub(crate) async fn in_time<T>(
    source: &str,
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let response = crate::connect::unless_stalled(LOOKUP_TIMEOUT, request).await;
    response.ok_or_else(|| Failure::new(format!("no response from {source} within {LOOKUP_TIMEOUT:?}")))?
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

/// An organisation's name in a config may differ from its MSP id.
pub(crate) fn msp_id(config: &Bundle, name: &str) -> String {
    let mut organisations = config.msps().orgs();
    let named = organisations.find(|(path, _)| path.rsplit('/').next() == Some(name));
    match named {
        // Another organisation must not be able to capture an MSP id with the name of its group.
        Some((_, msp)) if !config.msps().contains(name) => msp.name().to_owned(),
        _ => name.to_owned(),
    }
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
