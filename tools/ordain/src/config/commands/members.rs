//! `ordain config add-member` and `remove-member`

use std::path::PathBuf;
use std::sync::Arc;

use client::config_edit::organisation::Part;
use client::genesis::Member;
use configtx::validator::consenters::entries;
use configtx::{Bundle, keys};
use protos::ChannelId;
use protos::wire::common::Consenter;

use crate::config::plan::nodes::{application_name, is_read_only, orderer_org};
use crate::config::plan::planner::{self, Context};
use crate::config::plan::sequence::Draft;
use crate::config::plan::updates;
use crate::config::task::ChangeArgs;
use crate::config_block::{config_in_block, msp_value, read_block};
use crate::connect::{ConnectionArgs, includes};
use crate::consenters::only_in;
use crate::lookup::channels::SystemChannel;
use crate::lookup::history::recent_configs;
use crate::lookup::member_channels::{other_configs, other_memberships};
use crate::lookup::session::{Login, Session, open_to_edit};
use crate::organisation::read_member;
use crate::shares::owners;
use crate::warnings::warn;
use crate::{Failure, output};

/// Admit an organisation together with its nodes.
///
/// The plan adds the organisation, and then one consenter after another. A current member submits it first. The new
/// member then joins its nodes and submits the same file, which adds each node once it has caught up.
///
/// The command reads the member file from ordain network init-member, and changes one channel. If you have only an MSP
/// directory, use ordain config add-org.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain config add-member Org4MSP.json --output admit.plan
  ordain config sign admit.plan  # in the other organisations
  ordain config submit admit.plan")]
pub(crate) struct Add {
    /// The organisation's public file, as written by ordain network init-member.
    file: PathBuf,
    /// Let the organisation read the channel, but not write to it. It must have no nodes.
    #[arg(long)]
    read_only: bool,
    #[command(flatten)]
    how: ChangeArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Add {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let member = read_member(&self.file)?;
        self.how.require_confirmation()?;
        let login = Login::resolve(self.connection)?;
        if let SystemChannel::Named(system) = SystemChannel::find(&login.file).await {
            check_beside_system_channel(&member, &system)?;
        }
        let (session, config) = open_to_edit(&login, &login.file.channel_id()?).await?;
        let is_resumed = config.msps().contains(&member.msp_id);
        let mut elsewhere = Vec::new();
        if !member.nodes.is_empty() {
            let others = Box::pin(other_configs(&login.file, &[config.channel_id().clone()])).await;
            elsewhere.extend(others.iter().flat_map(entries));
        }
        let mut draft = Draft::new(config);
        add(&mut draft, &member, self.read_only, &elsewhere)?;
        if is_resumed && !draft.is_empty() {
            Box::pin(check_only_grown(&session, &member.msp_id)).await?;
        }
        output::summary(&updates::propose(vec![draft], &login, &self.how).await?.json())
    }
}

/// An admission only adds consenters and endpoints. After any other change of them, its member file is outdated.
async fn check_only_grown(session: &Session, msp_id: &str) -> Result<(), Failure> {
    let configs = recent_configs(session, |config| !config.msps().contains(msp_id)).await?;
    let endpoints = |config| orderer_org(config, msp_id).map_or(&[][..], |org| &org.endpoints[..]);
    let has_shrunk = std::iter::zip(&configs, configs.iter().skip(1)).any(|(new, old)| {
        let is_own = |entry: &Consenter| owners(old, entry).contains(msp_id);
        only_in(old, new).iter().any(is_own)
            || endpoints(old).iter().any(|one| !includes(endpoints(new), one))
    });
    if has_shrunk {
        return Err(Failure::new(format!(
            "{msp_id} is a member, and has changed its nodes since its admission"
        ))
        .hint("to change a member's nodes, use ordain config update-member"));
    }
    Ok(())
}

/// The plan would join the member's nodes without the system channel, and does not change the consortium.
fn check_beside_system_channel(member: &Member, system: &ChannelId) -> Result<(), Failure> {
    let name = &member.msp_id;
    if !member.nodes.is_empty() {
        return Err(Failure::new(format!(
            "cannot admit {name} with its nodes: the network has a system channel, which the nodes also need"
        ))
        .hint(
            "add the organisation to each channel with ordain config add-org, and then follow \
             docs/operating/system-channel.md#add-a-node",
        ));
    }
    output::warn(&[format!(
        "this does not add {name} to a consortium, so ordain channel create cannot copy this channel until you \
         run: ordain config add-org consortium {name} --org-msp DIR --channel {system}"
    )]);
    Ok(())
}

/// Remove an organisation together with its consenters.
///
/// The first step removes the organisation, so that it cannot obstruct the plan. On Raft, each further consenter takes
/// another step. With the default policies the plan needs a majority of the current members, which need not include the
/// organisation itself.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain config remove-member Org4MSP --output remove.plan
  ordain config sign remove.plan  # in the other organisations
  ordain config submit remove.plan")]
pub(crate) struct Remove {
    /// MSP id of the organisation.
    #[arg(value_name = "MSPID")]
    organisation: String,
    #[command(flatten)]
    how: ChangeArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Remove {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.how.require_confirmation()?;
        let login = Login::resolve(self.connection)?;
        let read_config = |path| config_in_block(&read_block(path).ok()?).ok().map(Arc::new);
        let genesis = login.file.genesis.as_deref().and_then(read_config);
        let mut draft = Draft::new(open_to_edit(&login, &login.file.channel_id()?).await?.1);
        let context = Context {
            history: genesis.as_slice(),
            ..Context::default()
        };
        planner::plan(&mut draft, &self.organisation, None, &context)?;
        let warning = other_memberships(&login.file, &self.organisation).await;
        output::warn(warning.as_slice());
        output::summary(&updates::propose(vec![draft], &login, &self.how).await?.json())
    }
}

/// Omits the steps that an earlier plan has applied.
fn add(draft: &mut Draft, member: &Member, read_only: bool, elsewhere: &[Consenter]) -> Result<(), Failure> {
    let name = &member.msp_id;
    if read_only && !member.nodes.is_empty() {
        return Err(
            Failure::new(format!("{name} has nodes, which must be able to write"))
                .hint("omit --read-only, or have it run ordain network init-member with --nodes 0"),
        );
    }
    if draft.latest().msps().contains(name) && !is_admitted(draft.latest(), member, read_only)? {
        let conflict = member.check_distinct(draft.latest());
        conflict.map_err(|error| {
            Failure::new(error).hint("to change a member's nodes, use ordain config update-member")
        })?;
    }
    let context = Context {
        read_only,
        elsewhere,
        ..Context::default()
    };
    warn(&planner::plan(draft, name, Some(member), &context)?);
    if read_only {
        output::warn(veto_warning(draft.latest()).as_slice());
    }
    Ok(())
}

/// A `MAJORITY` policy counts every organisation, even one that has no policies.
fn veto_warning(config: &Bundle) -> Option<String> {
    let members = &config.application()?.organizations;
    let readers = members
        .values()
        .filter(|org| is_read_only(config, &org.msp_id))
        .count();
    let others_have_majority = 2 * readers < members.len();
    if others_have_majority {
        return None;
    }
    Some(format!(
        "{readers} of {} application organisations are read-only, so they can block changes of membership, \
         including their own removal; to prevent that, first name the other members in \
         /Channel/Application/Admins with ordain config set-policy",
        members.len()
    ))
}

fn is_admitted(config: &Bundle, member: &Member, read_only: bool) -> Result<bool, Failure> {
    let (name, group) = (&member.msp_id, member.group(Part::Application)?);
    Ok(application_name(config, name).is_some()
        && msp_value(config, name) == group.values.get(keys::MSP).map(|msp| &msp.value)
        && is_read_only(config, name) == read_only)
}
