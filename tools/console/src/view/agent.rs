//! Decodes `ordain-agent` transactions using the agent's own `.proto` files (`docs/spec/services.md` §1.1).
//!
//! A message is only a request; its outcome is recorded in the agents' state. Account signatures are not verified here.

use std::sync::LazyLock;

use bytes::Bytes;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage as _, Value,
};
use protos::envelope::Opened;
use protos::wire::common::HeaderType;
use serde::Serialize;

use super::{Omissions, fields, isolated, one_line};

static SCHEMA: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let descriptors = include_bytes!(concat!(env!("OUT_DIR"), "/agent.bin"));
    DescriptorPool::decode(&descriptors[..]).expect("build.rs wrote valid descriptors")
});

/// The field that holds the message in an envelope that names its channel.
const WRAPPER_FIELD: u32 = 1000;
/// Maximum size of a message to decode. Agents reject larger messages, and a decoded message takes several times as
/// much memory.
const DECODED_BYTES_MAX: usize = 96 << 10;
const VALUE_CHARS_MAX: usize = 4096;

/// Signed content is declared as `bytes`, so the schema does not have its type. Each entry names a field and that type. If the
/// field is a signed wrapper, the type is that of its `body`.
const EMBEDDED: &[(&str, &str)] = &[
    ("asset.AssetMessage.transfer", "asset.Transfer"),
    ("asset.AssetMessage.redeem", "asset.Redemption"),
    ("asset.BatchMessage.batch", "asset.Batch"),
    ("relay.RelayMessage.set_service", "relay.SetService"),
    ("relay.RelayMessage.offer", "relay.Offer"),
    ("relay.RelayMessage.stake", "relay.Stake"),
    ("relay.RelayMessage.unstake", "relay.Unstake"),
    ("relay.RelayMessage.open_session", "relay.SessionOrder"),
    ("relay.RelayMessage.claim", "relay.Claim"),
    ("relay.RelayMessage.challenge", "relay.Challenge"),
    ("relay.RelayMessage.proof", "relay.Proof"),
    ("relay.CommitMessage.commit", "relay.Commit"),
    ("relay.LeafProof.value", "relay.Relay"),
    ("relay.Relay.request", "relay.Request"),
    ("relay.Relay.response", "relay.Response"),
    ("settlement.Open.params", "settlement.Params"),
    ("settlement.Register.ledger", "settlement.LedgerState"),
    ("settlement.ShownSub.state", "settlement.SubState"),
    ("settlement.Move.state", "settlement.LedgerState"),
    ("setup.SetupMessage.setup", "setup.Setup"),
    ("swap_channel.SwapChannelMessage.open", "swap_channel.Params"),
    ("swap_channel.Register.params", "swap_channel.Params"),
    ("swap_channel.Register.state", "swap_channel.State"),
];

/// Maps the `type` of a vote or of a batch's item to the message type of its body. Bodies of other types are shown in hex.
const BODIES: &[(&str, &str)] = &[
    ("credit_account", "resolution.CreditAccount"),
    ("kv_set", "resolution.KvSet"),
    ("redemptions_paid", "resolution.RedemptionsPaid"),
    ("validator_join", "resolution.ValidatorJoin"),
    ("validator_remove", "resolution.ValidatorRemove"),
    ("issue", "asset.Issue"),
    ("transfer", "asset.Transfer"),
    ("redeem", "asset.Redemption"),
    ("set_service", "relay.SetService"),
    ("offer", "relay.Offer"),
    ("stake", "relay.Stake"),
    ("unstake", "relay.Unstake"),
    ("open_session", "relay.SessionOrder"),
];

/// The fields to include in a one-line summary, most important first.
const SUMMARIZED: [&str; 13] = [
    "type",
    "service",
    "amount",
    "price",
    "asset",
    "assets[0]",
    "to",
    "note",
    "beat",
    "version",
    "sequence",
    "session",
    "id",
];
const SUMMARY_VALUE_CHARS_MAX: usize = 24;

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AgentMessage {
    pub(crate) module: String,
    /// The request, such as `transfer`.
    pub(crate) action: String,
    /// Hash of the genesis block of the channel that the envelope names.
    channel_tag: Option<String>,
    fields: Vec<AgentField>,
    not_shown: Omissions,
}

#[derive(Debug, Serialize)]
struct AgentField {
    /// Path of the field, such as `params.assets[0]`.
    name: String,
    /// The value, always as a string because JavaScript rounds large numbers.
    value: String,
}

impl AgentMessage {
    /// Returns `None` unless the envelope is a well-formed message for a built-in module.
    pub(crate) fn read(opened: &Opened) -> Option<Self> {
        let header = &opened.channel_header;
        if header.r#type != HeaderType::EndorserTransaction as i32 || opened.data.len() > DECODED_BYTES_MAX {
            return None;
        }
        let extension = std::str::from_utf8(&header.extension).ok()?;
        let (module, tag, data) = match extension.split_once(' ') {
            Some((module, tag)) => (module, Some(tag), fields::bytes(&opened.data, WRAPPER_FIELD)),
            None => (extension, None, opened.data.clone()),
        };
        let mut decoded =
            module_messages(module).filter_map(|kind| DynamicMessage::decode(kind, data.clone()).ok());
        let message = decoded.find(|message| message.fields().next().is_some())?;
        let (action, content) = message.fields().next()?;
        let mut walk = Walk::default();
        walk.unknown += message.unknown_fields().count();
        walk.value("", &action, content, embedded(&action));
        let mut not_shown = Omissions::default();
        not_shown.add(walk.unknown, "unknown fields");
        Some(Self {
            module: module.to_owned(),
            action: action.name().to_owned(),
            channel_tag: tag.map(super::name),
            fields: not_shown.first("fields", walk.fields.into_iter(), |field| field),
            not_shown,
        })
    }

    /// Formats the main fields on one line, such as `amount 250, asset eur`.
    pub(crate) fn summary(&self) -> String {
        let parts = SUMMARIZED.iter().filter_map(|wanted| {
            let mut fields = self.fields.iter().filter(|field| !field.value.is_empty());
            let field = fields.find(|field| field.name.rsplit('.').next() == Some(wanted))?;
            let label = wanted.trim_end_matches("[0]");
            Some(format!(
                "{label} {}",
                isolated(one_line(&field.value, SUMMARY_VALUE_CHARS_MAX))
            ))
        });
        parts.collect::<Vec<_>>().join(", ")
    }

    /// Formats all fields as text for searching.
    pub(crate) fn text(&self) -> String {
        let fields = self
            .fields
            .iter()
            .map(|field| format!("{} {}", field.name, field.value));
        format!(
            "{} {}: {}",
            self.module,
            self.action,
            fields.collect::<Vec<_>>().join(", ")
        )
    }
}

/// Returns a module's message types, such as `ordain.asset.AssetMessage` and `ordain.asset.BatchMessage` for `asset`.
fn module_messages(module: &str) -> impl Iterator<Item = MessageDescriptor> {
    static MESSAGES: LazyLock<Vec<MessageDescriptor>> = LazyLock::new(|| {
        SCHEMA
            .all_messages()
            .filter(|message| message.name().ends_with("Message"))
            .collect()
    });
    let is_of_module =
        move |message: &&MessageDescriptor| message.package_name().strip_prefix("ordain.") == Some(module);
    MESSAGES.iter().filter(is_of_module).cloned()
}

fn lookup(table: &[(&str, &str)], key: &str) -> Option<MessageDescriptor> {
    let (_, name) = table.iter().find(|(known, _)| *known == key)?;
    SCHEMA.get_message_by_name(&format!("ordain.{name}"))
}

fn embedded(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    lookup(EMBEDDED, field.full_name().strip_prefix("ordain.")?)
}

/// Flattens a message into its fields. The schema has no recursive messages.
#[derive(Default)]
struct Walk {
    fields: Vec<AgentField>,
    unknown: usize,
}

impl Walk {
    fn message(&mut self, path: &str, message: &DynamicMessage, body: Option<MessageDescriptor>) {
        self.unknown += message.unknown_fields().count();
        let body = body.or_else(|| lookup(BODIES, message.get_field_by_name("type")?.as_str()?));
        for field in message.descriptor().fields() {
            if field.supports_presence() && !message.has_field(&field) {
                continue;
            }
            let content = if field.name() == "body" {
                body.clone()
            } else {
                embedded(&field)
            };
            let path = match path {
                "" => field.name().to_owned(),
                _ => format!("{path}.{}", field.name()),
            };
            self.value(&path, &field, &message.get_field(&field), content);
        }
    }

    fn value(
        &mut self,
        path: &str,
        field: &FieldDescriptor,
        value: &Value,
        content: Option<MessageDescriptor>,
    ) {
        let text = match (value, field.kind()) {
            (Value::Message(message), _) => return self.message(path, message, content),
            (Value::List(items), _) => {
                for (index, item) in items.iter().enumerate() {
                    self.value(&format!("{path}[{index}]"), field, item, content.clone());
                }
                return;
            }
            (Value::Bytes(bytes), _) => match decode(content, bytes) {
                Some(message) => {
                    let path = path.strip_suffix("body").unwrap_or(path).trim_end_matches('.');
                    return self.message(path, &message, None);
                }
                None => hex::encode(bytes),
            },
            (Value::String(text), _) => text.clone(),
            (Value::EnumNumber(number), Kind::Enum(names)) => {
                let known = names.get_value(*number);
                known.map_or_else(|| number.to_string(), |known| known.name().to_owned())
            }
            (Value::Bool(value), _) => value.to_string(),
            (Value::U32(value), _) => value.to_string(),
            (Value::U64(value), _) => value.to_string(),
            (other, _) => format!("{other:?}"),
        };
        self.fields.push(AgentField {
            name: path.to_owned(),
            value: one_line(&text, VALUE_CHARS_MAX),
        });
    }
}

/// Decodes an embedded message. An empty field is treated as absent, not as a message with default values.
fn decode(content: Option<MessageDescriptor>, bytes: &Bytes) -> Option<DynamicMessage> {
    DynamicMessage::decode(content.filter(|_| !bytes.is_empty())?, bytes.clone()).ok()
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use state::ChannelTag;
    use state::modules::RulesVersion;
    use state::modules::asset::TRANSFER;
    use state::wire::{asset, relay, resolution, settlement};

    use super::*;

    fn encode(message: &impl Message) -> Bytes {
        message.encode_to_vec().into()
    }

    /// Signs a message as an agent does, and decodes it.
    fn decoded(rules: RulesVersion, module: &str, message: &impl Message) -> Option<AgentMessage> {
        let signer = crate::tests::signer();
        let envelope = state::fold::sign(&signer, &ChannelTag([7; 32]), rules, module, encode(message));
        AgentMessage::read(&Opened::open(envelope.bytes).unwrap())
    }

    fn order(body: &impl Message) -> asset::Order {
        asset::Order {
            account: vec![0xaa].into(),
            body: encode(body),
            signature: vec![0xcc].into(),
        }
    }

    #[test]
    fn transfer_is_decoded_under_both_envelope_formats() {
        let transfer = asset::Transfer {
            number: 0,
            to: vec![0xbb].into(),
            asset: "eur".to_owned(),
            amount: u64::MAX,
            note: "rent".to_owned(),
        };
        let kind = Some(asset::asset_message::Kind::Transfer(order(&transfer)));
        let message = asset::AssetMessage { kind };
        for rules in [RulesVersion::V1, RulesVersion::V2] {
            let read = decoded(rules, "asset", &message).unwrap();
            assert_eq!(
                read.text(),
                "asset transfer: account aa, number 0, to bb, asset eur, amount 18446744073709551615, note rent, signature cc"
            );
            assert_eq!(
                read.summary(),
                "amount 18446744073709551615, asset eur, to bb, note rent"
            );
            assert_eq!(read.channel_tag.is_some(), rules != RulesVersion::V1);
        }
        assert!(decoded(RulesVersion::V2, "custom", &message).is_none());
    }

    #[test]
    fn payment_channels_votes_and_relays_are_decoded() {
        let text = |read: Option<AgentMessage>| read.unwrap().text();
        let params = settlement::Params {
            assets: vec!["eur".to_owned()],
            ..Default::default()
        };
        let params = Some(settlement::Signed {
            body: encode(&params),
            ..Default::default()
        });
        let kind = Some(settlement::settlement_message::Kind::Open(settlement::Open {
            params,
        }));
        let open = text(decoded(
            RulesVersion::V2,
            "settlement",
            &settlement::SettlementMessage { kind },
        ));
        assert!(open.contains("params.assets[0] eur"), "{open}");

        let credit = resolution::CreditAccount {
            amount: 70,
            ..Default::default()
        };
        let items = vec![resolution::Item {
            r#type: "credit_account".to_owned(),
            body: encode(&credit),
            ..Default::default()
        }];
        let kind = Some(resolution::resolution_message::Kind::Vote(resolution::Vote {
            term: 1,
            items,
        }));
        let vote = text(decoded(
            RulesVersion::V2,
            "resolution",
            &resolution::ResolutionMessage { kind },
        ));
        assert!(vote.contains("items[0].amount 70"), "{vote}");

        let stake = relay::Stake {
            amount: 5,
            ..Default::default()
        };
        let kind = Some(relay::relay_message::Kind::Stake(order(&stake)));
        let stake = text(decoded(RulesVersion::V2, "relay", &relay::RelayMessage { kind }));
        assert!(
            stake.starts_with("relay stake") && stake.contains("amount 5"),
            "{stake}"
        );
    }

    #[test]
    fn batch_shows_the_fields_of_each_item() {
        let item = |amount| {
            asset::Item::new(
                TRANSFER,
                &asset::Transfer {
                    amount,
                    ..Default::default()
                },
            )
        };
        let batch = asset::Batch {
            items: vec![item(5), item(7)],
            ..Default::default()
        };
        let message = asset::BatchMessage {
            batch: Some(order(&batch)),
        };
        let shown = decoded(RulesVersion::V4, "asset", &message).unwrap().text();
        for part in [
            "asset batch",
            "items[0].type transfer",
            "items[0].amount 5",
            "items[1].amount 7",
        ] {
            assert!(shown.contains(part), "{shown}");
        }
    }

    #[test]
    fn tables_match_the_schema_and_cover_every_signed_body() {
        for table in [EMBEDDED, BODIES] {
            assert!(table.iter().all(|(key, _)| lookup(table, key).is_some()));
        }
        let mut pending: Vec<_> = SCHEMA
            .files()
            .flat_map(|file| {
                module_messages(file.package_name().trim_start_matches("ordain.")).collect::<Vec<_>>()
            })
            .collect();
        assert_eq!(pending.len(), 9);
        let mut reached = std::collections::BTreeSet::new();
        while let Some(message) = pending.pop() {
            for field in message.fields() {
                let (inner, content) = (field.kind().as_message().cloned(), embedded(&field));
                let has = |name| {
                    inner
                        .as_ref()
                        .is_some_and(|inner| inner.get_field_by_name(name).is_some())
                };
                assert!(
                    content.is_some() || !has("body") || has("type"),
                    "{}",
                    field.full_name()
                );
                reached.extend(content.as_ref().map(|_| field.full_name().to_owned()));
                pending.extend(inner.into_iter().chain(content));
            }
        }
        assert_eq!(reached.len(), EMBEDDED.len());
    }
}
