//! Finds all channels of a member. Every command that acts on "all channels" uses this module.
//!
//! The candidates are the connection file's channel, the channels of the operator's nodes, and the saved genesis blocks.
//! Only the blocks show the channels in which the member has no node, but a block may outlast the membership.

use std::collections::BTreeMap;
use std::time::Duration;

use client::status::is_in_maintenance;
use configtx::Bundle;
use futures::future::join_all;
use protos::ChannelId;
use sdk::ConnectionFile;
use sdk::blocks::{BlockSource, ReadError};
use sdk::connection::Target;
use sdk::connection_file::IdentityFiles;
use sdk::deliver::{DeliverError, DeliverService};
use sdk::participation::AdminClient;
use sdk::tls::ClientTls;
use tokio::time::{Instant, timeout_at};

use super::administrators::associated;
use super::channels::{SystemChannel, config_on_node, detect_silence, in_time, listeners, on_node};
use super::session::{self, Login};
use crate::connect::silence::is_silent;
use crate::connect::{is_own_node, sdk_client, tls_for};
use crate::organisation::saved_channels;
use crate::{Failure, output};

/// How long the configs of other channels may delay a command for the sake of a warning.
const WARNING_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
struct Candidates {
    /// Each channel, with the operator's nodes that have reported it.
    channels: BTreeMap<ChannelId, Vec<AdminClient>>,
    /// The reasons why further channels may exist.
    unlisted: Vec<Failure>,
}

impl Candidates {
    async fn all(file: &ConnectionFile) -> Self {
        let mut found = Self::default();
        let results = [found.add_saved(file), found.add_running(file).await];
        found.unlisted.extend(results.into_iter().filter_map(Result::err));
        found
    }

    fn add_saved(&mut self, file: &ConnectionFile) -> Result<(), Failure> {
        self.channels.entry(file.channel_id()?).or_default();
        for saved in saved_channels(file)? {
            self.channels.entry(saved.channel_id()?).or_default();
        }
        Ok(())
    }

    async fn add_running(&mut self, file: &ConnectionFile) -> Result<(), Failure> {
        let admins = listeners(file).await?;
        let requests = admins.iter().map(async |(node, admin)| {
            if is_silent(admin.url()) {
                return Err(Failure::new(format!("no response from {}", admin.url())));
            }
            in_time(node, on_node(admin)).await
        });
        for ((_, admin), response) in admins.iter().zip(join_all(requests).await) {
            for channel in response.iter().flatten() {
                self.channels
                    .entry(channel.clone())
                    .or_default()
                    .push(admin.clone());
            }
            self.unlisted.extend(response.err());
        }
        Ok(())
    }
}

/// A channel that may have the member, but cannot be read.
pub(crate) struct Unread {
    pub(crate) channel: ChannelId,
    pub(crate) cause: Failure,
    /// Whether only a genesis block names it, although all of the operator's nodes have listed their channels.
    pub(crate) is_only_saved: bool,
}

#[derive(Default)]
pub(crate) struct MemberChannels {
    /// The current config of each channel that has the member.
    pub(crate) configs: Vec<Bundle>,
    pub(crate) unread: Vec<Unread>,
    /// The reasons why further channels may exist.
    pub(crate) unlisted: Vec<Failure>,
}

impl MemberChannels {
    /// Finds and prints the channels. If `named` (`--channels`) is not empty, it selects the application channels.
    pub(crate) async fn find(login: &Login, msp_id: &str, named: &[ChannelId]) -> Self {
        detect_silence(&login.file, Vec::new()).await;
        let mut found = if named.is_empty() {
            Box::pin(Self::all(login, msp_id)).await
        } else {
            Box::pin(Self::selected(login, msp_id, named)).await
        };
        found.configs.retain(|config| config.msps().contains(msp_id));
        let list: Vec<_> = found
            .configs
            .iter()
            .map(|config| config.channel_id().as_str())
            .collect();
        if !list.is_empty() {
            cli::note!("channels of {msp_id}: {}", list.join(", "));
        }
        found
    }

    async fn all(login: &Login, msp_id: &str) -> Self {
        let Candidates { channels, unlisted } = Candidates::all(&login.file).await;
        let mut found = Self {
            unlisted,
            ..Self::default()
        };
        for (channel, nodes) in channels {
            let Err(mut cause) = found.read(login, &channel).await else {
                continue;
            };
            let file = login.file.for_channel(channel.as_str());
            if Box::pin(has_left(&file, msp_id, &nodes)).await == Some(true) {
                cli::note!("skipping channel {channel}: its nodes do not serve it to {msp_id}");
                continue;
            }
            let saved = file
                .genesis
                .filter(|_| nodes.is_empty() && file.channel != login.file.channel);
            if let Some(block) = &saved {
                cause = cause.append(&format!(
                    "; if it is deleted or {msp_id} has left it, move {} away",
                    block.display()
                ));
            }
            let is_only_saved = saved.is_some() && found.unlisted.is_empty();
            found.unread.push(Unread {
                channel,
                cause,
                is_only_saved,
            });
        }
        if login.file.orderers.iter().all(|node| node.admin.is_none()) {
            found.report_missing_listener();
        }
        found
    }

    async fn selected(login: &Login, msp_id: &str, named: &[ChannelId]) -> Self {
        let system = SystemChannel::find(&login.file).await;
        let mut channels = named.to_vec();
        // The system channel is always included, because new channels copy their MSPs from it.
        if let SystemChannel::Named(system) = &system {
            channels.push(system.clone());
        }
        channels.sort();
        channels.dedup();
        let mut found = Self::default();
        for channel in channels {
            if let Err(cause) = found.read(login, &channel).await {
                found.unread.push(Unread {
                    channel,
                    cause,
                    is_only_saved: false,
                });
            }
        }
        if matches!(system, SystemChannel::Unknown) && found.has_consortium() && !found.has_system_channel() {
            output::warn(&[format!(
                "--channels names no system channel. If the network has one, its administrators must update {msp_id} \
                 there with ordain config set-org-msp, because new channels copy their MSPs from it"
            )]);
        }
        found
    }

    async fn read(&mut self, login: &Login, channel: &ChannelId) -> Result<(), Failure> {
        let nodes = format!("the nodes of channel {channel}");
        let (_, config) = in_time(&nodes, Box::pin(session::open_to_edit(login, channel))).await?;
        self.configs.push(config);
        Ok(())
    }

    /// Whether a config names a consortium, which indicates that the network has a system channel.
    fn has_consortium(&self) -> bool {
        self.configs
            .iter()
            .any(|config| !config.channel().consortium.is_empty())
    }

    fn has_system_channel(&self) -> bool {
        self.configs.iter().any(Bundle::has_consortiums)
    }

    fn report_missing_listener(&mut self) {
        let cause = "the connection file has no admin listener, so only channels with a saved genesis block are found";
        if self.has_consortium() || self.has_system_channel() {
            let hint = "name all channels with --channels, including the system channel";
            self.unlisted.push(Failure::new(cause).hint(hint));
        } else {
            output::warn(&[format!("{cause}; name any others with --channels")]);
        }
    }

    /// Returns at least one config. Fails if a channel may be missing.
    pub(crate) fn require_all(self, msp_id: &str) -> Result<Vec<Bundle>, Failure> {
        let unread = self.unread.into_iter().map(|one| one.cause);
        if let Some(cause) = unread.chain(self.unlisted).next() {
            return Err(cause.and_hint("--channels selects the channels"));
        }
        if self.configs.is_empty() {
            return Err(Failure::new(format!("no channel has a member {msp_id}"))
                .hint("check the MSP id and the identity"));
        }
        Ok(self.configs)
    }

    /// Like [`require_all`](Self::require_all), for a change of the member's nodes, one of which may be dead.
    pub(crate) fn require_those_with_nodes(mut self, msp_id: &str) -> Result<Vec<Bundle>, Failure> {
        for cause in self.unlisted.drain(..) {
            output::warn(&[format!(
                "{cause}; if a channel is missing, name all channels with --channels"
            )]);
        }
        for one in self.unread.extract_if(.., |one| one.is_only_saved) {
            output::warn(&[format!("channel {} is skipped: {}", one.channel, one.cause)]);
        }
        self.require_all(msp_id)
    }
}

/// An endpoint's response to a member's request for a block.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Response {
    Served,
    /// The node denies the access outside maintenance mode.
    Refused,
    /// The response proves nothing. A node that lacks the channel counts here, because others may still run it.
    Unknown,
}

/// Whether most endpoints refuse the member and none serves it. A majority is required so that a single node cannot
/// keep a revocation out of its channel.
fn shows_departure(responses: &[Response]) -> bool {
    let refusals = responses.iter().filter(|one| **one == Response::Refused);
    !responses.contains(&Response::Served) && 2 * refusals.count() > responses.len()
}

/// Whether `config` accepts `identity`. A refusal shows a removal only in that case, because the channel may never have
/// received a new CA.
fn accepts(config: &Bundle, identity: &IdentityFiles) -> bool {
    identity.load().is_ok_and(|own| {
        config
            .identify(own.serialized())
            .is_ok_and(|known| known.validate().is_ok())
    })
}

/// Whether the member has been removed from the channel. Starts from the config on the operator's `nodes`, or else the
/// saved one. Both may predate the removal, so their endpoints are asked too.
async fn has_left(file: &ConnectionFile, msp_id: &str, nodes: &[AdminClient]) -> Option<bool> {
    let config = match newest_on_nodes(&file.channel_id().ok()?, nodes).await {
        Some(config) if !config.msps().contains(msp_id) => return Some(true),
        Some(config) => config.into(),
        None => sdk_client(file).ok()?.starting_config()?,
    };
    is_refused(file, msp_id, &config).await
}

/// Whether the endpoints in `config` refuse the member. Asks as its administrator if possible, because a user may be
/// revoked.
async fn is_refused(file: &ConnectionFile, msp_id: &str, config: &Bundle) -> Option<bool> {
    let mut identities = associated(file, None).into_iter().chain([file.identity.clone()]);
    let identity = identities.find(|one| one.msp_id == msp_id && accepts(config, one))?;
    let signer = ConnectionFile {
        identity,
        ..file.clone()
    }
    .signer()
    .ok()?;
    let tls = tls_for(file, config).ok()?.map(ClientTls::without_server_name);
    let endpoints = config.roster().endpoints(&[]).into_iter();
    let mut targets: Vec<_> = endpoints
        .map(|one| Target {
            address: one.address.into(),
            tls: tls.clone(),
        })
        .collect();
    // Query only the other members, because a removed member's nodes no longer serve the channel.
    targets.retain(|target| !is_own_node(file, &target.address.to_string()));
    if targets.is_empty() {
        return None;
    }
    let source = BlockSource::new(&targets, signer.clone(), DeliverService::Orderer);
    let requests = source.nodes_from(0).map(async |node| {
        if is_silent(&source.address(node).to_string()) {
            return Response::Unknown;
        }
        match source.tip(node).await {
            Ok(_) => Response::Served,
            Err(ReadError::Deliver(DeliverError::Refused { status: 403 }))
                if is_in_maintenance(&source, node, &signer).await == Some(false) =>
            {
                Response::Refused
            }
            Err(_) => Response::Unknown,
        }
    });
    Some(shows_departure(&join_all(requests).await))
}

/// Returns a warning for a command that changes or removes `msp_id` only in the channel of `file`.
pub(crate) async fn other_memberships(file: &ConnectionFile, msp_id: &str) -> Option<String> {
    let fact = format!("{msp_id} is also a member of");
    Box::pin(unchanged_channels(file, &fact, |config| {
        config.msps().contains(msp_id)
    }))
    .await
}

/// Returns a warning that states `fact` about the matching channels, except the file's channel. Skips the channels that
/// cannot be read.
pub(crate) async fn unchanged_channels(
    file: &ConnectionFile,
    fact: &str,
    is_match: impl Fn(&Bundle) -> bool,
) -> Option<String> {
    let mut configs = other_configs(file, &[file.channel_id().ok()?]).await;
    configs.retain(is_match);
    let found: Vec<_> = configs
        .iter()
        .map(|config| config.channel_id().as_str())
        .collect();
    (!found.is_empty()).then(|| {
        format!(
            "this changes only {}, but {fact} {}; select each channel with --channel",
            file.channel,
            found.join(", ")
        )
    })
}

/// Returns the configs of the channels besides `known` that can be read quickly. No update may be based on them.
pub(crate) async fn other_configs(file: &ConnectionFile, known: &[ChannelId]) -> Vec<Bundle> {
    detect_silence(file, Vec::new()).await;
    let mut channels = Vec::from_iter(Candidates::all(file).await.channels);
    channels.retain(|(channel, _)| !known.contains(channel));
    channels.sort_by_key(|(_, nodes)| nodes.is_empty());
    let (deadline, mut found) = (Instant::now() + WARNING_TIMEOUT, Vec::new());
    for (channel, nodes) in &channels {
        let config = timeout_at(deadline, Box::pin(any_config(file, channel, nodes))).await;
        found.extend(config.ok().flatten());
    }
    found
}

async fn newest_on_nodes(channel: &ChannelId, nodes: &[AdminClient]) -> Option<Bundle> {
    let requests = nodes
        .iter()
        .map(|admin| in_time("the node", config_on_node(admin, channel)));
    join_all(requests)
        .await
        .into_iter()
        .flatten()
        .max_by_key(|config| config.sequence().0)
}

async fn any_config(file: &ConnectionFile, channel: &ChannelId, nodes: &[AdminClient]) -> Option<Bundle> {
    for admin in nodes {
        if let Ok(config) = config_on_node(admin, channel).await {
            return Some(config);
        }
    }
    Some(
        session::open(&Login::new(file.clone(), false), channel)
            .await
            .ok()?
            .1,
    )
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::Response::{Refused, Served, Unknown};
    use super::*;

    #[test]
    fn identity_of_an_unknown_ca_cannot_show_a_departure() {
        let parent = tempfile::tempdir().unwrap();
        let files = ["old", "new"].map(|name| {
            let root = parent.path().join(name);
            let words = "ordain network init --nodes o1.test:7050".split(' ');
            crate::run(crate::Cli::parse_from(words.chain(root.to_str())).command).unwrap();
            ConnectionFile::read(&root.join("connection.json")).unwrap()
        });
        let config = sdk_client(&files[0]).unwrap().starting_config().unwrap();
        assert_eq!(files.map(|file| accepts(&config, &file.identity)), [true, false]);
    }

    #[test]
    fn departure_needs_an_undisputed_majority_of_refusals() {
        for (responses, expected) in [
            (&[Refused][..], true),
            (&[Refused, Refused, Unknown], true),
            (&[Refused, Refused, Served], false),
            (&[Refused, Unknown], false),
            (&[], false),
        ] {
            assert_eq!(shows_departure(responses), expected);
        }
    }
}
