//! Unit tests that need no vectors, and property tests.

use proptest::prelude::*;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value};
use protos::wire::common::{ConfigGroup, ConfigValue, Envelope, OrdererAddresses, Payload};

use super::*;

const STRICT: Options = Options { lenient: false };
const LENIENT: Options = Options { lenient: true };

fn shown(type_name: &str, bytes: &[u8]) -> String {
    decode(type_name, bytes, STRICT).unwrap()
}

fn read_error(type_name: &str, text: &str) -> String {
    encode(type_name, text, STRICT).unwrap_err().to_string()
}

#[test]
fn errors_name_member_and_reason() {
    let cases = [
        (
            "common.Envelope",
            r#"{"payload":{"header":{"foo":1}}}"#,
            "/payload/header/foo: common.Header has no such field",
        ),
        (
            "common.BlockData",
            r#"{"data":[{},null]}"#,
            "/data/1: expected an object, got null",
        ),
        (
            "common.Config",
            r#"{"channel_group":{"groups":{"Orderer":{"values":{"BatchSize":{"value":{"max_message_count":-1}}}}}}}"#,
            "/channel_group/groups/Orderer/values/BatchSize/value/max_message_count: -1 is not a number from 0 to \
             4294967295",
        ),
        (
            "common.Config",
            r#"{"channel_group":{"groups":{"Foo":{}}}}"#,
            "/channel_group/groups/Foo: unknown config group at this level",
        ),
        (
            "common.SignaturePolicy",
            r#"{"n_out_of":{},"signed_by":0}"#,
            "/n_out_of: conflicts with signed_by: only one of them can be set",
        ),
        (
            "common.BlockHeader",
            r#"{"data_hash":"","dataHash":""}"#,
            "/data_hash: this field is specified twice, under both of its names",
        ),
        (
            "common.ImplicitMetaPolicy",
            r#"{"rule":"all"}"#,
            "/rule: \"all\" is not one of ANY, ALL, MAJORITY",
        ),
        ("common.Nothing", "{}", "unknown message type common.Nothing"),
        (
            "common.Envelope",
            "[]",
            "the message: expected an object, got a list",
        ),
    ];
    for (type_name, text, expected) in cases {
        assert_eq!(read_error(type_name, text), expected);
    }
}

#[test]
fn errors_truncate_quoted_input() {
    let long = "9".repeat(100_000);
    assert_eq!(
        read_error("common.BlockHeader", &format!(r#"{{"number":{long}}}"#)),
        "number out of range at line 1 column 100010"
    );
    for (type_name, text) in [
        ("common.BlockHeader", format!(r#"{{"number":"{long}"}}"#)),
        ("common.BlockHeader", format!(r#"{{"{long}":1}}"#)),
        ("common.BlockHeader", format!(r#"{{"data_hash":"é{long}"}}"#)),
        ("common.ImplicitMetaPolicy", format!(r#"{{"rule":"{long}"}}"#)),
        ("common.ChannelHeader", format!(r#"{{"timestamp":"{long}"}}"#)),
    ] {
        let refused = read_error(type_name, &text);
        assert!(
            refused.len() < 300 && refused.contains("..."),
            "{}",
            refused.len()
        );
    }
}

#[test]
fn null_unsets_a_field_but_not_a_list_or_map_of_messages() {
    for (type_name, text) in [
        ("common.Block", r#"{"header":null,"data":null,"metadata":null}"#),
        (
            "common.ChannelHeader",
            r#"{"type":null,"timestamp":null,"extension":null,"epoch":null}"#,
        ),
        ("common.BlockMetadata", r#"{"metadata":null}"#),
        ("protos.ChaincodeProposalPayload", r#"{"TransientMap":null}"#),
        ("common.SignaturePolicy", r#"{"n_out_of":null,"signed_by":null}"#),
        // Under its camelCase name a field is plain, and null always unsets it.
        ("etcdraft.ConfigMetadata", r#"{"consenters":[],"options":null}"#),
        ("common.Metadata", "{}"),
    ] {
        assert_eq!(encode(type_name, text, STRICT), Ok(Vec::new()), "{text}");
    }
    for (type_name, text) in [
        ("common.BlockData", r#"{"data":null}"#),
        ("common.ConfigGroup", r#"{"groups":null}"#),
        ("common.ConfigGroup", r#"{"values":{"A":null}}"#),
        ("common.ConfigUpdate", r#"{"isolated_data":null}"#),
        ("etcdraft.ConfigMetadata", r#"{"consenters":null}"#),
        ("orderer.KafkaBrokers", r#"{"brokers":[null]}"#),
    ] {
        assert!(encode(type_name, text, STRICT).is_err(), "{text}");
    }
}

#[test]
fn ordain_extension_field_is_shown_only_when_set() {
    for (text, is_shown) in [(r#"{"channel":"ch"}"#, false), (r#"{"mark":{"term":"3"}}"#, true)] {
        let bytes = encode("orderer.SubmitRequest", text, STRICT).unwrap();
        let json = shown("orderer.SubmitRequest", &bytes);
        assert_eq!(json.contains("mark"), is_shown, "{json}");
    }
}

/// The envelope is an object, as in all other messages between orderers, and its own bytes fields stay plain.
#[test]
fn forwarded_envelope_is_object_and_accepts_legacy_base64() {
    let request =
        r#"{"channel":"ch","last_validation_seq":"3","payload":{"payload":"aGk=","signature":"AA=="}}"#;
    let step = format!(r#"{{"submit_request":{request}}}"#);
    let bytes = encode("orderer.StepRequest", &step, STRICT).unwrap();
    let json: serde_json::Value = serde_json::from_str(&shown("orderer.StepRequest", &bytes)).unwrap();
    assert_eq!(json, serde_json::from_str::<serde_json::Value>(&step).unwrap());
    let before = step.replace(r#"{"payload":"aGk=","signature":"AA=="}"#, r#""CgJoaRIBAA==""#);
    assert_eq!(encode("orderer.StepRequest", &before, STRICT), Ok(bytes));

    let step =
        r#"{"node_tranrequest":{"last_validation_seq":"3","payload":{"payload":"aGk=","signature":"AA=="}}}"#;
    let bytes = encode("orderer.ClusterNodeServiceStepRequest", step, STRICT).unwrap();
    let json = shown("orderer.ClusterNodeServiceStepRequest", &bytes);
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json, serde_json::from_str::<serde_json::Value>(step).unwrap());
}

#[test]
fn unexpected_content_round_trips_as_base64_when_lenient() {
    // An endorser transaction whose data is plain text.
    let text = r#"{"payload":{"header":{"channel_header":{"type":3}},"data":"aGVsbG8="}}"#;
    let bytes = encode("common.Envelope", text, LENIENT).unwrap();
    assert!(encode("common.Envelope", text, STRICT).is_err());
    let refused = decode("common.Envelope", &bytes, STRICT).unwrap_err();
    assert!(
        refused
            .to_string()
            .starts_with("/payload/data: not a protos.Transaction: "),
        "{refused}"
    );
    let lenient = decode("common.Envelope", &bytes, LENIENT).unwrap();
    assert!(lenient.contains("\"data\": \"aGVsbG8=\""), "{lenient}");
    assert!(
        lenient.contains("\"channel_header\": {"),
        "only the odd part: {lenient}"
    );
    assert_eq!(encode("common.Envelope", &lenient, LENIENT), Ok(bytes));
}

#[test]
fn unknown_field_does_not_hide_a_transaction() {
    // One action, followed by field 13.
    let text = r#"{"payload":{"header":{"channel_header":{"type":3}},"data":"CgBoaQ=="}}"#;
    let bytes = encode("common.Envelope", text, LENIENT).unwrap();
    assert!(
        decode("common.Envelope", &bytes, LENIENT)
            .unwrap()
            .contains("actions")
    );
}

#[test]
fn organisation_cannot_make_the_config_unreadable() {
    let policies = r#""policies":{"Admins":{"policy":{"type":1,"value":{"identities":[
        {"principal_classification":"COMBINED","principal":"CgA="}]}}}}"#;
    let in_application =
        |content: &str| format!(r#"{{"channel_group":{{"groups":{{"Application":{{{content}}}}}}}}}"#);
    let own = format!(r#""groups":{{"X":{{{policies},"values":{{"AnchorPeers":{{"value":"CAE="}}}}}}}}"#);
    let bytes = encode("common.Config", &in_application(&own), STRICT).unwrap();
    let text = shown("common.Config", &bytes);
    assert!(text.contains("CgA=") && text.contains("CAE="), "{text}");
    assert_eq!(encode("common.Config", &text, STRICT), Ok(bytes));
    assert!(encode("common.Config", &in_application(policies), STRICT).is_err());
}

#[test]
fn unknown_config_parts_round_trip_when_lenient() {
    let text = r#"{"channel_group":{
        "values":{"Orderers":{"value":"CgA="}},
        "groups":{"Foo":{"values":{"Bar":{"value":"AAEC"}}},"Consortiums":{"values":{"Baz":{"value":"/w=="}}}}
    }}"#;
    let bytes = encode("common.Config", text, LENIENT).unwrap();
    for part in ["Orderers", "Foo", "Baz"] {
        assert!(decode("common.Config", &bytes, STRICT).is_err());
        assert!(decode("common.Config", &bytes, LENIENT).unwrap().contains(part));
    }
    let lenient = decode("common.Config", &bytes, LENIENT).unwrap();
    assert_eq!(encode("common.Config", &lenient, LENIENT), Ok(bytes));
    let update = r#"{"isolated_data":{"a":"AA=="}}"#;
    assert!(encode("common.ConfigUpdate", update, STRICT).is_err());
    assert!(encode("common.ConfigUpdate", update, LENIENT).is_ok());
}

#[test]
fn out_of_range_timestamp_is_unexpected_content() {
    let header = [
        0x1a, 0x0b, 0x08, 0xff, 0x91, 0xb8, 0xc3, 0x98, 0xfe, 0xff, 0xff, 0xff, 0x01,
    ];
    let header = protos::wire::common::Header {
        channel_header: Bytes::copy_from_slice(&header),
        ..Default::default()
    };
    let bytes = header.encode_to_vec();
    let refused = decode("common.Header", &bytes, STRICT).unwrap_err().to_string();
    assert!(
        refused.starts_with("/channel_header/timestamp: timestamp of -62135596801 s"),
        "{refused}"
    );
    assert!(
        decode("common.Header", &bytes, LENIENT)
            .unwrap()
            .contains("\"channel_header\": \"Ggs")
    );
}

#[test]
fn an_organisation_is_shown_with_its_values() {
    let endpoints = OrdererAddresses {
        addresses: vec!["o:7050".to_owned()],
    };
    let endpoints = ConfigValue {
        value: endpoints.encode_to_vec().into(),
        ..ConfigValue::default()
    };
    let org = ConfigGroup {
        values: [("Endpoints".to_owned(), endpoints)].into(),
        ..ConfigGroup::default()
    };
    let text = group(&org, Organisation::Orderer).unwrap();
    assert!(text.contains("\"addresses\": [\n\t\t\t\t\t\"o:7050\""), "{text}");
    let refused = group(&org, Organisation::Application).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "/values/Endpoints/value: unknown config value for this group"
    );
}

#[test]
fn any_holds_a_plain_message_with_its_type() {
    let text = "{\n\t\"@type\": \"type.googleapis.com/common.Envelope\",\n\t\"payload\": \"AA==\",\n\t\"signature\": \"\"\n}\n";
    let bytes = encode(schema::ANY, text, STRICT).unwrap();
    assert_eq!(shown(schema::ANY, &bytes), text);
    let own = "{\n\t\"@type\": \"x/google.protobuf.Timestamp\",\n\t\"value\": \"1970-01-01T00:00:01Z\"\n}\n";
    assert_eq!(
        shown(schema::ANY, &encode(schema::ANY, own, STRICT).unwrap()),
        own
    );
    assert_eq!(shown(schema::ANY, b""), "{}\n");
    assert_eq!(encode(schema::ANY, "{}", STRICT), Ok(Vec::new()));
    for text in [
        r#"{"payload":""}"#,
        r#"{"@type":"x/common.Nothing"}"#,
        r#"{"@type":"x/google.protobuf.Empty","value":{},"more":1}"#,
    ] {
        assert!(encode(schema::ANY, text, STRICT).is_err(), "{text}");
    }
}

/// Builds `count` nested envelopes, each of a type that may contain another.
fn nested_envelopes(count: usize) -> Vec<u8> {
    let header = protos::wire::common::Header {
        channel_header: Bytes::from_static(&[0x08, 0x04]),
        ..Default::default()
    };
    let mut bytes = Bytes::new();
    for _ in 0..count {
        let payload = Payload {
            header: Some(header.clone()),
            data: bytes,
        };
        let envelope = Envelope {
            payload: payload.encode_to_vec().into(),
            ..Envelope::default()
        };
        bytes = envelope.encode_to_vec().into();
    }
    bytes.to_vec()
}

#[test]
fn depth_is_bounded_in_both_directions() {
    let deepest = nested_envelopes(DEPTH_MAX / 2 - 1);
    let text = shown("common.Envelope", &deepest);
    assert_eq!(encode("common.Envelope", &text, STRICT), Ok(deepest));
    assert!(decode("common.Envelope", &nested_envelopes(DEPTH_MAX / 2), STRICT).is_err());
    let deeper = nested_envelopes(2000);
    let refused = decode("common.Envelope", &deeper, STRICT)
        .unwrap_err()
        .to_string();
    assert!(
        refused.ends_with("messages are nested more than 200 levels deep"),
        "{refused}"
    );
    let lenient = decode("common.Envelope", &deeper, LENIENT).unwrap();
    assert_eq!(encode("common.Envelope", &lenient, LENIENT), Ok(deeper));
}

#[test]
fn encoded_message_can_be_decoded() {
    let policy = |depth: usize| {
        let open = r#"{"n_out_of":{"n":1,"rules":["#.repeat(depth);
        format!("{open}{}", "]}}".repeat(depth))
    };
    let group = |depth: usize| {
        format!(
            "{}{}",
            r#"{"groups":{"a":"#.repeat(depth) + "{}",
            "}}".repeat(depth)
        )
    };
    for depth in 1..80 {
        for (type_name, text) in [
            ("common.SignaturePolicy", policy(depth)),
            ("common.ConfigGroup", group(depth)),
        ] {
            match encode(type_name, &text, STRICT) {
                Ok(bytes) => assert!(decode(type_name, &bytes, STRICT).is_ok(), "{type_name} {depth}"),
                Err(error) => assert!(depth > 40, "{type_name} {depth}: {error}"),
            }
        }
    }
}

/// Generates messages from a supply of random bytes.
struct Maker<'a> {
    supply: std::slice::Iter<'a, u8>,
    types: Vec<MessageDescriptor>,
}

impl Maker<'_> {
    fn next(&mut self) -> u8 {
        self.supply.next().copied().unwrap_or_default()
    }

    fn message(&mut self, kind: &MessageDescriptor) -> DynamicMessage {
        let mut message = DynamicMessage::new(kind.clone());
        for field in kind.fields() {
            if !self.next().is_multiple_of(4) {
                let value = self.field(&field);
                message.set_field(&field, value);
            }
        }
        message
    }

    fn field(&mut self, field: &FieldDescriptor) -> Value {
        let count = self.next() % 3;
        match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let kind = entry.map_entry_value_field().kind();
                let entries = (0..count).map(|_| (MapKey::String(self.text()), self.value(&kind)));
                Value::Map(entries.collect())
            }
            kind if field.is_list() => Value::List((0..count).map(|_| self.value(&kind)).collect()),
            kind => self.value(&kind),
        }
    }

    fn value(&mut self, kind: &Kind) -> Value {
        let number = self.next();
        match kind {
            Kind::Bool => Value::Bool(number.is_multiple_of(2)),
            Kind::Int32 => Value::I32(i32::from(number % 6) - 1),
            Kind::Int64 => Value::I64(i64::from(number) - 100),
            Kind::Uint32 => Value::U32(u32::from(number)),
            Kind::Uint64 => Value::U64(u64::MAX - u64::from(number)),
            Kind::Enum(_) => Value::EnumNumber(i32::from(number % 6)),
            Kind::String => Value::String(self.text()),
            Kind::Bytes => Value::Bytes(self.bytes().into()),
            Kind::Message(kind) if self.supply.len() == 0 => {
                Value::Message(DynamicMessage::new(kind.clone()))
            }
            Kind::Message(kind) => Value::Message(self.message(kind)),
            other => unreachable!("{other:?}"),
        }
    }

    fn text(&mut self) -> String {
        let texts = [
            "",
            "a",
            "é<\u{2028}",
            "Orderer",
            "Application",
            "Consortiums",
            "MSP",
            "Capabilities",
            "ConsensusType",
            "etcdraft",
            "BFT",
            "ACLs",
        ];
        texts[usize::from(self.next()) % texts.len()].to_owned()
    }

    /// Returns empty bytes, garbage, or a message of some type.
    fn bytes(&mut self) -> Vec<u8> {
        match self.next() % 8 {
            0 => Vec::new(),
            1 => vec![self.next(), self.next()],
            _ => {
                let index = usize::from(self.next()) % self.types.len();
                let kind = self.types[index].clone();
                wire::encode(&self.message(&kind)).unwrap()
            }
        }
    }
}

fn generate(type_index: usize, supply: &[u8]) -> (String, Vec<u8>) {
    let names = type_names();
    let types: Vec<_> = names.iter().map(|name| schema::find(name).unwrap()).collect();
    let kind = types[type_index % types.len()].clone();
    let mut maker = Maker {
        supply: supply.iter(),
        types,
    };
    let bytes = wire::encode(&maker.message(&kind)).unwrap();
    (kind.full_name().to_owned(), bytes)
}

/// Checks that the output is stable after one round trip, which drops unknown fields and omits empty ones.
fn check_stable(type_name: &str, bytes: &[u8], options: Options) -> Result<(), TestCaseError> {
    let Ok(text) = decode(type_name, bytes, options) else {
        return Ok(());
    };
    let encoded = encode(type_name, &text, options);
    prop_assert!(encoded.is_ok(), "{type_name}: {encoded:?}\n{text}");
    let encoded = encoded.unwrap_or_default();
    let again = decode(type_name, &encoded, options);
    prop_assert!(again.is_ok(), "{type_name}: {again:?}\n{text}");
    prop_assert_eq!(
        encode(type_name, &again.unwrap_or_default(), options),
        Ok(encoded)
    );
    Ok(())
}

proptest! {
    #[test]
    fn random_bytes_never_panic(type_index in any::<usize>(), bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let names = type_names();
        let name = &names[type_index % names.len()];
        check_stable(name, &bytes, STRICT)?;
        check_stable(name, &bytes, LENIENT)?;
    }

    #[test]
    fn a_decoded_message_encodes_and_is_stable(
        type_index in any::<usize>(),
        supply in prop::collection::vec(any::<u8>(), 0..400),
    ) {
        let (name, bytes) = generate(type_index, &supply);
        check_stable(&name, &bytes, STRICT)?;
        check_stable(&name, &bytes, LENIENT)?;
    }

    #[test]
    fn mutated_json_never_panics(
        type_index in any::<usize>(),
        supply in prop::collection::vec(any::<u8>(), 0..200),
        at in any::<prop::sample::Index>(),
        piece in "[\\[\\]{}:,\"\\\\0-9eun -]{0,4}|null|\\PC{0,3}",
    ) {
        let (name, bytes) = generate(type_index, &supply);
        if let Ok(text) = decode(&name, &bytes, LENIENT) {
            let mut changed: Vec<char> = text.chars().collect();
            let at = at.index(changed.len());
            let end = changed.len().min(at + piece.chars().count());
            changed.splice(at..end, piece.chars());
            let changed: String = changed.into_iter().collect();
            let _ = encode(&name, &changed, STRICT);
            let _ = encode(&name, &changed, LENIENT);
        }
    }

    #[test]
    fn truncated_bytes_never_panic(
        type_index in any::<usize>(),
        supply in prop::collection::vec(any::<u8>(), 0..200),
        at in any::<prop::sample::Index>(),
    ) {
        let (name, bytes) = generate(type_index, &supply);
        let cut = at.index(bytes.len() + 1);
        check_stable(&name, &bytes[..cut], LENIENT)?;
    }
}
