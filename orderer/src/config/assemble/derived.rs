//! Values derived from other keys, for unset keys that have no default.

use std::path::Path;

use ::settings::values::shown_bytes;

use crate::config::{Config, Effective, Origin, go_duration};

/// A key, its derived value, and the origin of that value.
type DerivedSetting = (&'static str, String, Origin);

/// Adds derived values to `settings`.
pub(super) fn complete(mut settings: Vec<Effective>, config: &Config) -> Vec<Effective> {
    for (key, value, origin) in derived(config) {
        let unset = settings
            .iter_mut()
            .find(|setting| setting.key == key && setting.origin == Origin::Default);
        if let Some(setting) = unset {
            (setting.value, setting.origin) = (value, origin);
        }
    }
    settings
}

fn derived(config: &Config) -> Vec<DerivedSetting> {
    let location = Origin::Derived("FileLedger.Location");
    let method = match config.general.bootstrap_file {
        Some(_) => ("file", Origin::Derived("General.GenesisMethod")),
        None => ("none", Origin::Default),
    };
    let mut all = vec![
        ("General.BootstrapMethod", format!("{:?}", method.0), method.1),
        (
            "FileLedger.Location",
            path(&config.ledger.location),
            Origin::Derived("the directory of orderer.yaml"),
        ),
        (
            "Consensus.WALDir",
            path(&config.consensus.wal_dir),
            location.clone(),
        ),
        ("Consensus.SnapDir", path(&config.consensus.snap_dir), location),
    ];
    all.extend(key_store(config));
    all.extend(client_pair(config));
    all.extend(backoff(config));
    all.extend(disk_guard(config));
    all
}

fn key_store(config: &Config) -> Option<DerivedSetting> {
    let general = &config.general;
    general.bccsp.key_store.is_none().then(|| {
        (
            "General.BCCSP.SW.FileKeyStore.KeyStore",
            path(&general.local_msp_dir.join("keystore")),
            Origin::Derived("General.LocalMSPDir"),
        )
    })
}

fn client_pair(config: &Config) -> Vec<DerivedSetting> {
    let Some(pair) = &config.general.cluster.client else {
        return Vec::new();
    };
    [
        ("General.Cluster.ClientCertificate", &pair.certificate),
        ("General.Cluster.ClientPrivateKey", &pair.private_key),
    ]
    .map(|(key, file)| (key, path(file), Origin::Derived("General.TLS")))
    .into()
}

/// These keys are 0 in the table, as in Fabric; 0 selects the defaults.
fn backoff(config: &Config) -> [DerivedSetting; 3] {
    let backoff = &config.general.cluster.backoff;
    [
        ("General.Backoff.BaseDelay", go_duration(backoff.base)),
        ("General.Backoff.Multiplier", backoff.multiplier.to_string()),
        ("General.Backoff.MaxDelay", go_duration(backoff.max)),
    ]
    .map(|(key, value)| (key, value, Origin::Default))
}

fn disk_guard(config: &Config) -> Option<DerivedSetting> {
    let guard = config.general.disk_guard?;
    Some((
        "General.DiskGuard.ResumeFree",
        shown_bytes(guard.resume_free_bytes),
        Origin::Derived("General.DiskGuard.MinFree"),
    ))
}

fn path(path: &Path) -> String {
    format!("{:?}", path.display().to_string())
}
