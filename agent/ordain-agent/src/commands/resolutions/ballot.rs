//! The text form of resolution bodies. Bytes that are not text are written as 0x and hexadecimal digits.

use bytes::Bytes;
use cli::Failure;
use listeners::ethereum::parse_address;
pub(super) use listeners::webhook::text_to_bytes;
use prost::Message;
use serde_json::{Value, json};
use services::modules::resolution::{
    CREDIT_ACCOUNT, KV_SET, REDEMPTIONS_PAID, VALIDATOR_JOIN, VALIDATOR_REMOVE,
};
use services::modules::{OrgPrincipal, RulesVersion};
use services::wire::resolution::{KvSet, RedemptionsPaid, ValidatorJoin, ValidatorRemove};

use crate::api::v1::{ChannelRequest, GetValueRequest, Voter};
use crate::commands::Votes;
use crate::messages;

pub(super) fn text_of(bytes: &[u8]) -> String {
    let text = std::str::from_utf8(bytes).unwrap_or_default();
    if text_to_bytes(text) == bytes && !text.contains(char::is_control) {
        text.to_owned()
    } else {
        format!("0x{}", hex::encode(bytes))
    }
}

/// Converts the fields of a resolution body to JSON, if its type is known.
pub(super) fn to_json(kind: &str, body: &Bytes) -> Value {
    let fields = match kind {
        KV_SET => KvSet::decode(body.clone())
            .ok()
            .map(|set| json!({"key": text_of(&set.key), "value": text_of(&set.value), "number": set.number})),
        VALIDATOR_JOIN => ValidatorJoin::decode(body.clone()).ok().map(|join| {
            json!({
                "organisation": join.organisation,
                "power": join.power,
                "release_key": text_of(&join.release_key),
                "number": join.number,
            })
        }),
        VALIDATOR_REMOVE => messages::to_json("ordain.resolution.ValidatorRemove", body),
        REDEMPTIONS_PAID => messages::to_json("ordain.resolution.RedemptionsPaid", body),
        CREDIT_ACCOUNT => messages::to_json("ordain.resolution.CreditAccount", body),
        _ => None,
    };
    fields.unwrap_or_else(|| json!(text_of(body)))
}

/// Builds the body of a new resolution from command line arguments. Numbers that the channel assigns are requested
/// from the agent.
pub(super) async fn body(
    api: &mut Votes,
    channel: &str,
    kind: &str,
    words: &[String],
) -> Result<Vec<u8>, Failure> {
    match kind {
        KV_SET => {
            let [key, value] = fields(words, ["key", "value"])?;
            let key = Bytes::from(text_to_bytes(required("key", key)?));
            let request = GetValueRequest {
                channel: channel.to_owned(),
                key: key.clone(),
            };
            let number = api.get_value(request).await?.into_inner().changes + 1;
            let value = text_to_bytes(required("value", value)?).into();
            Ok(KvSet { key, value, number }.encode_to_vec())
        }
        VALIDATOR_JOIN => {
            let [organisation, power, key] = fields(words, ["organisation", "power", "release_key"])?;
            let organisation = required("organisation", organisation)?;
            let msp_id = OrgPrincipal::of(organisation, RulesVersion::NEWEST).organisation;
            let before = voter(api, channel, msp_id).await?;
            let power = required("power", power)?;
            let join = ValidatorJoin {
                power: power.parse().map_err(|_| {
                    Failure::usage(format!(
                        "invalid value '{power}' for power: expected a whole number"
                    ))
                })?,
                release_key: match key {
                    // An existing voter keeps its key.
                    None => before.release_key,
                    Some("") => Bytes::new(),
                    Some(key) => release_key(key)?,
                },
                organisation: organisation.to_owned(),
                number: before.changes + 1,
            };
            Ok(join.encode_to_vec())
        }
        VALIDATOR_REMOVE => {
            let [organisation] = fields(words, ["organisation"])?;
            let organisation = required("organisation", organisation)?;
            // All voters must produce the same body, whether or not they append a role to the MSP id.
            let msp_id = OrgPrincipal::of(organisation, RulesVersion::NEWEST).organisation;
            let before = voter(api, channel, msp_id).await?;
            let remove = ValidatorRemove {
                organisation: before.organisation,
                number: before.changes + 1,
            };
            Ok(remove.encode_to_vec())
        }
        REDEMPTIONS_PAID => {
            let [asset, number] = fields(words, ["asset", "number"])?;
            let number = required("number", number)?;
            let paid = RedemptionsPaid {
                asset: required("asset", asset)?.to_owned(),
                number: number.parse().map_err(|_| {
                    Failure::usage(format!(
                        "invalid value '{number}' for number: expected a whole number"
                    ))
                })?,
            };
            Ok(paid.encode_to_vec())
        }
        _ => match words {
            [text] => Ok(text_to_bytes(text)),
            _ => Err(Failure::usage(format!(
                "the body of {kind} must be a single argument; enclose it in quotes"
            ))),
        },
    }
}

fn release_key(text: &str) -> Result<Bytes, Failure> {
    let key = parse_address(text);
    let key =
        key.map_err(|error| Failure::usage(format!("invalid value '{text}' for release_key: {error}")))?;
    Ok(Bytes::copy_from_slice(&key))
}

/// Returns an organisation's voter record, or an empty record if the organisation has never been a voter.
async fn voter(api: &mut Votes, channel: &str, organisation: &str) -> Result<Voter, Failure> {
    let request = ChannelRequest {
        channel: channel.to_owned(),
    };
    let voters = api.list_voters(request).await?.into_inner().voters;
    let known = voters
        .into_iter()
        .find(|voter| voter.organisation == organisation);
    Ok(known.unwrap_or_else(|| Voter {
        organisation: organisation.to_owned(),
        ..Voter::default()
    }))
}

/// Returns the values of arguments such as `power=1`, in the order given by `names`.
fn fields<'a, const N: usize>(
    words: &'a [String],
    names: [&str; N],
) -> Result<[Option<&'a str>; N], Failure> {
    let mut found = [None; N];
    for word in words {
        let field = word.split_once('=');
        let index = field.and_then(|(name, _)| names.iter().position(|known| *known == name));
        let (Some(index), Some((_, value))) = (index, field) else {
            let message = format!(
                "invalid argument '{word}': expected one of {}=VALUE",
                names.join("=VALUE, ")
            );
            return Err(Failure::usage(message));
        };
        found[index] = Some(value);
    }
    Ok(found)
}

fn required<'a>(name: &str, value: Option<&'a str>) -> Result<&'a str, Failure> {
    value.ok_or_else(|| Failure::usage(format!("{name}=VALUE is missing")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printable_bytes_are_shown_as_text() {
        for (text, bytes) in [
            ("17 arrived", &b"17 arrived"[..]),
            ("0x00ff", &[0, 0xff][..]),
            ("0x0a", &b"\n"[..]),
            ("", &[][..]),
            ("0xno", &b"0xno"[..]),
        ] {
            assert_eq!((text_of(bytes).as_str(), &text_to_bytes(text)[..]), (text, bytes));
        }
        assert_eq!(text_of(b"0x12"), "0x30783132");
    }

    #[test]
    fn a_body_is_shown_with_its_fields() {
        let set = KvSet {
            key: Bytes::from_static(b"rate"),
            value: Bytes::from_static(&[1, 0xff]),
            number: 3,
        };
        let body = Bytes::from(set.encode_to_vec());
        assert_eq!(
            to_json(KV_SET, &body),
            json!({"key": "rate", "value": "0x01ff", "number": 3})
        );
        assert_eq!(to_json("delivery", &Bytes::from_static(b"17")), json!("17"));
    }

    #[test]
    fn fields_parse_in_any_order_and_reject_unknown_names() {
        let words = ["power=2", "organisation=a=b"].map(str::to_owned);
        let found = fields(&words, ["organisation", "power", "release_key"]).unwrap();
        assert_eq!(found, [Some("a=b"), Some("2"), None]);
        let error = fields(&words, ["organisation"]).unwrap_err().to_string();
        assert_eq!(
            error,
            "invalid argument 'power=2': expected one of organisation=VALUE"
        );
        required("power", None).unwrap_err();
    }
}
