//! Gathers the inputs of the readiness check: folders, certificates and channels.
//!
//! Files are read on each request, to see them as the next reload or restart will. If the node still uses a certificate
//! whose file was replaced, the certificate in use is reported.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::lags::Lags;
use super::readiness::{Certificate, ChannelFacts, Disk, Facts, Stage};
use crate::api::admin::Participation;
use crate::api::admin::Registrar as _;
use crate::config::{Config, DiskGuard, General, ServerTls};
use crate::multichannel::{ChannelRole, Manager};
use crate::server::key_rotation::new_key_files;
use crate::tls::{OwnPair, OwnPairs, TlsError, files};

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

/// A certificate in the settings.
#[derive(Debug)]
struct NamedCertificate {
    setting: &'static str,
    file: PathBuf,
    /// Selects the matching key pair in use, if it is presented to other orderers.
    select_pair: fn(&OwnPairs) -> Option<&Arc<OwnPair>>,
}

/// The data sources of the readiness check.
#[derive(Debug)]
pub(super) struct FactsSource {
    folders: Vec<(&'static str, PathBuf)>,
    certificates: Vec<NamedCertificate>,
    /// Certificates in use. Unset until the node serves.
    own_pairs: OnceLock<OwnPairs>,
    general: General,
    free_bytes_min: u64,
    certificate_warning_time: Duration,
    lags: Lags,
}

impl FactsSource {
    pub(super) fn from_config(config: &Config) -> Self {
        let general = &config.general;
        let cluster = &general.cluster;
        let listener = cluster.listener.as_ref().map(|listener| &listener.tls);
        let file = |tls: Option<&ServerTls>| tls.map(|tls| tls.certificate.clone());
        let client = cluster.client.as_ref().map(|pair| pair.certificate.clone());
        let named = |setting, file: Option<PathBuf>, select_pair| {
            file.map(|file| NamedCertificate {
                setting,
                file,
                select_pair,
            })
        };
        let certificates = [
            named("General.TLS.Certificate", file(general.tls.as_ref()), |own| {
                own.general.as_ref()
            }),
            named("General.Cluster.ServerCertificate", file(listener), |own| {
                own.cluster.as_ref()
            }),
            named("Admin.TLS.Certificate", file(config.admin.tls.as_ref()), |_| None),
            named(
                "Operations.TLS.Certificate",
                file(config.operations.tls.as_ref()),
                |_| None,
            ),
            named("General.Cluster.ClientCertificate", client, |own| {
                own.client.as_ref()
            }),
        ];
        Self {
            folders: vec![
                ("blocks", config.ledger.location.clone()),
                ("raft log", config.consensus.wal_dir.clone()),
            ],
            certificates: certificates.into_iter().flatten().collect(),
            own_pairs: OnceLock::new(),
            general: general.clone(),
            free_bytes_min: free_bytes_min(general.disk_guard.as_ref()),
            certificate_warning_time: cluster.certificate_warning_time,
            lags: Lags::default(),
        }
    }

    /// Sets the certificates in use. Only the first call has an effect.
    pub(super) fn set_own_pairs(&self, own: OwnPairs) {
        let _ = self.own_pairs.set(own);
    }

    /// Gathers the facts. Performs blocking I/O.
    pub(super) fn facts(&self, node: &NodeState) -> Facts {
        let mut unreadable = Vec::new();
        let manager = match node {
            NodeState::Serving(manager) => manager.upgrade(),
            NodeState::Starting | NodeState::Stopping => None,
        };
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
            free_bytes_min: self.free_bytes_min,
            certificates: self.certificates(&mut unreadable),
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
                    purpose,
                    folder: folder.clone(),
                    free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
                    total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
                }),
                Ok(_) => {}
                Err(error) => unreadable.push(format!("{purpose}: {}: {error}", folder.display())),
            }
        }
        disks
    }

    fn certificates(&self, unreadable: &mut Vec<String>) -> Vec<Certificate> {
        let folder = self.general.local_msp_dir.join("signcerts");
        let signing = match first_file(&folder) {
            Ok(file) => Some(("General.LocalMSPDir", file)),
            Err(error) => {
                let folder = folder.display();
                unreadable.push(format!("General.LocalMSPDir: {folder}: {error}"));
                None
            }
        };
        let signing = signing.iter().map(|(setting, file)| (*setting, file, None));
        let named = self.certificates.iter().map(|named| {
            let shown = self.own_pairs.get().and_then(named.select_pair);
            (named.setting, &named.file, shown)
        });
        let now = SystemTime::now();
        let mut found = Vec::new();
        for (setting, file, shown) in signing.chain(named) {
            // Always read the file, because the next start needs it.
            let leaf = first_certificate(file).map(|leaf| shown.map_or(leaf, |pair| pair.certificate()));
            match leaf.and_then(|leaf| certificate(setting, file, &leaf, now)) {
                Ok(certificate) => found.push(certificate),
                Err(reason) => unreadable.push(format!("{setting}: {reason}")),
            }
        }
        found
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
            since_block: view.map(|view| view.since_block()).unwrap_or_default(),
            newest_hash: view.and_then(|view| view.newest_hash()),
            identity_refusal: channel.identity_refusal(),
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

/// Selects the same file as [`local_msp`](crate::server::local_msp).
fn first_file(folder: &Path) -> io::Result<PathBuf> {
    let entries = fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    let files = entries.into_iter().map(|entry| entry.path());
    let first = files.filter(|path| path.is_file()).min();
    first.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the directory is empty"))
}

/// Reads the first certificate in `file`.
fn first_certificate(file: &Path) -> Result<CertificateDer<'static>, TlsError> {
    let chain = files::certificates(file)?;
    chain.into_iter().next().ok_or_else(|| unusable(file))
}

fn unusable(file: &Path) -> TlsError {
    TlsError::Broken {
        file: file.to_owned(),
        what: "the file contains no X.509 certificate".to_owned(),
    }
}

/// Describes `leaf`, which was loaded from `file`.
fn certificate(
    purpose: &'static str,
    file: &Path,
    leaf: &CertificateDer<'_>,
    now: SystemTime,
) -> Result<Certificate, TlsError> {
    let (_, leaf) = X509Certificate::from_der(leaf).map_err(|_| unusable(file))?;
    let end = leaf.validity().not_after.timestamp();
    let now = now
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| i64::try_from(since.as_secs()).unwrap_or(i64::MAX));
    let seconds_left = end.saturating_sub(now);
    Ok(Certificate {
        purpose,
        file: file.to_owned(),
        subject: leaf.subject().to_string(),
        not_after: jiff::Timestamp::from_second(end).map_or_else(|_| end.to_string(), |end| end.to_string()),
        days_left: seconds_left.div_euclid(DAY_SECONDS),
        seconds_left,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::tls::testing::{Authority, Files};

    #[test]
    fn certificate_file_is_read_with_its_expiry() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("server.crt");
        let pair = Authority::new("ca").issue_between("o1", 2020, 2030);
        fs::write(&file, pair.certificate).unwrap();
        let end = UNIX_EPOCH + Duration::from_hours(525_960);
        for (before_end, days_left) in [(Duration::from_hours(36), 1), (Duration::ZERO, 0)] {
            let leaf = first_certificate(&file).unwrap();
            let found = certificate("General.TLS.Certificate", &file, &leaf, end - before_end).unwrap();
            assert_eq!(found.not_after, "2030-01-01T00:00:00Z");
            assert_eq!(found.days_left, days_left);
            assert!(found.subject.contains("CN=o1"), "{}", found.subject);
        }
        let leaf = first_certificate(&file).unwrap();
        let found = certificate("x", &file, &leaf, end + Duration::from_secs(1)).unwrap();
        assert_eq!((found.days_left, found.seconds_left), (-1, -1));
    }

    #[test]
    fn certificate_in_use_takes_precedence_over_pending_file() {
        let ca = Authority::new("ca");
        let files = Files::new(&ca.issue_between("old", 2020, 2050));
        let text = format!(
            "General: {{TLS: {{Enabled: true, Certificate: {0}/server.crt, PrivateKey: {0}/server.key}}}}",
            files.path().display()
        );
        let config = Config::parse(&files.path().join("orderer.yaml"), &text, &BTreeMap::new()).unwrap();
        let source = FactsSource::from_config(&config);
        source.set_own_pairs(OwnPairs::read(&config.general).unwrap());
        files.replace(&ca.issue("new"));
        let reported = source.certificates(&mut Vec::new());
        let ends: Vec<_> = reported
            .iter()
            .map(|reported| (reported.purpose, &reported.not_after[..]))
            .collect();
        let end = "2050-01-01T00:00:00Z";
        assert_eq!(
            ends,
            [
                ("General.TLS.Certificate", end),
                ("General.Cluster.ClientCertificate", end)
            ]
        );
    }

    #[test]
    fn invalid_certificate_file_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("server.crt");
        let error = first_certificate(&file).unwrap_err().to_string();
        assert!(error.contains("server.crt"), "{error}");
        assert!(first_file(folder.path()).is_err());
    }
}
