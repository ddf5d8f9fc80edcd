//! Refuses a change of the consenters that would stop the channel if it failed.

use std::time::Duration;

use configtx::validator::consenters::{address, entries, quorum};
use configtx::{Bundle, bft};
use futures::future::join_all;
use protos::ChannelId;
use protos::wire::common::Consenter;
use sdk::ConnectionFile;
use sdk::connection::{Address, Target};
use sdk::tls::ClientTls;

use super::preflight::Access;
use super::restarts::{History, Restarts};
use crate::connect::{is_same_address, tls_for, wait_for};
use crate::consenters::{is_at_same_address, is_same_node, only_in, running};
use crate::lookup::member_channels::MemberChannels;
use crate::lookup::session::{Login, open};
use crate::membership::Transition;
use crate::peers::gateway::Orderers;
use crate::quorum::NoQuorum;
use crate::quorum::change::{Absent, Change, lacks_blocks, proven_height};
use crate::survey::{Survey, height_by_deliver};
use crate::warnings::warn_once;
use crate::{Failure, output};

const QUORUM: &str = "a quorum of the new consenters";
const REPAIR: &str = "start the inactive consenters first, or remove them: temporarily with ordain config \
    remove-consenter, or permanently with ordain config update-member --remove";

/// Whether a condition blocks an update if the operator's access can neither confirm nor refute it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    Required,
    Optional,
}

impl Evidence {
    /// Fails or warns, because of a condition that cannot be checked.
    pub(crate) fn report_missing(self, channel: &ChannelId, cause: Failure) -> Result<(), Failure> {
        if self == Self::Required {
            return Err(cause);
        }
        warn_once(channel, &[cause.to_string()]);
        Ok(())
    }
}

/// Fails if the update gives a node another address, although the others could never form a quorum.
pub(crate) fn require_enough_consenters(transition: Transition<'_>) -> Result<(), Failure> {
    let Transition { before, after } = transition;
    let is_vacated = |entry: &Consenter| {
        !entries(after)
            .iter()
            .any(|other| is_at_same_address(other, entry))
    };
    let vacated = only_in(before, after).into_iter().find(is_vacated);
    match vacated.zip(change(transition)) {
        Some((node, change)) => refuse_dependence(&change, &node),
        None => Ok(()),
    }
}

/// Fails if the reports show that the unchanged consenters lack a quorum, after waiting for `wait_max` if it is set.
/// Missing evidence is accepted, because the later steps of a plan can depend on nodes that do not vote yet.
pub(crate) async fn require_active(
    file: &ConnectionFile,
    transition: Transition<'_>,
    wait_max: Option<Duration>,
) -> Result<(), Failure> {
    let Some(change) = change(transition) else {
        return Ok(());
    };
    let survey = Survey::new(file, transition.after.channel_id()).await;
    let check = async || match change.check(&survey.reports().await) {
        Ok(()) | Err(NoQuorum::Unconfirmed { .. }) => Ok(()),
        Err(refusal) => Err(refusal.to_string()),
    };
    let checked = match wait_max {
        Some(timeout) => wait_for(QUORUM, timeout, check).await,
        None => check().await.map_err(Failure::new),
    };
    checked.map_err(|failure| failure.hint(REPAIR))
}

/// Before an update is sent, waits for evidence that the unchanged consenters form a quorum.
pub(crate) async fn require_quorum(
    file: &ConnectionFile,
    transition: Transition<'_>,
    evidence: Evidence,
    timeout: Duration,
) -> Result<(), Failure> {
    let Some(change) = change(transition) else {
        return Ok(());
    };
    let check = async || {
        let checked = check_quorum(file, transition.before, &change, evidence).await;
        checked.map_err(|failure| failure.to_string())
    };
    let waited = wait_for(QUORUM, timeout, check).await;
    waited.map_err(|failure| failure.hint(REPAIR))
}

/// Before a removal, waits until the remaining consenters reach the operator's nodes that they need. This covers
/// all such nodes, because a repeated command does not know which one an earlier run has added.
pub(crate) async fn require_connected(
    file: &ConnectionFile,
    transition: Transition<'_>,
    evidence: Evidence,
    timeout: Duration,
) -> Result<(), Failure> {
    let Some(change) = change(transition) else {
        return Ok(());
    };
    let channel = transition.after.channel_id();
    let survey = Survey::new(file, channel).await;
    let check = async || {
        let reports = survey.reports().await;
        for refusal in reports
            .nodes
            .iter()
            .filter_map(|own| change.check_connections(own).err())
        {
            if evidence == Evidence::Required || refusal.is_proven(&reports) {
                return Err(refusal.to_string());
            }
            let warning = format!("cannot check that the remaining consenters reach each other: {refusal}");
            warn_once(channel, &[warning]);
        }
        Ok(())
    };
    let waited = wait_for("the remaining consenters to connect", timeout, check).await;
    waited.map_err(|failure| {
        failure.hint(
            "let them reach that node (DNS, firewall), or remove that node instead. Fabric's orderers \
             connect only to their leader; check their route yourself, and use ordain config \
             remove-consenter",
        )
    })
}

/// Fails if a channel needs the vote of `node`, which is about to move to `to`, or if gateways need its address. Warns about
/// the channels that it cannot read.
pub(crate) async fn check_move(
    file: &ConnectionFile,
    node: &Consenter,
    to: &Address,
    restarts: Restarts,
) -> Result<(), Failure> {
    let login = Login::new(file.clone(), false).into_orderer();
    let found = MemberChannels::find(&login, &node.msp_id, &[]).await;
    for unread in &found.unread {
        output::warn(&[format!(
            "cannot check that {} has a quorum without this node, so the move may stop it: {}",
            unread.channel, unread.cause
        )]);
    }
    for cause in &found.unlisted {
        output::warn(&[format!(
            "cannot list all channels, so the move may stop one that is not checked: {cause}"
        )]);
    }
    for config in &found.configs {
        let (own, others): (Vec<_>, Vec<_>) = entries(config)
            .into_iter()
            .partition(|entry| is_same_node(entry, node));
        let Some(own) = own
            .iter()
            .find(|own| !is_same_address(&address(own), &to.to_string()))
        else {
            continue;
        };
        let change = Change {
            consenters: others.len() + 1,
            kept: others.iter().map(address).collect(),
            vacated: vec![address(own)],
            quorum: quorum(config),
        };
        let context = format!("the move would stop channel {}", config.channel_id());
        refuse_dependence(&change, own).map_err(|failure| failure.context(&context))?;
        let checked = Box::pin(check_quorum(file, config, &change, Evidence::Required)).await;
        checked.map_err(|failure| failure.context(&context).hint(REPAIR))?;
        let (session, _) = open(&login, config.channel_id()).await?;
        let rest = Orderers::new(config).without(&address(own));
        restarts.require(History::Session(&session), config, rest).await?;
    }
    Ok(())
}

pub(crate) async fn may_vote(
    access: Access<'_>,
    config: &Bundle,
    entry: &Consenter,
) -> Result<bool, Failure> {
    // An invalid address is a reason for a replacement.
    if address(entry).parse::<Address>().is_err() {
        return Ok(false);
    }
    Ok(match access.watch(config, &address(entry)).await? {
        Some(node) => node.may_vote().await,
        None => false,
    })
}

/// Returns `None` if the consenters or their votes stay as they are, and for a migration, which has its own checks.
pub(crate) fn change(transition: Transition<'_>) -> Option<Change> {
    let (old, new) = (transition.before, transition.after);
    let (before, mut kept, arriving) = (entries(old), entries(new), only_in(new, old));
    let count = kept.len();
    // A Raft node does not count the member whose certificate an update renews.
    let is_renewed = |entry: &Consenter| {
        !new.orderer().is_bft()
            && before
                .iter()
                .all(|old| old.client_tls_cert != entry.client_tls_cert)
    };
    kept.retain(|entry| !arriving.contains(entry) && !is_renewed(entry));
    (!transition.is_migration() && kept.len() < count.max(before.len())).then(|| Change {
        consenters: before.len(),
        kept: kept.iter().map(address).collect(),
        vacated: only_in(old, new).iter().map(address).collect(),
        quorum: quorum(new),
    })
}

fn refuse_dependence(change: &Change, node: &Consenter) -> Result<(), Failure> {
    if !change.depends_on_changed_node() {
        return Ok(());
    }
    let node = address(node);
    Err(Failure::new(format!(
        "without {node}, only {} of {} consenters would vote, but a quorum requires {}",
        change.kept.len(),
        change.consenters,
        change.quorum
    ))
    .hint(format!(
        "keep the node at its address, and replace it instead: start a node from ordain network add-node \
         --only-files, and run ordain config update-member --remove {node}"
    )))
}

/// Dials the consenters if the reports neither confirm nor deny the quorum.
async fn check_quorum(
    file: &ConnectionFile,
    current: &Bundle,
    change: &Change,
    evidence: Evidence,
) -> Result<(), Failure> {
    let channel = current.channel_id();
    let mut inactive = match change.check(&Survey::new(file, channel).await.reports().await) {
        Err(NoQuorum::Unconfirmed { inactive, .. }) => inactive,
        verdict => return Ok(verdict?),
    };
    let running = running(file, current).await?;
    inactive.extend(
        Box::pin(lagging(file, current, &running))
            .await
            .unwrap_or_default(),
    );
    match change.check_running(&running, &inactive) {
        Err(cause @ Absent::Unreachable { risks_a_vote, .. })
            if !risks_a_vote || evidence == Evidence::Optional =>
        {
            let warning = format!("cannot check that the unchanged consenters form a quorum: {cause}");
            warn_once(channel, &[warning]);
            Ok(())
        }
        verdict => Ok(verdict?),
    }
}

/// Returns the `running` consenters that lack blocks, or `None` if `file` has no usable identity or TLS settings.
async fn lagging(file: &ConnectionFile, config: &Bundle, running: &[String]) -> Option<Vec<String>> {
    let signer = file.for_channel(config.channel_id().as_str()).signer().ok()?;
    let tls = tls_for(file, config).ok()?.map(ClientTls::without_server_name);
    let height = async |node: &String| {
        let target = Target {
            address: node.parse().ok()?,
            tls: tls.clone(),
        };
        height_by_deliver(&target, &signer).await
    };
    let heights = || join_all(running.iter().map(&height));
    let faulty = bft::faulty_max(config.orderer().consenters.len());
    let proven = proven_height(heights().await.into_iter().flatten().collect(), faulty);
    // Compare the heights of a second query, because a busy channel grows between the responses of the first.
    let later = std::iter::zip(running, heights().await);
    let behind = later.filter(|(_, height)| height.is_some_and(|height| lacks_blocks(height, proven)));
    Some(behind.map(|(node, _)| node.clone()).collect())
}
