//! The table of all keys in `orderer.yaml` (`docs/spec/behaviour.md` §10.2).
//!
//! Parsing, defaults, environment names, warnings and suggestions read this table. A new key is added here and in
//! `assemble`, and explained in `packaging/orderer.yaml` and `docs/operating/configuration.md`.

use settings::table::{Base, Key, Kind, Table, ignored, ignored_dependent, key, or_zero, unsupported};

use super::fabric_volume::FabricVersion;

/// Sections in which unknown keys only cause a warning, because Fabric accepts any key there. The sample file of
/// Fabric 2.5 has an unused section `Kafka`.
const OPEN_SECTIONS: &[&str] = &["Consensus", "General.BCCSP", "Kafka"];

/// Keys and sections from earlier versions. They are rejected with the advice listed here.
const REMOVED: &[(&str, &str)] = &[
    ("RAMLedger", "the ledger is always on disk; delete the section"),
    (
        "General.LedgerType",
        "the ledger is always on disk; delete the key",
    ),
    (
        "General.LogLevel",
        "set FABRIC_LOGGING_SPEC in the environment instead",
    ),
    (
        "General.GenesisProfile",
        "channels are joined through the admin API; delete the key",
    ),
    (
        "General.SystemChannel",
        "the bootstrap block names the system channel; delete the key",
    ),
];

const FILE: Kind = Kind::Path(Base::ConfigFile);
const FILES: Kind = Kind::Paths(Base::ConfigFile);
const CWD_FILE: Kind = Kind::Path(Base::WorkingDirectory);
const CWD_FILES: Kind = Kind::Paths(Base::WorkingDirectory);

/// Declares one of Fabric's admission limits. It is text, because Fabric disables a limit with a negative value.
const fn fabric_limit(path: &'static str, default: &'static str) -> Key {
    let why = "the node has its own limits";
    unsupported(path, Kind::Text, default, why)
}

/// All keys, in the order of Fabric's sample file.
pub const KEYS: &[Key] = &[
    key("General.ListenAddress", Kind::Text, "127.0.0.1"),
    or_zero(key("General.ListenPort", Kind::Port, "7050")),
    key("General.TLS.Enabled", Kind::Flag, "false"),
    key("General.TLS.PrivateKey", FILE, ""),
    key("General.TLS.Certificate", FILE, ""),
    key("General.TLS.RootCAs", FILES, ""),
    key("General.TLS.ClientAuthRequired", Kind::Flag, "false"),
    key("General.TLS.ClientRootCAs", FILES, ""),
    key("General.TLS.TLSHandshakeTimeShift", Kind::Duration, "0s"),
    or_zero(key("General.Keepalive.ServerMinInterval", Kind::Duration, "60s")),
    or_zero(key("General.Keepalive.ServerInterval", Kind::Duration, "2h")),
    or_zero(key("General.Keepalive.ServerTimeout", Kind::Duration, "20s")),
    or_zero(key("General.Backoff.BaseDelay", Kind::Duration, "0s")),
    or_zero(key("General.Backoff.Multiplier", Kind::Decimal, "0")),
    or_zero(key("General.Backoff.MaxDelay", Kind::Duration, "0s")),
    or_zero(key("General.ConnectionTimeout", Kind::Duration, "5s")),
    or_zero(key("General.MaxRecvMsgSize", Kind::Size, "104857600")),
    or_zero(unsupported(
        "General.MaxSendMsgSize",
        Kind::Size,
        "104857600",
        "blocks are sent regardless of size, because readers cannot skip a block",
    )),
    fabric_limit("General.MaxConcurrentStreams", "2500"),
    key("General.Throttling.Rate", Kind::Count, "0"),
    or_zero(key("General.Throttling.InactivityTimeout", Kind::Duration, "5s")),
    or_zero(key("General.Limits.Connections", Kind::Count, "10000")),
    or_zero(key("General.Limits.Handshakes", Kind::Count, "1024")),
    or_zero(key("General.Limits.StreamsPerConnection", Kind::Count, "1024")),
    or_zero(key("General.Limits.HeaderTime", Kind::Duration, "10s")),
    fabric_limit("General.Limits.DeliverSeekTimeout", "30s"),
    fabric_limit("General.Limits.Concurrency.DeliverPreAuth", "500"),
    fabric_limit("General.Limits.Concurrency.DeliverService", "100"),
    fabric_limit("General.Limits.Concurrency.DeliverHeaderService", "1000"),
    fabric_limit("General.Limits.Concurrency.ClusterReplication", "-1"),
    fabric_limit("General.Limits.Concurrency.BroadcastService", "2500"),
    fabric_limit("General.Limits.Concurrency.BroadcastPreAuth", "64"),
    key("General.DiskGuard.MinFree", Kind::DiskSize, "100 MB"),
    or_zero(key("General.DiskGuard.ResumeFree", Kind::DiskSize, "")),
    or_zero(key("General.DiskGuard.Interval", Kind::Duration, "1s")),
    key("General.CertReloadInterval", Kind::Duration, "10s"),
    key(
        "General.Broadcast.Acknowledge",
        Kind::Choice(&["accepted", "committed"]),
        "accepted",
    ),
    key("General.Broadcast.LeaderWait", Kind::Duration, ""),
    key("General.Broadcast.CutWhenIdle", Kind::Flag, "false"),
    key("General.Broadcast.MinCutInterval", Kind::Duration, "0s"),
    key("General.Tracing.Endpoint", Kind::Text, ""),
    key("General.Tracing.SampleRatio", Kind::Decimal, "0.01"),
    or_zero(key("General.Cluster.SendBufferSize", Kind::Count, "100")),
    key("General.Cluster.ClientCertificate", FILE, ""),
    key("General.Cluster.ClientPrivateKey", FILE, ""),
    key("General.Cluster.ListenPort", Kind::Port, "0"),
    key("General.Cluster.ListenAddress", Kind::Text, ""),
    key("General.Cluster.ServerCertificate", CWD_FILE, ""),
    key("General.Cluster.ServerPrivateKey", CWD_FILE, ""),
    key("General.Cluster.RootCAs", FILES, ""),
    or_zero(key("General.Cluster.DialTimeout", Kind::Duration, "5s")),
    or_zero(key("General.Cluster.RPCTimeout", Kind::Duration, "7s")),
    or_zero(key(
        "General.Cluster.ReplicationBufferSize",
        Kind::Size,
        "20971520",
    )),
    or_zero(key(
        "General.Cluster.ReplicationPullTimeout",
        Kind::Duration,
        "5s",
    )),
    or_zero(key(
        "General.Cluster.ReplicationRetryTimeout",
        Kind::Duration,
        "5s",
    )),
    or_zero(unsupported(
        "General.Cluster.ReplicationMaxRetries",
        Kind::Count,
        "12",
        "missing blocks are requested until they arrive",
    )),
    ignored(
        "General.Cluster.ReplicationBackgroundRefreshInterval",
        Kind::Duration,
    ),
    unsupported(
        "General.Cluster.ReplicationPolicy",
        Kind::Choice(&["consensus", "simple"]),
        "consensus",
        "blocks are always fetched from several orderers and verified, regardless of the policy",
    ),
    or_zero(key(
        "General.Cluster.CertExpirationWarningThreshold",
        Kind::Duration,
        "168h",
    )),
    key("General.Cluster.TLSHandshakeTimeShift", Kind::Duration, "0s"),
    key("General.BootstrapMethod", Kind::Text, ""),
    key("General.BootstrapFile", FILE, ""),
    key("General.GenesisMethod", Kind::Text, ""),
    key("General.GenesisFile", FILE, "genesisblock"),
    key("General.LocalMSPDir", FILE, "msp"),
    key("General.LocalMSPID", Kind::Text, "SampleOrg"),
    unsupported(
        "General.Profile.Enabled",
        Kind::Flag,
        "false",
        "Go profiling does not apply to this binary; use perf or the metrics on the operations listener instead",
    ),
    ignored_dependent("General.Profile.Address", Kind::Text, "0.0.0.0:6060"),
    key("General.BCCSP.Default", Kind::Choice(&["SW", "PKCS11"]), "SW"),
    key("General.BCCSP.SW.Hash", Kind::Choice(&["SHA2", "SHA3"]), "SHA2"),
    or_zero(key("General.BCCSP.SW.Security", Kind::Count, "256")),
    key("General.BCCSP.SW.FileKeyStore.KeyStore", CWD_FILE, ""),
    key("General.BCCSP.PKCS11.Library", CWD_FILE, ""),
    key("General.BCCSP.PKCS11.Label", Kind::Text, ""),
    key("General.BCCSP.PKCS11.Pin", Kind::Secret, ""),
    ignored("General.BCCSP.PKCS11.Hash", Kind::Text),
    ignored_dependent("General.BCCSP.PKCS11.Security", Kind::Count, "0"),
    ignored_dependent("General.BCCSP.PKCS11.SoftwareVerify", Kind::Flag, "false"),
    ignored_dependent("General.BCCSP.PKCS11.Immutable", Kind::Flag, "false"),
    key("General.BCCSP.PKCS11.AltID", Kind::Text, ""),
    key("General.BCCSP.PKCS11.KeyIds", Kind::Records, ""),
    ignored("General.BCCSP.PKCS11.FileKeyStore.KeyStore", CWD_FILE),
    or_zero(key("General.Authentication.TimeWindow", Kind::Duration, "15m")),
    key("General.Authentication.NoExpirationChecks", Kind::Flag, "false"),
    key("General.Authentication.PublicChannels", Kind::Texts, ""),
    key("General.Authentication.SignWhenRefused", Kind::Flag, "false"),
    key("FileLedger.Location", FILE, ""),
    ignored("FileLedger.Prefix", Kind::Text),
    key("FileLedger.CheckRate", Kind::DiskSize, "1 MB"),
    key("FileLedger.SegmentSize", Kind::DiskSize, "64 MB"),
    key("FileLedger.Retain", Kind::Text, ""),
    key("FileLedger.Archive", Kind::Text, ""),
    key("Debug.BroadcastTraceDir", CWD_FILE, ""),
    key("Debug.DeliverTraceDir", CWD_FILE, ""),
    key("Operations.ListenAddress", Kind::Text, "127.0.0.1:0"),
    key("Operations.TLS.Enabled", Kind::Flag, "false"),
    key("Operations.TLS.PrivateKey", CWD_FILE, ""),
    key("Operations.TLS.Certificate", CWD_FILE, ""),
    key("Operations.TLS.RootCAs", CWD_FILES, ""),
    key("Operations.TLS.ClientAuthRequired", Kind::Flag, "false"),
    key("Operations.TLS.ClientRootCAs", CWD_FILES, ""),
    key("Operations.TLS.TLSHandshakeTimeShift", Kind::Duration, "0s"),
    key(
        "Metrics.Provider",
        Kind::Choice(&["disabled", "prometheus", "statsd"]),
        "disabled",
    ),
    key("Metrics.Statsd.Network", Kind::Choice(&["udp", "tcp"]), "udp"),
    key("Metrics.Statsd.Address", Kind::Text, "127.0.0.1:8125"),
    or_zero(key("Metrics.Statsd.WriteInterval", Kind::Duration, "30s")),
    key("Metrics.Statsd.Prefix", Kind::Text, ""),
    key("Admin.ListenAddress", Kind::Text, "127.0.0.1:9443"),
    key("Admin.TLS.Enabled", Kind::Flag, "false"),
    key("Admin.TLS.PrivateKey", CWD_FILE, ""),
    key("Admin.TLS.Certificate", CWD_FILE, ""),
    key("Admin.TLS.RootCAs", CWD_FILES, ""),
    key("Admin.TLS.ClientAuthRequired", Kind::Flag, "false"),
    key("Admin.TLS.ClientRootCAs", CWD_FILES, ""),
    key("Admin.TLS.TLSHandshakeTimeShift", Kind::Duration, "0s"),
    key("ChannelParticipation.Enabled", Kind::Flag, "true"),
    or_zero(key(
        "ChannelParticipation.MaxRequestBodySize",
        Kind::Size,
        "100 MB",
    )),
    key("Consensus.WALDir", CWD_FILE, ""),
    key("Consensus.SnapDir", CWD_FILE, ""),
    or_zero(key("Consensus.EvictionSuspicion", Kind::Duration, "10m")),
    key("Consensus.TickIntervalOverride", Kind::Duration, ""),
];

/// The keys and sections that some releases of Fabric refuse, each with the first version of the one line that has it,
/// if any.
pub(super) const NOT_IN_FABRIC: &[(&str, Option<FabricVersion>)] = &[
    ("General.Backoff", Some(FabricVersion::V3)),
    ("General.Throttling", Some(FabricVersion::V3)),
    ("General.MaxConcurrentStreams", Some(FabricVersion::V3_1_6)),
    ("General.Limits", Some(FabricVersion::V3_1_6)),
    ("General.Limits.Connections", None),
    ("General.Limits.Handshakes", None),
    ("General.Limits.StreamsPerConnection", None),
    ("General.Limits.HeaderTime", None),
    ("General.DiskGuard", None),
    ("General.CertReloadInterval", None),
    ("General.Broadcast", None),
    ("General.Tracing", None),
    (
        "General.Cluster.ReplicationBackgroundRefreshInterval",
        Some(FabricVersion::V2_5),
    ),
    ("General.Cluster.ReplicationPolicy", Some(FabricVersion::V3)),
    ("General.Authentication.PublicChannels", None),
    ("General.Authentication.SignWhenRefused", None),
    ("FileLedger.CheckRate", None),
    ("FileLedger.SegmentSize", None),
    ("FileLedger.Retain", None),
    ("FileLedger.Archive", None),
    ("Kafka", Some(FabricVersion::V2_5)),
];

/// The key table passed to the `settings` crate.
pub static TABLE: Table = Table {
    prefix: "ORDERER",
    keys: KEYS,
    open_sections: OPEN_SECTIONS,
    removed: REMOVED,
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_unique_variable_and_valid_default() {
        assert_eq!(TABLE.faults(), Vec::<String>::new());
    }

    #[test]
    fn every_new_key_is_listed_as_unknown_to_fabric() {
        let is_listed = |key: &&Key| NOT_IN_FABRIC.iter().any(|(path, _)| key.path.starts_with(path));
        let common = KEYS.iter().filter(|key| !is_listed(key)).count();
        assert_eq!(
            common, 86,
            "add the new key to NOT_IN_FABRIC, unless Fabric has it"
        );
        let is_own = |key: &&Key| NOT_IN_FABRIC.contains(&(key.path, None));
        let limits = KEYS.iter().filter(|key| key.path.starts_with("General.Limits."));
        assert_eq!(
            limits.filter(|key| !is_own(key)).count(),
            7,
            "add the new limit to NOT_IN_FABRIC, unless Fabric has it"
        );
    }
}
