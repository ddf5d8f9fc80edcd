//! Builds the `General.Cluster`, `General.Backoff` and `Consensus` settings, and checks the constraints between their
//! keys (`docs/spec/behaviour.md` §10.2).

use std::path::PathBuf;

use ::settings::{Assembly, CertificatePair, ServerTls};

use crate::config::FileLedger;
use crate::config::cluster::{Backoff, ClusterListener, ClusterSettings, Consensus, Replication};

/// Settings for the cluster listener. Either all or none must be set.
const LISTENER_KEYS: [&str; 4] = [
    "General.Cluster.ListenAddress",
    "General.Cluster.ListenPort",
    "General.Cluster.ServerCertificate",
    "General.Cluster.ServerPrivateKey",
];

/// Settings for the client certificate used in outgoing calls. Either both or neither must be set.
const CLIENT_KEYS: [&str; 2] = [
    "General.Cluster.ClientCertificate",
    "General.Cluster.ClientPrivateKey",
];

/// Builds the cluster settings. `general` is the TLS config of the general listener.
pub(super) fn cluster(assembly: &mut Assembly<'_>, general: Option<&ServerTls>) -> ClusterSettings {
    let listener = cluster_listener(assembly);
    let client = cluster_client(assembly, listener.is_some(), general);
    let shift_key = if listener.is_some() {
        "General.Cluster.TLSHandshakeTimeShift"
    } else {
        "General.TLS.TLSHandshakeTimeShift"
    };
    ClusterSettings {
        listener,
        client,
        root_cas: assembly.paths("General.Cluster.RootCAs"),
        handshake_time_shift: assembly.values.duration(shift_key),
        send_buffer_messages: assembly.size("General.Cluster.SendBufferSize"),
        dial_timeout: assembly.values.duration("General.Cluster.DialTimeout"),
        rpc_timeout: assembly.values.duration("General.Cluster.RPCTimeout"),
        replication: Replication {
            buffer_bytes: assembly.size("General.Cluster.ReplicationBufferSize"),
            pull_timeout: assembly.values.duration("General.Cluster.ReplicationPullTimeout"),
            retry_timeout: assembly
                .values
                .duration("General.Cluster.ReplicationRetryTimeout"),
        },
        certificate_warning_time: assembly
            .values
            .duration("General.Cluster.CertExpirationWarningThreshold"),
        backoff: backoff(assembly),
    }
}

fn cluster_listener(assembly: &mut Assembly<'_>) -> Option<ClusterListener> {
    let missing: Vec<&str> = LISTENER_KEYS
        .into_iter()
        .filter(|key| !assembly.values.is_set(key))
        .collect();
    if missing.len() == LISTENER_KEYS.len() {
        return None;
    }
    if !missing.is_empty() {
        let origin = LISTENER_KEYS.into_iter().find(|key| assembly.values.is_set(key));
        let what = format!(
            "a cluster listener requires all four of {}; not set: {}",
            LISTENER_KEYS.join(", "),
            missing.join(", ")
        );
        assembly.problem(origin.unwrap_or(LISTENER_KEYS[0]), what);
    }
    Some(ClusterListener {
        listen: assembly.host_and_port("General.Cluster.ListenAddress", "General.Cluster.ListenPort"),
        tls: ServerTls {
            private_key: PathBuf::from(assembly.values.text("General.Cluster.ServerPrivateKey")),
            certificate: PathBuf::from(assembly.values.text("General.Cluster.ServerCertificate")),
            root_cas: Vec::new(),
            client_auth_required: true,
            client_root_cas: assembly.paths("General.Cluster.RootCAs"),
            handshake_time_shift: assembly.values.duration("General.Cluster.TLSHandshakeTimeShift"),
        },
    })
}

/// These keys are required with a separate cluster listener. Without them Fabric would connect in plaintext, and no
/// orderer could identify the caller.
fn cluster_client(
    assembly: &mut Assembly<'_>,
    own_listener: bool,
    general: Option<&ServerTls>,
) -> Option<CertificatePair> {
    let missing: Vec<&str> = CLIENT_KEYS
        .into_iter()
        .filter(|key| !assembly.values.is_set(key))
        .collect();
    match missing.as_slice() {
        [] => Some(CertificatePair {
            certificate: PathBuf::from(assembly.values.text(CLIENT_KEYS[0])),
            private_key: PathBuf::from(assembly.values.text(CLIENT_KEYS[1])),
        }),
        [one] => {
            let other = CLIENT_KEYS.into_iter().find(|key| key != one);
            let other = other.unwrap_or(CLIENT_KEYS[0]);
            assembly.problem(other, format!("{other} is set, but {one} is not"));
            None
        }
        _ if own_listener => {
            let what = format!(
                "{} must also be set when a cluster listener is configured: this node needs them to connect \
                 to other orderers",
                CLIENT_KEYS.join(" and ")
            );
            assembly.problem(LISTENER_KEYS[0], what);
            None
        }
        _ => general.map(ServerTls::pair),
    }
}

fn backoff(assembly: &mut Assembly<'_>) -> Backoff {
    let base = assembly.values.duration("General.Backoff.BaseDelay");
    let multiplier = assembly.values.decimal("General.Backoff.Multiplier");
    let max = assembly.values.duration("General.Backoff.MaxDelay");
    if multiplier != 0.0 && multiplier < 1.0 {
        let what = format!(
            "General.Backoff.Multiplier is {multiplier}, but must be at least 1: retry delays must not decrease"
        );
        assembly.problem("General.Backoff.Multiplier", what);
    }
    Backoff {
        base: if base.is_zero() {
            Backoff::DEFAULT.base
        } else {
            base
        },
        multiplier: multiplier_or_default(multiplier),
        max: if max.is_zero() { Backoff::DEFAULT.max } else { max },
    }
}

/// The defaults are inside the data folder. If they were relative to the working directory, as in Fabric, a restart
/// from another directory would lose them.
pub(super) fn consensus(assembly: &mut Assembly<'_>, ledger: &FileLedger) -> Consensus {
    let values = assembly.values;
    let folder = |key: &str, default: &str| match values.text(key) {
        "" => ledger.location.join("etcdraft").join(default),
        written => PathBuf::from(written),
    };
    let (mut wal_dir, mut snap_dir) = (
        folder("Consensus.WALDir", "wal"),
        folder("Consensus.SnapDir", "snapshot"),
    );
    if wal_dir == snap_dir {
        // Fabric allows one folder for both, and common deployments use that.
        assembly.warn(format!(
            "Consensus.WALDir and Consensus.SnapDir are both {}: the raft log is stored in the wal subdirectory \
             and checkpoints in the snapshot subdirectory",
            wal_dir.display()
        ));
        wal_dir.push("wal");
        snap_dir.push("snapshot");
    }
    let tick = values.duration_if_set("Consensus.TickIntervalOverride");
    Consensus {
        wal_dir,
        snap_dir,
        eviction_suspicion: values.duration("Consensus.EvictionSuspicion"),
        tick_override: tick.filter(|tick| !tick.is_zero()),
    }
}

/// 0 means that the key is not set.
fn multiplier_or_default(multiplier: f64) -> f64 {
    if multiplier == 0.0 {
        Backoff::DEFAULT.multiplier
    } else {
        multiplier
    }
}
