//! Certificates named in the settings, and replaced ones that are still in use. Unreadable files are skipped: the code
//! that uses them reports the error.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::certificate::{ExpiringCertificate, Role};
use crate::config::{Config, ServerTls};
use crate::tls::OwnPairs;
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
    let mut own = first_in_folder(Role::Enrollment, &config.general.local_msp_dir.join("signcerts"));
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
    let msp = &config.general.local_msp_dir;
    let mut cas: Vec<PathBuf> = config.general.cluster.root_cas.clone();
    for (_, tls) in listeners(config) {
        cas.extend(tls.root_cas.iter().chain(&tls.client_root_cas).cloned());
    }
    for folder in CA_FOLDERS {
        cas.extend(files_in(&msp.join(folder)));
    }
    let cas: BTreeSet<PathBuf> = cas.into_iter().collect();
    for file in cas {
        all.extend(all_in_file(Role::Authority, &file));
    }
    for file in files_in(&msp.join("admincerts")) {
        all.extend(all_in_file(Role::Admin, &file));
    }
    all
}

/// Returns certificates that remain in use until the next restart although their file was replaced.
pub(super) fn replaced_but_in_use(shown: &OwnPairs) -> Vec<ExpiringCertificate> {
    let listener = if shown.cluster.is_some() {
        "cluster"
    } else {
        "general"
    };
    let server = shown.for_orderers().map(|pair| (Role::Server(listener), pair));
    let client = shown.client.as_ref().map(|pair| (Role::Client, pair));
    let waiting = server.into_iter().chain(client);
    waiting
        .filter(|(_, pair)| pair.is_replaced_at_next_start())
        .filter_map(|(role, pair)| {
            let file = pair.files().certificate.display();
            let location = format!("in use until the next restart instead of {file}");
            ExpiringCertificate::from_der(role, location, &pair.certificate())
        })
        .collect()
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

fn first_in_folder(role: Role, folder: &Path) -> Vec<ExpiringCertificate> {
    files_in(folder)
        .first()
        .and_then(|file| first(role, file))
        .into_iter()
        .collect()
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
