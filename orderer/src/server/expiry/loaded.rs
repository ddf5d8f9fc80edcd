//! The certificates that the running node uses. Its log, metrics and `/readyz` all report from this list.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};

use configtx::Bundle;
use ordain_tls::expiry::{ExpiringCertificate, Role, in_configs};

use super::consenters::PresentedCertificates;
use super::files;
use crate::cluster::Cluster;
use crate::config::Config;
use crate::multichannel::Manager;
use crate::server::local_msp;
use crate::tls::Acceptor;

pub(in crate::server) struct LoadedCertificates {
    pub(super) config: Config,
    /// A weak reference, because shutdown waits until the `Manager` is dropped.
    pub(super) manager: Weak<Manager>,
    pub(super) presented: PresentedCertificates,
    cluster: Weak<Cluster>,
    enrolment_file: PathBuf,
    listeners: Vec<(&'static str, Acceptor)>,
    /// Set later, because this listener is not part of the node.
    pub(in crate::server) operations: OnceLock<Acceptor>,
}

impl std::fmt::Debug for LoadedCertificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoadedCertificates").finish_non_exhaustive()
    }
}

impl LoadedCertificates {
    pub(in crate::server) fn new(
        config: &Config,
        manager: &Arc<Manager>,
        cluster: &Arc<Cluster>,
        listeners: Vec<(&'static str, Acceptor)>,
    ) -> Self {
        let folder = config.general.local_msp_dir.join("signcerts");
        Self {
            config: config.clone(),
            manager: Arc::downgrade(manager),
            presented: PresentedCertificates::default(),
            cluster: Arc::downgrade(cluster),
            enrolment_file: local_msp::certificate(&folder).map_or(folder, |(file, _)| file),
            listeners,
            operations: OnceLock::new(),
        }
    }

    /// Lists the node's own certificates once for each use, and then all others once. Performs blocking I/O.
    pub(in crate::server) fn list(&self) -> Vec<ExpiringCertificate> {
        let Some((manager, cluster)) = self.manager.upgrade().zip(self.cluster.upgrade()) else {
            return Vec::new();
        };
        let (file, enrolled) = (
            self.enrolment_file.display(),
            manager.node().identity.certificate(),
        );
        let mut all = Vec::from_iter(ExpiringCertificate::from_der(
            Role::Enrollment,
            file.to_string(),
            enrolled.der(),
        ));
        for (name, acceptor) in &self.listeners {
            all.extend(acceptor.certificates(name));
        }
        if let Some(acceptor) = self.operations.get() {
            all.extend(acceptor.certificates("operations"));
        }
        all.extend(cluster.certificates());
        all.extend(files::in_local_msp(&self.config));
        all.extend(in_configs(
            configs(&manager).iter().map(|config| config.named_msps()),
        ));
        all.extend(self.presented.list(&manager));
        without_duplicates(all)
    }

    /// Returns the node's own certificates on disk that are not in `loaded`. Performs blocking I/O.
    pub(in crate::server) fn unused_files(&self, loaded: &[ExpiringCertificate]) -> Vec<ExpiringCertificate> {
        let mut on_disk = files::own(&self.config);
        on_disk.retain(|file| {
            loaded
                .iter()
                .any(|one| one.role == file.role && !one.is_same(file))
        });
        on_disk
    }
}

/// The node's own certificates come first, once for each of their roles.
fn without_duplicates(mut all: Vec<ExpiringCertificate>) -> Vec<ExpiringCertificate> {
    all.sort_by_key(|certificate| !certificate.role.is_own());
    let mut by_serial: HashMap<&str, Vec<&ExpiringCertificate>> = HashMap::new();
    let mut listed = Vec::new();
    for certificate in &all {
        let earlier = by_serial.entry(&certificate.serial).or_default();
        if certificate.role.is_own() || !earlier.iter().any(|other| other.is_same(certificate)) {
            earlier.push(certificate);
            listed.push(certificate.clone());
        }
    }
    listed
}

/// Sorts by channel, so that a shared certificate always has the same location.
fn configs(manager: &Manager) -> Vec<Arc<Bundle>> {
    let channels = manager.channels();
    let rules = channels
        .values()
        .filter_map(|channel| Some(channel.view()?.rules()));
    let mut configs: Vec<_> = rules.map(|rules| Arc::clone(rules.bundle())).collect();
    configs.sort_by(|one, other| one.channel_id().cmp(other.channel_id()));
    configs
}
