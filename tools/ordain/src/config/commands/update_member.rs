//! `ordain config update-member`

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use client::genesis::Member;
use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use protos::ChannelId;
use protos::wire::common::Consenter;
use sdk::connection::Address;
use serde_json::json;

use crate::config::checks::preflight::Access;
use crate::config::checks::votes::may_vote;
use crate::config::plan::connections::{self, Effect};
use crate::config::plan::nodes::{may_own, orderer_org};
use crate::config::plan::planner::{self, Context, Source};
use crate::config::plan::retirement::Retirement;
use crate::config::plan::sequence::Draft;
use crate::config::plan::{listed_nodes, updates};
use crate::config::task::ChangeArgs;
use crate::connect::{ConnectionArgs, includes, is_own_node, own_nodes};
use crate::consenters::{is_same_node, only_in};
use crate::lookup::history::recent_configs;
use crate::lookup::member_channels::{MemberChannels, other_configs};
use crate::lookup::session::{Login, open};
use crate::membership::{Transition, Watch};
use crate::organisation::{Directory, is_directory, read_member};
use crate::shares::owners;
use crate::warnings::warn;
use crate::{Failure, output};

/// Make all channels agree with a member's nodes.
///
/// Compares the organisation's nodes with the consenters and endpoints of its channels, and writes one plan that adds,
/// removes, replaces and moves nodes. The organisation keeps its CAs. Create or move a node with ordain network add-node
/// --only-files, and start it first. A node moves only after add-node --move, or with --add.
///
/// With files from Fabric CA or cryptogen, start a new node, and list it in the connection file with its admin address. The
/// listed nodes report their certificates, and only --remove removes a consenter.
///
/// The plan ends by revoking a node that --remove retires from all channels, or that --add replaces at its address, which
/// cannot be undone. Without the key of a generated CA, the command prints that step instead. To remove a node
/// temporarily, use ordain config remove-consenter.
///
/// The organisation submits the plan itself, which joins its new nodes and refreshes its connection files. If a command
/// is interrupted, run it again.
///
/// A member file may be outdated, so a change that reverses an earlier one needs --remove or --add. If only the keys of a
/// node change, use ordain config rotate.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  # then start the node
  ordain network add-node --address o2.bank.example:7050 --only-files
  ordain config update-member --remove o1.bank.example:7050 --output nodes.plan
  ordain config sign nodes.plan  # in the other organisations
  ordain config submit nodes.plan")]
pub(crate) struct Args {
    /// The organisation's member file [default: the nodes in the working directory, or else in the connection file].
    file: Option<PathBuf>,
    /// Remove this node, even if the file lists it, and revoke it if no channel keeps it. May be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    remove: Vec<Address>,
    /// Add this node of the file, even if it was removed earlier or another machine had its address, or move its
    /// consenter to this address. May be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    add: Vec<Address>,
    /// The channels to change [default: the member's channels; if it has nodes in some of them, only those].
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = |text: &str| ChannelId::parse(text))]
    channels: Vec<ChannelId>,
    #[command(flatten)]
    how: ChangeArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// A channel, with the facts that the planner needs.
struct Channel {
    config: Arc<Bundle>,
    history: Vec<Arc<Bundle>>,
    silent: Vec<Consenter>,
}

impl Args {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        let removed: Vec<_> = self.remove.iter().map(ToString::to_string).collect();
        let added: Vec<_> = self.add.iter().map(ToString::to_string).collect();
        let (source, member) = match &self.file {
            Some(path) => (Source::MemberFile, Some(read_member(path)?)),
            None if is_directory(Path::new("")) => (Source::Directory, Some(own_member(&removed)?)),
            None => (Source::Listeners, None),
        };
        self.how.require_confirmation()?;
        let (path, is_selected) = (self.connection.path().ok(), self.connection.names_channel());
        let mut login = Login::resolve(self.connection)?;
        if is_selected {
            self.channels.push(login.file.channel_id()?);
        }
        if member
            .as_ref()
            .is_none_or(|member| member.msp_id != login.file.identity.msp_id)
        {
            login = login.into_orderer();
        }
        let msp_id = member
            .as_ref()
            .map_or(&login.file.identity.msp_id, |member| &member.msp_id);
        let (configs, without_nodes) = Box::pin(select(&login, msp_id, &self.channels)).await?;
        let member = match member {
            Some(member) => member,
            None => Box::pin(listed_nodes::member(&login.file, &configs, &removed)).await?,
        };
        let mut channels = Vec::new();
        for config in configs.iter().cloned() {
            channels.push(Box::pin(Channel::survey(config, &member, &login, &removed)).await?);
        }
        check_names(&channels, &member, &login, [&self.remove, &self.add])?;
        let directory = Directory::current()
            .ok()
            .filter(|own| own.org.msp_id == member.msp_id && own.nodes().is_ok());
        let moves = directory.as_ref().map(Directory::moves).transpose()?;
        let before: Vec<_> = configs.iter().flat_map(|config| entries(config)).collect();
        let mut unselected = Vec::new();
        if !self.channels.is_empty() {
            let others = Box::pin(other_configs(&login.file, &self.channels)).await;
            unselected.extend(others.iter().flat_map(entries));
        }
        let request = Context {
            elsewhere: &[&before[..], &unselected].concat(),
            is_selection: !self.channels.is_empty(),
            source,
            removed: &self.remove,
            added: &self.add,
            moves: &moves.unwrap_or_default(),
            ..Context::default()
        };
        let mut drafts = plan(&channels, &member, &request)?;
        drafts.extend(without_nodes.into_iter().map(Draft::new));
        let retirement = Retirement {
            member: &member,
            removed: &removed,
            added: &added,
            directory: directory.as_ref(),
            before,
            former: former(&channels),
            unselected,
            is_partial: !(removed.is_empty() && added.is_empty())
                && Box::pin(has_unselected(&login, &member.msp_id, &self.channels)).await,
        };
        let last_steps = Box::pin(retirement.plan(&mut drafts, &login.file)).await?;
        let is_unchanged = drafts.iter().all(Draft::is_empty);
        if (self.how.submits() || is_unchanged) && !self.how.dry_run && !self.how.send.no_wait {
            for (channel, draft) in channels.iter().zip(&drafts) {
                let timeout = self.how.send.wait_max;
                Box::pin(channel.confirm_earlier_run(draft.latest(), &login, &request, timeout)).await?;
            }
        }
        let (mut effect, result) = if is_unchanged {
            cli::note!(
                "nothing to change: the channels agree with the nodes of {}",
                member.msp_id
            );
            let changed = Vec::new();
            (Effect { changed, configs }, json!({"skipped": [], "steps": []}))
        } else {
            let mut summary = Box::pin(updates::propose(drafts, &login, &self.how)).await?;
            (std::mem::take(&mut summary.effect), summary.json())
        };
        if !effect.configs.is_empty() && !self.how.dry_run {
            // An earlier run may have been interrupted after its last step.
            effect.changed.extend(removed);
            effect.changed.extend(moved(&channels));
            Box::pin(connections::refresh(path.as_deref(), &login, effect)).await?;
        }
        for step in last_steps {
            cli::note!("last step: {step}");
        }
        output::summary(&result)
    }
}

/// A node that is about to be removed may have lost its files.
fn own_member(removed: &[String]) -> Result<Member, Failure> {
    let mut directory =
        Directory::current().map_err(|failure| failure.append(", or specify a member file"))?;
    directory.omit_nodes(removed)?;
    let member = directory.member()?;
    member.validate().map_err(|error| {
        Failure::new(error).hint(
            "if requests are pending, install the certificates with ordain network export --certificates",
        )
    })?;
    Ok(member)
}

/// Returns the channels whose consenters change, and the others. A member that runs nodes in only some of its channels
/// gets no votes in the others, unless they are named.
async fn select(
    login: &Login,
    msp_id: &str,
    named: &[ChannelId],
) -> Result<(Vec<Arc<Bundle>>, Vec<Arc<Bundle>>), Failure> {
    let found = MemberChannels::find(login, msp_id, named).await;
    let all = found.require_those_with_nodes(msp_id)?.into_iter().map(Arc::new);
    if !named.is_empty() {
        return Ok((all.collect(), Vec::new()));
    }
    let (with_nodes, others): (Vec<_>, Vec<_>) =
        all.partition(|config| orderer_org(config, msp_id).is_some());
    if with_nodes.is_empty() {
        return Ok((others, Vec::new()));
    }
    for channel in others.iter().map(|config| config.channel_id()) {
        cli::note!("{msp_id} has no nodes in {channel}; to add them there, pass --channels {channel}");
    }
    Ok((with_nodes, others))
}

/// Whether the member has, or may have, channels besides the `named` ones.
async fn has_unselected(login: &Login, msp_id: &str, named: &[ChannelId]) -> bool {
    if named.is_empty() {
        return false;
    }
    let found = MemberChannels::find(login, msp_id, &[]).await;
    let is_named = |config: &Bundle| named.contains(config.channel_id());
    !(found.unread.is_empty() && found.unlisted.is_empty() && found.configs.iter().all(is_named))
}

impl Channel {
    async fn survey(
        config: Arc<Bundle>,
        member: &Member,
        login: &Login,
        removed: &[String],
    ) -> Result<Self, Failure> {
        let (session, _) = open(login, config.channel_id()).await?;
        let history = recent_configs(&session, |_| false).await?;
        let history = history.into_iter().map(Arc::new).collect();
        let mut kept: Vec<_> = member.nodes.iter().map(|node| node.address.to_string()).collect();
        kept.retain(|node| !includes(removed, node));
        let mut silent = Vec::new();
        for entry in entries(&config) {
            let may_leave =
                owners(&config, &entry).contains(&member.msp_id) && !includes(&kept, &address(&entry));
            if may_leave && !Box::pin(may_vote(Access::Session(&session), &config, &entry)).await? {
                silent.push(entry);
            }
        }
        Ok(Self {
            config,
            history,
            silent,
        })
    }

    /// Returns the addresses of the nodes that the newest update has added, or has put at an address that `--add` names.
    fn last_added(&self, request: &Context<'_>) -> Vec<String> {
        let (Some(before), after) = (self.history.get(1), &*self.config) else {
            return Vec::new();
        };
        let named: Vec<_> = request.added.iter().map(ToString::to_string).collect();
        let mut replaced: Vec<_> = only_in(after, before).iter().map(address).collect();
        replaced.retain(|node| includes(&named, node));
        [Transition { before, after }.added(), replaced].concat()
    }

    /// An earlier run may have moved or added a node, and then failed. The connection file lists a moved node's old
    /// address until a run succeeds. An addition is confirmed while it is the channel's newest update. A node that the
    /// `planned` config lacks need not vote.
    async fn confirm_earlier_run(
        &self,
        planned: &Bundle,
        login: &Login,
        request: &Context<'_>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let is_own = |entry: &&Consenter| is_own_node(&login.file, &address(entry));
        let listed: Vec<_> = login
            .file
            .orderers
            .iter()
            .map(|node| node.address.clone())
            .collect();
        let earlier = former(std::slice::from_ref(self));
        let (added, planned) = (self.last_added(request), entries(planned));
        for entry in entries(&self.config).iter().filter(is_own) {
            let new: Address = address(entry).parse()?;
            let is_in = |named: &[Address]| named.iter().any(|one| one.is_same(&new));
            let old = earlier.iter().find(|old| is_same_node(old, entry));
            let is_pending =
                |old: &&Consenter| is_in(request.added) || (includes(&listed, &address(old)) && !is_own(old));
            let former = old.filter(is_pending).map(address);
            let is_leaving = is_in(request.removed) || !planned.iter().any(|one| is_same_node(one, entry));
            if is_leaving || (former.is_none() && !includes(&added, &address(entry))) {
                continue;
            }
            let (session, _) = open(login, self.config.channel_id()).await?;
            let node = Watch::new(&session, &self.config, new).await?;
            match former {
                Some(former) => node.confirm(Some(&former), &self.config, timeout).await?,
                None => node.confirm_addition(&self.config, timeout).await?,
            }
        }
        Ok(())
    }
}

/// Returns the entries that a channel has had, and no longer has.
fn former(channels: &[Channel]) -> Vec<Consenter> {
    let mut found = Vec::new();
    for channel in channels {
        for entry in channel
            .history
            .iter()
            .flat_map(|earlier| only_in(earlier, &channel.config))
        {
            if !found.contains(&entry) {
                found.push(entry);
            }
        }
    }
    found
}

/// Returns the former and the current address of each consenter that has moved.
fn moved(channels: &[Channel]) -> Vec<String> {
    let current: Vec<_> = channels
        .iter()
        .flat_map(|channel| entries(&channel.config))
        .collect();
    let pair = |old: &Consenter| {
        Some([
            address(old),
            address(current.iter().find(|new| is_same_node(old, new))?),
        ])
    };
    former(channels).iter().filter_map(pair).flatten().collect()
}

/// A mistyped address would otherwise leave a node in place without an error.
fn check_names(
    channels: &[Channel],
    member: &Member,
    login: &Login,
    [removed, added]: [&[Address]; 2],
) -> Result<(), Failure> {
    let mut known: Vec<_> = member.nodes.iter().map(|node| node.address.to_string()).collect();
    let unknown = |named: &[Address], known: &[String]| {
        let mut names = named.iter().map(ToString::to_string);
        names.find(|name| !includes(known, name))
    };
    let mut missing = unknown(added, &known);
    known.extend(own_nodes(&login.file).map(|node| node.address.clone()));
    known.extend(former(channels).iter().map(address));
    for Channel { config, .. } in channels {
        let own = entries(config)
            .into_iter()
            .filter(|entry| may_own(config, entry, &member.msp_id));
        known.extend(own.map(|entry| address(&entry)));
        known.extend(
            orderer_org(config, &member.msp_id)
                .into_iter()
                .flat_map(|org| org.endpoints.clone()),
        );
    }
    missing = missing.or(unknown(removed, &known));
    missing.map_or(Ok(()), |name| {
        Err(
            Failure::new(format!("{} has no node at {name}", member.msp_id)).hint(
                "check the address; without a member file, the connection file must list a new node with \
                 its admin address",
            ),
        )
    })
}

fn plan(channels: &[Channel], member: &Member, request: &Context<'_>) -> Result<Vec<Draft>, Failure> {
    let former = former(channels);
    let has_system_channel = channels.iter().any(|channel| channel.config.has_consortiums());
    let mut drafts = Vec::new();
    for Channel {
        config,
        history,
        silent,
    } in channels
    {
        let context = Context {
            silent,
            history,
            former: &former,
            ..*request
        };
        let mut draft = Draft::new(config.clone());
        let name = format!("channel {}", config.channel_id());
        let warnings = planner::plan(&mut draft, &member.msp_id, Some(member), &context);
        for warning in warnings.map_err(|failure| failure.context(&name))? {
            warn(&[format!("{name}: {warning}")]);
        }
        let is_new = |entry: &Consenter| !entries(config).iter().any(|old| is_same_node(old, entry));
        if has_system_channel && entries(draft.latest()).iter().any(is_new) {
            return Err(Failure::new(
                "cannot add a node: the network has a system channel, which the node also needs",
            )
            .hint("follow docs/operating/system-channel.md#add-a-node"));
        }
        drafts.push(draft);
    }
    Ok(drafts)
}
