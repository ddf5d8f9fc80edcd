//! `ordain channel`

mod accept_archive;
mod arguments;
mod block_to_join;
mod create;
mod fetch;
mod join;
mod prune;
mod remove;
mod update;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Subcommand;
use client::config_update::UpdateEnvelope;
use client::status::{maintenance_warning, missing_members};
use configtx::consensus_metadata::ETCDRAFT;
use configtx::maintenance::stops_clients;
use node_api::participation::{ChannelInfo, Consensus};
use node_api::readiness::Reason;
use protos::ChannelId;
use sdk::participation::AdminError;

use crate::connect::await_response;
use crate::health::has_current_config;
use crate::lookup::channels::{config_on_node, on_node};
use crate::send::listeners::Listeners;
use crate::{Failure, output};
use arguments::{AdminArgs, ChannelArgs};

pub(super) use join::{join_listed, wait_for_listeners};

/// Create channels, and manage a node's channels (like osnadmin).
///
/// Connects to a node's admin listener, like osnadmin: over https with --ca, --client-cert and --client-key, otherwise
/// over plain http. Prints text, or the node's raw response with --json. If the node rejects the request, the exit
/// status is 1 regardless of the HTTP status.
///
/// The osnadmin flags --channelID, --config-block, -o and --ca-file are also accepted. There are three differences: -c
/// specifies the connection file, -o specifies the output file for fetch, and remove asks for confirmation unless --yes
/// is passed.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain channel create payments
  ordain channel list -c ordain-quickstart/connection.json
  ordain channel info mychannel -c ordain-quickstart/connection.json --json
  ordain channel join --block mychannel.block --admin localhost:7053 \\
      --ca ca.crt --client-cert admin.crt --client-key admin.key")]
pub(super) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Create(create::Args),
    Join(join::Args),
    /// List the channels of a node: name, relation, status, height.
    ///
    /// With --json, prints the node's raw list, which contains only the names of the application channels.
    #[command(
        mut_arg("admin", as_osnadmin),
        after_long_help = "Examples:
  ordain channel list --admin localhost:7053
  ordain channel list -c connection.json --json | jq -r .channels[].name"
    )]
    List {
        /// Show only this channel, as ordain channel info does.
        #[arg(long, alias = "channelID", value_name = "NAME")]
        #[arg(value_parser = |text: &str| ChannelId::parse(text))]
        channel: Option<ChannelId>,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Show one node's state in a channel (all nodes: ordain status).
    ///
    /// Shows the node's role, status and height, the leader and the active members, any problems, and the range of
    /// pruned and archived blocks. The channel defaults to the one in the connection file.
    #[command(
        mut_arg("admin", as_osnadmin),
        after_long_help = "Example:
  ordain channel info mychannel --admin localhost:7053"
    )]
    Info {
        #[command(flatten)]
        channel: ChannelArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    Remove(remove::Args),
    Prune(prune::Args),
    AcceptArchive(accept_archive::Args),
    Fetch(fetch::Args),
    /// Submit a signed update without waiting (prefer config submit).
    ///
    /// Before submitting, the command checks that the file is an update for CHANNEL and that the node has that channel,
    /// and checks the resulting config as ordain config submit does. As with osnadmin, the node responds before the
    /// update is committed. The command waits only if the update adds a consenter that is in the connection file and
    /// has joined the channel: it then fails unless that node votes within a minute.
    #[command(
        mut_arg("admin", as_osnadmin),
        after_long_help = "Example:
  ordain channel update mychannel --envelope update.envelope \\
      --admin localhost:7053"
    )]
    Update {
        #[command(flatten)]
        channel: ChannelArgs,
        /// File with the signed, serialized envelope of a config update.
        #[arg(short, long, value_name = "FILE", visible_alias = "config-update-envelope")]
        envelope: PathBuf,
        #[command(flatten)]
        preflight: crate::config::Preflight,
        #[command(flatten, next_help_heading = "Approval")]
        copies: crate::copies::CopyArgs,
        #[command(flatten)]
        restarts: crate::config::Restarts,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

/// Adds osnadmin's short flag for the address. Used for commands that have no output file.
fn as_osnadmin(admin: clap::Arg) -> clap::Arg {
    admin.short_alias('o')
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self.action {
            Action::Create(args) => Box::pin(args.run()).await,
            Action::Join(args) => args.run().await,
            Action::List { channel: None, admin } => list(admin).await,
            Action::List {
                channel: Some(channel),
                admin,
            } => info(&channel, admin).await,
            Action::Info { channel, admin } => info(&channel.id_or_default(&admin)?, admin).await,
            Action::Remove(arguments) => arguments.run().await,
            Action::Prune(arguments) => arguments.run().await,
            Action::AcceptArchive(arguments) => arguments.run().await,
            Action::Fetch(args) => args.run().await,
            Action::Update {
                channel,
                envelope,
                preflight,
                copies,
                restarts,
                admin,
            } => {
                let content = read(&envelope)?;
                let parsed = || {
                    Some(
                        UpdateEnvelope::from_bytes(content.clone())
                            .ok()?
                            .channel()
                            .clone(),
                    )
                };
                let channel = admin.channel(channel.given().or_else(parsed))?;
                let json = admin.json;
                let envelope = update::check(content, &channel, &envelope)?;
                let file = admin.file()?;
                let (first, others) = admin.any_with(&channel, ChannelInfo::is_ordering).await?;
                let listeners = Listeners {
                    first,
                    others,
                    file,
                    channel,
                    envelope,
                };
                update::submit(&listeners, preflight, restarts, &copies, json).await
            }
        }
    }
}

async fn info(channel: &ChannelId, admin: AdminArgs) -> Result<(), Failure> {
    let json = admin.json;
    let (client, _) = admin.any_with(channel, |_| true).await?;
    let info = await_response(&client, client.info(channel)).await?;
    let maintenance = has_current_config(&info)
        && config_on_node(&client, channel)
            .await
            .is_ok_and(|config| stops_clients(config.orderer()));
    if json {
        let maintenance = maintenance.then_some(true);
        return output::json(&InfoJson {
            info,
            maintenance,
            node: None,
        });
    }
    print_info(&info, false)?;
    if maintenance {
        output::line(format!("  {}", maintenance_warning().message))?;
    }
    Ok(())
}

/// A node's report, with the facts that a command adds.
#[derive(serde::Serialize)]
struct InfoJson<'a> {
    #[serde(flatten)]
    info: ChannelInfo,
    #[serde(skip_serializing_if = "Option::is_none")]
    maintenance: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<&'a str>,
}

fn read(path: &Path) -> Result<Bytes, Failure> {
    Ok(crate::files::read(path)?.into())
}

async fn list(admin: AdminArgs) -> Result<(), Failure> {
    let json = admin.json;
    let client = admin.any().await?;
    if json {
        let found = await_response(&client, client.list()).await?;
        let mut list = serde_json::json!({"channels": found.channels});
        if let Some(system) = found.system_channel {
            list["systemChannel"] = serde_json::to_value(system)?;
        }
        return output::json(&list);
    }
    let channels = on_node(&client).await?;
    for channel in &channels {
        match client.info(channel).await {
            Ok(info) => print_info(&info, false)?,
            // The channel was removed after it was listed.
            Err(AdminError::Refused { status: 404, .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    if channels.is_empty() {
        cli::note!(
            "the node has no channels. If it has lost its data, follow docs/operating/recover.md#a-lost-disk; if it is \
             new, join a channel with ordain channel join"
        );
    }
    Ok(())
}

/// Prints one line and any problems, or one line of JSON.
fn print_info(info: &ChannelInfo, json: bool) -> Result<(), Failure> {
    if json {
        return output::json(info);
    }
    let ChannelInfo {
        name,
        consensus_relation: relation,
        status,
        height,
        consensus,
        reason,
        ..
    } = info;
    output::line(format!("{name:<24} {relation:<10} {status:<10} height {height}"))?;
    let cluster = consensus.as_ref().map(describe);
    let problem = consensus
        .as_ref()
        .and_then(|consensus| consensus.trouble.as_ref());
    let missing =
        [Reason::for_incompatible_members, missing_members].map(|find| consensus.as_ref().and_then(find));
    let missing = missing.iter().flatten().map(|missing| &missing.message);
    let retention = info.retention.clone().map_or_default(prune::describe);
    let details = cluster.iter().chain(missing).chain(problem).chain(reason);
    details
        .chain(&retention)
        .try_for_each(|what| output::line(format!("  {what}")))
}

fn describe(consensus: &Consensus) -> String {
    let Consensus {
        kind,
        id,
        leader,
        term,
        members,
        active,
        ..
    } = consensus;
    let kind = if kind == ETCDRAFT { "raft" } else { kind };
    let leads = match leader {
        0 => "no leader yet".to_owned(),
        leader if leader == id => format!("leads in {} {term}", consensus.term_name()),
        leader => format!(
            "{} leads in {} {term}",
            consensus.name(*leader),
            consensus.term_name()
        ),
    };
    let numbers = |ids: &[u64]| ids.iter().map(u64::to_string).collect::<Vec<_>>().join(" ");
    // The manual shows `this is 4 of` and `active: 1 2 3`.
    let mut text = format!(
        "{kind} member {id} (this is {id} of {}), {leads}",
        numbers(members)
    );
    // Writing to a `String` cannot fail.
    if !active.is_empty() {
        let _ = write!(text, "; active: {}", numbers(active));
    }
    if consensus.is_bft() {
        let _ = write!(text, "; {} of {} are needed", consensus.quorum(), members.len());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_is_shown_by_address_and_members_by_id() {
        let text = r#"{"type":"etcdraft","id":1,"leader":2,"term":7,"members":[1,2,4],"active":[1,2],"addresses":["a:1","b:2","c:4"]}"#;
        let mut consensus: Consensus = serde_json::from_str(text).unwrap();
        assert_eq!(
            describe(&consensus),
            "raft member 1 (this is 1 of 1 2 4), b:2 (member 2) leads in term 7; active: 1 2"
        );
        consensus.leader = 1;
        assert!(describe(&consensus).contains("), leads in term 7; active: 1 2"));
    }

    #[test]
    fn bft_summary_shows_view_and_quorum() {
        let text =
            r#"{"type":"BFT","id":1,"leader":2,"term":7,"members":[1,2,3,4],"active":[],"addresses":[]}"#;
        assert_eq!(
            describe(&serde_json::from_str(text).unwrap()),
            "BFT member 1 (this is 1 of 1 2 3 4), member 2 leads in view 7; 3 of 4 are needed"
        );
    }
}
