//! Evaluates whether the node and its channels are ready, for `/readyz`.
//!
//! A pure function of [`Facts`]. A *blocking* reason makes the node, or the channel, not ready; the others are warnings
//! to act on before they block.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use consensus::{ClusterStatus, Requirements};
use node_api::participation::stalled;
use node_api::participation::{Relation, Status as ChannelStatus};
use node_api::readiness::{Disk, Reason, ReasonCode};
use ordain_tls::expiry::Role;
use protos::block::Hash;

use crate::api::admin::reply::consensus_json;
use crate::api::admin::{ChannelInfo, ConsensusInfo};
use crate::multichannel::clock_skew::ClockSkew;
use crate::multichannel::health::Health;

/// A node that is further behind than this is not useful to readers. Under load, some blocks are always in flight.
const BEHIND_MAX: u64 = 500;

const DAY_SECONDS: i64 = 24 * 3600;

#[derive(Clone, Debug)]
pub struct Facts {
    /// The node's lifecycle stage.
    pub stage: Stage,
    /// The folders that the node writes to, one per file system.
    pub disks: Vec<Disk>,
    /// The reason that intake is stopped for lack of disk space, if any.
    pub disk_full_reason: Option<String>,
    /// Describes a write that does not finish, if any.
    pub disk_hang: Option<String>,
    pub descriptor_shortage: Option<&'static str>,
    pub hsm_fault: Option<identity::SignError>,
    /// The error with which the Raft log has failed to open.
    pub log_open_error: Option<String>,
    /// A file system with less free space than this causes a warning.
    pub free_bytes_min: u64,
    pub certificates: Vec<Certificate>,
    /// Remaining validity at which a certificate causes a warning.
    pub certificate_warning_time: Duration,
    /// Certificate files with a key that is not in use yet.
    pub new_keys: Vec<PathBuf>,
    /// Replaced certificate files that the node does not reload automatically.
    pub awaiting_restart: BTreeSet<PathBuf>,
    /// Files and folders that cannot be read, with the reason.
    pub unreadable: Vec<String>,
    pub channels: Vec<ChannelFacts>,
}

/// The lifecycle stage of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Opening its channels.
    Starting,
    Serving,
    Stopping,
}

/// A certificate that the node depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub role: Role,
    /// The setting that configures the certificate, or its role.
    pub purpose: &'static str,
    pub file: PathBuf,
    pub subject: String,
    /// Expiry time in RFC 3339 format.
    pub not_after: String,
    /// Whole days until expiry; negative afterwards.
    pub days_left: i64,
    /// Seconds until expiry; negative afterwards.
    pub seconds_left: i64,
}

impl Certificate {
    pub(super) fn report(&self) -> node_api::readiness::Certificate {
        node_api::readiness::Certificate {
            purpose: self.purpose.to_owned(),
            file: self.file.display().to_string(),
            subject: self.subject.clone(),
            not_after: self.not_after.clone(),
            days_left: self.days_left,
        }
    }
}

/// The state of a channel.
#[derive(Clone, Debug)]
pub struct ChannelFacts {
    /// The channel's state as reported by the admin API.
    pub info: ChannelInfo,
    pub health: Health,
    /// Number of blocks that this node lacks although other nodes have them or the cluster has agreed on them.
    pub behind: u64,
    /// How long the channel has been behind without receiving a block.
    pub stalled: Duration,
    /// Time since the last block arrived, or since the channel was opened.
    pub since_block: Duration,
    /// Hash of the newest block's header, if it can be read.
    pub newest_hash: Option<Hash>,
    /// Whether the channel is in maintenance mode, if known. The mode does not affect readiness.
    pub maintenance: Option<bool>,
    /// Why the channel does not accept this node's identity.
    pub identity_refusal: Option<String>,
    /// Whether the node only follows the channel, although the config publishes its endpoint.
    pub is_published_without_vote: bool,
    pub clock_skew: ClockSkew,
    /// The first block that cannot be read here.
    pub damaged: Option<String>,
}

/// The readiness of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Node-wide faults.
    pub reasons: Vec<Reason>,
    pub disks: Vec<Disk>,
    pub certificates: Vec<Certificate>,
    pub channels: Vec<ChannelReport>,
}

/// The readiness of a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelReport {
    /// The channel's state as reported by the admin API.
    pub info: ChannelInfo,
    /// Number of missing blocks.
    pub behind: u64,
    pub since_block: Duration,
    pub newest_hash: Option<Hash>,
    /// Whether the channel is in maintenance mode, if known. The mode does not affect readiness.
    pub maintenance: Option<bool>,
    pub reasons: Vec<Reason>,
}

impl ChannelReport {
    /// Returns true if the channel has no blocking fault.
    pub fn is_ready(&self) -> bool {
        !blocks(&self.reasons)
    }
}

impl Report {
    /// Returns true if the node has no blocking node-wide fault.
    pub fn node_is_ready(&self) -> bool {
        !blocks(&self.reasons)
    }
}

fn blocks(reasons: &[Reason]) -> bool {
    reasons.iter().any(|reason| reason.blocking)
}

pub fn evaluate(facts: Facts) -> Report {
    let certificates = expiries(&facts.certificates, facts.certificate_warning_time);
    // A restart would fail with unusable files, and exclude the node before the configs have its new key.
    let may_restart = facts.unreadable.is_empty() && facts.new_keys.is_empty();
    let replaced = facts.awaiting_restart.iter().filter(|_| may_restart);
    let unreadable = facts.unreadable.into_iter();
    let unreadable = unreadable.map(|text| Reason::warning(ReasonCode::Unreadable, text));
    let reasons = stage(facts.stage)
        .into_iter()
        .chain(
            facts
                .disk_full_reason
                .map(|reason| Reason::blocking(ReasonCode::DiskFull, reason)),
        )
        .chain(
            facts
                .disk_hang
                .map(|hang| Reason::blocking(ReasonCode::DiskHangs, hang)),
        )
        .chain(
            facts
                .descriptor_shortage
                .map(|reason| Reason::blocking(ReasonCode::OutOfDescriptors, reason)),
        )
        .chain(facts.log_open_error.map(|error| {
            Reason::blocking(
                ReasonCode::Unreadable,
                format!(
                    "cannot save envelopes or votes, because the log in Consensus.WALDir is unusable: {error}"
                ),
            )
        }))
        .chain(facts.hsm_fault.map(|fault| {
            Reason::blocking(
                ReasonCode::HsmFailing,
                format!("blocks are delayed and intake is paused because {fault}"),
            )
        }))
        .chain(
            facts
                .disks
                .iter()
                .filter_map(|disk| low(disk, facts.free_bytes_min)),
        )
        .chain(certificates)
        .chain(facts.new_keys.iter().map(PathBuf::as_path).map(new_key))
        .chain(replaced.map(PathBuf::as_path).map(restart_required))
        .chain(unreadable)
        .collect();
    Report {
        reasons,
        channels: facts.channels.into_iter().map(evaluate_channel).collect(),
        disks: facts.disks,
        certificates: facts.certificates,
    }
}

fn stage(stage: Stage) -> Option<Reason> {
    match stage {
        Stage::Starting => Some(Reason::blocking(
            ReasonCode::Starting,
            "channels are being opened",
        )),
        Stage::Stopping => Some(Reason::blocking(ReasonCode::Stopping, "the node is stopping")),
        Stage::Serving => None,
    }
}

fn low(disk: &Disk, free_bytes_min: u64) -> Option<Reason> {
    (disk.free_bytes < free_bytes_min).then(|| {
        let mebibytes = disk.free_bytes / (1024 * 1024);
        let text = format!("{} in {}: {mebibytes} MiB free", disk.purpose, disk.folder);
        Reason::warning(ReasonCode::DiskLow, text)
    })
}

fn restart_required(file: &Path) -> Reason {
    let text = format!(
        "{} was replaced, but the node still uses the old certificate; next: restart the node",
        file.display()
    );
    Reason::warning(ReasonCode::RestartRequired, text)
}

fn new_key(file: &Path) -> Reason {
    let text = format!(
        "{} has a new key. The node will use the old key until it is restarted; after a restart it cannot \
         vote on channels whose configs do not list the new key; next: ordain config rotate",
        file.display()
    );
    Reason::warning(ReasonCode::NewKey, text)
}

/// Returns one reason per certificate that has expired or expires soon. Listeners often share a certificate, which is
/// then reported only once.
fn expiries(certificates: &[Certificate], warning_time: Duration) -> Vec<Reason> {
    let mut shared: Vec<(&Certificate, Vec<&str>)> = Vec::new();
    for certificate in certificates {
        match shared.iter_mut().find(|(first, _)| is_same(first, certificate)) {
            Some((_, settings)) => settings.push(certificate.purpose),
            None => shared.push((certificate, vec![certificate.purpose])),
        }
    }
    let reasons = shared.into_iter();
    let reasons =
        reasons.filter_map(|(certificate, settings)| expiry(certificate, &settings.join(", "), warning_time));
    reasons.collect()
}

/// Compares by file name, subject and expiry: relative paths may start in different folders.
fn is_same(one: &Certificate, other: &Certificate) -> bool {
    let key = |certificate: &Certificate| {
        let file = certificate.file.file_name().map(ToOwned::to_owned);
        (file, certificate.subject.clone(), certificate.not_after.clone())
    };
    key(one) == key(other)
}

/// `settings` lists the settings that refer to the certificate.
fn expiry(certificate: &Certificate, settings: &str, warning_time: Duration) -> Option<Reason> {
    let Certificate {
        role,
        subject,
        not_after,
        seconds_left,
        ..
    } = certificate;
    let file = certificate.file.display();
    let (name, next) = if role.is_own() {
        (format!("{settings}: {file}"), String::new())
    } else {
        (
            format!("the {role} {file} ({subject})"),
            format!("; next: {}", role.advice()),
        )
    };
    if *seconds_left <= 0 {
        return Some(Reason {
            blocking: role.is_own(),
            ..Reason::warning(
                ReasonCode::CertificateExpired,
                format!("{name} expired on {not_after}{next}"),
            )
        });
    }
    let is_near = u64::try_from(*seconds_left).is_ok_and(|left| left <= warning_time.as_secs());
    is_near.then(|| {
        let text = format!(
            "{name} expires on {not_after}, in {} days{next}",
            seconds_left / DAY_SECONDS
        );
        Reason::warning(ReasonCode::CertificateExpires, text)
    })
}

fn evaluate_channel(facts: ChannelFacts) -> ChannelReport {
    let ChannelFacts {
        info,
        health,
        behind,
        stalled: stalled_for,
        since_block,
        newest_hash,
        maintenance,
        identity_refusal,
        is_published_without_vote,
        clock_skew,
        damaged,
    } = facts;
    let mut reasons = match health {
        Health::Starting => vec![Reason::blocking(
            ReasonCode::Starting,
            "the channel is being opened",
        )],
        Health::Running => running(&info),
        Health::Following { reason } => following(&info, reason).into_iter().collect(),
        Health::Stopped => vec![Reason::blocking(ReasonCode::Stopping, "the channel is stopped")],
        Health::Removing => vec![Reason::blocking(
            ReasonCode::Removing,
            "the channel is being removed",
        )],
        Health::HalfRemoved(reason) => {
            let text = format!("channel removal did not finish: {reason}");
            vec![Reason::blocking(ReasonCode::Removing, text)]
        }
        Health::Quarantined(reason) => vec![Reason::blocking(ReasonCode::Quarantined, reason)],
    };
    let is_reported = reasons.iter().any(|reason: &Reason| reason.blocking);
    let many = || {
        let text = format!("this node is {behind} blocks behind other nodes");
        (behind > BEHIND_MAX).then_some(text)
    };
    let missing = stalled(behind, stalled_for).or_else(many);
    reasons.extend(
        missing
            .filter(|_| !is_reported)
            .map(|text| Reason::blocking(ReasonCode::Behind, text)),
    );
    if is_published_without_vote && !is_reported {
        let text = "the channel publishes this node's endpoint, but the node is not a consenter, so it serves no clients";
        reasons.push(Reason::warning(ReasonCode::PublishedWithoutVote, text));
    }
    reasons.extend(identity_refusal.map(|text| Reason::blocking(ReasonCode::IdentityRefused, text)));
    if clock_skew.is_excessive() {
        reasons.push(Reason::warning(ReasonCode::ClockSkew, clock_skew.to_string()));
    }
    // The channel still orders, and serves all other blocks.
    reasons.extend(damaged.map(|text| Reason::warning(ReasonCode::DamagedBlock, text)));
    let stalled = info
        .retention
        .as_ref()
        .and_then(|retention| retention.last_error.as_ref());
    reasons.extend(stalled.map(|text| Reason::warning(ReasonCode::RetentionStalled, text)));
    ChannelReport {
        info,
        behind,
        since_block,
        newest_hash,
        maintenance,
        reasons,
    }
}

fn following(info: &ChannelInfo, reason: Option<String>) -> Option<Reason> {
    if let Some(reason) = reason {
        return Some(Reason::blocking(ReasonCode::NotTakingPart, reason));
    }
    let problem = info.reason.as_ref();
    if info.status == ChannelStatus::Onboarding {
        let problem = problem.map_or_else(String::new, |problem| format!("; {problem}"));
        let text = format!("fetching blocks, {} stored so far{problem}", info.height.0);
        return Some(Reason::blocking(ReasonCode::Onboarding, text));
    }
    problem.map(|problem| Reason::blocking(ReasonCode::Behind, problem.as_str()))
}

fn running(info: &ChannelInfo) -> Vec<Reason> {
    // An active channel's reason may describe a problem with its blocks, which is evaluated separately.
    if let Some(reason) = info
        .reason
        .as_ref()
        .filter(|_| info.status != ChannelStatus::Active)
    {
        return vec![Reason::blocking(ReasonCode::NotOrdering, reason.as_str())];
    }
    let consensus = info.consensus.as_ref();
    // A channel that this node orders alone has no consensus info.
    let Some(consensus) = consensus.filter(|_| info.relation == Relation::Consenter) else {
        return Vec::new();
    };
    let incompatible = Reason::for_incompatible_members(&consensus_json(consensus));
    match incompatible {
        // The missing leader, quorum and members are then only consequences, whose advice concerns the network.
        Some(cause) if cause.blocking => vec![cause],
        warning => [leader(&consensus.cluster), warning, missing_members(consensus)]
            .into_iter()
            .flatten()
            .collect(),
    }
}

fn leader(cluster: &ClusterStatus) -> Option<Reason> {
    let (members, active) = (cluster.members.len(), cluster.active.len());
    let problem = cluster.trouble.as_deref();
    match cluster.leader {
        None => {
            let has_no_quorum = cluster
                .answering
                .is_some_and(|responding| responding < cluster.quorum);
            let code = if has_no_quorum {
                ReasonCode::NoQuorum
            } else {
                ReasonCode::NoLeader
            };
            Some(Reason::blocking(code, problem.unwrap_or("no leader is known")))
        }
        Some(leader) if leader == cluster.id && active < cluster.quorum => {
            let text = format!(
                "this node is the leader, but only {active} of {members} consenters are responding; a quorum \
                 requires {}",
                cluster.quorum
            );
            Some(Reason::blocking(ReasonCode::NoQuorum, text))
        }
        Some(_) => {
            let has_no_quorum = (1..cluster.quorum).contains(&active);
            let code = if has_no_quorum {
                ReasonCode::NoQuorum
            } else {
                ReasonCode::NotOrdering
            };
            problem.map(|problem| Reason::blocking(code, problem))
        }
    }
}

fn missing_members(consensus: &ConsensusInfo) -> Option<Reason> {
    let cluster = &consensus.cluster;
    let missing = cluster.members.iter().filter(|id| !cluster.active.contains(id));
    let missing = missing.filter(|id| cluster.incompatible.iter().all(|(other, _)| other != *id));
    // The blocking reason already explains why this node is missing.
    let missing = missing.filter(|id| **id != cluster.id || cluster.trouble.is_none());
    let missing: Vec<_> = missing.map(|id| consensus.name(*id)).collect();
    // Without a leader, or before it reports, missing members are not known.
    if cluster.leader.is_none() || cluster.active.is_empty() || missing.is_empty() {
        return None;
    }
    let verb = if missing.len() == 1 { "does" } else { "do" };
    let is_bft = Requirements::for_type(&consensus.kind).signature_quorum;
    let consequence = match cluster.active.len().checked_sub(cluster.quorum) {
        None => String::new(), // the channel has stopped, which is reported separately
        // A BFT member also responds while it cannot vote.
        Some(0) if is_bft => {
            "; the channel has stopped unless all other members vote, which only their own status shows"
                .to_owned()
        }
        Some(0) => "; if one more node fails, the channel stops".to_owned(),
        Some(spare) => format!("; {spare} more can fail without stopping the channel"),
    };
    // Members that collect signatures communicate with each other, not only with the leader.
    let whom = if is_bft { "this node" } else { "the leader" };
    let text = format!("{} {verb} not answer {whom}{consequence}", missing.join(", "));
    Some(Reason::warning(ReasonCode::MemberMissing, text))
}

#[cfg(test)]
pub(super) mod tests;
