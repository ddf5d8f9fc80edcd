//! Checks whether the channel can order. A BFT node without a quorum still serves its last block as the newest one.

use std::time::Duration;

use client::status::{ClusterStatus, fresh_tips_needed};
use configtx::validator::consenters::entries;
use node_api::participation::Consensus;
use sdk::deliver::DeliverService;
use serde::Serialize;
use tokio::time::sleep;

use crate::app::App;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Quorum {
    /// Enough consenters are ordering.
    Present,
    /// Too few consenters are ordering, or respond to the console.
    Lost,
    /// The console reads from a peer, may ask too few consenters, or has no config yet.
    #[default]
    Unknown,
}

/// Keeps the quorum in the live state current. Returns only if the console reads from peers.
pub(crate) async fn watch(app: &App) {
    if app.source.service == DeliverService::Peer {
        return;
    }
    let mut before = 0;
    loop {
        let height = app.live.borrow().height;
        let has_ordered = before > 0 && height > before;
        let quorum = if has_ordered {
            Quorum::Present
        } else {
            check(app).await
        };
        app.live.send_modify(|live| live.quorum = quorum);
        before = height;
        sleep(CHECK_INTERVAL).await;
    }
}

async fn check(app: &App) -> Quorum {
    let Ok((_, config)) = app.newest_config().await else {
        return Quorum::Unknown;
    };
    let needed = fresh_tips_needed(&config);
    if needed == 1 {
        // The node that the console follows reports a lost quorum itself.
        return Quorum::Present;
    }
    let ((_, tips), status) = tokio::join!(app.source.survey(), app.cluster_status());
    let fresh = tips.iter().flatten().filter(|tip| tip.is_fresh).count();
    let not_asked = entries(&config).len().saturating_sub(tips.len());
    reported(&status, app.source.channel().as_str()).unwrap_or(counted(fresh, not_asked, needed))
}

/// Returns the view of the operator's own consenters. They may reach other nodes than the console does.
fn reported(status: &ClusterStatus, channel: &str) -> Option<Quorum> {
    let channels = status.nodes.iter().flat_map(|node| &node.channels);
    let infos = channels
        .map(|status| &status.report.info)
        .filter(|info| info.name == channel);
    let views = infos.filter_map(|info| info.consensus.as_ref());
    let views = views.filter(|view| !view.active.is_empty());
    let has_quorum = |view: &Consensus| view.trouble.is_none() && view.active.len() >= view.quorum();
    let is_present = views.map(has_quorum).max()?;
    Some(if is_present { Quorum::Present } else { Quorum::Lost })
}

fn counted(fresh: usize, not_asked: usize, needed: usize) -> Quorum {
    if fresh >= needed {
        Quorum::Present
    } else if fresh + not_asked >= needed {
        Quorum::Unknown
    } else {
        Quorum::Lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_is_unknown_while_unasked_consenters_could_complete_it() {
        let quorums = [(3, 0), (2, 0), (1, 3), (1, 1)].map(|(fresh, not_asked)| counted(fresh, not_asked, 3));
        assert_eq!(
            quorums,
            [Quorum::Present, Quorum::Lost, Quorum::Unknown, Quorum::Lost]
        );
    }
}
