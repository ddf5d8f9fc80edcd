//! Gathers the inputs of the readiness check: folders, certificates and channels.
//!
//! Certificates are reported as loaded. Their files are read on each request too, because the next start needs them.

use std::collections::{BTreeSet, HashSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant, SystemTime};

use node_api::readiness::Disk;
use ordain_tls::expiry::{ExpiringCertificate, Role};
use settings::CertificatePair;

use super::lags::Lags;
use super::readiness::{Certificate, ChannelFacts, Facts, Stage};
use crate::api::admin::Participation;
use crate::api::admin::Registrar as _;
use crate::config::{Config, DiskGuard, General};
use crate::multichannel::{ChannelRole, Manager};
use crate::server::expiry::LoadedCertificates;
use crate::server::expiry::files::listeners;
use crate::server::key_rotation::new_key_files;
use crate::server::local_msp::{self, LocalMspError};
use crate::server::own_hosts;
use crate::tls::{OwnPair, OwnPairs, roots};

const DAY_SECONDS: i64 = 24 * 3600;
/// Free space below this threshold causes a warning.
const FREE_BYTES_FEW: u64 = 1024 * 1024 * 1024;
/// Free space below this multiple of the disk guard's threshold also causes a warning.
const GUARD_TIMES: u64 = 2;

/// The node's lifecycle state, with its `Manager` while serving.
#[derive(Clone, Debug)]
pub(super) enum NodeState {
    Starting,
    /// A weak reference, because shutdown waits until the `Manager` is dropped.
    Serving(Weak<Manager>),
    Stopping,
}

/// The data sources of the readiness check.
#[derive(Debug)]
pub(super) struct FactsSource {
    folders: Vec<(&'static str, PathBuf)>,
    tls_files: Vec<(Role, CertificatePair)>,
    ca_files: Vec<PathBuf>,
    /// Certificates in use. Unset until the node serves.
    own_pairs: OnceLock<OwnPairs>,
    loaded: OnceLock<Arc<LoadedCertificates>>,
    /// Set if the node serves without its Raft log.
    pub(super) log_open_error: OnceLock<String>,
    general: General,
    free_bytes_min: u64,
    certificate_warning_time: Duration,
    lags: Lags,
}

impl FactsSource {
    pub(super) fn from_config(config: &Config) -> Self {
        let general = &config.general;
        let cluster = &general.cluster;
        let servers = listeners(config)
            .into_iter()
            .map(|(name, tls)| (Role::Server(name), tls.pair()));
        let client = cluster.client.iter().map(|pair| (Role::Client, pair.clone()));
        let client_cas = listeners(config)
            .into_iter()
            .flat_map(|(_, tls)| &tls.client_root_cas);
        let ca_files: BTreeSet<_> = client_cas.chain(&cluster.root_cas).cloned().collect();
        Self {
            folders: vec![
                ("blocks", config.ledger.location.clone()),
                ("raft log", config.consensus.wal_dir.clone()),
            ],
            tls_files: servers.chain(client).collect(),
            ca_files: ca_files.into_iter().collect(),
            loaded: OnceLock::new(),
            own_pairs: OnceLock::new(),
            log_open_error: OnceLock::new(),
            general: general.clone(),
            free_bytes_min: free_bytes_min(general.disk_guard.as_ref()),
            certificate_warning_time: cluster.certificate_warning_time,
            lags: Lags::default(),
        }
    }

    /// Sets the certificates in use. Only the first call has an effect.
    pub(super) fn set_loaded(&self, own: OwnPairs, all: Arc<LoadedCertificates>) {
        let _ = self.loaded.set(all);
        let _ = self.own_pairs.set(own);
    }

    /// Gathers the facts. Performs blocking I/O.
    pub(super) fn facts(&self, node: &NodeState) -> Facts {
        let loaded = self.loaded.get().map_or_else(Vec::new, |loaded| loaded.list());
        let manager = match node {
            NodeState::Serving(manager) => manager.upgrade(),
            NodeState::Starting | NodeState::Stopping => None,
        };
        let mut unreadable = self.unusable_files(manager.as_deref());
        let stage = match (node, &manager) {
            (NodeState::Starting, _) => Stage::Starting,
            (NodeState::Serving(_), Some(_)) => Stage::Serving,
            (NodeState::Serving(_), None) | (NodeState::Stopping, _) => Stage::Stopping,
        };
        Facts {
            stage,
            // The folders are created during startup.
            disks: if stage == Stage::Starting {
                Vec::new()
            } else {
                self.disks(&mut unreadable)
            },
            disk_full_reason: manager.as_ref().and_then(|manager| disk_full_reason(manager)),
            disk_hang: manager
                .as_ref()
                .and_then(|manager| Some(manager.node().metrics.open_writes.hang()?.to_string())),
            descriptor_shortage: manager
                .as_ref()
                .and_then(|manager| manager.node().descriptors.shortage()),
            hsm_fault: manager
                .as_ref()
                .and_then(|manager| manager.node().identity.fault()),
            log_open_error: self.log_open_error.get().cloned(),
            free_bytes_min: self.free_bytes_min,
            certificates: loaded
                .iter()
                .map(|one| certificate(one, SystemTime::now()))
                .collect(),
            awaiting_restart: self.awaiting_restart(&loaded),
            certificate_warning_time: self.certificate_warning_time,
            new_keys: manager.as_ref().map_or_else(Vec::new, |manager| {
                new_key_files(&self.general, self.own_pairs.get(), manager)
            }),
            unreadable,
            channels: manager.map_or_else(Vec::new, |manager| self.channels(&manager)),
        }
    }

    /// Records which channels are missing blocks, while the node is serving.
    pub(super) fn note_lags(&self, node: &NodeState) {
        if let NodeState::Serving(manager) = node
            && let Some(manager) = manager.upgrade()
        {
            self.channels(&manager);
        }
    }

    fn channels(&self, manager: &Arc<Manager>) -> Vec<ChannelFacts> {
        let mut channels = channels(manager);
        self.lags.update(&mut channels, Instant::now());
        channels
    }

    /// Lists each file system once, under its first folder.
    fn disks(&self, unreadable: &mut Vec<String>) -> Vec<Disk> {
        let mut seen = HashSet::new();
        let mut disks = Vec::new();
        for (purpose, folder) in &self.folders {
            match rustix::fs::statvfs(folder) {
                Ok(stat) if seen.insert(stat.f_fsid) => disks.push(Disk {
                    purpose: (*purpose).to_owned(),
                    folder: folder.display().to_string(),
                    free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
                    total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
                }),
                Ok(_) => {}
                Err(error) => unreadable.push(format!("{purpose}: {}: {error}", folder.display())),
            }
        }
        disks
    }

    /// Returns the faults of the certificates and keys that the next start would load.
    fn unusable_files(&self, manager: Option<&Manager>) -> Vec<String> {
        let enrolment = self.check_enrolment(manager).err();
        let mut faults = Vec::from_iter(enrolment.map(|error| format!("{}: {error}", error.setting())));
        for (role, files) in &self.tls_files {
            let fault = OwnPair::read(files.clone(), None).err();
            faults.extend(fault.map(|error| format!("{}: {error}", purpose(*role))));
        }
        let running = manager.zip(self.own_pairs.get());
        let lost_host = running.and_then(|(manager, own)| own_hosts::check(manager, own).err());
        faults.extend(lost_host.map(|error| error.to_string()));
        faults.extend(roots::read(&self.ca_files).err().map(|error| error.to_string()));
        faults
    }

    /// Asks an HSM only about a key that is not in use.
    fn check_enrolment(&self, manager: Option<&Manager>) -> Result<(), LocalMspError> {
        let found = local_msp::own_certificate(&self.general)?;
        let is_new =
            |manager: &Manager| manager.node().identity.certificate().public_key() != found.public_key();
        if self.general.bccsp.pkcs11.is_none() || manager.is_some_and(is_new) {
            local_msp::load(&self.general)?;
        }
        Ok(())
    }

    /// Returns the replaced certificate files that the node does not reload automatically.
    fn awaiting_restart(&self, loaded: &[ExpiringCertificate]) -> BTreeSet<PathBuf> {
        let unused = self
            .loaded
            .get()
            .into_iter()
            .flat_map(|source| source.unused_files(loaded));
        unused
            .filter(|file| file.role == Role::Enrollment || self.general.cert_reload_interval.is_none())
            .map(|file| PathBuf::from(file.location))
            .collect()
    }
}

fn free_bytes_min(guard: Option<&DiskGuard>) -> u64 {
    let guarded = guard.map_or(0, |guard| guard.resume_free_bytes.saturating_mul(GUARD_TIMES));
    guarded.max(FREE_BYTES_FEW)
}

/// Returns the reason why intake is stopped for lack of disk space, if any. The disk guard stops intake before writes
/// have to wait.
fn disk_full_reason(manager: &Manager) -> Option<String> {
    let space = &manager.node().space;
    let full = "the disk is full: accepted envelopes are queued until space is available";
    let guarded = space.low().map(|reason| reason.as_str().to_owned());
    guarded.or_else(|| space.is_full().then(|| full.to_owned()))
}

fn channels(manager: &Arc<Manager>) -> Vec<ChannelFacts> {
    let participation = Participation(Arc::clone(manager));
    let names = participation.channels();
    // A channel may be removed concurrently.
    let facts = names.iter().filter_map(|name| {
        let channel = manager.get(name.as_str())?;
        let view = channel.view();
        Some(ChannelFacts {
            health: channel.health(),
            behind: behind(&channel.role()),
            stalled: Duration::ZERO,
            since_block: view.map_or_default(|view| view.since_block()),
            newest_hash: view.and_then(|view| view.newest_hash()),
            maintenance: view
                .map(|view| configtx::maintenance::stops_clients(view.rules().bundle().orderer())),
            identity_refusal: channel.identity_refusal(),
            is_published_without_vote: channel.is_published_without_vote(),
            clock_skew: channel.clock_skew(),
            damaged: view.and_then(|view| view.damaged_blocks().report()),
            info: participation.channel(name)?,
        })
    });
    facts.collect()
}

fn behind(role: &ChannelRole) -> u64 {
    match role {
        ChannelRole::Chain { chain, .. } => chain.load().behind,
        ChannelRole::Follower { follower, .. } => {
            let status = follower.status();
            status.known.0.saturating_sub(status.height.0)
        }
        ChannelRole::None => 0,
    }
}

/// Returns the setting of the node's own certificates, and the metric label of the others.
fn purpose(role: Role) -> &'static str {
    match role {
        Role::Enrollment => "General.LocalMSPDir",
        Role::Server("general") => "General.TLS.Certificate",
        Role::Server("cluster") => "General.Cluster.ServerCertificate",
        Role::Server("admin") => "Admin.TLS.Certificate",
        Role::Server("operations") => "Operations.TLS.Certificate",
        Role::Client => "General.Cluster.ClientCertificate",
        other => other.label(),
    }
}

fn certificate(loaded: &ExpiringCertificate, now: SystemTime) -> Certificate {
    let seconds_left = loaded.seconds_left(now);
    Certificate {
        role: loaded.role,
        purpose: purpose(loaded.role),
        file: PathBuf::from(&loaded.location),
        subject: loaded.subject.clone(),
        not_after: loaded.end(),
        days_left: seconds_left.div_euclid(DAY_SECONDS),
        seconds_left,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::tls::testing::{Authority, Files};

    #[test]
    fn loaded_certificate_is_reported_and_its_broken_file_named() {
        let files = Files::new(&Authority::new("ca").issue_between("o1", 2020, 2030));
        let text = format!(
            "General: {{TLS: {{Enabled: true, Certificate: {0}/server.crt, PrivateKey: {0}/server.key}}}}",
            files.path().display()
        );
        let config = Config::parse(&files.path().join("orderer.yaml"), &text, &BTreeMap::new()).unwrap();
        let pair = OwnPairs::read(&config.general).unwrap().client.unwrap();
        files.write("server.crt", "");
        let end = SystemTime::UNIX_EPOCH + Duration::from_hours(525_960);
        for (now, days_left) in [
            (end - Duration::from_hours(36), 1),
            (end, 0),
            (end + Duration::from_secs(1), -1),
        ] {
            let found = certificate(&pair.certificates(Role::Client)[0], now);
            assert_eq!(
                (&found.not_after[..], found.days_left),
                ("2030-01-01T00:00:00Z", days_left)
            );
        }
        let unreadable = FactsSource::from_config(&config).unusable_files(None);
        assert!(unreadable[1].contains("server.crt"), "{unreadable:?}");
    }
}
