//! Tests for editing Raft and BFT options.

use super::*;

/// Builds a list of options from name-value pairs.
fn options(named: &[(&str, &str)]) -> Vec<(String, String)> {
    let owned = named
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    owned.collect()
}

/// The metadata of the consensus type.
fn consensus(channel: &str, config: &Config) -> Bytes {
    let edited = Bundle::new(bundle(channel).channel_id().clone(), config.clone()).unwrap();
    edited.orderer().consensus_type.metadata.clone()
}

#[test]
fn every_bft_option_can_be_set_by_name() {
    let bft = [
        ("request_batch_max_count", "90"),
        ("request_batch_max_bytes", "9000000"),
        ("RequestBatchMaxInterval", "90ms"),
        ("incoming_message_buffer_size", "190"),
        ("request_pool_size", "390"),
        ("request_forward_timeout", "1900ms"),
        ("RequestComplainTimeout", "19s"),
        ("request_auto_remove_timeout", "2m"),
        ("request_max_bytes", "9000"),
        ("view_change_resend_interval", "4s"),
        ("view_change_timeout", "21s"),
        ("LeaderHeartbeatTimeout", "50s"),
        ("leader_heartbeat_count", "9"),
        ("collect_timeout", "900ms"),
        ("sync_on_start", "true"),
        ("SpeedUpViewChange", "true"),
        ("leader_rotation", "ROTATION_OFF"),
        ("decisions_per_leader", "0"),
    ];
    let edited = set_options(bundle("bft-four").config().clone(), &options(&bft)).unwrap();
    let expected = smartbft::Options {
        request_batch_max_count: 90,
        request_batch_max_bytes: 9_000_000,
        request_batch_max_interval: "90ms".to_owned(),
        incoming_message_buffer_size: 190,
        request_pool_size: 390,
        request_forward_timeout: "1900ms".to_owned(),
        request_complain_timeout: "19s".to_owned(),
        request_auto_remove_timeout: "2m".to_owned(),
        request_max_bytes: 9000,
        view_change_resend_interval: "4s".to_owned(),
        view_change_timeout: "21s".to_owned(),
        leader_heartbeat_timeout: "50s".to_owned(),
        leader_heartbeat_count: 9,
        collect_timeout: "900ms".to_owned(),
        sync_on_start: true,
        speed_up_view_change: true,
        leader_rotation: smartbft::options::Rotation::Off.into(),
        decisions_per_leader: 0,
    };
    assert_eq!(
        smartbft::Options::decode(consensus("bft-four", &edited)).unwrap(),
        expected
    );
    assert_eq!(
        delta("bft-four", edited),
        ["value /Channel/Orderer/ConsensusType version 1"]
    );
}

#[test]
fn batch_options_that_bft_ignores_may_be_zero() {
    let unused = options(&[("RequestBatchMaxCount", "0"), ("RequestBatchMaxBytes", "0")]);
    set_options(bundle("bft-four").config().clone(), &unused).unwrap();
}

#[test]
fn every_raft_option_can_be_set_by_name() {
    let raft = [
        ("TickInterval", "400ms"),
        ("election_tick", "12"),
        ("heartbeat_tick", "2"),
        ("max_inflight_blocks", "7"),
        ("SnapshotIntervalSize", "1000000"),
    ];
    let edited = set_options(config(), &options(&raft)).unwrap();
    let read = RaftMetadata::read(&consensus("raft-three", &edited), Severity::Intake).unwrap();
    assert_eq!((read.consenters.len(), read.options.election_ticks), (3, 12));
    assert_eq!(
        delta_three(Ok(edited)),
        ["value /Channel/Orderer/ConsensusType version 1"]
    );
}

/// Returns the config of a solo channel.
fn solo() -> Config {
    let mut config = config();
    let consensus = ConsensusType {
        r#type: "solo".to_owned(),
        ..ConsensusType::default()
    };
    let mut orderer = group::Group::orderer(&mut config).unwrap();
    orderer.set(keys::CONSENSUS_TYPE, &consensus);
    config
}

#[test]
fn unknown_option_or_invalid_value_is_rejected() {
    let bft = || bundle("bft-four").config().clone();
    for (config, option, reason) in [
        (
            bft(),
            ("leader_hartbeat_count", "9"),
            "valid options: collect_timeout, decisions_per_leader,",
        ),
        (bft(), ("collect_timeout", "3"), "CollectTimeout"),
        (bft(), ("request_pool_size", "many"), "request_pool_size"),
        (config(), ("election_tick", "1"), "ElectionTick"),
        (solo(), ("election_tick", "9"), "type solo has no options"),
    ] {
        let error = set_options(config, &options(&[option])).unwrap_err().to_string();
        assert!(error.starts_with("/Channel/Orderer/ConsensusType: "), "{error}");
        assert!(error.contains(reason), "{error}");
    }
}
