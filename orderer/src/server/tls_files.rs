//! Warnings about TLS files that do not keep the node from starting.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::process::{getegid, geteuid};

use crate::config::{Config, ServerTls};
use crate::tls::files::certificates;

const GROUP_READS: u32 = 0o040;
const WORLD_READS: u32 = 0o004;

/// Returns a warning for each private key that other users can read, and for each unreadable CA file.
pub fn warnings(config: &Config) -> Vec<String> {
    [exposed_keys(config), unreadable_root_cas(config)].concat()
}

/// Private keys that other users can read.
pub fn exposed_keys(config: &Config) -> Vec<String> {
    let open = private_keys(config)
        .into_iter()
        .filter(|file| is_readable_by_others(file));
    let open = open.map(|file| {
        format!(
            "the private key {} is readable by other users; restrict access with chmod 600",
            file.display()
        )
    });
    open.collect()
}

/// Reports unreadable `TLS.RootCAs` files of the listeners. Fabric refuses to start in this case; Ordain does not use
/// the files.
pub fn unreadable_root_cas(config: &Config) -> Vec<String> {
    let sections = [
        ("General", config.general.tls.as_ref()),
        ("Admin", config.admin.tls.as_ref()),
        ("Operations", config.operations.tls.as_ref()),
    ];
    let mut warnings = Vec::new();
    for (section, tls) in sections {
        let files = tls.into_iter().flat_map(|tls| &tls.root_cas);
        warnings.extend(files.filter_map(|file| {
            let error = certificates(file).err()?;
            Some(format!(
                "{section}.TLS.RootCAs: {error}; the node does not need the file"
            ))
        }));
    }
    warnings
}

/// All private keys in the settings, without duplicates.
fn private_keys(config: &Config) -> Vec<PathBuf> {
    let general = &config.general;
    let listeners = [
        general.tls.as_ref(),
        general.cluster.listener.as_ref().map(|listener| &listener.tls),
        config.admin.tls.as_ref(),
        config.operations.tls.as_ref(),
    ];
    let keys = listeners
        .into_iter()
        .flatten()
        .map(|tls: &ServerTls| tls.private_key.clone());
    let client = general
        .cluster
        .client
        .as_ref()
        .map(|pair| pair.private_key.clone());
    let keystore = match &general.bccsp.key_store {
        Some(folder) => folder.clone(),
        None => general.local_msp_dir.join("keystore"),
    };
    let mut all: Vec<PathBuf> = keys.chain(client).chain(files_in(&keystore)).collect();
    all.sort();
    all.dedup();
    all
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    paths.filter(|path| path.is_file()).collect()
}

fn is_readable_by_others(file: &Path) -> bool {
    fs::metadata(file).is_ok_and(|metadata| {
        // Kubernetes mounts a Secret for root and the pod's group, so the node itself needs the group's access.
        let needs_group = metadata.uid() != geteuid().as_raw() && metadata.gid() == getegid().as_raw();
        metadata.mode() & WORLD_READS != 0 || (metadata.mode() & GROUP_READS != 0 && !needs_group)
    })
}
