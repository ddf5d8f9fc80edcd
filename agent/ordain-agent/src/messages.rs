//! Converts module messages to JSON using their descriptors. Bytes are printed in hexadecimal, like accounts and ids.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, Value};
use serde_json::{Map, Value as Json, json};

use crate::api::DESCRIPTORS;

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).unwrap_or_default());

/// Decodes the message with this full name, such as `ordain.asset.Booked`. Returns `None` if there is no descriptor, as
/// for custom modules.
pub(crate) fn to_json(name: &str, data: &[u8]) -> Option<Json> {
    let message = POOL.get_message_by_name(name)?;
    let message = DynamicMessage::decode(message, data).ok()?;
    Some(object(&message))
}

/// Omits unset fields.
fn object(message: &DynamicMessage) -> Json {
    let fields = message.fields();
    let fields = fields.map(|(field, value)| (field.name().to_owned(), field_to_json(&field, value)));
    Json::Object(fields.collect())
}

fn field_to_json(field: &FieldDescriptor, value: &Value) -> Json {
    if let (Kind::Enum(names), Value::EnumNumber(number)) = (field.kind(), value)
        && let Some(name) = names.get_value(*number)
    {
        return json!(name.name());
    }
    plain(value)
}

fn plain(value: &Value) -> Json {
    match value {
        Value::Bool(flag) => json!(flag),
        Value::I32(number) | Value::EnumNumber(number) => json!(number),
        Value::I64(number) => json!(number),
        Value::U32(number) => json!(number),
        Value::U64(number) => json!(number),
        Value::F32(number) => json!(number),
        Value::F64(number) => json!(number),
        Value::String(text) => json!(text),
        Value::Bytes(bytes) => json!(hex::encode(bytes)),
        Value::Message(message) => object(message),
        Value::List(values) => Json::Array(values.iter().map(plain).collect()),
        Value::Map(values) => {
            let values = values.iter().map(|(key, value)| (key_text(key), plain(value)));
            Json::Object(values.collect::<Map<_, _>>())
        }
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(flag) => flag.to_string(),
        MapKey::I32(number) => number.to_string(),
        MapKey::I64(number) => number.to_string(),
        MapKey::U32(number) => number.to_string(),
        MapKey::U64(number) => number.to_string(),
        MapKey::String(text) => text.clone(),
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use services::wire::asset::Booked;
    use services::wire::relay::{self, RelayEvent, Settled, relay_event};
    use services::wire::resolution::{self, ResolutionEvent};
    use services::wire::settlement::{AdjudicatorEvent, LockDecided, Part, adjudicator_event};

    use super::*;

    #[test]
    fn module_events_convert_to_json() {
        let booked = Booked {
            account: vec![1; 2].into(),
            asset: "eur".to_owned(),
            given: 5,
            ..Booked::default()
        };
        let shown = to_json("ordain.asset.Booked", &booked.encode_to_vec()).unwrap();
        assert_eq!(shown, json!({"account": "0101", "asset": "eur", "given": 5}));
        let decided = LockDecided {
            hash: vec![2].into(),
            to: Part::Follower as i32,
        };
        let event = AdjudicatorEvent {
            kind: Some(adjudicator_event::Kind::LockDecided(decided)),
            ..AdjudicatorEvent::default()
        };
        let shown = to_json("ordain.settlement.AdjudicatorEvent", &event.encode_to_vec()).unwrap();
        assert_eq!(shown, json!({"lock_decided": {"hash": "02", "to": "FOLLOWER"}}));
        let settled = Settled {
            outcome: relay::Outcome::Silent as i32,
            paid: 0,
        };
        let event = RelayEvent {
            session: vec![3].into(),
            kind: Some(relay_event::Kind::Settled(settled)),
            ..RelayEvent::default()
        };
        let shown = to_json("ordain.relay.RelayEvent", &event.encode_to_vec()).unwrap();
        assert_eq!(shown, json!({"session": "03", "settled": {"outcome": "SILENT"}}));
        let event = ResolutionEvent {
            id: vec![3].into(),
            outcome: resolution::Outcome::Failed.into(),
            ..ResolutionEvent::default()
        };
        let shown = to_json("ordain.resolution.ResolutionEvent", &event.encode_to_vec()).unwrap();
        assert_eq!(shown, json!({"id": "03", "outcome": "FAILED"}));
    }

    #[test]
    fn unknown_or_malformed_message_yields_none() {
        assert_eq!(to_json("ordain.notes.Note", b""), None);
        assert_eq!(to_json("ordain.asset.Booked", &[0xff]), None);
    }
}
