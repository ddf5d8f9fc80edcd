//! Options of the consensus type, addressed by their protobuf field names.

use bytes::Bytes;
use configtx::consensus_metadata::{BFT, ETCDRAFT, RaftMetadata};
use configtx::{Severity, bft, keys, orderer_config};
use prost::Message as _;
use protos::wire::common::Config;
use protos::wire::etcdraft::ConfigMetadata;
use protos::wire::orderer::{BatchSize, ConsensusType};
use serde_json::{Map, Value};

use super::EditError;
use super::group::{Group, decode};

/// Changes options of a Raft or BFT channel. Each change is a name, such as `leader_heartbeat_timeout` or its
/// `configtx.yaml` form `LeaderHeartbeatTimeout`, and a new value.
pub fn set_options(mut config: Config, changes: &[(String, String)]) -> Result<Config, EditError> {
    let mut orderer = Group::orderer(&mut config)?;
    let path = orderer.path_of(keys::CONSENSUS_TYPE);
    let mut consensus: ConsensusType = orderer.value(keys::CONSENSUS_TYPE)?;
    let refused = |reason: String| EditError::Options {
        path: path.clone(),
        reason,
    };
    consensus.metadata = match consensus.r#type.as_str() {
        BFT => {
            let options =
                changed("orderer.smartbft.Options", &consensus.metadata, changes).map_err(refused)?;
            let size: BatchSize = orderer.value(keys::BATCH_SIZE)?;
            let size = orderer_config::BatchSize {
                max_message_count: size.max_message_count,
                absolute_max_bytes: size.absolute_max_bytes,
                preferred_max_bytes: size.preferred_max_bytes,
            };
            bft::effective_options(&options, &size).map_err(|error| refused(error.to_string()))?;
            options
        }
        ETCDRAFT => {
            let mut metadata: ConfigMetadata = decode(&path, &consensus.metadata)?;
            let options = metadata.options.unwrap_or_default().encode_to_vec();
            let options = changed("etcdraft.Options", &options, changes).map_err(refused)?;
            metadata.options = Some(decode(&path, &options)?);
            let metadata = Bytes::from(metadata.encode_to_vec());
            RaftMetadata::read(&metadata, Severity::Intake).map_err(|error| refused(error.to_string()))?;
            metadata
        }
        kind => return Err(refused(format!("a channel of type {kind} has no options"))),
    };
    orderer.set(keys::CONSENSUS_TYPE, &consensus);
    Ok(config)
}

/// Applies `changes` to a serialized message by way of its JSON form, which has a member for each field.
fn changed(type_name: &str, message: &[u8], changes: &[(String, String)]) -> Result<Bytes, String> {
    let strict = protojson::Options::default();
    let text = protojson::decode(type_name, message, strict).map_err(|error| error.to_string())?;
    let mut members: Map<String, Value> = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    for (name, value) in changes {
        let Some(member) = members.get_mut(&snake_case(name)) else {
            let known: Vec<_> = members.keys().map(String::as_str).collect();
            return Err(format!(
                "unknown option {name}; valid options: {}",
                known.join(", ")
            ));
        };
        *member = match member {
            Value::String(_) => Value::String(value.clone()),
            _ => serde_json::from_str(value).unwrap_or_else(|_| Value::String(value.clone())),
        };
    }
    let text = Value::Object(members).to_string();
    let encoded = protojson::encode(type_name, &text, strict).map_err(|error| error.to_string())?;
    Ok(encoded.into())
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}
