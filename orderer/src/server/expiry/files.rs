//! Certificates named in the settings. Unreadable files are skipped: the code
//! that uses them reports the error.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use ordain_tls::expiry::{self, ExpiringCertificate, Role};

use crate::config::{Config, ServerTls};
use crate::server::local_msp;
use crate::tls::files::certificates;

/// MSP folders that contain CA certificates.
const CA_FOLDERS: [&str; 4] = [
    "cacerts",
    "intermediatecerts",
    "tlscacerts",
    "tlsintermediatecerts",
];

/// Enrollment, server and client certificates of this node.
pub fn own(config: &Config) -> Vec<ExpiringCertificate> {
    let enrolment = local_msp::certificate(&config.general.local_msp_dir.join("signcerts"));
    let mut own = Vec::from_iter(
        enrolment
            .ok()
            .and_then(|(file, _)| first(Role::Enrollment, &file)),
    );
    for (listener, tls) in listeners(config) {
        own.extend(first(Role::Server(listener), &tls.certificate));
    }
    if let Some(pair) = &config.general.cluster.client {
        own.extend(first(Role::Client, &pair.certificate));
    }
    own
}

/// Returns this node's own, CA and administrator certificates, without duplicates.
pub fn all(config: &Config) -> Vec<ExpiringCertificate> {
    let mut all = own(config);
    let mut cas: Vec<PathBuf> = config.general.cluster.root_cas.clone();
    for (_, tls) in listeners(config) {
        cas.extend(tls.root_cas.iter().chain(&tls.client_root_cas).cloned());
    }
    let cas: BTreeSet<PathBuf> = cas.into_iter().collect();
    for file in cas {
        all.extend(expiry::authorities(
            &file.display().to_string(),
            &certificates(&file).unwrap_or_default(),
        ));
    }
    all.extend(in_local_msp(config));
    all
}

/// Returns the CAs and administrators in the MSP folder. The node keeps no copy of them.
pub(super) fn in_local_msp(config: &Config) -> Vec<ExpiringCertificate> {
    let (msp, mut all) = (&config.general.local_msp_dir, Vec::new());
    for file in CA_FOLDERS.iter().flat_map(|folder| files_in(&msp.join(folder))) {
        all.extend(all_in_file(Role::Authority, &file));
    }
    for file in files_in(&msp.join("admincerts")) {
        all.extend(all_in_file(Role::Admin, &file));
    }
    all
}

/// All listeners with TLS.
pub(crate) fn listeners(config: &Config) -> Vec<(&'static str, &ServerTls)> {
    let general = &config.general;
    let cluster = general.cluster.listener.as_ref().map(|listener| &listener.tls);
    [
        ("general", general.tls.as_ref()),
        ("cluster", cluster),
        ("admin", config.admin.tls.as_ref()),
        ("operations", config.operations.tls.as_ref()),
    ]
    .into_iter()
    .filter_map(|(name, tls)| Some((name, tls?)))
    .collect()
}

fn first(role: Role, file: &Path) -> Option<ExpiringCertificate> {
    all_in_file(role, file).into_iter().next()
}

fn all_in_file(role: Role, file: &Path) -> Vec<ExpiringCertificate> {
    let found = certificates(file).unwrap_or_default();
    found
        .iter()
        .filter_map(|der| ExpiringCertificate::from_der(role, file.display().to_string(), der))
        .collect()
}

/// Returns the files in a folder, sorted by name. The list is empty if the folder does not exist.
fn files_in(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(folder) else {
        return Vec::new();
    };
    let mut files: Vec<PathBuf> = entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.is_file())
        .collect();
    files.sort();
    files
}
