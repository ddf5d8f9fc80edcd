//! The loggers of an orderer, named as in Fabric.

use logging::LoggerNames;

/// Maps Ordain's and library modules to logger names.
pub const LOGGERS: LoggerNames = LoggerNames(&[
    ("orderer", "orderer.common.server"),
    ("orderer::api::admin", "orderer.common.channelparticipation"),
    ("orderer::api::broadcast", "orderer.common.broadcast"),
    ("orderer::cluster::catchup", "orderer.common.cluster.replication"),
    ("orderer::cluster", "orderer.common.cluster"),
    ("orderer::codec", "comm.grpc.server"),
    ("orderer::config", "orderer.common.localconfig"),
    ("orderer::api::deliver", "common.deliver"),
    ("orderer::multichannel", "orderer.common.multichannel"),
    ("orderer::cluster::onboarding", "orderer.common.onboarding"),
    ("orderer::processor", "orderer.common.msgprocessor"),
    ("orderer::server", "orderer.common.server"),
    ("orderer::tls", "core.comm"),
    ("consensus", "orderer.consensus"),
    ("consensus::solo", "orderer.consensus.solo"),
    ("consensus::raft", "orderer.consensus.etcdraft"),
    ("consensus::wal", "orderer.consensus.etcdraft"),
    ("consensus::bft", "orderer.consensus.smartbft"),
    ("blockcutter", "orderer.common.blockcutter"),
    ("configtx", "common.configtx"),
    ("identity", "msp"),
    ("configtx::policy", "policies"),
    ("configtx::bundle", "common.channelconfig"),
    ("ledger", "blkstorage"),
    ("metrics", "orderer.operations"),
    ("http_server", "orderer.common.server"),
    ("http_server::http1", "orderer.common.channelparticipation"),
    ("http_server::operations", "orderer.operations"),
    ("http_server::tls", "core.comm"),
    ("http_server::tls::own_pair", "orderer.common.server"),
    ("client", "orderer.common.cluster.replication"),
    ("hsm", "bccsp_p11"),
    ("h2", "grpc"),
    ("hyper", "grpc"),
    ("hyper_util", "grpc"),
    ("tonic", "grpc"),
    ("tower", "grpc"),
    ("rustls", "core.comm"),
    ("tokio_rustls", "core.comm"),
    ("raft", "orderer.consensus.etcdraft"),
]);

#[cfg(test)]
mod tests {
    use super::LOGGERS;

    #[test]
    fn modules_map_to_fabric_logger_names() {
        for (target, name) in [
            ("orderer", "orderer.common.server"),
            ("orderer::api::broadcast::stream", "orderer.common.broadcast"),
            ("orderer::something_new", "orderer.common.server"),
            ("orderer.common.server", "orderer.common.server"),
            ("consensus::raft::core", "orderer.consensus.etcdraft"),
            ("consensus::rafting", "orderer.consensus"),
            ("configtx::policy::implicit", "policies"),
            ("h2::proto", "grpc"),
            ("sled::pagecache", "sled.pagecache"),
        ] {
            assert_eq!(LOGGERS.logger(target), name, "{target}");
        }
    }
}
