//! Gauges that are read from the node whenever its metrics are collected.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use consensus::meter::ChainLoad;
use consensus::wal::EngineLog;
use consensus::{ClusterStatus, Members};
use logging::entries::LevelCounts;
use node_api::participation::{Relation, Status};
use ordain_tls::expiry::{absent_roles, days_by_role};

use super::expiry::LoadedCertificates;
use super::key_rotation::{KeyRotation, new_key_files};
use crate::api::admin::{ChannelInfo, Participation, Registrar as _};
use crate::cluster::onboarding::FollowerStatus;
use crate::cluster::{Cluster, RefusalReason};
use crate::config::Config;
use crate::metrics::family::Collect as _;
use crate::metrics::{ChannelMetrics, Families, Metrics, disk};
use crate::multichannel::{ChainSupport, ChannelRole, Health, Manager};

/// Name of the folder with the consenters' log.
const RAFT_LOG: &str = "raft_log";

/// The data sources of the gauges.
pub(super) struct GaugeSources {
    /// A weak reference, because shutdown waits until the `Manager` is dropped.
    pub(super) manager: Weak<Manager>,
    pub(super) keys: Weak<KeyRotation>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) folders: Vec<(&'static str, PathBuf)>,
    pub(super) certificates: Arc<LoadedCertificates>,
}

pub(super) fn folders(config: &Config) -> Vec<(&'static str, PathBuf)> {
    vec![
        ("ledger", config.ledger.location.clone()),
        (RAFT_LOG, config.consensus.wal_dir.clone()),
        ("raft_snapshots", config.consensus.snap_dir.clone()),
    ]
}

impl GaugeSources {
    pub(super) fn sample(&self, metrics: &Metrics) {
        let families = metrics.families();
        let log_files = self.log_files();
        if let Some(manager) = self.manager.upgrade() {
            let participation = Participation(Arc::clone(&manager));
            for (id, channel) in &*manager.channels() {
                if let (Some(counted), Some(info)) = (metrics.channel(id.as_str()), participation.channel(id))
                {
                    sample_channel(&counted, families, channel, &info, log_files);
                }
            }
            families
                .ordain
                .host
                .intake_paused
                .set_flag(manager.node().space.is_full());
            let is_failing = manager.node().identity.fault().is_some();
            families.ordain.host.hsm_failing.set_flag(is_failing);
            if let Some(keys) = self.keys.upgrade() {
                let files = new_key_files(&keys.general, Some(&keys.own), &manager);
                families.ordain.host.new_key_pending.set_flag(!files.is_empty());
            }
        }
        self.sample_cluster(families);
        self.sample_disks(families);
        self.sample_certificates(families);
    }

    fn sample_certificates(&self, families: &Families) {
        let (all, host) = (self.certificates.list(), &families.ordain.host);
        for (role, days) in days_by_role(&all, SystemTime::now()) {
            host.certificate_days.with(&[role]).set(days);
        }
        for role in absent_roles(&all) {
            host.certificate_days.forget("role", role);
        }
    }

    fn log_files(&self) -> usize {
        let folder = self.folders.iter().find(|(name, _)| *name == RAFT_LOG);
        folder.map_or(0, |(_, folder)| EngineLog::count_files(folder))
    }

    fn sample_cluster(&self, families: &Families) {
        let (counters, ordain) = (self.cluster.counters(), &families.ordain);
        for reason in RefusalReason::ALL {
            let refused = ordain.peers.refused.with(&[reason.name()]);
            refused.raise_to(counters.refused(reason));
        }
        ordain.peers.inbox_full.raise_to(counters.inbox_full());
        ordain.peers.streams_stalled.raise_to(counters.streams_stalled());
    }

    /// A folder that does not exist yet has no gauge.
    fn sample_disks(&self, families: &Families) {
        for (name, folder) in &self.folders {
            if let Ok(disk) = disk::file_system(folder) {
                families.ordain.host.disk_free.with(&[name]).set_count(disk.free);
                families.ordain.host.disk_size.with(&[name]).set_count(disk.size);
            }
        }
    }
}

/// Copies the counts of checked and written log entries into the metrics.
pub(super) fn sample_log(metrics: &Metrics, counted: &[LevelCounts]) {
    let logging = &metrics.families().logging;
    for level in counted {
        logging.checked.with(&[level.level]).raise_to(level.checked);
        logging.written.with(&[level.level]).raise_to(level.written);
    }
}

fn sample_channel(
    counted: &ChannelMetrics,
    families: &Families,
    channel: &ChainSupport,
    info: &ChannelInfo,
    log_files: usize,
) {
    let participation = &families.participation;
    let (relation, status) = codes(info);
    counted.member(&participation.relation, &[]).set(relation);
    counted.member(&participation.status, &[]).set(status);
    counted
        .member(&families.ledger.height, &[])
        .set_count(info.height.0);
    let is_quarantined = matches!(channel.health(), Health::Quarantined(_));
    counted
        .member(&families.ordain.channels.quarantined, &[])
        .set_flag(is_quarantined);
    let corruption = channel.view().and_then(|view| view.damaged_blocks().report());
    counted
        .member(&families.ordain.channels.damaged, &[])
        .set_flag(corruption.is_some());
    counted
        .member(&families.ordain.channels.identity_refused, &[])
        .set_flag(channel.identity_refusal().is_some());
    counted
        .member(&families.ordain.channels.published_without_vote, &[])
        .set_flag(channel.is_published_without_vote());
    counted
        .member(&families.ordain.channels.clock_skew, &[])
        .set(channel.clock_skew().seconds());
    sample_retention(counted, families, channel, info);
    channel.count_losses();
    let cluster = match &*channel.role() {
        ChannelRole::Chain { chain, .. } => {
            sample_load(counted, families, chain.load());
            let cluster = chain.status().cluster;
            cluster.map(|cluster| (cluster, chain.members(), chain.bft()))
        }
        ChannelRole::Follower { follower, .. } => {
            sample_load(counted, families, following(&follower.status()));
            None
        }
        ChannelRole::None => None,
    };
    // The last status of a stopped chain is stale.
    match cluster.filter(|_| channel.health() == Health::Running) {
        Some((cluster, members, bft)) => {
            sample_consensus(counted, families, info, &cluster, &members, bft.is_some());
            if let Some(state) = bft {
                counted.bft(); // creates all BFT histograms up front
                let families = &families.smartbft;
                families.sample(counted, &state, &cluster.members, log_files);
            }
        }
        None => forget_consensus(families, channel.id().as_str()),
    }
}

fn sample_retention(
    counted: &ChannelMetrics,
    families: &Families,
    channel: &ChainSupport,
    info: &ChannelInfo,
) {
    let (families, retention) = (&families.ordain.channels, info.retention.as_ref());
    let first = retention.map_or(0, |retention| retention.first.0);
    counted.member(&families.first_block, &[]).set_count(first);
    let archived = retention.and_then(|retention| retention.archived.as_ref());
    let archived = archived.map_or(0, |blocks| blocks.end.0);
    counted.member(&families.archived_height, &[]).set_count(archived);
    let lost = retention.map_or(0, |retention| retention.missing.block_count());
    counted.member(&families.archive_missing, &[]).set_count(lost);
    let is_stalled = retention.is_some_and(|retention| retention.last_error.is_some());
    counted
        .member(&families.retention_stalled, &[])
        .set_flag(is_stalled);
    let missing = channel
        .view()
        .map_or(0, |view| view.retention().missing_requests());
    counted.member(&families.missing_requests, &[]).raise_to(missing);
}

/// Returns a follower's load, which is the number of blocks that it still has to fetch.
fn following(status: &FollowerStatus) -> ChainLoad {
    ChainLoad {
        behind: status.known.0.saturating_sub(status.height.0),
        ..ChainLoad::default()
    }
}

/// A node that no longer orders a channel reports no leader.
fn forget_consensus(families: &Families, channel: &str) {
    let (consensus, ordain) = (&families.consensus, &families.ordain.channels);
    let bft = &families.bft;
    families.smartbft.forget(channel);
    for gauge in [
        &bft.cluster_size,
        &bft.committed_block,
        &bft.is_leader,
        &bft.leader_id,
        &consensus.is_leader,
        &consensus.cluster_size,
        &consensus.active_nodes,
        &consensus.committed_block,
        &ordain.leader_id,
        &ordain.term,
        &ordain.quorum_have,
        &ordain.quorum_need,
    ] {
        gauge.forget("channel", channel);
    }
}

/// Returns Fabric's numeric codes for relation and status (`docs/spec/behaviour.md` §4.2).
fn codes(info: &ChannelInfo) -> (f64, f64) {
    let relation = match info.relation {
        Relation::Other | Relation::Unknown(_) => 0.0,
        Relation::Consenter => 1.0,
        Relation::Follower => 2.0,
        Relation::ConfigTracker => 3.0,
    };
    let status = match info.status {
        Status::Inactive | Status::Unknown(_) => 0.0,
        Status::Active => 1.0,
        Status::Onboarding => 2.0,
        Status::Failed => 3.0,
    };
    (relation, status)
}

fn sample_load(counted: &ChannelMetrics, families: &Families, load: ChainLoad) {
    let ordain = &families.ordain;
    let ChainLoad {
        mailbox_bytes,
        pending,
        pending_bytes,
        behind,
    } = load;
    counted
        .member(&ordain.channels.mailbox_bytes, &[])
        .set_count(mailbox_bytes);
    counted.member(&ordain.channels.pending, &[]).set_count(pending);
    counted
        .member(&ordain.channels.pending_bytes, &[])
        .set_count(pending_bytes);
    counted.member(&ordain.channels.lag, &[]).set_count(behind);
}

fn sample_consensus(
    counted: &ChannelMetrics,
    families: &Families,
    info: &ChannelInfo,
    cluster: &ClusterStatus,
    members: &Members,
    has_bft_state: bool,
) {
    let (consensus, ordain) = (&families.consensus, &families.ordain);
    let has_leader = cluster.leader.is_some();
    let active = if has_leader { members.active.len() } else { 0 };
    let size = cluster.members.len();
    // Create all counters up front.
    counted.raft();
    counted
        .member(&consensus.is_leader, &[])
        .set_flag(cluster.leader == Some(cluster.id));
    counted.member(&consensus.cluster_size, &[]).set_count(size);
    counted.member(&consensus.active_nodes, &[]).set_count(active);
    let newest = info.height.tip().map_or(0, |tip| tip.0);
    counted.member(&consensus.committed_block, &[]).set_count(newest);
    let leader = cluster.leader.map_or(0, |leader| leader.0);
    if has_bft_state {
        let bft = &families.bft;
        counted.member(&bft.cluster_size, &[]).set_count(size);
        counted.member(&bft.committed_block, &[]).set_count(newest);
        counted
            .member(&bft.is_leader, &[])
            .set_flag(cluster.leader == Some(cluster.id));
        counted.member(&bft.leader_id, &[]).set_count(leader);
    }
    counted.member(&ordain.channels.leader_id, &[]).set_count(leader);
    counted.member(&ordain.channels.term, &[]).set_count(cluster.term);
    counted
        .member(&ordain.channels.quorum_have, &[])
        .set_count(active);
    counted
        .member(&ordain.channels.quorum_need, &[])
        .set_count(cluster.quorum);
}

#[cfg(test)]
mod tests {
    use protos::{ChannelId, ConsenterId, Height};

    use super::*;

    #[test]
    fn channel_no_longer_ordered_here_reports_no_leader() {
        let metrics = Metrics::default();
        let id = ChannelId::parse("ch").unwrap();
        let counted = metrics.open_channel(&id);
        let info = ChannelInfo {
            name: id,
            relation: Relation::Consenter,
            status: Status::Active,
            height: Height(5),
            consensus: None,
            reason: None,
            retention: None,
        };
        let cluster = ClusterStatus {
            id: ConsenterId(2),
            members: vec![ConsenterId(1), ConsenterId(2), ConsenterId(3)],
            quorum: 2,
            term: 4,
            leader: Some(ConsenterId(2)),
            active: Vec::new(),
            is_led_by_fabric: false,
            lacks_holder: false,
            incompatible: Vec::new(),
            answering: None,
            trouble: None,
        };
        let members = Members {
            ids: cluster.members.clone(),
            active: vec![ConsenterId(1), ConsenterId(2)],
        };
        sample_consensus(&counted, metrics.families(), &info, &cluster, &members, false);
        let text = || String::from_utf8(metrics.render().1.to_vec()).unwrap();
        for line in [
            "consensus_etcdraft_is_leader{channel=\"ch\"} 1\n",
            "consensus_etcdraft_committed_block_number{channel=\"ch\"} 4\n",
            "consensus_etcdraft_active_nodes{channel=\"ch\"} 2\n",
            "ordain_raft_quorum_need{channel=\"ch\"} 2\n",
            "ordain_raft_leader_id{channel=\"ch\"} 2\n",
        ] {
            assert!(text().contains(line), "{line}");
        }
        forget_consensus(metrics.families(), "ch");
        for name in [
            "is_leader",
            "active_nodes",
            "quorum_need",
            "leader_id",
            "raft_term",
        ] {
            assert!(!text().contains(&format!("{name}{{")), "{name}");
        }
        assert!(text().contains("consensus_etcdraft_leader_changes{channel=\"ch\"} 0\n"));
    }
}
