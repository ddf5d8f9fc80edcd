//! Waits until a change of a channel's consenters takes effect.

mod change;
mod watch;

use std::time::Duration;

use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use protos::{BlockNumber, ChannelId};
use sdk::ConnectionFile;
use sdk::participation::AdminClient;

use crate::connect::{includes, wait_for};
use crate::quorum::reports::{Report, Role};
use crate::quorum::vote::{NoVote, orders_with, votes};
use crate::survey::Survey;
use crate::{Failure, output};

pub(crate) use change::{NodeChange, Transition};
pub(crate) use watch::Watch;

/// The operator's remaining nodes may lag for unrelated reasons, so a timeout causes only a warning.
pub(crate) async fn wait_for_removal(
    file: &ConnectionFile,
    config: &Bundle,
    block: BlockNumber,
    time_limit: Duration,
) {
    let (channel, kept) = (
        config.channel_id(),
        entries(config).iter().map(address).collect::<Vec<_>>(),
    );
    let survey = Survey::new(file, channel).await;
    let is_kept = |report: &Report| report.info.is_some() && includes(&kept, &report.node);
    if !survey.reports().await.nodes.iter().any(is_kept) {
        return;
    }
    let check = async || {
        let mut nodes = survey.reports().await.nodes.into_iter();
        let found = nodes.find(|report| is_kept(report) && orders_with(report, kept.len(), block.0));
        found.ok_or_else(|| "none of your nodes is ordering with them".to_owned())
    };
    match wait_for(
        &format!("the remaining consenters of {channel}"),
        time_limit,
        check,
    )
    .await
    {
        Ok(_) => cli::note!("{channel} is running with {} consenters", kept.len()),
        Err(failure) => output::warn(&[format!(
            "the update is committed, but the channel may have stopped: {failure}; run ordain doctor to find the cause"
        )]),
    }
}

/// Waits until all `nodes` vote in a new channel. Each listener comes with its node's address.
pub(crate) async fn wait_for_start(
    channel: &ChannelId,
    nodes: &[(String, AdminClient)],
    time_limit: Duration,
) -> Result<(), Failure> {
    let survey = Survey::of_admins(nodes.iter().cloned(), channel);
    let check = async || {
        let reports = survey.reports().await;
        nodes.iter().try_for_each(|(node, _)| {
            // The others may know one of Fabric's orderers by the address of its cluster listener.
            let is_fabric = |own: &Report| own.role == Role::Voter && own.cluster().is_none();
            match votes(&reports, node) {
                Err(NoVote::Unconfirmed) if reports.of_node(node).is_some_and(is_fabric) => Ok(()),
                verdict => verdict.map_err(|refusal| format!("{node}: {refusal}")),
            }
        })
    };
    wait_for(
        &format!("the consenters of {channel} to become active"),
        time_limit,
        check,
    )
    .await
}
