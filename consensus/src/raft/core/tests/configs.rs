//! Test configs and config envelopes.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use protos::Envelope;
use protos::wire::common::{
    ChannelHeader, Config, ConfigEnvelope, ConfigGroup, ConfigUpdate, ConfigUpdateEnvelope, ConfigValue,
    Envelope as WireEnvelope, Header, HeaderType, Payload,
};
use protos::wire::etcdraft::{ConfigMetadata, Consenter, Options};
use protos::wire::orderer::ConsensusType;

pub(super) fn consenter(name: u64) -> Consenter {
    Consenter {
        host: format!("o{name}"),
        port: 7050,
        client_tls_cert: format!("client {name}").into(),
        server_tls_cert: format!("server {name}").into(),
    }
}

pub(super) fn consenters(names: &[u64]) -> Vec<Consenter> {
    names.iter().copied().map(consenter).collect()
}

fn envelope_of(kind: HeaderType, data: Vec<u8>, signature: &str) -> WireEnvelope {
    let header = ChannelHeader {
        r#type: kind as i32,
        channel_id: "ch".to_owned(),
        ..ChannelHeader::default()
    };
    let payload = Payload {
        header: Some(Header {
            channel_header: header.encode_to_vec().into(),
            signature_header: Bytes::from_static(b"someone"),
        }),
        data: data.into(),
    };
    WireEnvelope {
        payload: payload.encode_to_vec().into(),
        signature: signature.to_owned().into(),
    }
}

fn orderer_group(consenters: Vec<Consenter>, version: u64, interval: u32) -> ConfigGroup {
    let metadata = ConfigMetadata {
        consenters,
        options: Some(Options {
            tick_interval: "100ms".to_owned(),
            election_tick: 10,
            heartbeat_tick: 1,
            max_inflight_blocks: 5,
            snapshot_interval_size: interval,
        }),
    };
    let value = ConsensusType {
        r#type: "etcdraft".to_owned(),
        metadata: metadata.encode_to_vec().into(),
        ..ConsensusType::default()
    };
    let value = ConfigValue {
        version,
        value: value.encode_to_vec().into(),
        ..ConfigValue::default()
    };
    ConfigGroup {
        groups: BTreeMap::from([(
            "Orderer".to_owned(),
            ConfigGroup {
                values: BTreeMap::from([("ConsensusType".to_owned(), value)]),
                ..ConfigGroup::default()
            },
        )]),
        ..ConfigGroup::default()
    }
}

/// Builds a CONFIG envelope with these consenters. `name` distinguishes updates.
pub(super) fn config_envelope(consenters: Vec<Consenter>, writes_type: bool, name: &str) -> Envelope {
    let group = orderer_group(consenters, 1, 0);
    let update = ConfigUpdate {
        channel_id: name.to_owned(),
        write_set: writes_type.then(|| group.clone()),
        ..ConfigUpdate::default()
    };
    let update = ConfigUpdateEnvelope {
        config_update: update.encode_to_vec().into(),
        ..ConfigUpdateEnvelope::default()
    };
    let config = ConfigEnvelope {
        config: Some(Config {
            sequence: 1,
            channel_group: Some(group),
        }),
        last_update: Some(envelope_of(
            HeaderType::ConfigUpdate,
            update.encode_to_vec(),
            "client",
        )),
    };
    let envelope = envelope_of(HeaderType::Config, config.encode_to_vec(), "orderer");
    Envelope::from_received(envelope.encode_to_vec().into()).unwrap()
}
